use std::time::Duration;

use hyperscale_model::{
    AttemptId, AttemptNumber, DeltaSeq, JobId, Outcome, ShardId, ShardIndex, SplitMix,
};

use super::*;
use crate::{RequestTally, StepIndex, StepStats};

fn requests(random: &mut SplitMix, count: u64) -> Stats<SparseHistogram> {
    let mut stats = Stats::default();
    for _ in 0..count {
        let mut step = StepStats::<SparseHistogram>::default();
        step.outcomes[if random.below(10) == 0 { Outcome::Timeout } else { Outcome::Ok }] = 1;
        step.latency.record_many(Duration::from_micros(500 + random.below(900_000)).into(), 1);

        let index = StepIndex(random.below(3).try_into().unwrap());
        stats.merge(&Stats { steps: vec![(index, step)], iterations: 1, ..Stats::default() });
    }
    stats
}

/// A delta of window 5 with 300 requests, of which 100 were due in the window before.
fn delta(random: &mut SplitMix, shard: u16) -> Delta {
    let late = requests(random, 100);
    let mut stats = requests(random, 200);
    stats.merge(&late);

    let shard = ShardId {
        job: JobId::from_parts(1, 1),
        part: Default::default(),
        workflow: Default::default(),
        shard: ShardIndex(shard),
    };
    let stats = WindowStats { stats, due_elsewhere: vec![(4, late)], vus: 7, ..Default::default() };
    let attempt = AttemptId { shard, number: AttemptNumber(1) };
    Delta { attempt, seq: DeltaSeq(6), window: 5, span: 1, stats }
}

#[test]
fn a_batch_has_the_exact_sum_of_its_deltas() {
    for count in [1, 2, 5, 6, 40] {
        let mut random = SplitMix::new(count.into());
        let deltas: Vec<Delta> = (0..count).map(|shard| delta(&mut random, shard)).collect();
        let mut expected = deltas[0].stats.clone();
        deltas[1..].iter().for_each(|delta| expected.join(delta.stats.clone(), true));

        let batch = Batch::merge(&deltas[0], &deltas[1..].iter().collect::<Vec<_>>(), 64);

        assert_eq!(batch.stats, expected.stats);
        assert_eq!(batch.due_elsewhere, expected.due_elsewhere);
        assert_eq!(batch.vus(), expected.vus);
        assert!(batch.deltas.iter().all(|delta| delta.ended.counts.requests == 300));
    }
}

#[test]
fn a_subset_can_be_subtracted_from_a_summary_with_few_buckets() {
    let batch = Batch::merge(&delta(&mut SplitMix::new(1), 0), &[], 64);
    let summary = &batch.deltas[0];

    let mut on_time: RequestTally = summary.ended.clone();
    on_time.subtract(&summary.due_elsewhere[0].1);

    assert!(summary.ended.responses.values().buckets().len() <= 64);
    assert_eq!((on_time.counts.requests, on_time.responses.values().len()), (200, 200));
}
