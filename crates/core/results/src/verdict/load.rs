//! Computes the load that is missing in a threshold's scope, and at the peak of that scope.

use std::time::Duration;

use hyperscale_metrics::{Account, LoadCause, Shortfall, vu_micros};
use hyperscale_plan::{Load, LoadKind, Stage};

/// The peak is where the planned load is at least this share of its highest value.
const PEAK_FROM: f64 = 0.9;

/// Start and end, in seconds of test time.
pub(super) type Range = (f64, f64);

/// The load that one workflow sent in one datacenter. All times are test times.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct SentLoad {
    /// The workflow's load account in this datacenter.
    pub account: Account,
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
    pub standstills: Option<VuStalls>,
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
    time: Range,
    level: (f64, f64),
}

impl Segment {
    fn at(self, at: f64) -> f64 {
        let ((from, to), (first, last)) = (self.time, self.level);
        first + (last - first) * (at - from) / (to - from)
    }

    fn area(self, range: Range) -> f64 {
        let (from, to) = overlap(self.time, range);
        if from < to { f64::midpoint(self.at(from), self.at(to)) * (to - from) } else { 0.0 }
    }
}

fn overlap(one: Range, other: Range) -> Range {
    (one.0.max(other.0), one.1.min(other.1))
}

fn segments<T: Copy + Into<f64>>(mut at: f64, first: T, stages: &[Stage<T>]) -> Vec<Segment> {
    let mut from = first.into();
    let segments = stages.iter().map(|stage| {
        let segment =
            Segment { time: (at, at + stage.over.as_secs_f64()), level: (from, stage.to.into()) };
        (at, from) = (segment.time.1, segment.level.1);
        segment
    });
    segments.filter(|segment| segment.time.0 < segment.time.1).collect()
}

/// The planned load of a workflow in a datacenter over time, in the unit of its account per second.
#[derive(Debug, Clone)]
pub(super) struct Profile<'a> {
    kind: LoadKind,
    segments: Vec<Segment>,
    shortfalls: &'a [Shortfall],
    /// Seconds by which the load was sent later than `segments` plan it.
    behind: f64,
    sent: &'a SentLoad,
}

impl<'a> Profile<'a> {
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    pub(super) fn new(load: &Load, sent: &'a SentLoad) -> Self {
        let (start, end) = sent.running;
        let steady = |over| segments(start.as_secs_f64(), 1.0, &[Stage { to: 1.0, over }]);
        let segments = match load {
            Load::RampingVus { start_vus, stages, .. } => {
                segments(start.as_secs_f64(), *start_vus, stages)
            }
            Load::RampingArrivalRate { start_rate, stages, .. } => {
                segments(start.as_secs_f64(), *start_rate, stages)
            }
            // A fixed number of iterations has no schedule, so spread it over the time that it
            // took.
            _ if load.kind() == LoadKind::Iterations => steady(end.saturating_sub(start)),
            _ => steady(load.duration()),
        };
        let (shortfalls, behind) = (&sent.shortfalls[..], sent.behind.as_secs_f64());
        let mut profile = Self { kind: load.kind(), segments, shortfalls, behind, sent };
        let area = profile.planned(ALWAYS);
        let scale = if area > 0.0 { sent.account.planned as f64 / area } else { 0.0 };
        profile
            .segments
            .iter_mut()
            .for_each(|it| it.level = (it.level.0 * scale, it.level.1 * scale));
        profile
    }

    /// The load from the target's point of view: a fixed number of iterations counts as its VUs.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn at_target(&self) -> Self {
        let Some(VuStalls { vus, times }) = &self.sent.standstills else { return self.clone() };
        let level = vu_micros(*vus, Duration::from_secs(1)) as f64;
        let segments = self
            .segments
            .iter()
            .map(|segment| Segment { level: (level, level), ..*segment })
            .collect();
        Self { kind: LoadKind::Looping, segments, shortfalls: times, ..*self }
    }

    /// The load at its planned times, with a late start as the only missing load.
    pub(super) fn on_time(&self) -> Self {
        let late = self.sent.late.as_secs_f64();
        let earlier = |it: &Segment| Segment { time: (it.time.0 - late, it.time.1 - late), ..*it };
        let segments = self.segments.iter().map(earlier).collect();
        Self { segments, shortfalls: &[], behind: late, ..*self }
    }

    fn planned(&self, range: Range) -> f64 {
        self.segments.iter().map(|segment| segment.area(range)).sum()
    }

    /// The load at both ends of a range, which must lie within one segment.
    fn levels(&self, (from, to): Range) -> (f64, f64) {
        let segment =
            self.segments.iter().find(|segment| segment.time.0 <= from && to <= segment.time.1);
        segment.map_or((0.0, 0.0), |segment| (segment.at(from), segment.at(to)))
    }

    /// The part of a shortfall that was due in a range: in proportion to the planned load, or
    /// evenly if none is planned.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn part_of(&self, it: &Shortfall, range: Range) -> f64 {
        let time = (it.from.as_secs_f64(), it.to.as_secs_f64());
        let (planned, (from, to)) = (self.planned(time), overlap(time, range));
        let share = if planned > 0.0 {
            self.planned((from, to)) / planned
        } else if it.from < it.to {
            (to - from).max(0.0) / (time.1 - time.0)
        } else {
            f64::from(u8::from(from <= to))
        };
        it.amount as f64 * share
    }

    /// Number of requests in a range that may have been sent without a report, for causes that
    /// count.
    pub(super) fn unreported(&self, range: Range, counts: &impl Fn(LoadCause) -> bool) -> f64 {
        let counted = self.sent.unreported.iter().filter(|it| counts(it.cause));
        counted.map(|it| self.part_of(it, range)).sum()
    }

    /// Adds the load of a range to a sum. Without a range, uses the account's exact amounts.
    #[expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]
    fn add_to(&self, sum: &mut LoadSum, range: Option<Range>, counts: &impl Fn(LoadCause) -> bool) {
        let Self { shortfalls, behind, sent: SentLoad { account, .. }, .. } = self;
        let Some(range) = range else {
            sum.planned += account.planned as f64;
            return account
                .missing
                .iter()
                .for_each(|&(cause, n)| sum.miss(cause, n as f64, counts));
        };
        let planned = self.planned(range);
        sum.planned += planned;
        shortfalls.iter().for_each(|it| sum.miss(it.cause, self.part_of(it, range), counts));
        let early = planned - self.planned((range.0 - behind, range.1 - behind));
        sum.miss(LoadCause::LateStart, early, counts);
    }
}

/// The whole duration of a test.
pub(super) const ALWAYS: Range = (0.0, f64::INFINITY);

/// Planned load, excluding load omitted on purpose, and the missing amounts by cause.
#[derive(Debug, Default)]
struct LoadSum {
    planned: f64,
    missing: Vec<(LoadCause, f64)>,
}

impl LoadSum {
    fn miss(&mut self, cause: LoadCause, amount: f64, counts: &impl Fn(LoadCause) -> bool) {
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
        let (cause, _) = self.missing.iter().max_by(|one, other| one.1.total_cmp(&other.1))?;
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
    during: Option<Range>,
    counts: &impl Fn(LoadCause) -> bool,
) -> Option<Missing> {
    worst(workflows.iter().map(|datacenters| {
        let mut sum = LoadSum::default();
        datacenters.iter().for_each(|profile| profile.add_to(&mut sum, during, counts));
        sum.missing()
    }))
}

/// The part of a range in which these workflows were planned to run, if there is one.
pub(super) fn while_running(workflows: &[Vec<Profile<'_>>], range: Range) -> Option<Range> {
    let times = workflows.iter().flatten().flat_map(|it| &it.segments).map(|segment| segment.time);
    let running = times.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)))?;
    Some(overlap(running, range)).filter(|(from, to)| from < to)
}

/// The missing share of the combined peak load of these workflows. Rates and VUs cannot be added,
/// so each kind has its own peak.
pub(super) fn missing_at_peak(
    workflows: &[Vec<Profile<'_>>],
    during: Range,
    counts: &impl Fn(LoadCause) -> bool,
) -> Option<Missing> {
    let all: Vec<_> = workflows.iter().flatten().map(Profile::at_target).collect();
    worst([LoadKind::Arrivals, LoadKind::Looping].into_iter().map(|kind| {
        let alike: Vec<_> = all.iter().filter(|it| it.kind == kind).collect();
        let mut sum = LoadSum::default();
        for range in peak(&alike, during) {
            alike.iter().for_each(|profile| profile.add_to(&mut sum, Some(range), counts));
        }
        sum.missing()
    }))
}

/// The share by which late starts lowered the combined peak load of these workflows.
pub(super) fn lowered_peak(
    workflows: &[Vec<Profile<'_>>],
    (planned, actual): (Range, Range),
) -> Option<Missing> {
    let all: Vec<_> = workflows.iter().flatten().map(Profile::at_target).collect();
    let on_time: Vec<_> = all.iter().map(Profile::on_time).collect();
    worst([LoadKind::Arrivals, LoadKind::Looping].into_iter().map(|kind| {
        let [planned, actual] = [(&on_time, planned), (&all, actual)].map(|(loads, range)| {
            let alike: Vec<_> = loads.iter().filter(|it| it.kind == kind).collect();
            highest(&combined(&alike, range))
        });
        let share = || 1.0 - actual / planned;
        (actual < planned).then(|| Missing { share: share(), cause: LoadCause::LateStart })
    }))
}

/// The sum of these loads.
fn combined(loads: &[&Profile<'_>], during: Range) -> Vec<Segment> {
    let times = loads
        .iter()
        .flat_map(|it| &it.segments)
        .flat_map(|segment| [segment.time.0, segment.time.1]);
    let mut times: Vec<f64> = times.map(|at| at.clamp(during.0, during.1)).collect();
    times.sort_by(f64::total_cmp);
    times.dedup();
    let sum = times.iter().zip(times.iter().skip(1)).map(|(&from, &to)| {
        let levels = loads.iter().map(|it| it.levels((from, to)));
        let level = levels.fold((0.0, 0.0), |sum, more| (sum.0 + more.0, sum.1 + more.1));
        Segment { time: (from, to), level }
    });
    sum.collect()
}

fn highest(load: &[Segment]) -> f64 {
    load.iter().map(|it| it.level.0.max(it.level.1)).fold(0.0, f64::max)
}

/// The ranges in which the sum of these loads is within a tenth of its highest value.
fn peak(loads: &[&Profile<'_>], during: Range) -> Vec<Range> {
    let sum = combined(loads, during);
    let least = PEAK_FROM * highest(&sum);
    let ranges =
        sum.into_iter().filter_map(|Segment { time: (from, to), level: (first, last) }| {
            let crosses = || from + (to - from) * (least - first) / (last - first);
            match (first >= least, last >= least) {
                (true, true) => Some((from, to)),
                (true, false) => Some((from, crosses())),
                (false, true) => Some((crosses(), to)),
                (false, false) => None,
            }
        });
    ranges.collect()
}
