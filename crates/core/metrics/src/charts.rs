//! Chart data by step and datacenter, with latencies in coarse buckets.

use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::{OutcomeCounts, PartIndex};
use serde::{Deserialize, Serialize};

use crate::path_patterns::{PartRenames, RenameParts};
use crate::query::{HELD_UP_WRITE, are_only_writes};
use crate::stats::entry;
use crate::time_series::IntervalData;
use crate::{Batch, CheckCounts, CheckIndex, Fixed, SparseHistogram, Stats, StepIndex, StepStats};

/// A histogram with 16 buckets per power of two. The first starts at 256 ns and also holds shorter
/// times. Each covers whole buckets of a [`SparseHistogram`], so merging is lossless.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CoarseHistogram(Vec<(u16, u64)>);

impl CoarseHistogram {
    /// Lower bound of the first bucket.
    pub const LOWEST: Duration = Duration::from_nanos(256);
    /// Buckets for each power of two.
    pub const BUCKETS_PER_OCTAVE: u16 = 16;
    /// Number of buckets. The last also holds all longer times.
    pub const COUNT: u16 = 512;

    /// The buckets with their counts, ascending.
    #[must_use]
    pub fn buckets(&self) -> &[(u16, u64)] {
        &self.0
    }

    const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn add(&mut self, bucket: u16, count: u64) {
        *entry(&mut self.0, bucket) += count;
    }

    fn merge(&mut self, other: &Self) {
        for &(bucket, count) in other.buckets() {
            self.add(bucket, count);
        }
    }

    fn merge_fine(&mut self, fine: &SparseHistogram) {
        // A fine histogram has 256 buckets per power of two, so groups of 16 form one coarse bucket.
        // The first 16 groups are below `LOWEST`, and count in the first bucket.
        let coarse =
            |bucket: i16| u16::try_from((bucket >> 4) - 16).unwrap_or(0).min(Self::COUNT - 1);

        let mut buckets = fine.buckets().peekable();
        while let Some((first, mut total)) = buckets.next() {
            while let Some((_, count)) = buckets.next_if(|(next, _)| coarse(*next) == coarse(first))
            {
                total += count;
            }
            self.add(coarse(first), total);
        }
    }

    /// A percentile, rounded up to the end of its bucket.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "a percentage of counts")]
    pub fn percentile(&self, percent: f64) -> Duration {
        let total: u64 = self.buckets().iter().map(|(_, count)| count).sum();

        let mut remaining = total as f64 * percent / 100.0;
        for &(bucket, count) in self.buckets() {
            remaining -= count as f64;
            if remaining <= 0.0 {
                return Self::lower_bound(bucket + 1);
            }
        }
        Duration::ZERO
    }

    /// The start of a bucket. Each octave, or power of two, is divided into buckets of equal width.
    fn lower_bound(bucket: u16) -> Duration {
        let octave = bucket / Self::BUCKETS_PER_OCTAVE;
        let index_in_octave = bucket % Self::BUCKETS_PER_OCTAVE;

        let octave_start = Self::LOWEST * 2u32.saturating_pow(octave.into());
        let bucket_width = octave_start / u32::from(Self::BUCKETS_PER_OCTAVE);
        bucket_width * u32::from(Self::BUCKETS_PER_OCTAVE + index_in_octave)
    }
}

/// The metrics of a step, or of a part of it, in one datacenter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ChartCell {
    /// Index of the step in the plan.
    pub step: StepIndex,
    /// Name of the part, if the step has parts.
    pub part: Option<Arc<str>>,
    /// Index of the datacenter in the job.
    pub datacenter: PartIndex,
    /// Requests by outcome.
    pub outcomes: OutcomeCounts,
    /// Requests that started. Absent in data before 0.2.0, which has only those that ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sent: Option<u64>,
    /// Latencies of the requests that ended.
    pub latency: CoarseHistogram,
    /// Sum of the latencies.
    pub time: Duration,
    /// Maximum latency.
    pub longest: Duration,
    /// Successful requests that ended with their write.
    #[serde(default, skip_serializing_if = "is_zero")]
    one_way: u64,
}

/// The metrics of the workers of one datacenter.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ChartSource {
    /// Index of the datacenter in the job.
    pub datacenter: PartIndex,
    /// Active VUs.
    pub vus: u32,
    /// The most requests in flight at the end of a window.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub in_flight: u32,
    /// Utilization of the busiest core, in thousandths.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub busiest_core: u16,
    /// Delays of iteration starts.
    #[serde(default, skip_serializing_if = "CoarseHistogram::is_empty")]
    pub lag: CoarseHistogram,
    /// Iterations that ended.
    pub iterations: u64,
    /// Evaluated checks, sorted by index.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<(CheckIndex, CheckCounts)>,
}

impl ChartSource {
    fn add_checks(&mut self, checks: &[(CheckIndex, CheckCounts)]) {
        for &(check, counts) in checks {
            let total = entry(&mut self.checks, check);
            total.passed += counts.passed;
            total.failed += counts.failed;
        }
    }
}

/// The chart data of one time interval.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ChartPoint {
    /// Steps, in the order of their indices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cells: Vec<ChartCell>,
    /// The steps of the old build, if the job compares two builds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_build: Vec<ChartCell>,
    /// Datacenters, in the job's order.
    pub sources: Vec<ChartSource>,
    /// See [`Self::changed`].
    changed_ms: u64,
}

fn is_zero<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn duration(value: Fixed) -> Duration {
    Duration::from_nanos(u64::try_from(value.billionths()).unwrap_or(0))
}

impl ChartCell {
    /// Whether its latencies only measure writes that were not held up, and so say nothing about the
    /// target.
    #[must_use]
    pub fn is_one_way(&self) -> bool {
        are_only_writes(self.one_way, &self.outcomes) && self.longest <= HELD_UP_WRITE
    }

    fn empty(step: StepIndex, part: Option<&str>, datacenter: PartIndex) -> Self {
        Self {
            step,
            part: part.map(Arc::from),
            datacenter,
            outcomes: OutcomeCounts::default(),
            sent: None,
            latency: CoarseHistogram::default(),
            time: Duration::ZERO,
            longest: Duration::ZERO,
            one_way: 0,
        }
    }

    fn count(&mut self, stats: &StepStats<SparseHistogram>) {
        self.outcomes += &stats.outcomes;
        self.one_way += stats.one_way;
        self.latency.merge_fine(&stats.latency);
        let (sum, _, longest) = stats.latency.sum_min_max();
        self.time += duration(sum);
        self.longest = self.longest.max(duration(longest));
    }
}

impl ChartPoint {
    /// A point from metrics that are not broken down by datacenter.
    #[must_use]
    pub fn of(stats: &Stats<SparseHistogram>, vus: u32, busiest_core: u16) -> Self {
        let mut point = Self::default();
        point.add(PartIndex(0), stats, vus, busiest_core);
        point
    }

    fn add(
        &mut self,
        datacenter: PartIndex,
        stats: &Stats<SparseHistogram>,
        vus: u32,
        busiest_core: u16,
    ) {
        for (step, part, step_stats) in stats.steps_and_parts() {
            cell(&mut self.cells, step, part, datacenter).count(step_stats);
        }
        let of_old_build = stats.old_build.iter().flat_map(|old| old.stats.steps_and_parts());
        for (step, part, step_stats) in of_old_build {
            let cell = cell(&mut self.old_build, step, part, datacenter);
            cell.count(step_stats);
            *cell.sent.get_or_insert(0) += step_stats.started;
        }

        let source = self.source(datacenter);
        source.vus += vus;
        source.busiest_core = source.busiest_core.max(busiest_core);
        source.lag.merge_fine(&stats.lag);
        source.iterations += stats.iterations + stats.iterations_cut;
        source.add_checks(&stats.checks);
    }

    /// The job time of this point's last update: the end of the newest window at that moment.
    #[must_use]
    pub const fn changed(&self) -> Duration {
        Duration::from_millis(self.changed_ms)
    }

    /// Finds or inserts the worker metrics of a datacenter.
    fn source(&mut self, datacenter: PartIndex) -> &mut ChartSource {
        let found = self.sources.binary_search_by_key(&datacenter, |source| source.datacenter);
        let at = found.unwrap_or_else(|at| {
            self.sources.insert(at, ChartSource { datacenter, ..ChartSource::default() });
            at
        });
        &mut self.sources[at]
    }
}

/// Finds or inserts the cell of a step, or of a part of it, in a datacenter.
fn cell<'a>(
    cells: &'a mut Vec<ChartCell>,
    step: StepIndex,
    part: Option<&str>,
    datacenter: PartIndex,
) -> &'a mut ChartCell {
    let wanted = (step, part, datacenter);
    let found = cells
        .binary_search_by(|cell| (cell.step, cell.part.as_deref(), cell.datacenter).cmp(&wanted));

    let at = found.unwrap_or_else(|at| {
        cells.insert(at, ChartCell::empty(step, part, datacenter));
        at
    });
    &mut cells[at]
}

fn join_cells(cells: &mut Vec<ChartCell>, others: &[ChartCell]) {
    for other in others {
        let merged = cell(cells, other.step, other.part.as_deref(), other.datacenter);
        *merged.sent.get_or_insert(0) += other.sent.unwrap_or_else(|| other.outcomes.total());
        merged.outcomes += &other.outcomes;
        merged.latency.merge(&other.latency);
        merged.time += other.time;
        merged.one_way += other.one_way;
        merged.longest = merged.longest.max(other.longest);
    }
}

impl IntervalData for ChartPoint {
    fn count(&mut self, batch: &Batch, added_vus: u32, newest: Duration) {
        self.changed_ms = u64::try_from(newest.as_millis()).unwrap_or(u64::MAX);

        let datacenter = batch.part.part;
        self.add(datacenter, &batch.stats, added_vus, batch.busiest_core());

        let source = self.source(datacenter);
        let in_flight = batch.deltas.iter().map(|delta| delta.in_flight);
        source.in_flight = in_flight.fold(source.in_flight, u32::saturating_add);

        // A window that was stored before 0.2.0 has neither its load nor the starts of requests.
        let reports_starts = batch.deltas.iter().any(|delta| delta.load.is_some());
        for (step, part, stats) in batch.stats.steps_and_parts() {
            let sent = if reports_starts { stats.started } else { stats.outcomes.total() };
            *cell(&mut self.cells, step, part, datacenter).sent.get_or_insert(0) += sent;
        }
    }

    fn join(&mut self, other: &Self) {
        self.changed_ms = self.changed_ms.max(other.changed_ms);

        join_cells(&mut self.cells, &other.cells);
        join_cells(&mut self.old_build, &other.old_build);

        for source in &other.sources {
            let merged = self.source(source.datacenter);
            merged.vus = merged.vus.max(source.vus);
            merged.in_flight = merged.in_flight.max(source.in_flight);
            merged.busiest_core = merged.busiest_core.max(source.busiest_core);
            merged.lag.merge(&source.lag);
            merged.iterations += source.iterations;
            merged.add_checks(&source.checks);
        }
    }

    fn estimated_bytes(&self) -> usize {
        const PER_ENTRY: usize = 120;
        const PER_BUCKET: usize = 6;

        let cells = self.cells.iter().chain(&self.old_build).map(|cell| {
            let name = cell.part.as_deref().map_or(0, str::len);
            PER_ENTRY + name + PER_BUCKET * cell.latency.buckets().len()
        });
        let sources = self.sources.iter().map(|source| PER_ENTRY * (1 + source.checks.len()));
        cells.chain(sources).sum()
    }
}

impl RenameParts for ChartPoint {
    fn rename_parts(&mut self, renames: &PartRenames) {
        for cells in [&mut self.cells, &mut self.old_build] {
            let mut renamed = std::mem::take(cells);
            for name in renamed.iter_mut().filter_map(|cell| cell.part.as_mut()) {
                renames.apply(name);
            }
            join_cells(cells, &renamed);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Histogram;

    proptest! {
        #[test]
        fn percentiles_are_within_a_bucket(times in proptest::collection::vec(256u64..1 << 36, 1..200)) {
            let mut exact = Histogram::new();
            times.iter().for_each(|&ns| exact.record_ns(ns));
            let mut coarse = CoarseHistogram::default();
            coarse.merge_fine(&exact.to_sparse());

            for percent in [50.0, 95.0, 100.0] {
                let (found, wanted) = (coarse.percentile(percent), exact.percentile(percent));
                let (found, wanted) = (found.as_secs_f64(), wanted.as_secs_f64());
                prop_assert!(found >= wanted * 0.99 && found <= wanted * 1.08, "{found} {wanted}");
            }
        }
    }
}
