//! All time series of a job, which together stay within a fixed size for any test.
//!
//! Most jobs never reach that size. The others give up precision in two steps:
//!
//! 1. Their histograms get the resolution of charts.
//! 2. The two neighbors that look most alike become one point, as often as necessary.
//!
//! ```text
//!             █                                   █
//! ▂▂▂▂▂▂▂▂▂▂▂▂█▂▂▂▂▂▂▄▄▄▄▄▄▄▄   becomes   ▂▂▂▂▂▂▂▂█▂▂▂▂▄▄▄▄▄▄
//! ||||||||||||||||||||||||||||            |   |   ||   |  |  |
//! ```
//!
//! So steady hours become long points, while a spike or an outage keeps its own. The totals of the
//! job and the sums of tracked periods are separate, and stay exact.
//!
//! Under backpressure, a batch spans several windows, and is counted in the point of the first one.
//! That point later grows to the length of the batch, so that its rates are true.

impl RenameParts for JobSeries {
    fn rename_parts(&mut self, renames: &PartRenames) {
        self.all.rename_parts(renames);
        self.charts.rename_parts(renames);
        for series in self.by_part.iter_mut().flat_map(BTreeMap::values_mut) {
            series.rename_parts(renames);
        }
    }
}

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hyperscale_model::PartIndex;
use serde::{Deserialize, Serialize};

use crate::path_patterns::{PartRenames, RenameParts};
use crate::{Batch, ChartPoint, Period, TimeSeries};

/// The size of all points besides the recent ones. It keeps an HTML report below 15 MB.
const BYTES_MAX: usize = 48 << 20;
/// Enough for a whole day at one point per minute.
const POINTS_MAX: usize = 2_500;

/// Live views and outputs may still read the windows of this time, so they are not joined.
const RECENT: Duration = Duration::from_secs(60);
/// This many windows can still receive metrics, or be on their way to an output, at the end of a job.
const OPEN_WINDOWS: u32 = 5;

/// Joining two points of average length costs as much as hiding a difference of about 20%.
const COST_OF_LENGTH: f64 = 0.1;
/// A time without any metrics is worth keeping, as is a change by a factor of seven.
const COST_OF_HOLE: f64 = 2.0;
/// Points are joined across the border of a tracked period only if nothing else is left.
const COST_OF_BORDER: f64 = 1e6;

/// The metrics of a job over time. Checkpoints store it, so its fields are part of the data format.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct JobSeries {
    all: TimeSeries,
    /// The same for each datacenter, if thresholds need that.
    by_part: Option<BTreeMap<PartIndex, TimeSeries>>,
    /// It has the same points as `all`, unless nothing ended in one of them.
    charts: TimeSeries<ChartPoint>,
    /// Set once the series have reached their size.
    is_coarse: bool,
    /// The recent batches that span several windows: the most windows, by the first one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    long_batches: BTreeMap<u64, u32>,
}

impl JobSeries {
    /// Series of windows of this length.
    #[must_use]
    pub const fn new(window: Duration) -> Self {
        Self {
            all: TimeSeries::new(window),
            by_part: None,
            charts: TimeSeries::new(window),
            is_coarse: false,
            long_batches: BTreeMap::new(),
        }
    }

    /// The metrics of all datacenters together.
    #[must_use]
    pub const fn all(&self) -> &TimeSeries {
        &self.all
    }

    /// The metrics of each datacenter, if they were requested before the first batch.
    #[must_use]
    pub const fn by_part(&self) -> Option<&BTreeMap<PartIndex, TimeSeries>> {
        self.by_part.as_ref()
    }

    /// The data of the charts.
    #[must_use]
    pub const fn charts(&self) -> &TimeSeries<ChartPoint> {
        &self.charts
    }

    /// Whether percentiles that come from the points are less exact than those of the totals.
    #[must_use]
    pub const fn is_coarse(&self) -> bool {
        self.is_coarse
    }

    /// Adds a batch, however late it is.
    pub fn add(&mut self, batch: &Batch) {
        let borders = self.borders();
        let previous = self.all.newest();

        self.all.add_by_due(batch, &borders);
        self.charts.add(batch, &borders);
        if let Some(by_part) = &mut self.by_part {
            let series = by_part.entry(batch.part.part).or_insert_with(|| {
                let mut series = TimeSeries::new(self.all.window());
                series.track_periods(&self.all.periods());
                series
            });
            series.add_by_due(batch, &borders);
        }

        if batch.span > 1 {
            let span = self.long_batches.entry(batch.window).or_default();
            *span = batch.span.max(*span);
        }

        if self.all.newest() > previous {
            self.fit_points_to_batches(RECENT, RECENT);
            self.shrink(BYTES_MAX, RECENT);
        }
    }

    /// Keeps an exact sum for each period. `is_by_part` asks for one in each datacenter.
    pub fn track_periods(&mut self, periods: &[Period], is_by_part: bool) {
        // Time series per datacenter are only complete if they begin with the first batch.
        if is_by_part && self.all.point_count() == 0 {
            self.by_part = Some(BTreeMap::new());
        }
        self.full_series().for_each(|series| series.track_periods(periods));

        // A threshold on VUs reads the last window of its period from the charts.
        let window = self.all.window();
        let ends: Vec<Period> =
            periods.iter().map(|&(_, to)| (to.saturating_sub(window), to)).collect();
        self.charts.track_periods(&ends);
    }

    /// Lets the limit cover the recent windows too, because the job has ended.
    pub fn finish(&mut self) {
        let open = self.all.window() * OPEN_WINDOWS;
        self.fit_points_to_batches(Duration::ZERO, open);
        self.shrink(BYTES_MAX, open);
    }

    /// The approximate size of all points.
    pub fn estimated_bytes(&mut self) -> usize {
        self.bytes_before(Duration::MAX)
    }

    /// Lengthens the point of each long batch that ended at least `age` ago. It takes in the points
    /// that follow it, except for those beyond a border and those younger than `kept`.
    fn fit_points_to_batches(&mut self, age: Duration, kept: Duration) {
        let newest = self.all.newest();

        while let Some((&window, &span)) = self.long_batches.first_key_value() {
            let length = self.all.start_of(span.into());
            if self.all.start_of(window) + length + age > newest {
                return;
            }
            self.long_batches.remove(&window);

            // The length counts from the start of the point. Otherwise, the overlapping batches of
            // two workers would join the whole test into one point.
            let start = self.all.point_start(window);
            let barriers = self.borders().into_iter().filter(|border| *border > start);
            let barrier = barriers.fold(newest.saturating_sub(kept), Duration::min);
            let spared = self.all.first_start_from(barrier.max(start + self.all.window()));

            let time = start..(start + length).min(spared.unwrap_or(Duration::MAX));
            self.full_series().for_each(|series| series.join(time.clone()));
            self.charts.join(time);
        }
    }

    /// Reduces the points that are older than `kept` to `bytes_max`.
    fn shrink(&mut self, bytes_max: usize, kept: Duration) {
        let newest = self.all.newest();
        let old_until = newest.saturating_sub(kept);
        let closed_until = newest.saturating_sub(self.all.window() * OPEN_WINDOWS);
        self.is_coarse = self.is_coarse || self.estimated_bytes() > bytes_max;

        loop {
            if self.is_coarse {
                self.full_series().for_each(|series| series.coarsen_before(closed_until));
            }
            let fits =
                self.all.point_count() <= POINTS_MAX && self.bytes_before(old_until) <= bytes_max;
            if fits {
                return;
            }

            let Some(time) = self.most_alike_before(old_until) else { return };
            self.full_series().for_each(|series| series.join(time.clone()));
            self.charts.join(time);
        }
    }

    /// The time of the two neighbors that lose the least by being joined.
    fn most_alike_before(&mut self, time: Duration) -> Option<Range<Duration>> {
        let borders = self.borders();
        let levels = self.all.levels_before(time);
        let mean_length = time.checked_div(u32::try_from(levels.len()).ok()?)?;

        let candidates = levels.iter().zip(levels.iter().skip(1)).map(|(first, second)| {
            let ((earlier, earlier_level), (later, later_level)) = (first, second);
            let joined = earlier.start..later.end;
            let length = joined.end.saturating_sub(joined.start);

            let mut cost = earlier_level.distance(*later_level);
            cost += COST_OF_LENGTH * length.div_duration_f64(mean_length);
            cost += COST_OF_HOLE * later.start.saturating_sub(earlier.end).div_duration_f64(length);
            if borders.iter().any(|border| earlier.start < *border && *border <= later.start) {
                cost += COST_OF_BORDER;
            }
            (cost, joined)
        });
        candidates.min_by(|(one, _), (other, _)| one.total_cmp(other)).map(|(_, joined)| joined)
    }

    fn bytes_before(&mut self, time: Duration) -> usize {
        let full: usize = self.full_series().map(|series| series.bytes_before(time)).sum();
        full + self.charts.bytes_before(time)
    }

    fn full_series(&mut self) -> impl Iterator<Item = &mut TimeSeries> {
        self.by_part.iter_mut().flat_map(BTreeMap::values_mut).chain([&mut self.all])
    }

    fn borders(&self) -> Vec<Duration> {
        self.all.periods().into_iter().flat_map(<[Duration; 2]>::from).collect()
    }
}
