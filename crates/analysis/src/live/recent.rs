//! Summaries of the newest windows, for the charts of the live view.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{Histogram, Point, Stats};
use hyperscale_record::Statistics;

/// Maximum number of windows in the live view.
const RECENT_WINDOWS: u32 = 60;

/// The requests, failures, and p95 latency in microseconds of a window, as the live view has them.
pub type WindowSummary = (u64, u64, f64);

/// The summaries of recent windows, by their start. Consecutive live views share most of them.
#[derive(Debug, Default)]
pub struct RecentSummaries(BTreeMap<Duration, WindowSummary>);

impl RecentSummaries {
    /// Summarizes the newest complete windows, oldest first.
    pub fn summarize(&mut self, statistics: &Statistics) -> Vec<WindowSummary> {
        let newest = statistics.complete_until();
        let from = newest.saturating_sub(statistics.series().window() * RECENT_WINDOWS);
        self.0.retain(|start, _| *start >= from);

        let mut recent = Vec::new();
        for (start, point) in statistics.series().recent(from, newest) {
            recent.push(*self.0.entry(start).or_insert_with(|| summarize(point)));
        }
        recent
    }

    /// Drops the cached summary of a window whose metrics change.
    pub fn forget(&mut self, statistics: &Statistics, window: u64) {
        let start = statistics.series().start_of(window);
        self.0.remove(&start);
    }
}

fn summarize(point: &Point) -> WindowSummary {
    let p95 = point.stats.latency().percentile(95.0);
    let outcomes = point.stats.outcomes();
    (outcomes.total(), outcomes.failed(), p95.div_duration_f64(Duration::from_micros(1)))
}

/// The requests of the last complete second. A slow load may have none in it, so this looks
/// further back until it finds some.
pub(super) fn just_ended(statistics: &Statistics) -> Stats<Histogram> {
    const LOOKBACK_SECONDS: u64 = 10;

    let newest = statistics.complete_until();
    let since = |seconds| {
        statistics.series().recent(newest.saturating_sub(Duration::from_secs(seconds)), newest)
    };
    let has_requests =
        |seconds: &u64| since(*seconds).any(|(_, point)| point.stats.outcomes().ended() > 0);

    let mut stats = Stats::default();
    for (_, point) in (1..=LOOKBACK_SECONDS).find(has_requests).into_iter().flat_map(since) {
        stats.merge(&point.stats);
    }
    stats
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::{Batch, Delta, StepIndex, StepStats, WindowStats};
    use hyperscale_model::{
        AttemptId, AttemptNumber, DeltaSeq, JobId, Outcome, PartIndex, ShardId, SplitMix,
    };

    use super::*;

    fn batch(seq: u64, window: u64) -> Batch {
        let (job, part) = (JobId::from_parts(1, 1), PartIndex(0));
        let shard = ShardId { job, part, workflow: Default::default(), shard: Default::default() };
        let mut step = StepStats::default();
        step.outcomes[Outcome::Ok] = seq;
        let stats = Stats { steps: vec![(StepIndex(0), step)], ..Stats::default() };

        Batch::from(&Delta {
            attempt: AttemptId { shard, number: AttemptNumber(1) },
            seq: DeltaSeq(seq),
            window,
            span: 1,
            stats: WindowStats { stats, ..WindowStats::default() },
        })
    }

    #[test]
    fn cached_summaries_equal_fresh_ones_after_late_deltas() {
        let mut random = SplitMix::new(7);
        let mut statistics = Statistics::new(Duration::from_millis(250));
        let mut cached = RecentSummaries::default();

        for seq in 1..=150 {
            let late = batch(seq, seq.saturating_sub(random.next_u64() % 8));
            assert!(statistics.add(&late));
            cached.forget(&statistics, late.window);

            let fresh = RecentSummaries::default().summarize(&statistics);
            assert_eq!(cached.summarize(&statistics), fresh);
        }
        assert!((1..=60).contains(&cached.0.len()));
    }
}
