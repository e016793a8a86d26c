//! Metrics over the time of a job, as a list of *points* that do not overlap.
//!
//! Windows are numbered from the job's start, so a batch that arrives late still lands at the time
//! at which it was recorded. Each window starts as a point of its own. As points age, neighbors are
//! joined into longer points. Their histograms are merged too, so percentiles at each resolution are
//! those of all requests, and never averages. [`crate::JobSeries`] joins further points to limit the
//! total size.

mod stored;
impl<P: IntervalData + RenameParts> RenameParts for TimeSeries<P> {
    fn rename_parts(&mut self, renames: &PartRenames) {
        self.points.values_mut().for_each(|slot| slot.change().rename_parts(renames));
        self.periods.iter_mut().for_each(|(_, sum)| sum.rename_parts(renames));
    }
}

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_model::AttemptId;
use serde::{Deserialize, Serialize};

use crate::path_patterns::{PartRenames, RenameParts};
use crate::point::Level;
use crate::{Batch, Period, Point, SparseHistogram, Stats};

/// From an age on, points have at least a certain length.
struct Tier {
    age: Duration,
    resolution: Duration,
}

const TIERS: [Tier; 3] = [
    Tier { age: Duration::from_secs(60), resolution: Duration::from_secs(1) },
    Tier { age: Duration::from_secs(600), resolution: Duration::from_secs(10) },
    Tier { age: Duration::from_secs(3_600), resolution: Duration::from_secs(60) },
];

/// The data that a [`TimeSeries`] keeps for one interval.
pub trait IntervalData: Default + Clone {
    /// Counts a batch. `added_vus` is the number of its VUs that the interval does not include yet,
    /// and `newest` is the end of the newest window.
    fn count(&mut self, batch: &Batch, added_vus: u32, newest: Duration);

    /// Merges another interval into this one.
    fn join(&mut self, other: &Self);

    /// The approximate size of the encoded data.
    fn estimated_bytes(&self) -> usize;
}

/// Metrics over time, at a resolution that decreases with age. Copies share their points.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TimeSeries<P = Point> {
    window: Duration,
    /// The points by their start.
    #[serde(with = "stored")]
    points: BTreeMap<Duration, Slot<P>>,
    /// The end of the newest window. The age of a point is measured from here.
    newest: Duration,
    /// The sums of the periods that were passed to [`TimeSeries::track_periods`].
    periods: Vec<(Period, P)>,
    /// One entry for each attempt. Checkpoints leave it out, so after a restore, a late attempt can
    /// count twice in the one point at which it resumes.
    #[serde(skip)]
    counted_vus: BTreeMap<AttemptId, CountedVus>,
}

/// A point, with what was derived from it since it last changed.
#[derive(Debug, Clone)]
struct Slot<P> {
    length: Duration,
    data: Arc<P>,
    bytes: Option<usize>,
    level: Option<Level>,
    is_coarse: bool,
}

impl<P> Slot<P> {
    fn new(length: Duration, data: impl Into<Arc<P>>) -> Self {
        Self { length, data: data.into(), bytes: None, level: None, is_coarse: false }
    }
}

impl<P: Clone> Slot<P> {
    fn change(&mut self) -> &mut P {
        self.bytes = None;
        self.level = None;
        self.is_coarse = false;
        Arc::make_mut(&mut self.data)
    }
}

/// The VUs that an attempt has added to the point of its latest delta.
#[derive(Debug, Clone, Copy, Default)]
struct CountedVus {
    /// The start of that delta's first window.
    window_start: Duration,
    vus: u32,
}

impl<P: IntervalData> TimeSeries<P> {
    /// A time series of windows of this length.
    #[must_use]
    pub const fn new(window: Duration) -> Self {
        Self {
            window,
            points: BTreeMap::new(),
            newest: Duration::ZERO,
            periods: Vec::new(),
            counted_vus: BTreeMap::new(),
        }
    }

    /// The length of a window.
    #[must_use]
    pub const fn window(&self) -> Duration {
        self.window
    }

    /// The job time at which the window with this number starts.
    #[must_use]
    pub fn start_of(&self, window: u64) -> Duration {
        self.window.saturating_mul(u32::try_from(window).unwrap_or(u32::MAX))
    }

    /// The end of the newest window.
    #[must_use]
    pub const fn newest(&self) -> Duration {
        self.newest
    }

    /// All points in chronological order: start, length, data.
    pub fn iter(&self) -> impl Iterator<Item = (Duration, Duration, &P)> + '_ {
        self.points.iter().map(|(&start, slot)| (start, slot.length, &*slot.data))
    }

    /// The points that begin in `from..to`.
    pub fn within(&self, from: Duration, to: Duration) -> impl Iterator<Item = &P> {
        self.points.range(from..to.max(from)).map(|(_, slot)| &*slot.data)
    }

    /// Adds a batch, however late it is. `borders` are times that no point may reach across.
    pub(crate) fn add(&mut self, batch: &Batch, borders: &[Duration]) {
        let window_start = self.start_of(batch.window);
        let extent = self.extent_at(window_start);
        let added_vus = self.count_new_vus(batch, &extent);

        let previous = self.newest;
        let newest = previous.max(self.start_of(batch.end_window()));
        self.newest = newest;

        self.point_mut(&extent).count(batch, added_vus, newest);
        for ((from, to), sum) in &mut self.periods {
            if (*from..*to).contains(&window_start) {
                sum.count(batch, batch.vus(), newest);
            }
        }

        for (age, length) in self.tiers() {
            let aged = horizon(previous, age, length)..horizon(newest, age, length);
            self.join_into_intervals(aged, length, borders);
        }
    }

    /// The age at which each tier begins, and the length of its points. Each length is a multiple
    /// of the previous one, so that no point has to be divided.
    fn tiers(&self) -> [(Duration, Duration); TIERS.len()] {
        let mut length = self.window;
        TIERS.map(|tier| {
            length = round_up(tier.resolution, length);
            (tier.age, length)
        })
    }

    /// The time of the point that contains a job time, whether that point exists yet or not.
    fn extent_at(&self, at: Duration) -> Range<Duration> {
        let previous = self.points.range(..=at).next_back();
        let previous =
            previous.map_or_else(Range::default, |(&start, slot)| start..start + slot.length);
        if previous.contains(&at) {
            return previous;
        }

        let tiers = self.tiers().into_iter();
        let reached = tiers.rev().find(|&(age, length)| at < horizon(self.newest, age, length));
        let length = reached.map_or(self.window, |(_, length)| length);
        let start = round_down(at, length);

        let next = self.points.range(at..).next().map_or(Duration::MAX, |(&start, _)| start);
        start.max(previous.end)..(start + length).min(next)
    }

    fn point_mut(&mut self, extent: &Range<Duration>) -> &mut P {
        let length = extent.end.saturating_sub(extent.start);
        self.points.entry(extent.start).or_insert_with(|| Slot::new(length, P::default())).change()
    }

    /// The start of the point that contains a window.
    pub(crate) fn point_start(&self, window: u64) -> Duration {
        self.extent_at(self.start_of(window)).start
    }

    /// The start of the first point that begins at a time or later.
    pub(crate) fn first_start_from(&self, time: Duration) -> Option<Duration> {
        self.points.range(time..).next().map(|(&start, _)| start)
    }

    /// Records the VUs of a batch, and returns how many of them its point does not include yet.
    ///
    /// A long point can receive several late windows of one attempt. They report the same VUs again,
    /// so only an increase counts. An attempt's deltas arrive in order, which makes it enough to
    /// remember its latest point. The point's total is an upper bound, because its attempts may have
    /// peaked in different windows.
    fn count_new_vus(&mut self, batch: &Batch, extent: &Range<Duration>) -> u32 {
        let window_start = self.start_of(batch.window);
        let is_single_window = extent.end <= extent.start + self.window;

        let mut added: u32 = 0;
        for delta in batch.with_metrics() {
            let counted = self.counted_vus.entry(delta.attempt).or_default();
            let included = if extent.contains(&counted.window_start) { counted.vus } else { 0 };
            let peak = included.max(delta.vus);
            *counted = CountedVus { window_start, vus: peak };

            added =
                added.saturating_add(if is_single_window { delta.vus } else { peak - included });
        }
        added
    }

    /// Joins the points of a time into one for each interval of this length.
    fn join_into_intervals(
        &mut self,
        time: Range<Duration>,
        length: Duration,
        borders: &[Duration],
    ) {
        let mut from = time.start;
        while from < time.end
            && let Some((&first, _)) = self.points.range(from..time.end).next()
        {
            let start = round_down(first, length).max(from);
            let end = round_down(first, length) + length;

            let inner_borders = borders.iter().map(|border| round_up(*border, self.window));
            let end = inner_borders.filter(|border| *border > start).fold(end, Duration::min);
            self.join(start..end);
            from = end;
        }
    }

    /// Replaces the points that lie within a time by one. That covers all of the time that no other
    /// point does.
    pub(crate) fn join(&mut self, time: Range<Duration>) {
        let lies_within = |start: &Duration, slot: &mut Slot<P>| *start + slot.length <= time.end;
        let mut inner = self.points.extract_if(time.clone(), lies_within).map(|(_, slot)| slot);
        let Some(mut joined) = inner.next() else { return };
        for slot in inner {
            joined.change().join(&slot.data);
        }

        let previous = self.points.range(..time.start).next_back();
        let start =
            previous.map_or(time.start, |(&start, slot)| time.start.max(start + slot.length));
        let end = self.points.range(time.clone()).next().map_or(time.end, |(&next, _)| next);
        self.points
            .insert(start, Slot { length: end.saturating_sub(start), level: None, ..joined });
    }

    pub(crate) fn point_count(&self) -> usize {
        self.points.len()
    }

    /// The approximate size of the points that begin before a time.
    pub(crate) fn bytes_before(&mut self, time: Duration) -> usize {
        let slots = self.points.range_mut(..time).map(|(_, slot)| slot);
        slots.map(|slot| *slot.bytes.get_or_insert_with(|| slot.data.estimated_bytes())).sum()
    }

    /// Keeps a running sum for each period, which stays exact to a window regardless of its age.
    ///
    /// Later calls must list the periods in the same order. A period's bounds may change while
    /// they are recent or in the future, because the points there are still exact.
    pub fn track_periods(&mut self, periods: &[Period]) {
        let mut previous = std::mem::take(&mut self.periods).into_iter();

        for &(from, to) in periods {
            let (counted_until, mut sum) = match previous.next() {
                // The old sum is reusable if all that it has counted is within the new bounds.
                Some(((old_from, old_to), sum))
                    if old_from == from && to >= self.newest.min(old_to) =>
                {
                    (old_to, sum)
                }
                Some(_) | None => (from, P::default()),
            };

            for point in self.within(counted_until, to) {
                sum.join(point);
            }
            self.periods.push(((from, to), sum));
        }
    }

    /// The periods that are tracked.
    #[must_use]
    pub fn periods(&self) -> Vec<Period> {
        self.periods.iter().map(|(period, _)| *period).collect()
    }

    /// The sum of a period, if the period is tracked. Its VUs are added up over all windows, so
    /// they are meaningful only for a period of one window.
    #[must_use]
    pub fn period_sum(&self, period: Period) -> Option<&P> {
        self.periods.iter().find(|(known, _)| *known == period).map(|(_, sum)| sum)
    }
}

impl TimeSeries {
    /// Adds a batch, and attributes values that were due in other windows to those windows.
    pub(crate) fn add_by_due(&mut self, batch: &Batch, borders: &[Duration]) {
        self.add(batch, borders);

        for (window, subset) in &batch.due_elsewhere {
            let window_start = self.start_of(*window);

            // A batch that spans several windows is stored in the point of its first window. So if
            // a window that was already reported has no point, the preceding point covers it.
            let preceding = self.points.range(..=window_start).next_back();
            let covering = preceding.filter(|_| *window < batch.end_window());
            let extent = self.extent_at(covering.map_or(window_start, |(&start, _)| start));

            self.point_mut(&extent).count_due(subset);
            for ((from, to), sum) in &mut self.periods {
                if (*from..*to).contains(&window_start) {
                    sum.count_due(subset);
                }
            }
        }
    }

    /// The points of single windows that lie in `from..to`.
    pub fn recent(
        &self,
        from: Duration,
        to: Duration,
    ) -> impl DoubleEndedIterator<Item = (Duration, &Point)> + '_ {
        let first = round_down(from, self.window);
        let end = round_down(to, self.window).max(first);

        let points = self.points.range(first..end).filter(|(_, slot)| slot.length == self.window);
        points.map(|(&start, slot)| (start, &*slot.data))
    }

    /// Reduces the resolution of the histograms in the points that begin before a time.
    pub(crate) fn coarsen_before(&mut self, time: Duration) {
        for (_, slot) in self.points.range_mut(..time).filter(|(_, slot)| !slot.is_coarse) {
            slot.change().coarsen();
            slot.is_coarse = true;
        }
    }

    /// The time and the level of each point that begins before a time.
    pub(crate) fn levels_before(&mut self, time: Duration) -> Vec<(Range<Duration>, Level)> {
        let levels = self.points.range_mut(..time).map(|(&start, slot)| {
            let level = *slot.level.get_or_insert_with(|| slot.data.level(slot.length));
            (start..start + slot.length, level)
        });
        levels.collect()
    }

    /// The metrics of everything due between two job times, exact to the stored resolution.
    #[must_use]
    pub fn between(&self, from: Duration, to: Duration) -> Stats<SparseHistogram> {
        if let Some(sum) = self.period_sum((from, to)) {
            return sum.due();
        }

        let mut sum = Point::default();
        self.within(from, to).for_each(|point| sum.join(point));
        sum.due()
    }
}

/// Points that start before this time belong to the tier with this age and length.
fn horizon(newest: Duration, age: Duration, length: Duration) -> Duration {
    round_down(newest.saturating_sub(age), length)
}

fn round_down(time: Duration, step: Duration) -> Duration {
    let excess = time.as_nanos() % step.as_nanos().max(1);
    time.saturating_sub(Duration::from_nanos(u64::try_from(excess).unwrap_or(0)))
}

fn round_up(time: Duration, step: Duration) -> Duration {
    let below = round_down(time, step);
    if below == time { time } else { below.saturating_add(step) }
}
