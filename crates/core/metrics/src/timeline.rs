//! Metrics over the time of a job, in bounded memory for any duration.
//!
//! Windows are event time, numbered from the job's start. Old windows are merged into longer ones:
//! percentiles of each resolution are those of all its requests, never averages.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Delta, Figures, SparseHistogram, Strain};

/// Resolution and retention of each tier. The first tier uses the job's own window length.
const TIERS: [(Duration, Duration); 4] = [
    (Duration::ZERO, Duration::from_secs(60)),
    (Duration::from_secs(1), Duration::from_secs(600)),
    (Duration::from_secs(10), Duration::from_secs(3_600)),
    (Duration::from_secs(60), Duration::from_secs(86_400)),
];

/// The metrics of one interval, merged over all sources.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Point {
    /// Requests and iterations that ended in the interval.
    pub figures: Figures<SparseHistogram>,
    /// The correction from grouping by end time to grouping by due time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shift: Option<Box<Shift>>,
    /// Maximum number of active VUs at the end of any of its windows.
    pub vus: u32,
    /// Utilization of the busiest core, in thousandths.
    pub busiest_core: u16,
    /// Limits that slowed the most constrained core.
    #[serde(default)]
    pub strain: Strain,
}

/// Values that ended in a different interval than the one in which they were due. Most tests have
/// few, so this is smaller than a second timeline.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Shift {
    ended_here: Figures<SparseHistogram>,
    due_here: Figures<SparseHistogram>,
}

impl Point {
    /// The metrics of everything that was due in the interval, regardless of when it ended.
    #[must_use]
    pub fn due(&self) -> Figures<SparseHistogram> {
        let mut figures = self.figures.clone();
        if let Some(shift) = &self.shift {
            figures.subtract(&shift.ended_here);
            figures.merge(&shift.due_here);
        }
        figures
    }

    fn count_due(&mut self, figures: &Figures<SparseHistogram>) {
        self.shift.get_or_insert_default().due_here.merge(figures);
    }
}

/// The data that a [`Timeline`] keeps for one interval.
pub trait Stretch: Default {
    /// Counts a delta. `newest` is the end of the newest window.
    fn count(&mut self, delta: &Delta, newest: Duration);

    /// Merges another interval into this one.
    fn join(&mut self, other: &Self);
}

impl Stretch for Point {
    fn count(&mut self, delta: &Delta, _newest: Duration) {
        self.figures.merge(&delta.figures.figures);
        for (_, figures) in &delta.figures.due_elsewhere {
            self.shift.get_or_insert_default().ended_here.merge(figures);
        }
        self.vus += delta.figures.vus;
        self.busiest_core = self.busiest_core.max(delta.figures.busiest_core);
        self.strain.join(delta.figures.strain);
    }

    fn join(&mut self, other: &Self) {
        self.figures.merge(&other.figures);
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
pub struct Timeline<P = Point> {
    window: Duration,
    tiers: [BTreeMap<u64, P>; 4],
    newest: Duration,
    /// The sums of the periods that [`Timeline::keep`] was given.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    periods: Vec<(Period, P)>,
}

/// Start and end, in job time.
pub type Period = (Duration, Duration);

impl<P: Stretch> Timeline<P> {
    /// A timeline of windows of this length.
    #[must_use]
    pub fn new(window: Duration) -> Self {
        Self { window, tiers: Default::default(), newest: Duration::ZERO, periods: Vec::new() }
    }

    /// The length of a window.
    #[must_use]
    pub const fn window(&self) -> Duration {
        self.window
    }

    fn length(&self, tier: usize) -> Duration {
        TIERS[tier].0.max(self.window)
    }

    /// The start of a window, with the tier and the number of the point that contains it.
    fn locate(&self, window: u64) -> (Duration, usize, u64) {
        let at = self.window.saturating_mul(u32::try_from(window).unwrap_or(u32::MAX));
        let tier = (0..TIERS.len()).find(|&tier| at >= self.horizon(tier)).unwrap_or(3);
        (at, tier, number(at, self.length(tier)))
    }

    /// Adds a delta, however late it is.
    pub fn add(&mut self, delta: &Delta) {
        let (at, tier, number) = self.locate(delta.window);
        self.newest = self.newest.max(at + self.window * delta.span);
        self.tiers[tier].entry(number).or_default().count(delta, self.newest);
        for (_, sum) in self.periods.iter_mut().filter(|((from, to), _)| (*from..*to).contains(&at))
        {
            sum.count(delta, self.newest);
        }
        self.age();
    }

    /// Keeps the sums of these periods exact to a window, regardless of their age. A period's
    /// bounds may change while they are recent or in the future.
    pub fn keep(&mut self, periods: &[Period]) {
        let mut known = std::mem::take(&mut self.periods).into_iter();
        let sums = periods.iter().map(|&(from, to)| {
            let is_part =
                |((start, end), _): &(Period, P)| *start == from && to >= self.newest.min(*end);
            let known = known.next().filter(is_part).map(|((_, end), sum)| (end, sum));
            let (counted, mut sum) = known.unwrap_or_else(|| (from, P::default()));
            self.within(counted, to).for_each(|point| sum.join(point));
            ((from, to), sum)
        });
        self.periods = sums.collect();
    }

    /// The periods that are kept.
    #[must_use]
    pub fn periods(&self) -> Vec<Period> {
        self.periods.iter().map(|(period, _)| *period).collect()
    }

    /// The sum of a period that is kept.
    #[must_use]
    pub fn kept(&self, period: Period) -> Option<&P> {
        self.periods.iter().find(|(known, _)| *known == period).map(|(_, sum)| sum)
    }

    /// The points that begin in `from..to`.
    pub fn within(&self, from: Duration, to: Duration) -> impl Iterator<Item = &P> {
        self.iter().filter(move |(at, ..)| (from..to).contains(at)).map(|(.., point)| point)
    }

    /// Points that start before this are not kept in `tier`.
    fn horizon(&self, tier: usize) -> Duration {
        let next = if tier + 1 < TIERS.len() { self.length(tier + 1) } else { self.length(tier) };
        let horizon = self.newest.saturating_sub(TIERS[tier].1);
        // Only whole windows of the next length move, so that none is split.
        next.saturating_mul(u32::try_from(number(horizon, next)).unwrap_or(u32::MAX))
    }

    fn age(&mut self) {
        for tier in 0..TIERS.len() {
            let first_kept = number(self.horizon(tier), self.length(tier));
            while let Some(entry) = self.tiers[tier].first_entry() {
                if *entry.key() >= first_kept {
                    break;
                }
                let (old, point) = entry.remove_entry();
                let Some(next) = Some(tier + 1).filter(|&next| next < TIERS.len()) else {
                    continue; // Beyond the longest retention: only totals remain.
                };
                let at = self.length(tier).saturating_mul(u32::try_from(old).unwrap_or(u32::MAX));
                let number = number(at, self.length(next));
                self.tiers[next].entry(number).or_default().join(&point);
            }
        }
    }

    /// All points in chronological order: start, length, data.
    pub fn iter(&self) -> impl Iterator<Item = (Duration, Duration, &P)> + '_ {
        (0..TIERS.len()).rev().flat_map(move |tier| {
            let length = self.length(tier);
            self.tiers[tier].iter().map(move |(&number, point)| {
                let number = u32::try_from(number).unwrap_or(u32::MAX);
                (length.saturating_mul(number), length, point)
            })
        })
    }

    /// The end of the newest window.
    #[must_use]
    pub const fn newest(&self) -> Duration {
        self.newest
    }
}

impl Timeline {
    /// Adds a delta, and attributes values that were due in other windows to those windows.
    pub fn add_by_due(&mut self, delta: &Delta) {
        self.add(delta);
        for (window, figures) in &delta.figures.due_elsewhere {
            let (at, tier, mut number) = self.locate(*window);
            if *window < delta.window + u64::from(delta.span) {
                // A delta that spans several windows is stored in the point of its first window.
                let known = self.tiers[tier].range(..=number).next_back();
                number = known.map_or(number, |(known, _)| *known);
            }
            self.tiers[tier].entry(number).or_default().count_due(figures);
            let periods =
                self.periods.iter_mut().filter(|((from, to), _)| (*from..*to).contains(&at));
            periods.for_each(|(_, sum)| sum.count_due(figures));
        }
    }

    /// The points of the finest resolution whose windows lie in `from..to`.
    pub fn recent(
        &self,
        from: Duration,
        to: Duration,
    ) -> impl DoubleEndedIterator<Item = (Duration, &Point)> + '_ {
        let range =
            number(from, self.window)..number(to, self.window).max(number(from, self.window));
        self.tiers[0].range(range).map(|(&number, point)| {
            (self.window.saturating_mul(u32::try_from(number).unwrap_or(u32::MAX)), point)
        })
    }

    /// The metrics of everything due between two job times, exact to the stored resolution.
    #[must_use]
    pub fn between(&self, from: Duration, to: Duration) -> Figures<SparseHistogram> {
        if let Some(sum) = self.kept((from, to)) {
            return sum.due();
        }
        let mut sum = Point::default();
        self.within(from, to).for_each(|point| sum.join(point));
        sum.due()
    }
}

fn number(at: Duration, length: Duration) -> u64 {
    u64::try_from(at.as_nanos() / length.as_nanos().max(1)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{AttemptId, AttemptNumber, DeltaSeq, JobId, Outcome, ShardId};

    use super::*;
    use crate::{Recorder, Sample, StepIndex, WindowFigures};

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
            figures: WindowFigures { figures: recorder.take(), vus: 1, ..Default::default() },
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
        let mut timeline = Timeline::<Point>::new(Duration::from_millis(250));
        let windows = 4 * 3_600 * 2;

        for window in 0..windows {
            timeline.add(&delta(window, 1));
        }

        let points = timeline.iter().count();
        assert!(points < 1_500, "{points} points are kept");
        let requests: u64 = timeline.iter().map(|(_, _, point)| point.figures.requests()).sum();
        assert_eq!(requests, windows, "aging must move counts, not drop them");
        let starts: Vec<Duration> = timeline.iter().map(|(at, ..)| at).collect();
        assert!(starts.is_sorted(), "points must come in the order of time");
    }

    #[test]
    fn late_delta_enters_the_longer_window_that_took_its_place() {
        let mut timeline = Timeline::<Point>::new(Duration::from_millis(250));
        for window in 0..4 * 120 {
            timeline.add(&delta(window, 1));
        }

        timeline.add(&delta(3, 5));

        let first = timeline.between(Duration::ZERO, Duration::from_secs(1));
        assert_eq!(first.requests(), 4 + 5);
    }

    #[test]
    fn a_kept_period_stays_exact_while_it_moves_and_its_windows_are_merged() {
        let second = Duration::from_secs(1);
        let mut timeline = Timeline::<Point>::new(second);
        // Its start becomes known late, its end moves both ways, and then past what was counted.
        let moves = [(0, 3, 900), (9, 7, 904), (800, 7, 915), (850, 7, 911), (912, 7, 913)];

        for window in 0..5_000 {
            for (_, from, to) in moves.into_iter().filter(|(at, ..)| *at == window) {
                timeline.keep(&[(second * from, second * to)]);
            }
            timeline.add(&delta(window, 1));
        }
        timeline.add(&delta(8, 5));

        assert_eq!(timeline.between(second * 7, second * 913).requests(), 906 + 5);
    }
}
