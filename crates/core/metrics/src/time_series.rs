//! Metrics over the time of a job, in bounded memory for any duration.
//!
//! Windows are numbered from the job's start, so a delta that arrives late still lands at the time
//! at which it was recorded. Each window starts as a point in the finest of four tiers. As points
//! age, they are merged into the longer points of the next tier. Their histograms are merged too,
//! so percentiles at each resolution are those of all requests, and never averages.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::AttemptId;
use serde::{Deserialize, Serialize};

use crate::{Delta, SparseHistogram, Stats, Strain};

/// One resolution at which points are stored.
struct Tier {
    /// The length of a point, unless the job's windows are longer.
    resolution: Duration,
    /// The age at which points leave the tier.
    retention: Duration,
}

/// The tiers, from fine to coarse. The first has one point per window.
const TIERS: [Tier; 4] = [
    Tier { resolution: Duration::ZERO, retention: Duration::from_secs(60) },
    Tier { resolution: Duration::from_secs(1), retention: Duration::from_secs(600) },
    Tier { resolution: Duration::from_secs(10), retention: Duration::from_secs(3_600) },
    Tier { resolution: Duration::from_secs(60), retention: Duration::from_secs(86_400) },
];
const LAST_TIER: usize = TIERS.len() - 1;

/// The place of a window in a [`TimeSeries`].
struct Location {
    window_start: Duration,
    tier: usize,
    /// The number of the point in that tier that contains the window.
    number: u64,
}

/// The VUs that an attempt has added to the point of its latest delta.
#[derive(Debug, Clone, Copy, Default)]
struct CountedVus {
    /// The start of that delta's first window.
    window_start: Duration,
    vus: u32,
}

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

    fn count_due(&mut self, stats: &Stats<SparseHistogram>) {
        self.shift.get_or_insert_default().due_here.merge(stats);
    }
}

/// The data that a [`TimeSeries`] keeps for one interval.
pub trait IntervalData: Default {
    /// Counts a delta. `added_vus` is the number of its VUs that the interval does not include yet,
    /// and `newest` is the end of the newest window.
    fn count(&mut self, delta: &Delta, added_vus: u32, newest: Duration);

    /// Merges another interval into this one.
    fn join(&mut self, other: &Self);
}

impl IntervalData for Point {
    fn count(&mut self, delta: &Delta, added_vus: u32, _newest: Duration) {
        let window = &delta.stats;
        self.stats.merge(&window.stats);
        for (_, subset) in &window.due_elsewhere {
            self.shift.get_or_insert_default().ended_here.merge(subset);
        }

        // The sum of a tracked period receives the VUs of every window, which can exceed a `u32`.
        self.vus = self.vus.saturating_add(added_vus);
        self.busiest_core = self.busiest_core.max(window.busiest_core);
        self.strain.join(window.strain);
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
}

/// Metrics over time, at a resolution that decreases with age.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TimeSeries<P = Point> {
    window: Duration,
    /// The points of each tier, numbered from the job's start.
    tiers: [BTreeMap<u64, P>; TIERS.len()],
    /// The end of the newest window. The age of a point is measured from here.
    newest: Duration,
    /// The sums of the periods that were passed to [`TimeSeries::track_periods`].
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    periods: Vec<(Period, P)>,
    /// One entry for each attempt. Checkpoints leave it out, so after a restore, a late attempt can
    /// count twice in the one point at which it resumes.
    #[serde(skip)]
    counted_vus: BTreeMap<AttemptId, CountedVus>,
}

/// Start and end, in job time.
pub type Period = (Duration, Duration);

impl<P: IntervalData> TimeSeries<P> {
    /// A time series of windows of this length.
    #[must_use]
    pub fn new(window: Duration) -> Self {
        Self {
            window,
            tiers: Default::default(),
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

    fn point_length(&self, tier: usize) -> Duration {
        TIERS[tier].resolution.max(self.window)
    }

    /// Finds the point for a window, in the finest tier that still covers the window's time.
    fn locate(&self, window: u64) -> Location {
        let window_start = interval_start(window, self.window);
        let tier =
            (0..TIERS.len()).find(|&tier| window_start >= self.horizon(tier)).unwrap_or(LAST_TIER);
        let number = interval_number(window_start, self.point_length(tier));
        Location { window_start, tier, number }
    }

    /// The start of the point that contains a window, or `None` if that point was dropped.
    pub(crate) fn point_start(&self, window: u64) -> Option<Duration> {
        let Location { window_start, tier, number } = self.locate(window);
        let start = interval_start(number, self.point_length(tier));
        (window_start >= self.horizon(LAST_TIER)).then_some(start)
    }

    /// Adds a delta, however late it is.
    pub fn add(&mut self, delta: &Delta) {
        let location = self.locate(delta.window);
        let added_vus = self.count_new_vus(delta, &location);
        let Location { window_start, tier, number } = location;
        self.newest = self.newest.max(window_start + self.window * delta.span);

        self.tiers[tier].entry(number).or_default().count(delta, added_vus, self.newest);
        for ((from, to), sum) in &mut self.periods {
            if (*from..*to).contains(&window_start) {
                sum.count(delta, delta.stats.vus, self.newest);
            }
        }

        self.downsample_old_points();
    }

    /// Records the VUs of a delta, and returns how many of them its point does not include yet.
    ///
    /// Beyond the first tier, a point can receive several late windows of one attempt. They report
    /// the same VUs again, so only an increase counts. An attempt's deltas arrive in order, which
    /// makes it enough to remember its latest point. The point's total is an upper bound, because
    /// its attempts may have peaked in different windows.
    fn count_new_vus(&mut self, delta: &Delta, location: &Location) -> u32 {
        let point_length = self.point_length(location.tier);
        let counted = self.counted_vus.entry(delta.attempt).or_default();
        let is_same_point = interval_number(counted.window_start, point_length) == location.number;
        let included = if is_same_point { counted.vus } else { 0 };

        let peak = included.max(delta.stats.vus);
        *counted = CountedVus { window_start: location.window_start, vus: peak };

        // A point of the first tier is a single window, in which all deltas add up.
        if location.tier == 0 { delta.stats.vus } else { peak - included }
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

    /// The points that begin in `from..to`.
    pub fn within(&self, from: Duration, to: Duration) -> impl Iterator<Item = &P> {
        self.iter().filter(move |(at, ..)| (from..to).contains(at)).map(|(.., point)| point)
    }

    /// Points that start before this are not kept in `tier`.
    fn horizon(&self, tier: usize) -> Duration {
        let oldest_retained = self.newest.saturating_sub(TIERS[tier].retention);

        // Round down to a point of the next tier, so that no interval is split between two tiers.
        let next_length = self.point_length((tier + 1).min(LAST_TIER));
        interval_start(interval_number(oldest_retained, next_length), next_length)
    }

    /// Merges the points before each tier's horizon into the next tier.
    fn downsample_old_points(&mut self) {
        for tier in 0..TIERS.len() {
            let length = self.point_length(tier);
            let first_kept = interval_number(self.horizon(tier), length);

            while let Some(oldest) = self.tiers[tier].first_entry()
                && *oldest.key() < first_kept
            {
                let (number, point) = oldest.remove_entry();

                // Points that leave the last tier are dropped. The job's totals still include them.
                if tier < LAST_TIER {
                    let start = interval_start(number, length);
                    let coarse_number = interval_number(start, self.point_length(tier + 1));
                    self.tiers[tier + 1].entry(coarse_number).or_default().join(&point);
                }
            }
        }
    }

    /// All points in chronological order: start, length, data.
    pub fn iter(&self) -> impl Iterator<Item = (Duration, Duration, &P)> + '_ {
        (0..TIERS.len()).rev().flat_map(move |tier| {
            let length = self.point_length(tier);
            let points = self.tiers[tier].iter();
            points.map(move |(&number, point)| (interval_start(number, length), length, point))
        })
    }

    /// The end of the newest window.
    #[must_use]
    pub const fn newest(&self) -> Duration {
        self.newest
    }
}

impl TimeSeries {
    /// Adds a delta, and attributes values that were due in other windows to those windows.
    pub fn add_by_due(&mut self, delta: &Delta) {
        self.add(delta);

        for (window, subset) in &delta.stats.due_elsewhere {
            let Location { window_start, tier, mut number } = self.locate(*window);

            // A delta that spans several windows is stored in the point of its first window. So if
            // a window that was already reported has no point, the preceding point covers it.
            let is_reported = *window < delta.window + u64::from(delta.span);
            if is_reported
                && let Some((&covering, _)) = self.tiers[tier].range(..=number).next_back()
            {
                number = covering;
            }

            self.tiers[tier].entry(number).or_default().count_due(subset);
            for ((from, to), sum) in &mut self.periods {
                if (*from..*to).contains(&window_start) {
                    sum.count_due(subset);
                }
            }
        }
    }

    /// The points of the finest resolution whose windows lie in `from..to`.
    pub fn recent(
        &self,
        from: Duration,
        to: Duration,
    ) -> impl DoubleEndedIterator<Item = (Duration, &Point)> + '_ {
        let first = interval_number(from, self.window);
        let end = interval_number(to, self.window).max(first);

        let points = self.tiers[0].range(first..end);
        points.map(|(&number, point)| (interval_start(number, self.window), point))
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

/// The job time at which an interval starts, if all intervals have this length.
fn interval_start(number: u64, length: Duration) -> Duration {
    length.saturating_mul(u32::try_from(number).unwrap_or(u32::MAX))
}

/// The number of the interval that contains a job time, if all intervals have this length.
fn interval_number(at: Duration, length: Duration) -> u64 {
    u64::try_from(at.as_nanos() / length.as_nanos().max(1)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{AttemptNumber, DeltaSeq, JobId, Outcome, ShardId};

    use super::*;
    use crate::{Recorder, Sample, StepIndex, WindowStats};

    fn delta(window: u64, requests: u64) -> Delta {
        let shard = ShardId {
            job: JobId::from_parts(0, 0),
            part: Default::default(),
            workflow: Default::default(),
            shard: Default::default(),
        };
        let mut recorder = Recorder::new(1, 0);
        for _ in 0..requests {
            recorder.request(StepIndex(0), &sample());
        }
        Delta {
            attempt: AttemptId { shard, number: AttemptNumber(1) },
            seq: DeltaSeq(1),
            window,
            span: 1,
            stats: WindowStats { stats: recorder.take(), vus: 1, ..Default::default() },
        }
    }

    fn sample() -> Sample {
        Sample {
            outcome: Outcome::Ok,
            status: Some(200),
            latency: Duration::from_millis(1),
            service_time: Duration::from_millis(1),
            first_byte: None,
            connect: None,
            tls: None,
            bytes_in: 1,
            bytes_out: 1,
        }
    }

    #[test]
    fn sta_07_a_long_job_keeps_all_counts_in_bounded_memory() {
        let mut timeline = TimeSeries::<Point>::new(Duration::from_millis(250));
        let windows = 4 * 3_600 * 2;

        for window in 0..windows {
            timeline.add(&delta(window, 1));
        }

        let points = timeline.iter().count();
        assert!(points < 1_500, "{points} points are kept");
        let requests: u64 = timeline.iter().map(|(_, _, point)| point.stats.requests()).sum();
        assert_eq!(requests, windows, "aging must move counts, not drop them");
        let starts: Vec<Duration> = timeline.iter().map(|(at, ..)| at).collect();
        assert!(starts.is_sorted(), "points must come in the order of time");
    }

    #[test]
    fn late_delta_enters_the_longer_window_that_took_its_place() {
        let mut timeline = TimeSeries::<Point>::new(Duration::from_millis(250));
        for window in 0..4 * 120 {
            timeline.add(&delta(window, 1));
        }

        timeline.add(&delta(3, 5));

        let first = timeline.between(Duration::ZERO, Duration::from_secs(1));
        assert_eq!(first.requests(), 4 + 5);
    }

    #[test]
    fn late_deltas_add_their_vus_only_once_to_a_longer_point() {
        let mut series = TimeSeries::<Point>::new(Duration::from_millis(250));
        let mut charts = TimeSeries::<crate::ChartPoint>::new(series.window());
        let mut report = |attempt: AttemptNumber, windows: std::ops::Range<u64>, vus: u32| {
            for window in windows {
                let mut delta = delta(window, 1);
                delta.attempt.number = attempt;
                delta.stats.vus = vus;
                series.add(&delta);
                charts.add(&delta);
            }
        };

        // The second attempt is cut off within its first second, and catches up two minutes later.
        report(AttemptNumber(2), 0..2, 10);
        report(AttemptNumber(1), 0..4 * 120, 100);
        report(AttemptNumber(2), 2..6, 10);
        report(AttemptNumber(2), 6..7, 30);
        report(AttemptNumber(2), 7..12, 20);

        let in_series: Vec<u32> = series.iter().map(|(.., point)| point.vus).collect();
        let in_charts: Vec<u32> = charts.iter().map(|(.., point)| point.sources[0].vus).collect();
        assert_eq!(in_series[..4], [110, 130, 120, 100]);
        assert_eq!(in_charts, in_series);
    }

    #[test]
    fn the_vus_of_a_long_period_do_not_overflow() {
        let end = Duration::from_secs(5_000);
        let mut timeline = TimeSeries::<Point>::new(Duration::from_secs(1));
        timeline.track_periods(&[(Duration::ZERO, end)]);

        for window in 0..5_000 {
            let mut delta = delta(window, 1);
            delta.stats.vus = 1_000_000;
            timeline.add(&delta);
        }

        assert_eq!(timeline.between(Duration::ZERO, end).requests(), 5_000);
    }

    #[test]
    fn a_kept_period_stays_exact_while_it_moves_and_its_windows_are_merged() {
        let second = Duration::from_secs(1);
        let mut timeline = TimeSeries::<Point>::new(second);
        // Its start becomes known late, its end moves both ways, and then past what was counted.
        let moves = [(0, 3, 900), (9, 7, 904), (800, 7, 915), (850, 7, 911), (912, 7, 913)];

        for window in 0..5_000 {
            for (_, from, to) in moves.into_iter().filter(|(at, ..)| *at == window) {
                timeline.track_periods(&[(second * from, second * to)]);
            }
            timeline.add(&delta(window, 1));
        }
        timeline.add(&delta(8, 5));

        assert_eq!(timeline.between(second * 7, second * 913).requests(), 906 + 5);
    }
}
