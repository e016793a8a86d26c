//! The charts of a running job, page by page for watchers and outputs.

use std::time::Duration;

use hyperscale_analysis::Timeline;
use hyperscale_metrics::{SparseHistogram, TargetMetrics, Values};
use hyperscale_results::{ChartPlan, ChartWindow, Schedule, metrics_over_time};

use crate::chart_update::{ChartCursor, ChartUpdate};
use crate::owner::OwnedJob;
use crate::state::Job;

/// The target's metrics are sent whole, with one in this many windows.
const TARGET_EVERY: u64 = 8;

/// Maximum cells (step × datacenter × window) in one response, which must fit in a message between
/// gates.
const CHART_CELLS_MAX: usize = 2_000;

impl OwnedJob {
    /// The next update of the charts for a client that has received everything up to `seen`.
    pub(super) fn new_charts(
        &self,
        state: &Job,
        elapsed: Duration,
        seen: ChartCursor,
    ) -> ChartUpdate {
        let record = self.record(state, elapsed);
        let schedule = Timeline::live(&record).schedule();
        let (windows, cursor) = self.new_windows(&schedule, seen);

        let datacenters = schedule.datacenters().to_vec();
        let is_first = seen.is_at_start();
        let plan = is_first.then(|| ChartPlan::of(self.id, &self.plan, state.started, datacenters));

        let carries_target = |window: &ChartWindow| {
            (window.at_ms / window.length_ms.max(1)).is_multiple_of(TARGET_EVERY)
        };
        let is_target_due = !seen.has_metrics && (is_first || windows.iter().any(carries_target));
        let target =
            if is_target_due { self.statistics.scraped.values().map(rounded) } else { None };

        ChartUpdate { plan, windows, target, seen: cursor }
    }

    /// The complete windows that are new or changed since `seen`, up to [`CHART_CELLS_MAX`], and
    /// the cursor after them.
    fn new_windows(
        &self,
        schedule: &Schedule<'_>,
        seen: ChartCursor,
    ) -> (Vec<ChartWindow>, ChartCursor) {
        let complete = self.statistics.complete_until();
        let mut windows = Vec::new();
        let mut cells_left = CHART_CELLS_MAX;
        let mut cursor = ChartCursor { changed: complete, ..seen };

        // Only exports to a metrics backend set `has_metrics`. They also need the full metrics in
        // `series`, which has the same windows as the charts, in the same order.
        let mut series = self.statistics.series().iter().filter(|_| seen.has_metrics).peekable();
        for (at, length, point) in self.statistics.charts().iter() {
            // Late metrics can change a window that the client already has. `seen.until` is the end
            // of its newest window, and `seen.changed` is the job time up to which it has the
            // changes.
            let is_new = at >= seen.until || point.changed() >= seen.changed;
            if !is_new || at + length > complete {
                continue;
            }

            while series.next_if(|(start, ..)| *start < at).is_some() {}
            let same = series.next_if(|(start, ..)| *start == at);
            let metrics = same.map(|(.., same)| metrics_over_time(&self.plan, &same.stats));
            let metrics = metrics.unwrap_or_default();

            let checks = point.sources.iter().map(|source| source.checks.len()).sum::<usize>();
            let cells = point.cells.len()
                + point.old_build.len()
                + checks
                + metrics.iter().map(cells_of).sum::<usize>();
            // At least one window, however large, so that each request makes progress.
            if cells > cells_left && !windows.is_empty() {
                cursor.changed = seen.changed; // Remaining changes come with the next page.
                break;
            }
            cells_left = cells_left.saturating_sub(cells + 1);
            cursor.until = cursor.until.max(at + length);
            windows.push(ChartWindow { metrics, ..schedule.window(at, length, point) });
        }
        (windows, cursor)
    }
}

/// The target's metrics with as many digits as a chart shows, which makes them smaller.
fn rounded(mut metrics: TargetMetrics) -> TargetMetrics {
    let of_servers =
        metrics.servers.iter_mut().flat_map(|server| &mut server.series).map(|series| {
            series.extremes.clear();
            &mut series.values
        });
    for value in metrics.series.values_mut().chain(of_servers).flatten().flatten() {
        *value = format!("{value:.3e}").parse().unwrap_or(*value);
    }
    metrics
}

/// Size of a series in a response, in cells of a few hundred bytes.
fn cells_of<K>((_, values): &(K, Values<SparseHistogram>)) -> usize {
    match values {
        Values::Distribution(histogram) => 1 + histogram.buckets().len() / 64,
        Values::Counter(_) | Values::Gauge(_) | Values::Rate { .. } => 1,
    }
}
