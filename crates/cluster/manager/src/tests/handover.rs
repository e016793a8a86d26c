//! Load that moves from a draining or lost worker to another one.

use std::collections::BTreeSet;

use hyperscale_model::Electorate;
use hyperscale_plan::Distribution;
use hyperscale_wire::Assignment;

use hyperscale_wire::WorkflowHistory;

use super::*;
use crate::history::interrupted_workflows;
use crate::state::Origin;

const OTHER: NodeId = NodeId(11);
const SECOND: Duration = Duration::from_secs(1);

impl Bench {
    /// Runs a load on the only worker.
    fn run_load(&mut self, load: Load) -> AttemptId {
        self.connect_gate();
        self.connect_worker(WORKER);
        self.offer(&plan(vec![Workflow { load, ..workflow("a", After::default()) }]));
        self.start();
        let [(attempt, _)] = self.open()[..] else { panic!("{:?}", self.open()) };
        self.accept(WORKER, attempt);
        self.renew(WORKER, vec![running(attempt)]);
        attempt
    }

    /// The worker reports that it drains. Returns the attempts that it shall hand over.
    fn drain(&mut self, attempt: AttemptReport) -> Vec<AttemptId> {
        self.version += 1;
        let report = WorkerReport {
            capabilities: Capabilities::default(),
            version: Version(self.version),
            cores: 2,
            is_draining: true,
            leaves_in: Some(40 * SECOND),
            software: String::new(),
            name: String::new(),
            attempts: vec![attempt],
            health: Default::default(),
            process: None,
            silent_leader: None,
        };
        let renewal = WorkerToManager::RenewLease { sent_at: Time::ZERO, report };
        self.message(WORKER, Message::WorkerToManager(renewal));
        let granted = self.sent.iter().rev().find_map(|(to, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::LeaseGranted { hand_over, .. })
                if *to == WORKER =>
            {
                Some(hand_over.clone())
            }
            _ => None,
        });
        granted.unwrap()
    }

    /// A worker confirms the standby that it was asked to prepare.
    fn prepare_standby(&mut self, worker: NodeId) {
        let requested = self.sent.iter().rev().find_map(|(to, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::PrepareStandby(standby)) if *to == worker => {
                Some(standby.attempt)
            }
            _ => None,
        });
        let attempt = requested.expect("a standby was requested");
        self.message(worker, WorkerToManager::StandbyPrepared { attempt }.into());
    }

    fn load_of(&mut self, worker: NodeId) -> hyperscale_wire::NodeLoad {
        self.status().nodes.into_iter().find(|node| node.node == worker).unwrap().load
    }

    fn offered_to(&self, worker: NodeId) -> Option<&Assignment> {
        self.sent.iter().rev().find_map(|(to, message)| match message {
            Message::ManagerToWorker(ManagerToWorker::OfferAttempt(offer)) if *to == worker => {
                Some(&**offer)
            }
            _ => None,
        })
    }
}

fn rate() -> Load {
    Load::ConstantArrivalRate {
        rate: 10.0,
        duration: 20 * SECOND,
        max_vus: 10,
        distribution: Distribution::Even,
    }
}

#[test]
fn an_arrival_rate_is_relieved_at_the_time_that_its_worker_names_once_a_core_is_free() {
    let mut bench = Bench::new();
    let first = bench.run_load(rate());
    assert_eq!(bench.drain(running(first)), [], "there is nowhere to go");
    bench.connect_worker(OTHER);
    bench.prepare_standby(OTHER);
    assert_eq!(bench.drain(running(first)), [first]);

    bench.drain(AttemptReport { hands_over_at: Some(3 * SECOND), ..running(first) });

    let second = bench.offered_to(OTHER).unwrap().clone();
    assert_eq!(second.load_sent, 3 * SECOND);
    assert_eq!(bench.open(), [(first, WORKER), (second.attempt, OTHER)]);
    bench.accept(OTHER, second.attempt);
    bench.attempt_ended(OTHER, second.attempt, AttemptEnd::Finished);
    assert_eq!(bench.part().ended, None, "the first still finishes its iterations");
    bench.attempt_ended(WORKER, first, AttemptEnd::Drained);
    assert_eq!(bench.part().ended, Some(hyperscale_model::EndStatus::Completed));
}

#[test]
fn no_new_load_joins_the_cores_that_an_attempt_is_leaving() {
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    let a = Workflow { load: rate(), ..workflow("a", After::default()) };
    let b = Workflow { load: rate(), start_after: 2 * SECOND, ..workflow("b", After::default()) };
    let run = RunSettings { cores: Some(1), ..RunSettings::default() };
    bench.offer(&Plan { run, ..plan(vec![a, b]) });
    bench.start();
    let first = bench.open()[0].0;
    bench.accept(WORKER, first);
    bench.connect_worker(OTHER);
    let leaving = AttemptReport { hands_over_at: Some(SECOND), cores: 1, ..running(first) };

    for _ in 0..3 {
        bench.renew(WORKER, vec![leaving]);
        bench.renew(OTHER, Vec::new());
        bench.wait(SECOND);
    }

    let staying = bench.manager.state.open_attempts().filter(|(id, _)| *id != first);
    let (workflows, seats): (BTreeSet<_>, BTreeSet<_>) =
        staying.map(|(id, it)| (id.shard.workflow, it.allocation)).unzip();
    assert_eq!((workflows.len(), seats.len()), (2, 1), "{:?}", bench.open());
}

#[test]
fn the_status_shows_when_a_draining_worker_leaves() {
    let mut bench = Bench::new();
    let first = bench.run_load(rate());

    bench.drain(running(first));
    bench.wait(SECOND);

    assert_eq!(bench.load_of(WORKER).leaves_in_ms, Some(39_000));
}

#[test]
fn the_status_shows_how_soon_the_load_of_a_lost_worker_moved() {
    let mut bench = Bench::new();
    bench.run_load(rate());
    bench.wait(15 * SECOND);
    bench.connect_worker(OTHER);
    assert_eq!(bench.load_of(WORKER).moved_within_ms, None);

    bench.accept(OTHER, bench.offered_to(OTHER).unwrap().attempt);

    let moved = bench.load_of(WORKER).moved_within_ms.unwrap();
    assert!((14_000..16_000).contains(&moved), "{moved}");
}

#[test]
fn an_attempt_is_relieved_while_a_manager_is_away() {
    let mut bench = Bench::new();
    let first = bench.run_load(rate());
    bench.connect_worker(OTHER);
    let voters = [MANAGER, NodeId(3), NodeId(4)].into();
    bench.input(Input::Electorate(Electorate { voters, ..Electorate::default() }));
    bench.input(Input::ManagerConnected { manager: NodeId(3) });

    bench.drain(AttemptReport { hands_over_at: Some(3 * SECOND), ..running(first) });

    assert_eq!(bench.open().len(), 2);
}

#[test]
fn after_a_loss_the_next_attempt_runs_no_iteration_that_was_leased() {
    let mut bench = Bench::new();
    let first =
        bench.run_load(Load::SharedIterations { vus: 4, total: 400, max_duration: 600 * SECOND });
    assert_eq!(bench.offered_to(WORKER).unwrap().rows.until, 12);
    bench.renew(WORKER, vec![AttemptReport { rows_until: 12, rows_wanted: 60, ..running(first) }]);

    bench.wait(15 * SECOND);
    bench.connect_worker(OTHER);

    let second = bench.offered_to(OTHER).unwrap();
    assert_eq!((second.iterations_done, second.rows.from, second.rows.until), (60, 60, 72));
}

#[test]
fn an_attempt_gets_no_lease_while_its_loss_is_being_decided() {
    let mut bench = Bench::new();
    let attempt = bench.run_load(rate());
    bench.holds_proposals = true;
    bench.wait(15 * SECOND);
    bench.take();

    bench.renew(WORKER, vec![running(attempt)]);

    let is_grant = |(_, message): &(NodeId, Message)| {
        matches!(message, Message::ManagerToWorker(ManagerToWorker::LeaseGranted { .. }))
    };
    assert!(!bench.sent.iter().any(is_grant), "{:?}", bench.sent);
}

#[test]
fn a_report_that_arrives_late_gets_no_lease_because_that_would_lack_its_stops() {
    let mut bench = Bench::new();
    let attempt = bench.run_load(rate());
    bench.wait(15 * SECOND);
    bench.renew(WORKER, vec![running(attempt)]);
    bench.take();

    bench.version -= 2;
    bench.renew(WORKER, vec![running(attempt)]);

    assert_eq!(bench.take(), []);
}

#[test]
fn a_successor_waits_for_the_cores_that_it_replaces_if_the_client_may_hold_no_more() {
    let mut bench = Bench::new();
    bench.tenant.cores_max = Some(1);
    let first = bench.run_load(rate());
    bench.drain(running(first));
    bench.connect_worker(OTHER);
    bench.prepare_standby(OTHER);
    assert_eq!(bench.drain(running(first)), [first]);

    bench.drain(AttemptReport { hands_over_at: Some(3 * SECOND), ..running(first) });
    assert_eq!(bench.open(), [(first, WORKER)]);
    bench.attempt_ended(WORKER, first, AttemptEnd::Drained);

    let second = bench.offered_to(OTHER).unwrap().attempt;
    assert_eq!(bench.open(), [(second, OTHER)]);
}

#[test]
fn load_that_is_refused_after_its_start_is_interrupted_until_it_continues() {
    let mut bench = Bench::new();
    let attempt = bench.run_load(rate());
    let why = RefuseAttempt::BadPlan { message: "no threads".to_owned() };

    bench.message(WORKER, WorkerToManager::AttemptRefused { attempt, fence: Fence(1), why }.into());

    let refused = bench.history_of(rate()).early_ends().collect::<Vec<_>>();
    assert_eq!(refused, [(attempt, hyperscale_wire::LoadCause::NotPlaced)]);

    bench.wait(2 * SECOND);
    let [(next, worker)] = bench.open()[..] else { panic!("{:?}", bench.open()) };
    bench.accept(worker, next);
    let restarted = bench.history_of(rate()).shards[0].attempts[1].started;
    assert_eq!(restarted.map(|at| at.as_secs()), Some(2));
}

fn history_of(state: &crate::state::Part, load: Load) -> WorkflowHistory {
    let plan = plan(vec![Workflow { load, ..workflow("a", After::default()) }]);
    interrupted_workflows(part(), state, &plan, 90 * SECOND, 60 * SECOND).remove(0)
}

impl Bench {
    /// The history of the only workflow.
    fn history_of(&self, load: Load) -> WorkflowHistory {
        history_of(self.part(), load)
    }

    fn has_sent_last_active(&self, attempt: AttemptId, at: Duration) -> bool {
        self.sent.contains(&(GATE, ManagerToGate::LastActive { attempt, at }.into()))
    }
}

#[test]
fn a_gap_begins_when_a_core_fails_and_not_at_the_end_of_that_window() {
    let mut bench = Bench::new();
    let attempt = bench.run_load(rate());
    bench.wait(SECOND * 5 / 4);
    bench.delta(attempt, 1);
    bench.delta(attempt, 2);

    bench.attempt_ended(WORKER, attempt, AttemptEnd::CoreLost { message: "killed".to_owned() });

    let end = bench.history_of(rate()).shards[0].attempts[0].early_end.clone().unwrap();
    assert_eq!(end.reported_until, SECOND * 5 / 4);
}

#[test]
fn the_gates_learn_when_a_worker_died_whose_metrics_lag() {
    let mut bench = Bench::new();
    let attempt = bench.run_load(rate());
    bench.wait(4 * SECOND);
    bench.renew(WORKER, vec![AttemptReport { job_time: Some(4 * SECOND), ..running(attempt) }]);
    bench.wait(SECOND / 2);

    bench.input(Input::Disconnected { node: WORKER });
    bench.wait(12 * SECOND);

    assert!(bench.has_sent_last_active(attempt, SECOND * 9 / 2));
}

#[test]
fn an_attempt_that_hung_before_its_worker_died_was_last_active_when_it_made_progress() {
    let mut bench = Bench::new();
    let attempt = bench.run_load(rate());
    bench.wait(4 * SECOND);
    let mut report = AttemptReport { job_time: Some(4 * SECOND), ..running(attempt) };
    report.usage.stalled_ms = 3_000;
    bench.renew(WORKER, vec![report]);

    bench.input(Input::Disconnected { node: WORKER });
    bench.wait(12 * SECOND);

    assert!(bench.has_sent_last_active(attempt, SECOND));
}

#[test]
fn a_manager_without_the_part_or_the_lead_forwards_when_an_attempt_was_last_active() {
    let attempt = Bench::new().run_load(rate());
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.input(Input::Leadership { leads: false, leader: None });

    bench.message(WORKER, WorkerToManager::LastActive { attempt, at: SECOND }.into());

    assert!(bench.has_sent_last_active(attempt, SECOND));
}

#[test]
fn a_replacement_that_dies_before_its_start_is_reported_without_one() {
    let load = Load::ConstantVus { vus: 4, duration: 60 * SECOND };
    let mut bench = Bench::new();
    bench.run_load(load.clone());
    bench.wait(15 * SECOND);
    bench.connect_worker(OTHER);
    assert!(bench.offered_to(OTHER).is_some());

    bench.wait(15 * SECOND);
    bench.hand_over(NodeId(3));

    let history = bench.history_of(load);
    let attempts = history.shards[0].attempts.iter().filter(|attempt| attempt.early_end.is_some());
    let starts: Vec<_> =
        attempts.map(|attempt| (attempt.worker.id, attempt.started.is_some())).collect();
    assert_eq!(starts, [(WORKER, true), (OTHER, false)]);
}

#[test]
fn the_history_of_a_lost_worker_says_when_the_job_was_stopped() {
    let mut bench = Bench::new();
    bench.run_load(Load::ConstantVus { vus: 2, duration: 60 * SECOND });
    bench.wait(SECOND * 7 / 2);

    bench.stop(StopMode::Graceful);
    bench.wait(20 * SECOND);

    let histories = bench.take().into_iter().find_map(|(_, message)| match message {
        Message::ManagerToGate(ManagerToGate::PartEnded(result)) => Some(result.report.interrupted),
        _ => None,
    });
    let Some([history]) = histories.as_deref() else { panic!("expected one: {histories:?}") };
    assert!(history.known_until > 5 * SECOND, "the workflow ends only with the worker's lease");
    assert_eq!(history.stopped.map(|at| at.as_secs()), Some(3));
}

#[test]
fn a_directed_load_starts_on_all_workers() {
    let load = Load::ExternallyControlled { vus: 0, max_vus: 1, duration: 60 * SECOND };
    let mut bench = Bench::new();
    bench.connect_gate();
    bench.connect_worker(WORKER);
    bench.connect_worker(OTHER);
    let main = Workflow { load: load.clone(), ..workflow("a", After::default()) };
    let run = RunSettings { workers: Some(2), ..RunSettings::default() };
    let mut directed = Plan { run, ..plan(vec![main]) };
    directed.set_director(hyperscale_plan::Director::Required).unwrap();
    bench.offer(&directed);
    bench.start();
    for (attempt, worker) in bench.open() {
        bench.accept(worker, attempt);
    }
    bench.wait(20 * SECOND);

    let history = bench.history_of(load);
    let shards: Vec<_> = history
        .shards
        .iter()
        .map(|shard| (shard.slice.count(3), shard.attempts[0].started.is_some()))
        .collect();
    assert_eq!(shards, [(2, true), (1, true)]);
}

#[test]
fn shards_that_were_split_at_the_same_time_each_name_their_own_worker() {
    let mut bench = Bench::new();
    bench.run_load(rate());
    let mut state = bench.part().clone();
    let shards = &mut state.workflows[0].shards;
    let whole = shards.remove(0);

    let mut children = Vec::new();
    for (half, worker) in whole.slice.split_evenly(2).into_iter().zip([WORKER, OTHER]) {
        let mut child = whole.clone();
        child.slice = half.split_evenly(2).remove(1);
        child.origin = Some(Origin { at: SECOND, ancestor_attempts: 1 });
        children.push(child);

        let mut parent = whole.clone();
        parent.slice = half;
        parent.split_at = Some(SECOND);
        parent.attempts[0].worker = worker;
        shards.push(parent);
    }
    shards.extend(children);

    let history = history_of(&state, rate());

    let left = history.shards.iter().filter_map(|shard| shard.origin.as_ref()?.left.as_ref());
    assert_eq!(left.map(|worker| worker.id).collect::<Vec<_>>(), [WORKER, OTHER]);
}
