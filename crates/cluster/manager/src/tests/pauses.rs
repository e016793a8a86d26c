//! After a pause, a replacement skips only the load that its predecessor may have sent.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

/// Pauses a load in its first second. Its worker confirms that at once, and 30 s pass.
fn paused_bench() -> (Bench, AttemptReport) {
    let mut bench = Bench::new();
    let report = AttemptReport { steering_version: 1, ..running(bench.run()) };

    bench.steer(steering(1, true));
    for _ in 0..30 {
        bench.renew(WORKER, vec![report]);
        bench.wait(SECOND);
    }
    (bench, report)
}

/// The load time before which the successors of an attempt send nothing.
fn skipped_after(bench: &Bench, attempt: AttemptId) -> Duration {
    let state = bench.manager.state();
    assert!(state.attempt(attempt).unwrap().closed.is_some());
    state.shard(attempt.shard).unwrap().load_sent()
}

#[test]
fn a_worker_that_misses_a_change_during_a_pause_has_stayed_paused() {
    let (mut bench, report) = paused_bench();

    bench.steer(steering(2, true));
    bench.lose_worker();

    assert!(skipped_after(&bench, report.attempt) < SECOND);
}

#[test]
fn a_worker_that_misses_the_withdrawal_of_a_resumption_may_have_resumed() {
    let (mut bench, report) = paused_bench();
    bench.steer(steering(2, false));

    bench.steer(steering(3, true));
    bench.lose_worker();

    assert_eq!((bench.part().load_version, bench.part().pauses.iter().count()), (3, 1));
    assert!(skipped_after(&bench, report.attempt) >= 10 * SECOND);
}

#[test]
fn an_attempt_that_is_offered_during_a_pause_cannot_have_missed_it() {
    let (mut bench, _) = paused_bench();
    bench.lose_worker();
    let (second, worker) = bench.open().into_iter().next().unwrap();

    bench.input(Input::WorkerConnected { worker, incarnation: Incarnation(2) });
    bench.wait(SECOND);

    assert!(skipped_after(&bench, second) < SECOND);
}

#[test]
fn a_new_leader_learns_from_the_worker_how_far_it_ran_into_a_pause() {
    let (mut bench, report) = paused_bench();

    bench.regain_leadership();
    bench.acknowledge(report.attempt, 0);
    bench.renew(WORKER, vec![AttemptReport { steered_at: Some(2 * SECOND), ..report }]);
    bench.lose_worker();

    let skipped = skipped_after(&bench, report.attempt);
    assert!((2 * SECOND..3 * SECOND).contains(&skipped), "{skipped:?}");
}

#[test]
fn a_new_leader_knows_of_a_pause_that_a_lost_worker_has_confirmed_to_the_old_one() {
    let (mut bench, report) = paused_bench();
    bench.steer(steering(2, false));
    bench.renew(WORKER, vec![report]);

    bench.regain_leadership();
    bench.acknowledge(report.attempt, 0);
    bench.lose_worker();

    assert!(skipped_after(&bench, report.attempt) < SECOND);
}
