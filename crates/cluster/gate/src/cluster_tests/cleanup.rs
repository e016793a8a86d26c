//! Teardowns whose datacenter is lost. The first part, in `eu`, has the workflows that run once.

use hyperscale_metrics::LoadCounts;
use hyperscale_model::{ShardIndex, WorkflowIndex};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{After, BestEffort, Load, LocalIndex, Publish, Workflow};
use hyperscale_wire::{InheritedProgress, Lack, PartOffer, RefusePart};

use super::placement::{cluster_with_python_in, python_plan};
use super::*;

mod attachments;

const DONE: WorkflowState = WorkflowState::Ended(EndStatus::Completed);
const TIMED_OUT: WorkflowState = WorkflowState::Ended(EndStatus::TimedOut);
const DURING_LOAD: [WorkflowState; 3] = [DONE, WorkflowState::Running, WorkflowState::Waiting];
const AFTER_LOAD: [WorkflowState; 3] = [DONE, DONE, WorkflowState::Waiting];

fn plan_with_teardown(datacenters: Datacenters) -> Plan {
    let once = Load::Once { max_duration: Duration::from_secs(60) };
    let after = |index, any_end| After { workflows: vec![WorkflowIndex(index)], any_end };
    let setup = Workflow {
        load: once.clone(),
        locals: vec!["token".to_owned()],
        publish: vec![Publish { name: "token".to_owned(), local: LocalIndex(0), collect: None }],
        ..workflow("setup")
    };
    let main = Workflow { after: after(0, false), ..workflow("main") };
    let teardown = Workflow { load: once, after: after(1, true), ..workflow("teardown") };

    let run = RunSettings { datacenters, ..RunSettings::default() };
    Plan { run, ..plan(vec![setup, main, teardown]) }
}

/// One datacenter is enough once the other has been silent for 20 s.
fn best_effort_plan() -> Plan {
    let mut plan = plan_with_teardown(Datacenters::All);
    plan.run.best_effort =
        Some(BestEffort { min_datacenters: 1, deadline: Duration::from_secs(20) });
    plan
}

fn setup_data() -> BTreeMap<String, Value> {
    BTreeMap::from([("token".to_owned(), Value::text("t"))])
}

/// A job whose datacenters the test plays.
struct Run {
    cluster: Cluster,
    job: JobId,
    reports: u64,
    /// What the setup has published.
    published: BTreeMap<String, Value>,
}

impl Run {
    /// Starts a job. `eu` reports these states, and `us` finishes its part if it has one.
    fn start(plan: &Plan, states: [WorkflowState; 3]) -> Self {
        let mut run = Self::start_in(Cluster::new(), plan, states);
        if run.cluster.gates[&A].state().jobs[&run.job].parts.len() > 1 {
            let report = run.report(1, [DONE; 3]);
            run.end(US, report, EndStatus::Completed);
        }
        run
    }

    /// Starts a job, of which only `eu` has reported.
    fn start_in(cluster: Cluster, plan: &Plan, states: [WorkflowState; 3]) -> Self {
        Self::start_with(cluster, plan, states, setup_data())
    }

    fn start_with(
        mut cluster: Cluster,
        plan: &Plan,
        states: [WorkflowState; 3],
        published: BTreeMap<String, Value>,
    ) -> Self {
        cluster.wait(3);
        let id = cluster.submit(A, "k", plan);
        let job = cluster.accepted(id);
        cluster.accept_all(job);

        let mut run = Self { cluster, job, reports: 0, published };
        let report = run.report(0, states);
        run.send(EU, ManagerToGate::PartReport(Box::new(report)));
        run
    }

    fn report(&mut self, index: u16, states: [WorkflowState; 3]) -> PartReport {
        self.reports += 1;
        let workflows = states.map(|state| WorkflowReport {
            started: (state == DONE || state == WorkflowState::Running).then_some(Duration::ZERO),
            ended: matches!(state, WorkflowState::Ended(_)).then_some(Duration::from_secs(1)),
            is_prepared: false,
            state,
        });

        let mut report = report(part(self.job, index), self.reports, DONE);
        report.workflows = workflows.into();
        if index == 0 {
            report.published.layers.insert(WorkflowIndex(0), self.published.clone());
        }
        report
    }

    /// Reports that one VU of the main workflow ran in `eu` for a window.
    fn report_load(&mut self, window: u64) {
        let PartId { job, part } = part(self.job, 0);
        let shard = ShardId { job, part, workflow: WorkflowIndex(1), shard: ShardIndex(0) };
        let attempt = AttemptId { shard, number: AttemptNumber(1) };

        let due = 1_000_000;
        let load = LoadCounts { due, vu_time: due, ..LoadCounts::default() };
        let stats = WindowStats { load: Some(load), ..WindowStats::default() };
        let delta = Delta { attempt, seq: DeltaSeq(window + 1), window, span: 1, stats };
        self.cluster.manager_sends(EU, crate::tests::batch_of(&delta));
    }

    fn send(&mut self, manager: NodeId, message: ManagerToGate) {
        self.cluster.manager_sends(manager, Message::ManagerToGate(message));
        self.cluster.wait(2);
    }

    fn end(&mut self, manager: NodeId, report: PartReport, status: EndStatus) {
        let result = PartResult { report, status, attempts: Vec::new() };
        self.send(manager, ManagerToGate::PartEnded(Box::new(result)));
    }

    /// Lets a datacenter fall silent until `best_effort` has given up its part.
    fn silence_until_given_up(&mut self, manager: NodeId, index: u16) {
        self.cluster.answering.remove(&manager);
        for _ in 0..30 {
            self.cluster.wait(1);
            if self.is_given_up(index) {
                return;
            }
        }
        panic!("part {index} was not given up");
    }

    fn lose_ledger(&mut self, manager: NodeId, index: u16) {
        let part = part(self.job, index);
        let fence = self.cluster.fence(self.job);
        self.send(manager, ManagerToGate::PartRefused { part, fence, why: RefusePart::Unknown });
    }

    fn is_given_up(&self, index: u16) -> bool {
        self.cluster.gates[&A].state().jobs[&self.job].is_given_up(part(self.job, index).part)
    }

    fn cleanup_offer(&self) -> Option<(NodeId, PartOffer)> {
        self.cluster.sent.iter().rev().find_map(|(_, to, message)| match message {
            Message::GateToManager(GateToManager::OfferPart(offer)) if offer.resumes.is_some() => {
                Some((*to, (**offer).clone()))
            }
            _ => None,
        })
    }

    /// Checks that a datacenter was offered just the teardown, with the setup's data, and ends it.
    #[track_caller]
    fn clean_up_in(&mut self, manager: NodeId) -> hyperscale_results::Summary {
        let (to, offer) = self.cleanup_offer().expect("the teardown was offered");
        assert_eq!((to, offer.is_shared, offer.is_known), (manager, false, false));
        let workflows = offer.resumes.unwrap().workflows;
        let [
            InheritedProgress::Ended { published, .. },
            InheritedProgress::Ended { .. },
            InheritedProgress::Waiting,
        ] = &workflows[..]
        else {
            panic!("{workflows:?}");
        };
        assert_eq!(*published, self.published);

        let report = self.report(offer.part.part.0, [DONE, TIMED_OUT, DONE]);
        self.end(manager, report, EndStatus::TimedOut);
        self.summary()
    }

    fn summary(&mut self) -> hyperscale_results::Summary {
        self.cluster.result(self.cluster.owner(self.job), self.job).summary.clone()
    }
}

#[test]
fn a_datacenter_that_has_finished_takes_over_the_teardown_of_a_lost_one() {
    let named = Datacenters::Named(vec!["eu".to_owned(), "us".to_owned()]);
    for datacenters in [Datacenters::All, Datacenters::Choose(2), named] {
        let mut run = Run::start(&plan_with_teardown(datacenters), DURING_LOAD);

        run.lose_ledger(EU, 0);
        let summary = run.clean_up_in(US);

        let planned: Vec<f64> = summary.account.iter().map(|account| account.planned).collect();
        assert_eq!(planned, [1.0, 80.0, 1.0]);
        assert_eq!((summary.status.as_str(), summary.datacenters.len()), ("timed_out", 2));
        assert_eq!(summary.script_warnings, [""; 0], "eu cannot have run the teardown");
    }
}

#[test]
fn the_result_warns_if_an_unreachable_datacenter_may_clean_up_too() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::Choose(1)), DURING_LOAD);

    run.cluster.answering.remove(&EU);
    run.cluster.wait(355);
    let summary = run.clean_up_in(US);

    assert!(summary.script_warnings[0].starts_with("`teardown` may have run twice"));
}

#[test]
fn a_best_effort_completes_after_the_teardown_of_a_datacenter_that_it_gave_up() {
    let mut plan = best_effort_plan();
    plan.run.split = Split::Each;
    let mut run = Run::start(&plan, DURING_LOAD);

    run.silence_until_given_up(EU, 0);
    let summary = run.clean_up_in(US);

    assert_eq!((summary.status.as_str(), summary.account[2].planned), ("completed", 2.0));
}

#[test]
fn cleanup_survives_a_change_of_owner_before_and_after_the_loss() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);
    let first = run.cluster.owner(run.job);
    run.cluster.kill(first);
    run.cluster.wait(5);
    run.cluster.start(first);
    run.cluster.wait(5);

    run.lose_ledger(EU, 0);
    run.cluster.kill(run.cluster.owner(run.job));
    run.cluster.sent.clear();
    run.cluster.wait(5);

    assert_eq!(run.cleanup_offer().unwrap().1.part, part(run.job, 2));
    run.clean_up_in(US);
}

#[test]
fn a_cleanup_part_that_is_not_accepted_moves_on() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);
    run.lose_ledger(EU, 0);

    run.cluster.wait(32);
    let summary = run.clean_up_in(EU);

    assert_eq!(summary.account[2].planned.to_string(), "1");
}

#[test]
fn a_teardown_leaves_a_datacenter_without_workers_once_it_is_due() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);
    run.cluster.without_workers.insert(EU);
    run.cluster.wait(40);
    assert_eq!(run.cleanup_offer(), None, "the load still waits for a worker");

    let report = run.report(0, [DONE, DONE, WorkflowState::Ready]);
    run.send(EU, ManagerToGate::PartReport(Box::new(report)));
    let summary = run.clean_up_in(US);

    assert_eq!(summary.cause.as_deref(), Some("eu was given up: it has no workers for this test"));
}

#[test]
fn a_due_teardown_leaves_workers_that_cannot_run_it_unless_a_capable_one_reports_in_time() {
    let plan = Plan { needs: python_plan().needs, ..plan_with_teardown(Datacenters::All) };
    for is_worker_back in [false, true] {
        let mut run = Run::start(&plan, [DONE, DONE, WorkflowState::Ready]);
        run.cluster.worker_groups = cluster_with_python_in(US).worker_groups;
        run.cluster.wait(20);
        assert!(!run.is_given_up(0), "a new leader may not know all workers yet");

        if is_worker_back {
            let capable = run.cluster.worker_groups[&US].clone();
            run.cluster.worker_groups.insert(EU, capable);
        }
        run.cluster.wait(20);

        assert_eq!(run.cleanup_offer().map(|(to, _)| to), (!is_worker_back).then_some(US));
    }
}

#[test]
fn a_teardown_that_waited_for_other_datacenters_until_its_part_ended_still_runs() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);

    let report = run.report(0, [DONE, DONE, TIMED_OUT]);
    run.end(EU, report, EndStatus::TimedOut);

    assert_eq!(run.clean_up_in(EU).script_warnings, [""; 0]);
}

#[test]
fn a_started_teardown_runs_again_after_a_stop_without_gates_but_not_after_its_own_failure() {
    let stop = "datacenter eu stopped its load, because no gate could evaluate the `abort` \
                thresholds for 1m";
    for (message, runs_again) in [(stop, true), ("a load thread hung", false)] {
        let mut run = Run::start(&plan_with_teardown(Datacenters::Choose(1)), DURING_LOAD);
        let cause =
            hyperscale_model::FailureCause::Test { message: message.to_owned(), abort: None };
        let status = EndStatus::Failed { cause };
        let mut report = run.report(0, [DONE; 3]);
        report.workflows[2].state = WorkflowState::Ended(status.clone());

        run.end(EU, report, status);

        assert_eq!(run.cleanup_offer().is_some(), runs_again, "{message}");
    }
}

#[test]
fn only_a_graceful_cancel_cleans_up_after_a_silent_datacenter() {
    for mode in [StopMode::Graceful, StopMode::Now] {
        let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);

        run.cluster.ask(A, Request::Cancel { job: run.job, workflow: None, mode });
        run.cluster.wait(65);

        let summary = if mode == StopMode::Graceful { run.clean_up_in(US) } else { run.summary() };
        assert_eq!(summary.status.as_str(), "cancelled");
    }
}

#[test]
fn a_workflow_moves_only_if_it_has_not_run_and_its_dependencies_allow_it() {
    let mut plan = plan_with_teardown(Datacenters::All);
    plan.workflows[2].after.any_end = false;

    for (states, moves) in [(DURING_LOAD, false), (AFTER_LOAD, true), ([DONE; 3], false)] {
        let mut run = Run::start(&plan, states);
        run.lose_ledger(EU, 0);

        assert_eq!(run.cleanup_offer().is_some(), moves);
    }
}

#[test]
fn the_result_warns_if_no_named_datacenter_can_clean_up() {
    let plan = plan_with_teardown(Datacenters::Named(vec!["eu".to_owned()]));
    let mut run = Run::start(&plan, DURING_LOAD);
    run.cluster.without_workers.insert(EU);
    run.cluster.wait(3);

    run.lose_ledger(EU, 0);
    run.cluster.wait(16);

    assert_eq!(run.cleanup_offer(), None);
    assert!(run.summary().script_warnings[0].starts_with("`teardown` is not known to have run"));
}

#[test]
fn a_best_effort_gives_up_a_silent_datacenter_that_holds_up_the_teardown() {
    let mut run = Run::start_in(Cluster::new(), &best_effort_plan(), AFTER_LOAD);
    let report = run.report(1, DURING_LOAD);
    run.send(US, ManagerToGate::PartReport(Box::new(report)));
    run.cluster.wait(25);
    assert!(!run.is_given_up(1), "a datacenter that responds may finish its load");

    run.cluster.answering.remove(&US);
    run.cluster.wait(30);

    assert_eq!([run.is_given_up(0), run.is_given_up(1)], [false, true]);
}

#[test]
fn a_best_effort_gives_up_a_silent_datacenter_that_holds_up_the_next_phase() {
    let mut plan = best_effort_plan();
    plan.workflows[2] = Workflow { after: plan.workflows[2].after.clone(), ..workflow("second") };
    let mut run = Run::start_in(Cluster::new(), &plan, AFTER_LOAD);
    let report = run.report(1, DURING_LOAD);
    run.send(US, ManagerToGate::PartReport(Box::new(report)));
    run.cluster.wait(25);
    assert!(!run.is_given_up(1), "a datacenter that responds may finish its phase");

    run.cluster.answering.remove(&US);
    run.cluster.wait(40);

    assert_eq!([run.is_given_up(0), run.is_given_up(1)], [false, true]);
}

#[test]
fn a_best_effort_waits_for_a_teardown_only_while_its_datacenter_responds() {
    let mut run = Run::start(&best_effort_plan(), [DONE, DONE, WorkflowState::Running]);
    run.cluster.wait(25);
    assert!(!run.is_given_up(0));

    run.cluster.answering.remove(&EU);
    run.cluster.wait(40);

    assert!(run.is_given_up(0));
}

#[test]
fn a_teardown_avoids_a_datacenter_whose_workers_cannot_run_it() {
    let plan = Plan { needs: python_plan().needs, ..plan_with_teardown(Datacenters::All) };
    let mut run = Run::start_in(cluster_with_python_in(EU), &plan, DURING_LOAD);
    let report = run.report(1, [DONE; 3]);
    run.end(US, report, EndStatus::Completed);

    run.lose_ledger(EU, 0);

    run.clean_up_in(EU);
}

#[test]
fn a_cleanup_part_that_loses_its_ledger_moves_on() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);
    run.lose_ledger(EU, 0);
    let report = run.report(2, [DONE, TIMED_OUT, WorkflowState::Running]);
    run.send(US, ManagerToGate::PartReport(Box::new(report)));

    run.lose_ledger(US, 2);
    let summary = run.clean_up_in(EU);

    assert!(summary.script_warnings[0].starts_with("`teardown` may have run twice"));
}

#[test]
fn a_job_says_what_its_moved_teardown_is_waiting_for() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);
    run.lose_ledger(EU, 0);
    let mut report = run.report(2, [DONE, TIMED_OUT, WorkflowState::Ready]);
    report.scheduling.lacks = Some(Lack::Cores);

    run.send(US, ManagerToGate::PartReport(Box::new(report)));

    let request = run.cluster.ask(A, Request::Get { job: run.job });
    let Reply::Job(view) = &run.cluster.replies[&request] else { panic!("the job is unknown") };
    assert_eq!(view.waiting_for.as_deref(), Some("cores (in us)"));
}

#[test]
fn a_lost_setup_has_a_gap_and_a_moved_teardown_has_none() {
    let during_setup = [WorkflowState::Running, WorkflowState::Waiting, WorkflowState::Waiting];
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), during_setup);

    run.lose_ledger(EU, 0);
    let report = run.report(2, [TIMED_OUT, TIMED_OUT, DONE]);
    run.end(US, report, EndStatus::TimedOut);

    let gaps = run.summary().gaps;
    let missing = |name: &str| gaps.iter().find(|gap| gap.workflow == name).map(|gap| gap.starts);
    assert_eq!([missing("setup"), missing("teardown")], [Some(1), None]);
}

#[test]
fn the_gap_of_a_datacenter_that_was_given_up_begins_when_it_has_stopped_sending() {
    let mut plan = best_effort_plan();
    plan.workflows[1].load = Load::ConstantVus { vus: 2, duration: Duration::from_secs(60) };
    let mut run = Run::start(&plan, DURING_LOAD);
    run.report_load(0);
    run.silence_until_given_up(EU, 0);

    run.report_load(1);
    run.report_load(2);
    let gaps = run.clean_up_in(US).gaps;

    let gap = gaps.iter().find(|gap| gap.workflow == "main").unwrap();
    assert_eq!((gap.from_ms, gap.unreported_ms), (3_000, Some(2_000)));
}

#[test]
fn events_name_only_the_datacenter_that_ran_the_setup_or_the_teardown() {
    let mut run = Run::start(&plan_with_teardown(Datacenters::All), DURING_LOAD);

    run.lose_ledger(EU, 0);
    run.clean_up_in(US);

    let result = run.cluster.result(run.cluster.owner(run.job), run.job);
    let texts = result.events.iter().map(|event| event.text.as_str());
    let lifecycle: Vec<&str> =
        texts.filter(|text| text.contains("setup") || text.contains("teardown")).collect();
    assert_eq!(
        lifecycle,
        ["eu: setup completed", "us takes over teardown", "us: teardown completed"]
    );
}
