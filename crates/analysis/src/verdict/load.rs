//! Computes the load that is missing in a threshold's scope, and at the peak of that scope.
//!
//! A [`Profile`] draws the planned load over time as straight [`Segment`]s, so the load of any time
//! range is the area below them. The peak is checked separately, because a short spike is a small
//! part of that area, and could be missed entirely within `max_missing`.
//!
//! A parameter named `counts` tells whether a cause of missing load counts toward `max_missing`.

use std::time::Duration;

use hyperscale_metrics::{Account, LoadCause, Shortfall, vu_micros};
use hyperscale_plan::{Load, LoadKind, LoadSegment, Slice};

/// The peak is where the planned load is at least this share of its highest value.
const PEAK_FROM: f64 = 0.9;

/// A range of test time, in seconds. It is empty unless `from < to`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimeRange {
    from: f64,
    to: f64,
}

impl TimeRange {
    pub(super) const WHOLE_TEST: Self = Self { from: 0.0, to: f64::INFINITY };

    pub(crate) const fn between(from: Duration, to: Duration) -> Self {
        Self { from: from.as_secs_f64(), to: to.as_secs_f64() }
    }

    pub(crate) fn length(self) -> f64 {
        self.to - self.from
    }

    pub(crate) fn contains(self, time: Duration) -> bool {
        (self.from..self.to).contains(&time.as_secs_f64())
    }

    const fn overlap(self, other: Self) -> Self {
        Self { from: self.from.max(other.from), to: self.to.min(other.to) }
    }

    /// The smallest range that contains both ranges.
    const fn span(self, other: Self) -> Self {
        Self { from: self.from.min(other.from), to: self.to.max(other.to) }
    }

    fn earlier_by(self, seconds: f64) -> Self {
        Self { from: self.from - seconds, to: self.to - seconds }
    }
}

/// The load that one workflow sent in one datacenter. All times are test times.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SentLoad {
    /// The workflow's load account in this datacenter.
    pub account: Account,
    /// The shape of the planned load, in load time. A fixed number of iterations has none.
    pub segments: Vec<LoadSegment>,
    /// When the workflow started in its first datacenter, and when it ended in its last.
    pub running: (Duration, Duration),
    /// Delay of the start in the first datacenter, while other workflows kept the test's clock
    /// running.
    pub late: Duration,
    /// Delay of this datacenter relative to the first one.
    pub behind: Duration,
    /// The time ranges in which the account's missing load was due.
    pub shortfalls: Vec<Shortfall>,
    /// Requests that may have been sent and were never reported: each amount is a number of
    /// requests.
    pub unreported: Vec<Shortfall>,
    /// Present if the workflow has a fixed number of iterations.
    pub stalls: Option<VuStalls>,
}

impl SentLoad {
    /// Whether the unique rows have lasted until the peak of a load with a schedule.
    pub fn has_rows_until_peak(&self, load: &Load) -> bool {
        let without_rows = self.shortfalls.iter().filter(|shortfall| lacks_rows(shortfall));
        let Some(ran_out) = without_rows.map(|shortfall| shortfall.to).min() else { return true };

        let peaks = peak_ranges(&[&Profile::new(load, self)], TimeRange::WHOLE_TEST);
        peaks.first().is_none_or(|peak| peak.from <= ran_out.as_secs_f64())
    }

    /// Counts the load for which no unique rows were left as missing against the user's will.
    pub fn require_rows(&mut self) {
        self.account.reassign(LoadCause::RowsUsedUp, LoadCause::TooFewRows, u64::MAX);
        for shortfall in self.shortfalls.iter_mut().filter(|shortfall| lacks_rows(shortfall)) {
            shortfall.cause = LoadCause::TooFewRows;
        }
    }
}

fn lacks_rows(shortfall: &Shortfall) -> bool {
    shortfall.cause == LoadCause::RowsUsedUp && shortfall.amount > 0
}

/// Interruptions of VUs with a fixed number of iterations. The VUs catch up afterwards, so no
/// iterations are missing, but the target had fewer VUs for a while.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct VuStalls {
    /// Planned number of VUs.
    pub vus: u64,
    /// The interruptions, with amounts in VU-microseconds.
    pub times: Vec<Shortfall>,
}

/// A linear segment of a planned load.
#[derive(Debug, Clone, Copy)]
struct Segment {
    time: TimeRange,
    start_level: f64,
    end_level: f64,
}

impl Segment {
    fn level_at(self, time: f64) -> f64 {
        let rise = self.end_level - self.start_level;
        self.start_level + rise * (time - self.time.from) / self.time.length()
    }

    /// The amount of load that this segment plans within a range.
    fn area(self, range: TimeRange) -> f64 {
        let TimeRange { from, to } = self.time.overlap(range);
        if from < to {
            f64::midpoint(self.level_at(from), self.level_at(to)) * (to - from)
        } else {
            0.0
        }
    }

    /// The time in which this segment is at `level` or above.
    fn time_above(self, level: f64) -> Option<TimeRange> {
        let Self { time, start_level, end_level } = self;
        let crossing =
            || time.from + time.length() * (level - start_level) / (end_level - start_level);

        match (start_level >= level, end_level >= level) {
            (true, true) => Some(time),
            (true, false) => Some(TimeRange { to: crossing(), ..time }),
            (false, true) => Some(TimeRange { from: crossing(), ..time }),
            (false, false) => None,
        }
    }
}

/// The planned load of a workflow in a datacenter over time, in the unit of its account per second.
#[derive(Debug, Clone)]
pub(crate) struct Profile<'a> {
    kind: LoadKind,
    segments: Vec<Segment>,
    shortfalls: &'a [Shortfall],
    /// Seconds by which the load was sent later than `segments` plan it.
    behind: f64,
    sent: &'a SentLoad,
}

impl<'a> Profile<'a> {
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    pub(crate) fn new(load: &Load, sent: &'a SentLoad) -> Self {
        let (start, end) = sent.running;
        let in_test_time = |LoadSegment { time, from, to }: &LoadSegment| Segment {
            time: TimeRange::between(start + time.start, start + time.end),
            start_level: *from,
            end_level: *to,
        };

        let mut segments: Vec<Segment> = sent.segments.iter().map(in_test_time).collect();
        // A fixed number of iterations has no schedule, so spread it over the time that it took.
        if load.kind() == LoadKind::Iterations && start < end {
            segments.push(Segment {
                time: TimeRange::between(start, end),
                start_level: 1.0,
                end_level: 1.0,
            });
        }

        let mut profile = Self {
            kind: load.kind(),
            segments,
            shortfalls: &sent.shortfalls,
            behind: sent.behind.as_secs_f64(),
            sent,
        };

        // So far, the segments have only the shape of the load. Scale them so that their area is
        // the amount that was planned for this datacenter.
        let area = profile.planned(TimeRange::WHOLE_TEST);
        let scale = if area > 0.0 { sent.account.planned as f64 / area } else { 0.0 };
        for segment in &mut profile.segments {
            segment.start_level *= scale;
            segment.end_level *= scale;
        }
        profile
    }

    /// The load from the target's point of view: a fixed number of iterations counts as its VUs.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    pub(crate) fn at_target(&self) -> Self {
        let Some(VuStalls { vus, times }) = &self.sent.stalls else { return self.clone() };

        let level = vu_micros(*vus, Duration::from_secs(1)) as f64;
        let segments = self
            .segments
            .iter()
            .map(|segment| Segment { start_level: level, end_level: level, ..*segment })
            .collect();
        Self { kind: LoadKind::Looping, segments, shortfalls: times, ..*self }
    }

    /// The load at its planned times, with a late start as the only missing load.
    pub(super) fn on_time(&self) -> Self {
        let late = self.sent.late.as_secs_f64();
        let earlier =
            |segment: &Segment| Segment { time: segment.time.earlier_by(late), ..*segment };
        let segments = self.segments.iter().map(earlier).collect();
        Self { segments, shortfalls: &[], behind: late, ..*self }
    }

    pub(crate) fn planned(&self, range: TimeRange) -> f64 {
        self.segments.iter().map(|segment| segment.area(range)).sum()
    }

    /// The planned load of a range, without what is missing for any cause.
    pub(crate) fn sent_within(&self, range: TimeRange) -> f64 {
        let missing: f64 = self.shortfalls_within(range).map(|(_, amount)| amount).sum();
        self.planned(range.earlier_by(self.behind)) - missing
    }

    /// The load of a range that is missing for any cause. Neighboring ranges share none of it.
    pub(crate) fn missing_within(&self, range: TimeRange) -> f64 {
        let own =
            self.shortfalls.iter().filter(|shortfall| shortfall.from.as_secs_f64() < range.to);
        own.map(|shortfall| self.amount_within(shortfall, range)).sum()
    }

    /// The load of a range that is missing for one cause.
    pub(crate) fn missing_by(&self, cause: LoadCause, range: TimeRange) -> f64 {
        let of_cause = self.shortfalls_within(range).filter(|(missing, _)| missing.cause == cause);
        of_cause.map(|(_, amount)| amount).sum()
    }

    /// The shortfalls that overlap a range, each with its amount in that range.
    pub(super) fn shortfalls_within(
        &self,
        range: TimeRange,
    ) -> impl Iterator<Item = (&Shortfall, f64)> {
        let overlapping = self.shortfalls.iter().filter(move |shortfall| {
            TimeRange::between(shortfall.from, shortfall.to).overlap(range).length() > 0.0
        });
        overlapping.map(move |shortfall| (shortfall, self.amount_within(shortfall, range)))
    }

    /// The datacenter's share of the whole load.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    pub(crate) fn share_of(&self, load: &Load) -> f64 {
        self.sent.account.planned as f64 / load.total_due(&Slice::whole()).max(1) as f64
    }

    /// The segment that contains all of a range, if there is one.
    fn segment_containing(&self, range: TimeRange) -> Option<&Segment> {
        let index = self.segments.partition_point(|segment| segment.time.to < range.to);
        self.segments.get(index).filter(|segment| segment.time.from <= range.from)
    }

    /// The part of a shortfall that was due in a range: in proportion to the planned load, or
    /// evenly if none is planned.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn amount_within(&self, shortfall: &Shortfall, range: TimeRange) -> f64 {
        let time = TimeRange::between(shortfall.from, shortfall.to);
        let overlap = time.overlap(range);
        let planned = self.planned(time);

        let fraction = if planned > 0.0 {
            self.planned(overlap) / planned
        } else if shortfall.from < shortfall.to {
            overlap.length().max(0.0) / time.length()
        } else if overlap.from <= overlap.to {
            // The shortfall is a single instant, which lies in the range.
            1.0
        } else {
            0.0
        };
        shortfall.amount as f64 * fraction
    }

    /// Number of requests in a range that may have been sent without a report, for causes that
    /// count.
    pub(super) fn unreported(&self, range: TimeRange, counts: &impl Fn(LoadCause) -> bool) -> f64 {
        let counted = self.sent.unreported.iter().filter(|shortfall| counts(shortfall.cause));
        counted.map(|shortfall| self.amount_within(shortfall, range)).sum()
    }

    /// Adds the load of a range to a sum. Without a range, uses the account's exact amounts.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn add_to(
        &self,
        sum: &mut LoadSum,
        range: Option<TimeRange>,
        counts: &impl Fn(LoadCause) -> bool,
    ) {
        let Some(range) = range else {
            sum.planned += self.sent.account.planned as f64;
            for &(cause, amount) in &self.sent.account.missing {
                sum.add_missing(cause, amount as f64, counts);
            }
            return;
        };

        let planned = self.planned(range);
        sum.planned += planned;
        for shortfall in self.shortfalls {
            sum.add_missing(shortfall.cause, self.amount_within(shortfall, range), counts);
        }

        // A load that runs behind sends in this range what was planned for an earlier one.
        let sent_instead = self.planned(range.earlier_by(self.behind));
        sum.add_missing(LoadCause::LateStart, planned - sent_instead, counts);
    }
}

/// Planned load, excluding load omitted on purpose, and the missing amounts by cause.
#[derive(Debug, Default)]
struct LoadSum {
    planned: f64,
    missing: Vec<(LoadCause, f64)>,
}

impl LoadSum {
    fn add_missing(&mut self, cause: LoadCause, amount: f64, counts: &impl Fn(LoadCause) -> bool) {
        if counts(cause) {
            match self.missing.iter_mut().find(|(known, _)| *known == cause) {
                Some((_, all)) => *all += amount.max(0.0),
                None => self.missing.push((cause, amount.max(0.0))),
            }
        } else if cause.is_intended() {
            self.planned -= amount;
        }
    }

    fn missing(&self) -> Option<Missing> {
        let (cause, _) = self.missing.iter().max_by(|(_, a), (_, b)| a.total_cmp(b))?;
        let missing: f64 = self.missing.iter().map(|(_, amount)| amount).sum();
        (missing > 0.0)
            .then(|| Missing { share: missing / self.planned.max(missing), cause: *cause })
    }
}

/// A share of some load that is missing, with its largest cause.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Missing {
    pub(super) share: f64,
    pub(super) cause: LoadCause,
}

fn worst(all: impl Iterator<Item = Option<Missing>>) -> Option<Missing> {
    all.flatten().max_by(|one, other| one.share.total_cmp(&other.share))
}

/// The largest missing share among these workflows, each summed over its datacenters.
pub(super) fn missing_in_scope(
    workflows: &[Vec<Profile<'_>>],
    during: Option<TimeRange>,
    counts: &impl Fn(LoadCause) -> bool,
) -> Option<Missing> {
    worst(workflows.iter().map(|datacenters| {
        let mut sum = LoadSum::default();
        datacenters.iter().for_each(|profile| profile.add_to(&mut sum, during, counts));
        sum.missing()
    }))
}

/// The part of a range in which these workflows were planned to run, if there is one.
pub(super) fn while_running(workflows: &[Vec<Profile<'_>>], range: TimeRange) -> Option<TimeRange> {
    let segments = workflows.iter().flatten().flat_map(|profile| &profile.segments);
    let running = segments.map(|segment| segment.time).reduce(TimeRange::span)?;
    let overlap = running.overlap(range);
    (overlap.from < overlap.to).then_some(overlap)
}

/// The missing share of the combined peak load of these workflows. Rates and VUs cannot be added,
/// so each kind has its own peak.
pub(super) fn missing_at_peak(
    workflows: &[Vec<Profile<'_>>],
    during: TimeRange,
    counts: &impl Fn(LoadCause) -> bool,
) -> Option<Missing> {
    let all: Vec<_> = workflows.iter().flatten().map(Profile::at_target).collect();
    worst([LoadKind::Arrivals, LoadKind::Looping].into_iter().map(|kind| {
        let same_kind: Vec<_> = all.iter().filter(|profile| profile.kind == kind).collect();
        let mut sum = LoadSum::default();
        for range in peak_ranges(&same_kind, during) {
            same_kind.iter().for_each(|profile| profile.add_to(&mut sum, Some(range), counts));
        }
        sum.missing()
    }))
}

/// The fraction by which late starts lowered the combined peak load of these workflows: compares
/// the planned peak within `planned_range` with the actual peak within `actual_range`.
pub(super) fn lowered_peak(
    workflows: &[Vec<Profile<'_>>],
    planned_range: TimeRange,
    actual_range: TimeRange,
) -> Option<Missing> {
    let as_sent: Vec<_> = workflows.iter().flatten().map(Profile::at_target).collect();
    let on_time: Vec<_> = as_sent.iter().map(Profile::on_time).collect();

    worst([LoadKind::Arrivals, LoadKind::Looping].into_iter().map(|kind| {
        let planned = peak_level(&on_time, kind, planned_range);
        let actual = peak_level(&as_sent, kind, actual_range);
        (actual < planned)
            .then(|| Missing { share: 1.0 - actual / planned, cause: LoadCause::LateStart })
    }))
}

/// The highest level that the loads of one kind reach together.
fn peak_level(profiles: &[Profile<'_>], kind: LoadKind, during: TimeRange) -> f64 {
    let same_kind: Vec<_> = profiles.iter().filter(|profile| profile.kind == kind).collect();
    highest_level(&combined_load(&same_kind, during))
}

/// The sum of these loads within a range.
fn combined_load(profiles: &[&Profile<'_>], during: TimeRange) -> Vec<Segment> {
    // Between two neighboring boundaries, each load is linear, and so is their sum.
    let mut boundaries: Vec<f64> = profiles
        .iter()
        .flat_map(|profile| &profile.segments)
        .flat_map(|segment| [segment.time.from, segment.time.to])
        .map(|time| time.clamp(during.from, during.to))
        .collect();
    boundaries.sort_by(f64::total_cmp);
    boundaries.dedup();

    let mut combined = Vec::new();
    for (&from, &to) in boundaries.iter().zip(boundaries.iter().skip(1)) {
        let time = TimeRange { from, to };
        let mut sum = Segment { time, start_level: 0.0, end_level: 0.0 };
        for segment in profiles.iter().filter_map(|profile| profile.segment_containing(time)) {
            sum.start_level += segment.level_at(from);
            sum.end_level += segment.level_at(to);
        }
        combined.push(sum);
    }
    combined
}

fn highest_level(load: &[Segment]) -> f64 {
    load.iter().map(|segment| segment.start_level.max(segment.end_level)).fold(0.0, f64::max)
}

/// The ranges in which the sum of these loads is within a tenth of its highest value.
fn peak_ranges(profiles: &[&Profile<'_>], during: TimeRange) -> Vec<TimeRange> {
    let combined = combined_load(profiles, during);
    let level = PEAK_FROM * highest_level(&combined);
    combined.into_iter().filter_map(|segment| segment.time_above(level)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_peak_of_a_directed_load_is_that_of_its_commands() {
        let load = Load::ConstantVus { vus: 10, duration: 3_600 * SECOND };
        let spike = 100 * SECOND..102 * SECOND;
        let cause = LoadCause::WorkerLost;
        let loss = Shortfall { from: spike.start, to: spike.end, cause, amount: 50_000_000 };
        let sent = SentLoad {
            account: Account { planned: 100_000_000, ..Account::default() },
            segments: vec![LoadSegment { time: spike, from: 50.0, to: 50.0 }],
            shortfalls: vec![loss],
            ..SentLoad::default()
        };

        let profiles = [vec![Profile::new(&load, &sent)]];
        let missing = missing_at_peak(&profiles, TimeRange::WHOLE_TEST, &|_| true);

        assert_eq!(missing, Some(Missing { share: 0.5, cause }));
    }
}
