//! Divides a test into stages, and gives the load and the requests of each.
//!
//! A stage ends wherever the load of any workflow changes its course. Many short stages, as a Locust
//! shape has them, are joined, and a long ramp is split into bands.

#![expect(clippy::cast_precision_loss, reason = "amounts stay below 2^53")]

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_metrics::{Histogram, Stats};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{Load, LoadKind, Plan};
use hyperscale_results::{
    Latency, SeriesPoint, StageLoad, StageView, millis, nine_digits, totals_of,
};

use super::Span;
use super::clock::Clock;
use crate::verdict::evidence::DatacenterLoad;
use crate::verdict::load::{Profile, TimeRange};

/// Stages up to this length are steps of a ramp, such as those in which Locust starts its users.
const STEP_MAX: Duration = Duration::from_millis(1_500);
/// Changes that are closer together than this count as one, because workflows do not start exactly
/// together.
const TOGETHER: Duration = Duration::from_millis(500);
const STAGES_MAX: usize = 24;
/// Ramps are split only as far as the whole table stays within this number of rows.
const ROWS_WANTED: usize = 12;
const BANDS_MAX: usize = 6;
const BAND_SECONDS_MIN: u64 = 5;

/// What the stages of a job are computed from.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StageInput<'a> {
    /// The plan that the job has run.
    pub plan: &'a Plan,
    /// The clock at the end of the job.
    pub clock: &'a Clock,
    /// The result of [`super::Timeline::sent_load`].
    pub sent: &'a [DatacenterLoad],
    /// The job's series, with each request counted at its end.
    pub by_end: &'a [SeriesPoint],
    /// The same, with each request counted at the time at which it was due.
    pub by_due: &'a [SeriesPoint],
}

/// The stages of a job. There are none if no workflow with a schedule has started.
pub(crate) fn stages(input: StageInput<'_>) -> Vec<StageView> {
    let loads = [LoadKind::Looping, LoadKind::Arrivals].map(|kind| TotalLoad::of(input, kind));
    let is_ramp = |stage: Span| loads.iter().any(|load| load.changes_within(stage));
    let stages = into_bands(join_steps(&boundaries(&loads)), is_ramp);

    let due = requests_by_stage(input, &stages, input.by_due);
    let ended = requests_by_stage(input, &stages, input.by_end);
    let mut views = Vec::new();
    for (number, &(from, to)) in stages.iter().enumerate() {
        // The outer stages also get what lies outside of all, so that nothing is left over.
        let is_last = number + 1 == stages.len();
        let start = if number == 0 { Duration::ZERO } else { from };
        let range = TimeRange::between(start, if is_last { Duration::MAX } else { to });

        let totals = totals_of(input.plan, &due[number].all);
        let [vus, rate] = loads.each_ref().map(|load| load.in_stage((from, to), range));
        views.push(StageView {
            from_ms: millis(from),
            to_ms: millis(to),
            vus,
            rate,
            requests_per_second: nine_digits(ended[number].rate()),
            requests: totals.requests,
            failed: totals.failed,
            latency_us: Latency::of(&due[number].all.latency()),
        });
    }
    views
}

/// The planned load of all workflows of one kind, in all datacenters.
struct TotalLoad<'a> {
    profiles: Vec<Profile<'a>>,
    /// The amount in a profile that stands for one VU or one iteration for a second.
    unit: f64,
    /// The test times at which the load changes its course.
    corners: BTreeSet<Duration>,
}

impl<'a> TotalLoad<'a> {
    fn of(StageInput { plan, clock, sent, .. }: StageInput<'a>, kind: LoadKind) -> Self {
        let unit = if kind == LoadKind::Looping { 1e6 } else { 1.0 };
        let mut total = Self { profiles: Vec::new(), unit, corners: BTreeSet::new() };

        for (index, workflow) in (0..).map(WorkflowIndex).zip(&plan.workflows) {
            if workflow.load.kind() != kind || clock.running(index).is_none() {
                continue;
            }
            for load in
                sent.iter().filter_map(|datacenter| datacenter.workflows.get(usize::from(index.0)))
            {
                let (start, _) = load.running;
                let times =
                    load.segments.iter().flat_map(|segment| [segment.time.start, segment.time.end]);
                let mut corners: Vec<Duration> = times.map(|time| start + time).collect();
                // The stages of a replay are only its mean rates.
                if workflow.load.recording().is_some() && corners.len() > 2 {
                    corners.drain(1..corners.len() - 1);
                }
                total.corners.extend(corners);
                total.profiles.push(Profile::new(&workflow.load, load));
            }
        }
        total
    }

    fn mean(&self, (from, to): Span, amount: impl Fn(&Profile<'_>) -> f64) -> f64 {
        let total: f64 = self.profiles.iter().map(amount).sum();
        total / self.unit / to.saturating_sub(from).as_secs_f64().max(1e-6)
    }

    /// The planned load just after the start of a stage, and just before its end.
    fn ends(&self, (from, to): Span) -> [f64; 2] {
        const MOMENT: Duration = Duration::from_millis(1);

        // A workflow that starts a little later than the stage would count as 0 at its very start.
        let inset = (to.saturating_sub(from) / 4).min(TOGETHER);
        let level = |at: Duration| {
            let moment = (at, at + MOMENT);
            self.mean(moment, |profile| profile.planned(TimeRange::between(moment.0, moment.1)))
        };
        let extended = |edge: Duration, inner: Duration, further: Duration| {
            let is_exact =
                self.corners.range(edge.min(inner) + MOMENT..edge.max(inner)).next().is_none();
            if is_exact {
                level(edge)
            } else {
                (2.0 * level(inner) - level(further)).clamp(0.0, level(inner).max(level(edge)))
            }
        };
        let last = to.saturating_sub(MOMENT);
        [
            extended(from, from + inset, from + 2 * inset),
            extended(last, last - inset, last.saturating_sub(2 * inset)),
        ]
    }

    fn changes_within(&self, stage: Span) -> bool {
        let [from, to] = self.ends(stage);
        (from - to).abs() > 0.05 * from.max(to)
    }

    /// `range` is the part of the test that counts toward the stage.
    fn in_stage(&self, stage: Span, range: TimeRange) -> Option<StageLoad> {
        let [from, to] = self.ends(stage).map(|load| (load * 10.0).round() / 10.0);
        let planned = self.mean(stage, |profile| profile.planned(range));
        let missing = self.mean(stage, |profile| profile.missing_within(range));

        let [planned, actual] = [planned, planned - missing].map(nine_digits);
        (!self.profiles.is_empty()).then_some(StageLoad { from, to, planned, actual })
    }
}

/// The test times at which stages begin or end, in order.
fn boundaries(loads: &[TotalLoad<'_>]) -> Vec<Duration> {
    let corners: BTreeSet<Duration> = loads.iter().flat_map(|load| load.corners.clone()).collect();
    let mut times: Vec<Duration> = corners.into_iter().collect();
    let end = times.last().copied();

    times.dedup_by(|later, earlier| *later - *earlier < TOGETHER);
    if times.len() == 1 {
        times.extend(end.filter(|end| *end >= times[0] + Duration::from_millis(10)));
    }
    times
}

/// Joins each run of steps into one stage, and then neighbors, until the stages are few enough.
fn join_steps(boundaries: &[Duration]) -> Vec<Span> {
    let all: Vec<Span> = boundaries.windows(2).map(|pair| (pair[0], pair[1])).collect();
    let is_step = |(from, to): &Span| *to - *from <= STEP_MAX;
    let join = |run: &[Span]| (run[0].0, run[run.len() - 1].1);

    let mut stages = Vec::new();
    for run in all.chunk_by(|a, b| is_step(a) && is_step(b)) {
        // A few short stages are probably what the user has written.
        if run.len() > 3 { stages.push(join(run)) } else { stages.extend(run) }
    }
    stages.chunks(stages.len().div_ceil(STAGES_MAX).max(1)).map(join).collect()
}

/// Splits each long ramp into bands of whole seconds.
fn into_bands(stages: Vec<Span>, is_ramp: impl Fn(Span) -> bool) -> Vec<Span> {
    let ramps = stages.iter().filter(|stage| is_ramp(**stage)).count();
    let room = ROWS_WANTED.saturating_sub(stages.len() - ramps) / ramps.max(1);

    let mut bands = Vec::new();
    for (from, to) in stages {
        let seconds = (to - from + TOGETHER).as_secs();
        let wanted = if is_ramp((from, to)) { room.clamp(1, BANDS_MAX) as u64 } else { 1 };
        let count = wanted.min(seconds / BAND_SECONDS_MIN).max(1);

        let start = |band: u64| {
            if band == count { to } else { from + Duration::from_secs(seconds * band / count) }
        };
        bands.extend((0..count).map(|band| (start(band), start(band + 1))));
    }
    bands
}

/// The requests in the points of a stage.
#[derive(Clone, Default)]
struct StageRequests {
    all: Stats<Histogram>,
    /// The ended requests and the length of the points that lie within the stage's own time.
    within: (u64, Duration),
}

impl StageRequests {
    fn rate(&self) -> f64 {
        let (requests, length) = self.within;
        if length.is_zero() { 0.0 } else { requests as f64 / length.as_secs_f64() }
    }
}

/// A point belongs to the stage of its middle.
fn requests_by_stage(
    StageInput { plan, clock, .. }: StageInput<'_>,
    stages: &[Span],
    series: &[SeriesPoint],
) -> Vec<StageRequests> {
    let mut by_stage = vec![StageRequests::default(); stages.len()];
    let test_time = |ms: u64| clock.test.test_time(Duration::from_millis(ms));

    for (index, point) in series.iter().enumerate() {
        let middle = test_time(point.middle_ms());
        let number = stages.partition_point(|(from, _)| *from <= middle).saturating_sub(1);
        let (Some(stage), Some((_, end))) = (by_stage.get_mut(number), stages.get(number)) else {
            break;
        };

        let of_load = point.stats.steps.iter().filter(|(step, _)| {
            let workflow = plan.steps.get(step.get()).and_then(|step| plan.workflow(step.workflow));
            workflow.is_some_and(|workflow| !matches!(workflow.load, Load::Once { .. }))
                && !plan.names().is_preparation(*step)
        });
        let stats = Stats { steps: of_load.cloned().collect(), ..Stats::default() };
        if middle < *end {
            stage.within.0 += stats.outcomes().ended();
            // The time until the next point counts too, because nothing has ended in it.
            let start = test_time(point.at_ms);
            let next = series.get(index + 1).map_or(*end, |next| test_time(next.at_ms));
            let until = next.min(*end).max(test_time(point.end_ms()));
            stage.within.1 += until.saturating_sub(start);
        }
        stage.all.merge(&stats);
    }
    by_stage
}
