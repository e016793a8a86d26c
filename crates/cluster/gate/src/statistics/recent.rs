//! Summaries of the newest windows, for the charts of the live view.

use std::time::Duration;

use hyperscale_metrics::{Histogram, Point, Stats};

use super::Statistics;

/// Maximum number of windows in the live view.
const RECENT_WINDOWS: u32 = 60;

/// The requests, failures, and p95 latency in microseconds of a window, as the live view has them.
pub(crate) type WindowSummary = (u64, u64, f64);

impl Statistics {
    /// Summarizes the newest complete windows, oldest first.
    pub(crate) fn recent_windows(&mut self) -> Vec<WindowSummary> {
        let newest = self.complete_until();
        let from = newest.saturating_sub(self.series().window() * RECENT_WINDOWS);
        self.window_summaries.retain(|start, _| *start >= from);

        let mut recent = Vec::new();
        for (start, point) in self.over_time.all().recent(from, newest) {
            recent.push(*self.window_summaries.entry(start).or_insert_with(|| summarize(point)));
        }
        recent
    }

    /// The requests of the last complete second. A slow load may have none in it, so this looks
    /// further back until it finds some.
    pub(crate) fn just_ended(&self) -> Stats<Histogram> {
        const LOOKBACK_SECONDS: u64 = 10;

        let newest = self.complete_until();
        let since = |seconds| {
            self.series().recent(newest.saturating_sub(Duration::from_secs(seconds)), newest)
        };
        let has_requests =
            |seconds: &u64| since(*seconds).any(|(_, point)| point.stats.outcomes().ended() > 0);

        let mut stats = Stats::default();
        for (_, point) in (1..=LOOKBACK_SECONDS).find(has_requests).into_iter().flat_map(since) {
            stats.merge(&point.stats);
        }
        stats
    }

    /// Drops the cached summary of a window whose metrics change.
    pub(super) fn forget_window_summary(&mut self, window: u64) {
        let start = self.series().start_of(window);
        self.window_summaries.remove(&start);
    }
}

fn summarize(point: &Point) -> WindowSummary {
    let p95 = point.stats.latency().percentile(95.0);
    let outcomes = point.stats.outcomes();
    (outcomes.total(), outcomes.failed(), p95.div_duration_f64(Duration::from_micros(1)))
}
