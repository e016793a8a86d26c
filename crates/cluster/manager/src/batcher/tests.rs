use hyperscale_metrics::{RowBatch, RowDestination, WindowStats};
use hyperscale_model::{AttemptNumber, DeltaSeq, JobId, ShardId, ShardIndex};

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn attempt(shard: u16) -> AttemptId {
    let shard = ShardId {
        job: JobId::from_parts(1, 1),
        part: Default::default(),
        workflow: Default::default(),
        shard: ShardIndex(shard),
    };
    AttemptId { shard, number: AttemptNumber(1) }
}

/// The deltas of an attempt, one for each of these windows.
fn deltas(shard: u16, windows: &[u64]) -> Vec<Delta> {
    let numbered = windows.iter().zip(1..).map(|(&window, seq)| {
        let stats = WindowStats::default();
        Delta { attempt: attempt(shard), seq: DeltaSeq(seq), window, span: 1, stats }
    });
    numbered.collect()
}

/// The window of each batch, with the shard and the number of each delta in it.
fn contents(batcher: &mut Batcher, unsent: &[Vec<Delta>]) -> Vec<(u64, Vec<(u16, u64)>)> {
    let batches = batcher.take_batches(unsent.iter().map(|deltas| deltas.iter()));
    let described = batches.iter().map(|(_, batch)| {
        let deltas = batch.deltas.iter().map(|delta| (delta.attempt.shard.shard.0, delta.seq.0));
        (batch.window, deltas.collect())
    });
    described.collect()
}

#[test]
fn deltas_are_merged_by_window_and_stay_in_the_order_of_their_attempt() {
    let unsent = [deltas(0, &[5, 5, 6]), deltas(1, &[4, 5, 6]), deltas(2, &[6])];

    let batches = contents(&mut Batcher::default(), &unsent);

    let expected = [
        (4, vec![(1, 1)]),
        (5, vec![(0, 1), (1, 2)]),
        (5, vec![(0, 2)]),
        (6, vec![(0, 3), (1, 3), (2, 1)]),
    ];
    assert_eq!(batches, expected);
}

#[test]
fn a_batch_that_would_exceed_a_frame_is_divided() {
    let mut unsent: Vec<_> = (0..40).map(|shard| deltas(shard, &[0])).collect();
    for delta in unsent.iter_mut().flatten() {
        let empty = RowBatch::new(RowDestination::Values("ids.csv".to_owned()));
        delta.stats.saved_rows.push(RowBatch { lines: "x".repeat(200_000), ..empty });
    }

    let batches = contents(&mut Batcher::default(), &unsent);

    assert_eq!(batches.iter().map(|(_, deltas)| deltas.len()).collect::<Vec<_>>(), [20, 20]);
}

#[test]
fn the_wait_ends_with_the_last_attempt_or_after_half_a_window() {
    let mut batcher = Batcher::default();
    batcher.collect(Time::ZERO, SECOND, [attempt(1), attempt(2)].into());
    let end = Time::ZERO + SECOND / 2;

    batcher.on_delta(attempt(1));
    assert_eq!([Time::ZERO, end].map(|now| batcher.waits_until(now)), [Some(end), None]);

    batcher.on_delta(attempt(2));
    assert_eq!(batcher.waits_until(Time::ZERO), None);
}

#[test]
fn only_the_first_refusal_after_a_loss_causes_a_repetition() {
    let mut batcher = Batcher::default();
    let unsent = [deltas(0, &[0, 1, 2])];
    contents(&mut batcher, &unsent);

    assert_eq!([2, 3].map(|number| batcher.follows_refusal(number)), [true, false]);

    contents(&mut batcher, &unsent);
    assert!(batcher.follows_refusal(5), "the repetition was lost as well");
}
