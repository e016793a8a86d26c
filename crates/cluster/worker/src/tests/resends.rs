//! Which deltas are sent again while their acknowledgments are missing.

use super::*;

fn numbers(outputs: &[Output]) -> Vec<u64> {
    deltas(outputs).into_iter().map(|(number, ..)| number).collect()
}

/// A worker with an attempt that has sent `count` deltas at time zero.
fn after_sending(count: u64) -> (Bench, AttemptId) {
    let mut bench = Bench::new();
    let attempt = bench.run(2);
    for window in 0..count {
        assert_eq!(numbers(&bench.window(attempt, window)), [window + 1]);
    }
    (bench, attempt)
}

/// Moves to a second and renews the lease. Returns the numbers of the deltas that are sent.
fn sent_at(bench: &mut Bench, second: u64) -> Vec<u64> {
    let mut outputs = bench.at(second * 1_000);
    outputs.extend(bench.grant());
    numbers(&outputs)
}

#[test]
fn a_long_silence_repeats_only_the_oldest_delta() {
    let mut bench = Bench::new();
    let attempt = bench.run(2);

    let mut sent = Vec::new();
    for second in 0..=60 {
        sent.extend(sent_at(&mut bench, second));
        sent.extend(numbers(&bench.window(attempt, second)));
    }

    let (oldest, others): (Vec<u64>, Vec<u64>) = sent.into_iter().partition(|number| *number == 1);
    assert_eq!(oldest.len(), 1 + 30);
    assert_eq!(others, Vec::from_iter(2..=61));
}

#[test]
fn a_leader_that_works_through_a_backlog_gets_no_repetitions() {
    let (mut bench, attempt) = after_sending(30);

    let mut repeated = Vec::new();
    for second in 1..=15 {
        repeated.extend(sent_at(&mut bench, second));
        bench.acknowledge(attempt, 2 * second, Pressure::None);
    }

    assert_eq!(repeated, [0; 0]);
}

#[test]
fn lost_deltas_are_repeated_in_growing_numbers_until_all_are_acknowledged() {
    let (mut bench, attempt) = after_sending(10);

    let mut rounds = Vec::new();
    for second in [2, 4, 6, 8, 10] {
        let repeated = sent_at(&mut bench, second);
        if let Some(last) = repeated.last() {
            bench.acknowledge(attempt, *last, Pressure::None);
        }
        rounds.push(repeated);
    }

    assert_eq!(rounds, [&[1][..], &[2, 3], &[4, 5, 6, 7], &[8, 9, 10], &[]]);
}

#[test]
fn an_acknowledgment_beyond_the_repeated_deltas_ends_the_growth() {
    let (mut bench, attempt) = after_sending(10);
    assert_eq!(sent_at(&mut bench, 2), [1]);

    bench.acknowledge(attempt, 3, Pressure::None);

    assert_eq!(sent_at(&mut bench, 4), [4]);
}

#[test]
fn an_acknowledgment_without_progress_does_not_delay_the_repetition() {
    let (mut bench, attempt) = after_sending(2);
    bench.acknowledge(attempt, 1, Pressure::None);

    bench.at(1_500);
    bench.acknowledge(attempt, 1, Pressure::None);

    assert_eq!(sent_at(&mut bench, 2), [2]);
}

#[test]
fn a_new_link_gets_all_unacknowledged_deltas_at_once() {
    let (mut bench, attempt) = after_sending(4);
    bench.acknowledge(attempt, 1, Pressure::None);

    let mut outputs = bench.input(Input::Connected { manager: LEADER });
    outputs.extend(bench.at(1));

    assert_eq!(numbers(&outputs), [2, 3, 4]);
}
