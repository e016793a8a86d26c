//! The metrics of one interval of a time series.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::path_patterns::{PartRenames, RenameParts};
use crate::time_series::IntervalData;
use crate::{Batch, SparseHistogram, Stats, StepStats, Strain, Values};

/// A coarse latency has the 16 buckets per power of two that charts have.
const LATENCY_BITS_DROPPED: u8 = 4;
/// No report shows the phases of a request over time, so four buckets per power of two suffice.
const OTHER_BITS_DROPPED: u8 = 6;

// Allowances for the encoded field names and numbers.
const BYTES_PER_STEP: usize = 300;
const BYTES_PER_SERIES: usize = 80;
const BYTES_PER_CHECK: usize = 25;
const BYTES_PER_BUCKET: usize = 3;

/// The metrics of one interval, merged over all sources.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Point {
    /// Requests and iterations that ended in the interval.
    #[serde(rename = "figures")]
    pub stats: Stats<SparseHistogram>,
    /// The correction from grouping by end time to grouping by due time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shift: Option<Box<DueTimeCorrection>>,
    /// Maximum number of active VUs at the end of any of its windows.
    pub vus: u32,
    /// Utilization of the busiest core, in thousandths.
    pub busiest_core: u16,
    /// Limits that slowed the most constrained core.
    #[serde(default)]
    pub strain: Strain,
}

/// Values that ended in a different interval than the one in which they were due. Most tests have
/// few, so this is smaller than a second time series.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct DueTimeCorrection {
    /// Values that ended in this interval, but were due in another window.
    ended_here: Stats<SparseHistogram>,
    /// Values that were due in this interval, but ended in another window.
    due_here: Stats<SparseHistogram>,
}

impl Point {
    /// The metrics of everything that was due in the interval, regardless of when it ended.
    #[must_use]
    pub fn due(&self) -> Stats<SparseHistogram> {
        let mut stats = self.stats.clone();
        if let Some(shift) = &self.shift {
            stats.subtract(&shift.ended_here);
            stats.merge(&shift.due_here);
        }
        stats
    }

    pub(crate) fn count_due(&mut self, stats: &Stats<SparseHistogram>) {
        self.shift.get_or_insert_default().due_here.merge(stats);
    }

    fn all_stats(&self) -> impl Iterator<Item = &Stats<SparseHistogram>> {
        let shifts = self.shift.iter().flat_map(|shift| [&shift.ended_here, &shift.due_here]);
        std::iter::once(&self.stats).chain(shifts)
    }

    /// Reduces the resolution of all histograms. Their counts, means, and extremes stay exact.
    pub(crate) fn coarsen(&mut self) {
        coarsen_stats(&mut self.stats);
        if let Some(shift) = &mut self.shift {
            coarsen_stats(&mut shift.ended_here);
            coarsen_stats(&mut shift.due_here);
        }
    }

    /// What a chart would show for this point, if it has this length.
    #[expect(clippy::cast_precision_loss, reason = "only ratios matter")]
    pub(crate) fn level(&self, length: Duration) -> Level {
        let outcomes = self.stats.outcomes();
        let requests = outcomes.total() as f64;
        let times = self.stats.steps.iter().map(|(_, step)| step.latency.sum_min_max().0.get());

        // Each added constant is a difference that is too small to matter.
        let measures = [
            requests / length.as_secs_f64() + 1.0,
            outcomes.failed() as f64 / requests.max(1.0) + 0.01,
            times.sum::<f64>() / requests.max(1.0) + 0.001,
            f64::from(self.vus) + 1.0,
        ];
        Level(measures.map(f64::ln))
    }
}

/// The logarithms of a point's request rate, error rate, mean latency, and VUs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Level([f64; 4]);

impl Level {
    /// The largest difference in any measure. A factor of two is about 0.7.
    pub(crate) fn distance(self, other: Self) -> f64 {
        std::iter::zip(self.0, other.0).map(|(own, other)| (own - other).abs()).fold(0.0, f64::max)
    }
}

impl IntervalData for Point {
    fn count(&mut self, batch: &Batch, added_vus: u32, _newest: Duration) {
        self.stats.merge(&batch.stats);
        for (_, subset) in &batch.due_elsewhere {
            self.shift.get_or_insert_default().ended_here.merge(subset);
        }

        // The sum of a tracked period receives the VUs of every window, which can exceed a `u32`.
        self.vus = self.vus.saturating_add(added_vus);
        self.busiest_core = self.busiest_core.max(batch.busiest_core());
        self.strain.join(batch.strain);
    }

    fn join(&mut self, other: &Self) {
        self.stats.merge(&other.stats);
        if let Some(other) = &other.shift {
            let shift = self.shift.get_or_insert_default();
            shift.ended_here.merge(&other.ended_here);
            shift.due_here.merge(&other.due_here);
        }

        self.vus = self.vus.max(other.vus);
        self.busiest_core = self.busiest_core.max(other.busiest_core);
        self.strain.extend(other.strain);
    }

    fn estimated_bytes(&self) -> usize {
        self.all_stats().map(bytes_of_stats).sum()
    }
}

fn coarsen_stats(stats: &mut Stats<SparseHistogram>) {
    let steps = stats.steps.iter_mut().map(|(_, step)| step);
    for step in steps.chain(stats.parts.iter_mut().map(|(_, part)| part)) {
        step.latency.coarsen(LATENCY_BITS_DROPPED);
        step.service_time.coarsen(LATENCY_BITS_DROPPED);
        if let Some(failed) = &mut step.failed_latency {
            failed.coarsen(LATENCY_BITS_DROPPED);
        }
        for times in [&mut step.first_byte, &mut step.connect, &mut step.tls] {
            times.coarsen(OTHER_BITS_DROPPED);
        }
    }

    stats.lag.coarsen(LATENCY_BITS_DROPPED);
    for (_, values) in &mut stats.series {
        if let Values::Distribution(histogram) = values {
            histogram.coarsen(LATENCY_BITS_DROPPED);
        }
    }
    if let Some(old_build) = &mut stats.old_build {
        coarsen_stats(&mut old_build.stats);
    }
}

fn bytes_of_stats(stats: &Stats<SparseHistogram>) -> usize {
    let steps = stats.steps.iter().map(|(_, step)| bytes_of_step(step));
    let parts = stats.parts.iter().map(|(key, part)| key.name.len() + bytes_of_step(part));
    let series = stats.series.iter().map(|(key, values)| {
        let tags: usize = key.tags.iter().map(|(name, value)| name.len() + value.len()).sum();
        let buckets = match values {
            Values::Distribution(histogram) => histogram.buckets().len(),
            Values::Counter(_) | Values::Gauge(_) | Values::Rate { .. } => 0,
        };
        BYTES_PER_SERIES + key.metric.len() + tags + BYTES_PER_BUCKET * buckets
    });

    let rest = BYTES_PER_CHECK * stats.checks.len() + BYTES_PER_BUCKET * stats.lag.buckets().len();
    let old_build = stats.old_build.iter().map(|old_build| bytes_of_stats(&old_build.stats));
    steps.chain(parts).chain(series).chain(old_build).sum::<usize>() + rest
}

fn bytes_of_step(step: &StepStats<SparseHistogram>) -> usize {
    let times = [&step.latency, &step.service_time, &step.first_byte, &step.connect, &step.tls];
    let histograms = times.into_iter().chain(step.failed_latency.as_deref());
    BYTES_PER_STEP + BYTES_PER_BUCKET * histograms.map(|one| one.buckets().len()).sum::<usize>()
}

impl RenameParts for Point {
    fn rename_parts(&mut self, renames: &PartRenames) {
        self.stats.rename_parts(renames);
        if let Some(shift) = &mut self.shift {
            shift.ended_here.rename_parts(renames);
            shift.due_here.rename_parts(renames);
        }
    }
}
