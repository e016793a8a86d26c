//! Stopped load stops, also with an engine that ignores everything.

use hyperscale_metrics::LoadCounts;
use hyperscale_plan::Director;
use hyperscale_wire::{ManagerToWorker, Message};

use super::*;

impl Bench {
    /// Advances second by second, with a leader that grants the lease but acknowledges nothing,
    /// until the worker discards the attempt. Returns the outputs until then.
    fn until_discarded(&mut self, attempt: AttemptId, limit: u64) -> Vec<Output> {
        let begin = self.now;
        let mut outputs = Vec::new();
        for second in 1..=limit {
            self.now = begin + Duration::from_secs(second);
            outputs.extend(self.input(Input::Tick));
            if outputs.contains(&Output::Engine(EngineCommand::Discard { attempt })) {
                return outputs;
            }
            outputs.extend(self.grant());
        }
        panic!("the attempt is not discarded within {limit} s");
    }
}

fn end_of(outputs: &[Output]) -> Option<&AttemptEnd> {
    outputs.iter().find_map(|output| match output {
        Output::Event(Event::AttemptEnded { end, .. }) => Some(end),
        _ => None,
    })
}

#[test]
fn an_engine_that_ignores_a_stop_is_not_waited_for() {
    for (first, second) in [
        (StopMode::Graceful, None),
        (StopMode::Now, None),
        (StopMode::Graceful, Some(StopMode::Now)),
    ] {
        let mut bench = Bench::new();
        let attempt = bench.run(2);
        let stop = |mode| {
            Message::ManagerToWorker(ManagerToWorker::StopAttempt { attempt, fence: FENCE, mode })
        };

        bench.receive(stop(first));
        bench.at(20_000);
        bench.grant();
        if let Some(mode) = second {
            bench.receive(stop(mode));
        }
        let outputs = bench.until_discarded(attempt, 10);

        assert_eq!(bench.now, Time::from_secs(30), "{first:?}, {second:?}");
        assert!(matches!(end_of(&outputs), Some(AttemptEnd::CoreLost { .. })), "{outputs:?}");
        assert!(outputs.contains(&Output::Event(Event::StopIgnored { attempt })));
        assert_eq!(bench.worker.active().count(), 0);
    }
}

#[test]
fn the_engine_has_time_for_its_final_metrics_within_the_limit() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);

    let outputs = bench.receive(Message::ManagerToWorker(ManagerToWorker::StopAttempt {
        attempt,
        fence: FENCE,
        mode: StopMode::Graceful,
    }));

    let (mode, within) = (StopMode::Graceful, Duration::from_secs(27));
    assert!(outputs.contains(&Output::Engine(EngineCommand::Stop { attempt, mode, within })));
    assert_eq!(bench.worker.next_deadline(), Some(Time::from_secs(1)), "the renewal");
}

#[test]
fn shd_04_a_drain_ends_within_its_limit_whatever_engine_and_leader_do() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);

    bench.input(Input::Drain);
    let outputs = bench.until_discarded(attempt, 60);

    assert_eq!(bench.now, Time::from_secs(60));
    assert!(outputs.contains(&Output::Drained), "it leaves without an acknowledgment");
    assert_eq!(stops(&outputs), [(attempt, StopMode::Graceful)]);
    let announced = outputs.iter().filter_map(|output| match output {
        Output::Send {
            message: Message::WorkerToManager(WorkerToManager::RenewLease { sent_at, report }),
            ..
        } => report.leaves_in.map(|left| *sent_at + left),
        _ => None,
    });
    assert_eq!(announced.max(), Some(bench.now));
}

#[test]
fn load_without_a_lease_ends_after_the_limit_and_is_handed_back() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);

    assert!(bench.at(10_000).contains(&Output::Event(Event::LeaseLost)));
    assert_eq!(stops(&bench.at(39_999)), []);
    assert_eq!(stops(&bench.at(40_000)), [(attempt, StopMode::Now)]);
    let (end, published) = (AttemptEnd::Stopped, BTreeMap::new());
    let ended = EngineEvent::Ended { attempt, end, published, draws_made: Some(0) };
    let outputs = bench.input(Input::Engine(ended));

    assert_eq!(end_of(&outputs), Some(&AttemptEnd::Drained), "another worker runs the rest");
}

#[test]
fn a_lease_that_comes_back_within_the_limit_lets_load_go_on() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);

    bench.at(10_000);
    bench.at(39_000);
    bench.grant();
    let later = bench.at(41_000);

    assert_eq!(stops(&later), []);
    assert_eq!(bench.worker.running().collect::<Vec<_>>(), [attempt]);
}

#[test]
fn iterations_that_started_before_a_pause_arrived_are_not_handed_over() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    bench.worker.attempts.get_mut(&attempt).unwrap().has_arrivals = true;
    let mut paused = steering(1);
    paused.pauses.pause(Duration::from_secs(2));

    bench.at(5_000);
    bench.worker.steer(bench.now, attempt, paused);
    bench.worker.hand_over(bench.now, attempt);

    assert_eq!(bench.worker.attempts[&attempt].hands_over_at, Some(Duration::from_secs(5)));
}

#[test]
fn a_draining_worker_moves_load_only_if_the_leader_knew_of_the_drain() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    let move_order = |sent_at| {
        Message::ManagerToWorker(ManagerToWorker::LeaseGranted {
            hand_over: Vec::new(),
            sent_at,
            fence: FENCE,
            lease: LEASE,
            stop: Vec::new(),
            forget: Vec::new(),
            steer: Vec::new(),
            orders: hyperscale_wire::Orders { move_on: vec![attempt], ..Default::default() },
        })
    };
    bench.at(1_010);
    bench.input(Input::Drain);

    let outdated = bench.receive(move_order(Time::from_secs(1)));
    bench.at(3_000);
    let repeated = bench.receive(move_order(Time::from_secs(3)));

    assert_eq!(stops(&outdated), []);
    assert_eq!(stops(&repeated), [(attempt, StopMode::Graceful)]);
}

/// Reports a window in which four VUs had left, and returns the stopped VU time of its delta.
fn report_absent_vus(bench: &mut Bench, attempt: AttemptId, window: u64) -> u64 {
    let load = Some(LoadCounts { stopped_vu_time: 4_000_000, ..LoadCounts::default() });
    let figures = Box::new(WindowStats { load, ..WindowStats::default() });
    let event = EngineEvent::Window { attempt, window, figures, draws_made: 0 };

    let sent = bench.input(Input::Engine(event)).into_iter().find_map(|output| match output {
        Output::Send { message: Message::Delta(delta), .. } if delta.window == window => {
            delta.stats.load
        }
        _ => None,
    });
    sent.expect("the window is sent").stopped_vu_time
}

fn end_after_stop(bench: &mut Bench, attempt: AttemptId) -> Option<AttemptEnd> {
    let end = AttemptEnd::Stopped;
    let event =
        EngineEvent::Ended { attempt, end, published: Default::default(), draws_made: None };
    end_of(&bench.input(Input::Engine(event))).cloned()
}

fn run_directed(bench: &mut Bench) -> AttemptId {
    let mut plan = plan();
    plan.set_director(Director::Required).unwrap();
    bench.run_plan(&plan, 2)
}

#[test]
fn a_directed_handover_reports_the_vu_time_that_it_missed_until_the_stop() {
    let mut bench = Bench::new();
    let attempt = run_directed(&mut bench);
    bench.at(1_000);
    bench.worker.hand_over(bench.now, attempt);

    bench.at(2_000);
    let before_stop = report_absent_vus(&mut bench, attempt, 1);
    bench.at(2_250);
    bench.worker.stop_for_leader(bench.now, attempt, StopMode::Graceful);
    bench.at(3_000);
    bench.worker.stop_for_leader(bench.now, attempt, StopMode::Graceful);
    let around_stop = report_absent_vus(&mut bench, attempt, 2);
    bench.at(4_000);
    let after_stop = report_absent_vus(&mut bench, attempt, 3);

    assert_eq!([before_stop, around_stop, after_stop], [4_000_000, 1_000_000, 0]);
    assert_eq!(end_after_stop(&mut bench, attempt), Some(AttemptEnd::Drained));
}

#[test]
fn a_drain_after_the_stop_of_a_directed_attempt_leaves_no_gap() {
    let mut bench = Bench::new();
    let attempt = run_directed(&mut bench);

    bench.worker.stop_for_leader(bench.now, attempt, StopMode::Graceful);
    bench.at(1_000);
    bench.worker.hand_over(bench.now, attempt);

    assert_eq!(end_after_stop(&mut bench, attempt), Some(AttemptEnd::Stopped));
}
