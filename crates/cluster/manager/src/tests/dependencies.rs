//! Dependencies between workflows, and published values.

use hyperscale_model::SplitMix;
use hyperscale_plan::expr::Value;
use hyperscale_plan::{LocalIndex, Publish};
use hyperscale_wire::Assignment;
use hyperscale_wire::{GateToManager, ManagerToGate, ManagerToWorker, Message, WorkerToManager};

use super::*;

fn after(workflows: &[u16], any_end: bool) -> After {
    After { workflows: workflows.iter().copied().map(WorkflowIndex).collect(), any_end }
}

/// The scripted end of a workflow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Completes,
    /// Every worker refuses it.
    IsRefused,
    /// A client cancels it.
    IsCancelled,
}

/// Fake workers that obey the manager. Each workflow ends a scripted time after its start.
struct FakeWorkers {
    bench: Bench,
    endings: Vec<(Ending, Duration)>,
    /// Worker and start time of each attempt.
    running: BTreeMap<AttemptId, (NodeId, Option<Time>)>,
    offers: Vec<(Time, Assignment)>,
    publishes: BTreeMap<u16, Value>,
}

impl FakeWorkers {
    fn new(plan: &Plan, endings: Vec<(Ending, Duration)>, workers: u64) -> Self {
        Self::with(Bench::new(), plan, endings, workers)
    }

    fn with(mut bench: Bench, plan: &Plan, endings: Vec<(Ending, Duration)>, workers: u64) -> Self {
        bench.connect_gate();
        (0..workers).for_each(|worker| bench.connect_worker(NodeId(10 + worker)));
        bench.offer(plan);
        bench.start();
        let (running, offers, publishes) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
        Self { bench, endings, running, offers, publishes }
    }

    fn obey(&mut self) {
        for (to, message) in self.bench.take() {
            match message {
                Message::ManagerToWorker(ManagerToWorker::OfferAttempt(assignment)) => {
                    let attempt = assignment.attempt;
                    let ending = self.endings[usize::from(attempt.shard.workflow.0)].0;
                    let fence = assignment.fence;
                    self.offers.push((self.bench.now, *assignment));
                    if ending == Ending::IsRefused {
                        let why = RefuseAttempt::BadPlan { message: "no".to_owned() };
                        self.bench.message(
                            to,
                            Message::WorkerToManager(WorkerToManager::AttemptRefused {
                                attempt,
                                fence,
                                why,
                            }),
                        );
                    } else {
                        self.running.entry(attempt).or_insert((to, None));
                        self.bench.accept(to, attempt);
                    }
                }
                Message::ManagerToWorker(ManagerToWorker::StartAttempt {
                    attempt,
                    start_in,
                    ..
                }) => {
                    if let Some((_, started)) = self.running.get_mut(&attempt) {
                        started.get_or_insert(self.bench.now + start_in);
                    }
                }
                Message::ManagerToWorker(ManagerToWorker::StopAttempt { attempt, .. }) => {
                    self.end(attempt, AttemptEnd::Stopped)
                }
                // A new leader asks what was counted.
                Message::ManagerToGate(ManagerToGate::PartReport(report)) => {
                    report
                        .progress_requests
                        .iter()
                        .for_each(|&attempt| self.bench.acknowledge(attempt, 0));
                }
                _ => {}
            }
        }
    }

    fn end(&mut self, attempt: AttemptId, end: AttemptEnd) {
        let Some((worker, _)) = self.running.remove(&attempt) else { return };
        let value = self.publishes.get(&attempt.shard.workflow.0).cloned();
        let published = value.map(|value| ("token".to_owned(), value)).into_iter().collect();
        let end = AttemptSummary {
            end,
            last_delta: DeltaSeq::NONE,
            published,
            draws_made: None,
            gave_back: None,
        };
        self.bench.message(
            worker,
            Message::WorkerToManager(WorkerToManager::AttemptEnded { attempt, end }),
        );
    }

    fn step(&mut self) {
        self.bench.wait(Duration::from_millis(250));
        self.obey();
        let now = self.bench.now;
        let due: Vec<AttemptId> = (self.running.iter())
            .filter(|(attempt, (_, started))| {
                let lasts = self.endings[usize::from(attempt.shard.workflow.0)].1;
                started.is_some_and(|started| now >= started + lasts)
            })
            .map(|(&attempt, _)| attempt)
            .collect();
        for attempt in due {
            if self.endings[usize::from(attempt.shard.workflow.0)].0 == Ending::IsCancelled {
                let (workflow, by) = (attempt.shard.workflow, "someone".to_owned());
                let stop = Message::GateToManager(GateToManager::StopWorkflow {
                    part: part(),
                    fence: FENCE,
                    workflow,
                    by,
                });
                self.bench.message(GATE, stop);
            } else {
                self.end(attempt, AttemptEnd::Finished);
            }
        }
        self.obey();
        if now.as_nanos().is_multiple_of(1_000_000_000) {
            let workers: Vec<NodeId> = self.bench.manager.workers.keys().copied().collect();
            for worker in workers {
                let here = self.running.iter().filter(|(_, (on, _))| *on == worker);
                let reports = here.map(|(&attempt, (_, started))| AttemptReport {
                    phase: match started {
                        Some(started) if *started <= now => AttemptPhase::Running,
                        Some(_) | None => AttemptPhase::Prepared,
                    },
                    ..running(attempt)
                });
                let reports = reports.collect();
                self.bench.renew(worker, reports);
            }
            self.obey();
        }
    }

    /// Runs until the part ends, and returns the time that took.
    fn finish(&mut self, limit: Duration) -> Option<Duration> {
        let begun = self.bench.now;
        while self.bench.now < begun + limit {
            if self.bench.part().ended.is_some() {
                return Some(self.bench.now - begun);
            }
            self.step();
        }
        None
    }

    fn ends(&self) -> Vec<EndStatus> {
        let ended = self.bench.part().workflows.iter().map(|workflow| workflow.ended.clone());
        ended.map(|ended| ended.unwrap().0).collect()
    }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

#[test]
fn dag_01_independents_run_at_once_and_dependents_after_all_before_them() {
    let mut workflows = vec![
        workflow("a", After::default()),
        workflow("b", After::default()),
        workflow("c", After::default()),
        workflow("d", after(&[0, 1, 2], false)),
    ];
    workflows.iter_mut().for_each(|workflow| workflow.cores = Some(1));
    let lasts = [20, 10, 15, 5].map(|lasts| (Ending::Completes, seconds(lasts)));
    let mut fleet = FakeWorkers::new(&plan(workflows), lasts.to_vec(), 2);

    let took = fleet.finish(seconds(120)).unwrap();

    let part = fleet.bench.part();
    let started = |index: usize| part.workflows[index].started.unwrap();
    let ended = |index: usize| part.workflows[index].ended.clone().unwrap().1;
    let latest = (0..3).map(ended).max().unwrap();
    let last_start = (0..3).map(started).max().unwrap();
    assert!(last_start < seconds(1), "three cores were free, and one waited until {last_start:?}");
    assert!(started(3) >= latest, "d started at {:?}, before {latest:?}", started(3));
    let longest = seconds(20 + 5);
    assert!(took <= longest.mul_f64(1.2), "{took:?} for {longest:?}");
}

/// A random DAG of up to six workflows, with the scripted end of each.
fn any_dag(random: &mut SplitMix) -> (Plan, Vec<(Ending, Duration)>) {
    let count = 2 + u16::try_from(random.below(5)).unwrap();
    let workflows = (0..count).map(|index| {
        let before: Vec<u16> = (0..index).filter(|_| random.chance(0.4)).collect();
        let mut workflow = workflow(&format!("w{index}"), after(&before, random.chance(0.3)));
        workflow.cores = Some(1);
        workflow
    });
    let plan = plan(workflows.collect());
    let endings = (0..count).map(|_| {
        let ending = match random.below(4) {
            0 => Ending::IsRefused,
            1 => Ending::IsCancelled,
            _ => Ending::Completes,
        };
        (ending, Duration::from_millis(250 + random.below(3_000)))
    });
    let endings = endings.collect();
    (plan, endings)
}

#[test]
fn dag_01_dag_02_any_graph_ends_with_each_dependent_run_in_order_or_skipped_with_the_cause() {
    for seed in 0..dags() {
        let mut random = SplitMix::new(seed);
        let (plan, endings) = any_dag(&mut random);
        let mut fleet = FakeWorkers::new(&plan, endings, 1 + random.below(3));

        let took = fleet.finish(seconds(300));
        assert!(took.is_some(), "seed {seed} hangs: {:?}", fleet.bench.part().workflows);
        // One review after the last end.
        let ends = fleet.ends();
        let part = fleet.bench.part();
        for (planned, index) in plan.workflows.iter().zip(0..) {
            let before = || planned.after.workflows.iter().map(|index| usize::from(index.0));
            let this = &part.workflows[index];
            let broken = before().find(|&index| ends[index] != EndStatus::Completed);
            if let Some(broken) = broken.filter(|_| !planned.after.any_end) {
                let because = &plan.workflows[broken].name;
                let was_offered = fleet
                    .offers
                    .iter()
                    .any(|(_, offer)| usize::from(offer.attempt.shard.workflow.0) == index);
                assert!(!was_offered, "seed {seed}: w{index} was started after {because} failed");
                let EndStatus::Skipped { because } = &ends[index] else {
                    panic!("seed {seed}: w{index} ended as {:?}", ends[index]);
                };
                let cause = before().find(|&index| plan.workflows[index].name == *because);
                let cause = cause.unwrap_or_else(|| panic!("seed {seed}: {because} is no cause"));
                assert_ne!(ends[cause], EndStatus::Completed, "seed {seed}: {because}");
            } else if let Some(started) = this.started {
                let latest = before().map(|index| part.workflows[index].ended.clone().unwrap().1);
                let latest = latest.max().unwrap_or_default();
                assert!(started >= latest, "seed {seed}: w{index} started before {latest:?}");
            }
        }
    }
}

/// Number of random graphs; `HYPERSCALE_DAGS` overrides it.
fn dags() -> u64 {
    let default = if cfg!(feature = "slow-tests") { 1_000 } else { 100 };
    std::env::var("HYPERSCALE_DAGS").map_or(default, |count| count.parse().unwrap())
}

/// `a` publishes its token to `b`, on two workers.
fn publishing() -> Plan {
    let mut plan = plan(vec![workflow("a", After::default()), workflow("b", after(&[0], false))]);
    plan.workflows[0].locals = vec!["token".to_owned()];
    plan.workflows[0].publish =
        vec![Publish { name: "token".to_owned(), local: LocalIndex(0), collect: None }];
    plan.workflows.iter_mut().for_each(|workflow| workflow.cores = Some(2));
    plan
}

fn both_complete() -> Vec<(Ending, Duration)> {
    vec![(Ending::Completes, seconds(2)), (Ending::Completes, seconds(5))]
}

impl FakeWorkers {
    fn offers_of(&self, workflow: u16) -> Vec<&Assignment> {
        let offers = self.offers.iter().map(|(_, offer)| offer);
        offers.filter(|offer| offer.attempt.shard.workflow.0 == workflow).collect()
    }

    fn step_for(&mut self, time: Duration) {
        let until = self.bench.now + time;
        while self.bench.now < until {
            self.step();
        }
    }
}

#[test]
fn dag_03_a_dependent_on_another_worker_sees_what_was_published() {
    let mut fleet = FakeWorkers::new(&publishing(), both_complete(), 1);
    fleet.publishes.insert(0, Value::text("secret-7"));
    fleet.step_for(seconds(1));
    // The publisher's worker gets no new load.
    fleet.bench.connect_worker(NodeId(20));
    let first = NodeId(10);
    fleet.bench.input(Input::MemberGone { node: first });
    fleet.finish(seconds(60)).unwrap();

    let offers = fleet.offers_of(1);
    assert!(!offers.is_empty());
    for offer in offers {
        let seen = offer.context.get(WorkflowIndex(0), "token");
        assert_eq!(seen, Some(&Value::text("secret-7")));
    }
    assert_eq!(fleet.ends(), [EndStatus::Completed, EndStatus::Completed]);
}

#[test]
fn dag_03_a_dependent_whose_value_was_never_published_is_not_sent_to_anyone() {
    let mut fleet = FakeWorkers::new(&publishing(), both_complete(), 1);

    fleet.finish(seconds(60)).unwrap();

    assert_eq!(fleet.offers_of(1).len(), 0, "sent out without the value that it needs");
    let cause = hyperscale_model::FailureCause::Context { name: "a.token".to_owned() };
    assert_eq!(fleet.ends()[1], EndStatus::Failed { cause });
}

#[test]
fn dag_03_a_dependent_of_any_end_runs_without_the_value() {
    let mut plan = publishing();
    plan.workflows[1].after.any_end = true;
    let mut fleet = FakeWorkers::new(&plan, both_complete(), 1);

    fleet.finish(seconds(60)).unwrap();

    assert_eq!(fleet.offers_of(1)[0].context.get(WorkflowIndex(0), "token"), None);
    assert_eq!(fleet.ends()[1], EndStatus::Completed);
}

#[test]
fn dag_05_a_dependent_of_a_skipped_workflow_waits_for_the_values_that_it_can_read() {
    let mut plan = publishing();
    plan.workflows[1] = workflow("refused", After::default());
    plan.workflows.push(workflow("skipped", after(&[0, 1], false)));
    plan.workflows.push(workflow("clean-up", after(&[2], true)));
    plan.workflows.iter_mut().for_each(|workflow| workflow.cores = Some(1));
    let quick = (Ending::Completes, seconds(1));
    let endings =
        vec![(Ending::Completes, seconds(9)), (Ending::IsRefused, seconds(1)), quick, quick];
    let mut fleet = FakeWorkers::new(&plan, endings, 2);
    fleet.publishes.insert(0, Value::text("secret-7"));

    fleet.finish(seconds(120)).unwrap();

    let ended = |index: usize| fleet.bench.part().workflows[index].ended.clone().unwrap().1;
    assert!(ended(2) < ended(0));
    let seen = fleet.offers_of(3)[0].context.get(WorkflowIndex(0), "token");
    assert_eq!(seen, Some(&Value::text("secret-7")));
}

#[test]
fn dsp_14_refusals_are_counted_across_a_takeover_and_reported_with_reasons() {
    let mut plan = plan(vec![workflow("a", After::default()), workflow("b", After::default())]);
    plan.workflows.iter_mut().for_each(|workflow| workflow.cores = Some(1));
    let endings = vec![(Ending::IsRefused, seconds(1)), (Ending::Completes, seconds(1))];
    let mut fleet = FakeWorkers::new(&plan, endings, 2);
    while fleet.offers_of(0).len() < 2 {
        fleet.step();
    }
    let before = fleet.offers_of(0).len();

    fleet.bench.hand_over(NodeId(3));
    (0..2).for_each(|worker| fleet.bench.connect_worker(NodeId(10 + worker)));
    fleet.finish(seconds(120)).unwrap();

    let offers: BTreeSet<AttemptId> =
        fleet.offers_of(0).iter().map(|offer| offer.attempt).collect();
    assert!(before < offers.len(), "the next leader goes on");
    assert_eq!(offers.len(), 4, "one attempt and three retries in total");
    let ends = fleet.ends();
    let EndStatus::Failed { cause: hyperscale_model::FailureCause::Placement { reasons } } =
        &ends[0]
    else {
        panic!("{ends:?}")
    };
    assert_eq!(*reasons, ["no", "no", "no", "no"], "the cause of each refusal");
    assert_eq!(ends[1], EndStatus::Completed, "other workflows are not affected");
}

#[test]
fn dag_05_a_workflow_gets_only_the_values_of_its_dependencies() {
    let mut plan = publishing();
    // `c` waits for `b`, and so for `a`; `d` waits only for a core.
    plan.workflows.push(workflow("c", after(&[1], false)));
    plan.workflows.push(workflow("d", After::default()));
    plan.workflows.iter_mut().for_each(|workflow| workflow.cores = Some(4));
    let completes = (Ending::Completes, seconds(3));
    let mut fleet = FakeWorkers::new(&plan, vec![completes; 4], 1);
    fleet.publishes.insert(0, Value::text("secret-7"));

    fleet.finish(seconds(60)).unwrap();

    let started = |workflow| fleet.offers_of(workflow)[0].attempt;
    let order: Vec<AttemptId> = fleet.offers.iter().map(|(_, offer)| offer.attempt).collect();
    let place = |workflow| order.iter().position(|attempt| *attempt == started(workflow)).unwrap();
    assert!(place(0) < place(3), "`d` is sent out when `a` has ended: {order:?}");
    let token =
        |workflow| fleet.offers_of(workflow)[0].context.get(WorkflowIndex(0), "token").cloned();
    assert_eq!([1, 2].map(token), [Some(Value::text("secret-7")), Some(Value::text("secret-7"))]);
    assert_eq!(token(3), None, "elsewhere it may have started before `a` had ended");
}

#[test]
fn dag_05_later_attempts_and_leaders_send_the_context_of_the_first_byte_for_byte() {
    let mut plan = publishing();
    // A third one publishes while `b` runs: `b` must not see that.
    let mut third = workflow("c", After::default());
    third.locals = vec!["token".to_owned()];
    third.publish = plan.workflows[0].publish.clone();
    third.cores = Some(1);
    plan.workflows[0].cores = Some(1);
    plan.workflows[1].load = Load::ConstantVus { vus: 4, duration: seconds(300) };
    plan.workflows.push(third);
    let lasts = [(Ending::Completes, seconds(2)), (Ending::Completes, seconds(300))];
    let mut fleet =
        FakeWorkers::new(&plan, [&lasts[..], &[(Ending::Completes, seconds(6))]].concat(), 1);
    fleet.publishes.insert(0, Value::text("from a"));
    fleet.publishes.insert(2, Value::text("from c"));
    fleet.step_for(seconds(8));
    let bytes = |fleet: &FakeWorkers| -> Vec<Vec<u8>> {
        let offers = fleet.offers_of(1);
        offers.iter().map(|offer| encode_value(&offer.context).unwrap()).collect()
    };
    let first = bytes(&fleet);
    assert!(!first.is_empty());
    let now_published = fleet.bench.part().context.get(WorkflowIndex(2), "token");
    assert!(now_published.is_some(), "c has published since then");
    fleet.offers.clear();

    // Its worker dies.
    fleet.bench.input(Input::Disconnected { node: NodeId(10) });
    fleet.running.clear();
    fleet.bench.connect_worker(NodeId(20));
    fleet.step_for(seconds(14));
    let second = bytes(&fleet);
    assert!(!second.is_empty(), "it was sent again");
    fleet.offers.clear();
    // So does the next one, and the leader with it.
    fleet.running.clear();
    fleet.bench.hand_over(NodeId(3));
    fleet.bench.connect_worker(NodeId(30));
    fleet.step_for(seconds(16));
    let third = bytes(&fleet);
    assert!(!third.is_empty(), "the next leader sends it again");

    for again in second.iter().chain(&third) {
        assert_eq!(*again, first[0], "another context than the first attempt had");
    }
}

#[test]
fn dag_03_a_dependent_waits_until_the_workflow_has_ended_in_all_datacenters_and_gets_what_that_gave()
 {
    let bench = Bench { is_shared: true, ..Bench::new() };
    let mut fleet = FakeWorkers::with(bench, &publishing(), both_complete(), 1);
    fleet.publishes.insert(0, Value::text("ours"));
    fleet.step_for(seconds(30));

    assert_eq!(fleet.offers_of(1).len(), 0, "the other datacenter still runs what it waits for");
    let reported = fleet.bench.manager.state().parts[&part()].workflows[0].published.clone();
    assert_eq!(reported.get("token"), Some(&Value::text("ours")), "the job's owner gets it");
    let settle = |token: &str| {
        Message::GateToManager(GateToManager::SettleWorkflow {
            part: part(),
            fence: FENCE,
            workflow: WorkflowIndex(0),
            status: EndStatus::Completed,
            published: BTreeMap::from([("token".to_owned(), Value::text(token))]),
        })
    };
    fleet.bench.message(GATE, settle("theirs"));
    fleet.bench.message(GATE, settle("late"));
    fleet.finish(seconds(60)).unwrap();

    let seen: Vec<_> = (fleet.offers_of(1).iter())
        .map(|offer| offer.context.get(WorkflowIndex(0), "token").cloned())
        .collect();
    assert!(!seen.is_empty() && seen.iter().all(|seen| *seen == Some(Value::text("theirs"))));
}

#[test]
fn dag_02_a_workflow_that_failed_in_another_datacenter_has_its_dependents_skipped_here_too() {
    let bench = Bench { is_shared: true, ..Bench::new() };
    let mut fleet = FakeWorkers::with(bench, &publishing(), both_complete(), 1);
    fleet.step_for(seconds(10));
    let cause = hyperscale_model::FailureCause::Test { message: "no".to_owned(), abort: None };
    let status = EndStatus::Failed { cause };
    let (part, fence, published) = (part(), FENCE, BTreeMap::new());
    let workflow = WorkflowIndex(0);
    fleet.bench.message(
        GATE,
        Message::GateToManager(GateToManager::SettleWorkflow {
            part,
            fence,
            workflow,
            status,
            published,
        }),
    );
    fleet.finish(seconds(30)).unwrap();

    assert_eq!(fleet.offers_of(1).len(), 0);
    let ends = fleet.ends();
    assert_eq!(ends, [EndStatus::Completed, EndStatus::Skipped { because: "a".to_owned() }]);
}

/// Runs scenarios of 20 s, each with its number of VUs and its start in seconds, until all are placed.
fn scenarios(vus_and_starts: &[(u32, u64)], workers: u64) -> FakeWorkers {
    let workflows = vus_and_starts.iter().map(|&(vus, start)| Workflow {
        load: Load::ConstantVus { vus, duration: seconds(20) },
        start_after: seconds(start),
        ..workflow(&format!("at {start}"), After::default())
    });
    let plan = hyperscale_testkit::script_plan(workflows.collect());
    let mut bench = Bench::new();
    bench.input(Input::Blob { bytes: hyperscale_testkit::SCRIPT_BUNDLE.into() });

    let endings = vec![(Ending::Completes, seconds(20)); vus_and_starts.len()];
    let mut fleet = FakeWorkers::with(bench, &plan, endings, workers);
    fleet.step();
    fleet
}

#[test]
fn a_later_scenario_is_prepared_before_the_load_and_starts_when_it_is_due() {
    let mut fleet = scenarios(&[(10, 0), (100, 12)], 2);
    assert!(fleet.bench.part().workflows.iter().all(|workflow| workflow.is_placed()));

    fleet.finish(seconds(120)).unwrap();

    let started = |index: usize| fleet.bench.part().workflows[index].started.unwrap();
    let delay = started(1) - started(0);
    assert!((seconds(12)..seconds(13)).contains(&delay), "{delay:?}");
    assert_eq!(fleet.ends(), [EndStatus::Completed, EndStatus::Completed]);
}

#[test]
fn scenarios_that_follow_each_other_use_the_cores_of_the_largest() {
    let mut alone = scenarios(&[(2_000, 0)], 4);
    let mut in_turns = scenarios(&[(1, 0), (2_000, 20), (2_000, 40), (2_000, 60)], 4);

    let cores_of = |fleet: &FakeWorkers, index: u16| -> u32 {
        let attempts = fleet.bench.manager.state().open_attempts_of(part());
        attempts.filter(|(id, _)| id.shard.workflow.0 == index).map(|(_, it)| it.cores).sum()
    };
    let needed = cores_of(&alone, 0);
    assert!(needed > 1);
    assert_eq!([1, 2, 3].map(|index| cores_of(&in_turns, index)), [needed; 3]);
    assert_eq!(in_turns.bench.free_cores(), alone.bench.free_cores());
}

#[test]
fn a_stop_ends_a_scenario_that_is_prepared_and_not_yet_due() {
    let mut fleet = scenarios(&[(10, 0), (10, 3_600)], 2);

    fleet.bench.stop(StopMode::Graceful);

    assert!(fleet.finish(seconds(10)).is_some());
    assert_eq!(fleet.bench.part().workflows[1].started, None);
}
