//! A worker that loses its leader, and the next leader's claim on its attempts.

use hyperscale_wire::{ManagerToWorker, Message, WorkerToManager};

use super::*;

const NEXT: NodeId = NodeId(2);

impl Bench {
    fn granted_by(&mut self, from: NodeId, fence: Fence, forget: Vec<AttemptId>) -> Vec<Output> {
        let (sent_at, lease) = (self.now, LEASE);
        let (stop, steer) = (Vec::new(), Vec::new());
        let message = Message::ManagerToWorker(ManagerToWorker::LeaseGranted {
            hand_over: Vec::new(),
            sent_at,
            fence,
            lease,
            stop,
            forget,
            steer,
            orders: Default::default(),
        });
        self.input(Input::Message { from, message })
    }

    /// The leader is gone; another manager is linked.
    fn lose_leader(&mut self) {
        self.input(Input::Disconnected { manager: LEADER });
        self.input(Input::Connected { manager: NEXT });
    }
}

#[test]
fn orp_03_work_goes_on_if_the_next_leader_claims_it_in_time() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    bench.lose_leader();

    bench.at(9_000);
    let claimed = bench.granted_by(NEXT, Fence(8), Vec::new());
    let later = bench.at(18_000);

    let until = Time::from_secs(19);
    assert!(claimed.contains(&Output::Engine(EngineCommand::Lease { until })));
    assert!(!later.contains(&Output::Event(Event::LeaseLost)));
    assert_eq!(bench.worker.running().collect::<Vec<_>>(), [attempt]);
}

#[test]
fn orp_03_unclaimed_work_stops_when_its_lease_ends_and_is_gone_once_a_leader_says_so() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    bench.window(attempt, 0);
    bench.lose_leader();

    assert!(bench.at(10_000).contains(&Output::Event(Event::LeaseLost)));
    assert_eq!(bench.worker.running().count(), 0);
    let renewal = bench.at(11_000);
    let phase = renewal.iter().find_map(|output| match output {
        Output::Send {
            to: NEXT,
            message: Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }),
        } => report.attempts.first().map(|attempt| attempt.phase),
        _ => None,
    });
    assert_eq!(phase, Some(AttemptPhase::Paused), "it keeps renewing, and reports its phase");
    // The next leader has given its shard to another worker.
    let reported = bench.granted_by(NEXT, Fence(8), vec![attempt]);

    assert!(reported.contains(&Output::Engine(EngineCommand::Discard { attempt })));
    let forgotten = Event::AttemptForgotten { attempt, uncounted_requests: 1 };
    assert!(reported.contains(&Output::Event(forgotten)), "its unreported requests are logged");
    assert_eq!(bench.worker.free_cores(), 2);
    let back = bench.granted_by(NEXT, Fence(8), Vec::new());
    assert!(
        !back.iter().any(|output| matches!(output, Output::Engine(EngineCommand::Start { .. })))
    );
    assert_eq!(bench.worker.running().count(), 0, "it never comes back");
}

#[test]
fn a_returning_worker_discards_a_closed_attempt_before_the_lease_wakes_its_vus() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    bench.lose_leader();
    bench.at(15_000);

    let outputs = bench.granted_by(NEXT, Fence(8), vec![attempt]);

    let commands: Vec<_> =
        outputs.into_iter().filter(|output| matches!(output, Output::Engine(_))).collect();
    let lease = EngineCommand::Lease { until: bench.now + LEASE };
    assert_eq!(commands, [EngineCommand::Discard { attempt }, lease].map(Output::Engine));
}

#[test]
fn orp_03_a_claim_at_the_instant_of_expiry_lets_it_run_or_not_and_says_which() {
    for claims_first in [true, false] {
        let mut bench = Bench::new();
        bench.run(2);
        bench.lose_leader();
        bench.now = Time::from_secs(10);

        let mut outputs = Vec::new();
        if !claims_first {
            outputs.extend(bench.input(Input::Tick));
        }
        outputs.extend(bench.granted_by(NEXT, Fence(8), Vec::new()));
        outputs.extend(bench.input(Input::Tick));

        let count = |event: &Event| {
            outputs.iter().filter(|o| matches!(o, Output::Event(e) if e == event)).count()
        };
        let (lost, regained) = (count(&Event::LeaseLost), count(&Event::LeaseRegained));
        assert_eq!((lost, regained), if claims_first { (0, 0) } else { (1, 1) });
        assert_eq!(bench.worker.running().count(), 1);
        // The deposed leader cannot take it back.
        bench.input(Input::Connected { manager: LEADER });
        bench.granted_by(LEADER, FENCE, vec![attempt(1)]);
        assert_eq!(bench.worker.running().count(), 1);
    }
}

/// The job times, in milliseconds, of the notices that an attempt was last active.
fn last_active(outputs: &[Output]) -> Vec<u128> {
    let times = outputs.iter().filter_map(|output| match output {
        Output::Send {
            message: Message::WorkerToManager(WorkerToManager::LastActive { at, .. }),
            ..
        } => Some(at.as_millis()),
        _ => None,
    });
    times.collect()
}

/// Lets the engine report a window at the end of each of the first seconds.
fn make_progress(bench: &mut Bench, attempt: AttemptId, seconds: u64) {
    for window in 0..seconds {
        bench.at((window + 1) * 1_000);
        bench.window(attempt, window);
    }
}

#[test]
fn an_attempt_that_hung_before_its_lease_ended_was_last_active_when_it_made_progress() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    bench.input(Input::Disconnected { manager: LEADER });
    make_progress(&mut bench, attempt, 3);
    bench.at(10_020);
    bench.at(25_000);

    let outputs = bench.input(Input::Connected { manager: NodeId(5) });

    assert_eq!(last_active(&outputs), [3_000]);
}

#[test]
fn a_worker_that_was_cut_off_tells_any_manager_when_its_lease_ended() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    bench.input(Input::Disconnected { manager: LEADER });
    make_progress(&mut bench, attempt, 9);
    bench.at(10_020);
    bench.at(25_000);

    let outputs = bench.input(Input::Connected { manager: NodeId(5) });

    assert_eq!(last_active(&outputs), [10_000]);
}

#[test]
fn a_frozen_worker_was_last_active_before_it_froze() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    make_progress(&mut bench, attempt, 2);
    bench.at(3_000);

    bench.at(25_000);

    assert_eq!(last_active(&bench.at(26_000)), [3_000]);
}

#[test]
fn an_attempt_that_ended_with_uncounted_metrics_was_active_until_then_unless_it_hung() {
    let hung = AttemptEnd::CoreLost { message: "no heartbeat".to_owned() };
    for (end, expected) in [(AttemptEnd::Stopped, vec![4_000]), (hung, Vec::new())] {
        let mut bench = Bench::new();
        let attempt = bench.run(2);
        bench.at(4_000);
        bench.window(attempt, 3);
        let published = BTreeMap::new();
        bench.input(Input::Engine(EngineEvent::Ended {
            attempt,
            end,
            published,
            draws_made: None,
        }));
        bench.at(8_000);

        bench.worker.forget(attempt);

        assert_eq!(last_active(&bench.at(9_000)), expected);
    }
}

#[test]
fn the_end_of_a_forgotten_attempt_is_repeated_for_a_limited_time() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    make_progress(&mut bench, attempt, 3);
    bench.at(4_000);

    bench.worker.forget(attempt);

    let outputs: Vec<_> = (5..100).flat_map(|second| bench.at(second * 1_000)).collect();
    assert_eq!(last_active(&outputs), [4_000; 30]);
}
