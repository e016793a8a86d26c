use super::LoadCause::{
    Cancelled, EarlierRelease, NoFreeVu, NoLeader, Unexplained, WorkerDrained, WorkerLost,
};
use super::*;

fn attempt(begins_at: u64, due: u64, finished: u64) -> AttemptTotals {
    let counts = LoadCounts { begins_at, due, ..LoadCounts::default() };
    AttemptTotals { counts, finished, is_exact: true, ..AttemptTotals::default() }
}

fn gap(cause: LoadCause, number: u32, begins_at: u64, until: u64) -> Interruption {
    Interruption { attempt: (0, number), cause, begins_at, stops_at: begins_at, resumes_at: until }
}

fn account(
    (counting, planned): (LoadMeasure, u64),
    attempts: &[(u32, &AttemptTotals)],
    gaps: &[Interruption],
    rest: LoadCause,
) -> Account {
    let attempts = attempts.iter().map(|&(number, it)| ((0, number), it)).collect();
    let evidence = AccountInputs {
        measure: counting,
        planned,
        attempts,
        interruptions: gaps.to_vec(),
        remainder_cause: rest,
    };
    let (account, _) = Account::of(&evidence);
    assert_eq!(account.accounted(), account.planned, "{account:?}");
    account
}

const HUNDRED: (LoadMeasure, u64) = (LoadMeasure::Iterations, 100);

#[test]
fn iterations_that_miss_max_duration_after_a_loss_are_attributed_to_it() {
    use LoadCause::MaxDuration;
    let mut second = attempt(22, 78, 60);
    second.counts.count_missing(MaxDuration, 18);
    let attempts = [(1, &attempt(0, 20, 20)), (2, &second)];

    let [lost, drained] = [WorkerLost, WorkerDrained]
        .map(|cause| account(HUNDRED, &attempts, &[gap(cause, 1, 0, 22)], Unexplained).missing);

    assert_eq!(lost, [(WorkerLost, 20)]);
    assert_eq!(drained, [(MaxDuration, 18), (WorkerDrained, 2)]);
}

#[test]
fn an_iteration_with_a_request_that_could_not_be_sent_is_not_done() {
    let mut denied = attempt(0, 100, 100);
    denied.counts.count_missing(LoadCause::TargetDenied, 30);

    let found = account(HUNDRED, &[(1, &denied)], &[], Unexplained);

    assert_eq!((found.done, found.repeated), (70, 0));
}

#[test]
fn unreported_load_is_unexplained() {
    let found = account(HUNDRED, &[(1, &attempt(0, 60, 60))], &[], Unexplained);

    assert_eq!(found.missing, [(Unexplained, 40)]);
}

#[test]
fn a_gap_explains_only_its_own_range() {
    // Two iterations were running when attempt 1 was lost; attempt 2 is five short.
    let attempts = [(1, &attempt(0, 20, 18)), (2, &attempt(50, 50, 45))];

    let found = account(HUNDRED, &attempts, &[gap(WorkerLost, 1, 0, 49)], Unexplained);

    assert_eq!(found.missing, [(WorkerLost, 32), (Unexplained, 5)]);
}

#[test]
fn each_interruption_has_its_cause_also_if_an_attempt_never_reported() {
    let gaps = [gap(WorkerDrained, 1, 0, 30), gap(WorkerLost, 3, 30, 70)];

    let found = account(HUNDRED, &[(1, &attempt(0, 20, 20))], &gaps, Cancelled);

    assert_eq!(found.missing, [(WorkerLost, 40), (WorkerDrained, 10), (Cancelled, 30)]);
}

#[test]
fn load_that_two_attempts_sent_is_repeated() {
    let attempts = [(1, &attempt(0, 53, 53)), (2, &attempt(50, 50, 50))];

    let found = account(HUNDRED, &attempts, &[gap(WorkerDrained, 1, 0, 50)], Unexplained);

    assert_eq!((found.done, found.repeated), (100, 3));
}

#[test]
fn load_that_two_attempts_left_unsent_is_missing_once() {
    use LoadCause::RowsUsedUp;
    for done in [0, 10] {
        let (mut first, mut second) = (attempt(0, 100, done), attempt(done, 100 - done, 0));
        first.counts.count_missing(RowsUsedUp, 100 - done);
        second.counts.count_missing(RowsUsedUp, 100 - done);
        let lost = [gap(WorkerLost, 1, 0, done)];

        let found = account(HUNDRED, &[(1, &first), (2, &second)], &lost, Unexplained);

        assert_eq!((found.planned, found.done, found.repeated), (100, done, 0));
    }
}

#[test]
fn a_setup_that_runs_again_is_repeated_even_if_its_first_run_was_never_reported() {
    let (lost, again) = ([gap(WorkerLost, 1, 0, 0)], attempt(0, 1, 1));

    for first in [vec![], vec![(1, &attempt(0, 1, 0))]] {
        let attempts = [first, vec![(2, &again)]].concat();
        let found = account((LoadMeasure::Once, 1), &attempts, &lost, Unexplained);

        assert_eq!((found.done, found.repeated, &found.missing), (1, 1, &Vec::new()));
    }
}

#[test]
fn a_single_iteration_that_was_refused_has_not_run_twice() {
    let repeated = |cause| {
        let (second, first) = (attempt(0, 1, 1), gap(cause, 1, 0, 0));
        account((LoadMeasure::Once, 1), &[(2, &second)], &[first], Unexplained).repeated
    };

    assert_eq!([WorkerLost, LoadCause::NotPlaced].map(repeated), [1, 0]);
}

#[test]
fn a_worker_that_gave_up_without_a_lease_was_not_drained() {
    let first = AttemptTotals { lacks_lease: true, ..attempt(0, 20, 20) };

    let found = account(HUNDRED, &[(1, &first)], &[gap(WorkerDrained, 1, 0, 100)], Unexplained);

    assert_eq!(found.missing, [(NoLeader, 80)]);
}

#[test]
fn windows_of_an_earlier_release_give_an_estimate() {
    let mut stats = crate::WindowStats::default();
    (stats.stats.iterations, stats.stats.dropped) = (80, 10);
    let shard = hyperscale_model::ShardId {
        job: hyperscale_model::JobId::from_parts(1, 1),
        part: Default::default(),
        workflow: Default::default(),
        shard: Default::default(),
    };
    let attempt = hyperscale_model::AttemptId { shard, number: hyperscale_model::AttemptNumber(1) };
    let delta = crate::Delta { attempt, seq: Default::default(), window: 0, span: 1, stats };
    let mut old = AttemptTotals::default();
    old.add(&crate::Batch::from(&delta).deltas[0], true, 1_000);

    let lost = Interruption { stops_at: 92, ..gap(WorkerLost, 1, 0, 99) };

    let found = account(HUNDRED, &[(1, &old)], &[lost], Unexplained);

    assert_eq!(found.missing, [(NoFreeVu, 10), (WorkerLost, 7), (EarlierRelease, 3)]);
}
