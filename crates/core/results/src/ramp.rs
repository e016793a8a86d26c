//! Finds the load up to which the thresholds of a ramp passed.

use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_plan::{Load, LoadKind, PlannedLoad, Split, Threshold};

use crate::format::{pluralize, rate};
use crate::idle::IdleView;
use crate::load_limit::{Ramp, RampUnit};
use crate::number::millis;
use crate::period::{PeriodStats, iteration_seconds};
use crate::result::{JobResult, SeriesPoint};
use crate::threshold::{is_about_failures, metric_label, needs_whole_run};

/// A ramp is evaluated in at most this many periods.
const PERIODS_MAX: u64 = 30;
/// Minimum number of requests in a period.
const PERIOD_REQUESTS_MIN: u64 = 50;
/// Minimum number of periods for a statement about the load.
const PERIODS_MIN: usize = 3;
/// If the limit may be this many times the load that passed, the sentence gives a range.
const COARSE_FROM: f64 = 1.3;

/// The result if periods passed, but only before the load had reached the last step.
const NO_LOAD_CONFIRMED: &str = "Iterations took too long for the ramp to confirm any load";

/// A job's planned load as a function of time.
#[derive(Debug)]
pub(crate) struct LoadCurve<'a> {
    result: &'a JobResult,
    unit: RampUnit,
    /// The index of the only workflow that counts, or `None` for all of them.
    workflow: Option<usize>,
}

impl<'a> LoadCurve<'a> {
    /// `None` unless a load of the job is a ramp that ran as planned.
    pub(crate) fn of(result: &'a JobResult) -> Option<Self> {
        Self::of_workflow(result, None)
    }

    /// Like [`Self::of`], but only for the workflow with this index, if one is given.
    pub(crate) fn of_workflow(result: &'a JobResult, workflow: Option<usize>) -> Option<Self> {
        let workflows = result.plan.workflows.iter().enumerate();
        let selected = workflows.filter(|(index, _)| workflow.is_none_or(|only| only == *index));
        let mut units = selected.filter_map(|(_, workflow)| match workflow.load {
            _ if workflow.load.recording().is_some() => None,
            Load::RampingArrivalRate { .. } => Some(RampUnit::IterationsPerSecond),
            Load::RampingVus { .. } => Some(RampUnit::Vus),
            _ => None,
        });
        let unit = units.next()?;

        let was_changed_by_user =
            result.events.iter().any(|event| matches!(&*event.kind, "paused" | "scaled"));
        let is_planned = !was_changed_by_user && result.summary.apart.is_none();
        (is_planned && units.all(|other| other == unit)).then_some(Self { result, unit, workflow })
    }

    /// The total load at a job time, over the selected workflows that have this unit.
    pub(crate) fn at(&self, ms: u64) -> f64 {
        let JobResult { plan, workflow_starts_ms, summary, .. } = self.result;
        let kind = match self.unit {
            RampUnit::IterationsPerSecond => LoadKind::Arrivals,
            RampUnit::Vus => LoadKind::Looping,
        };

        let mut sum = 0.0;
        for (index, (workflow, start_ms)) in
            plan.workflows.iter().zip(workflow_starts_ms).enumerate()
        {
            let is_selected =
                self.workflow.is_none_or(|only| only == index) && workflow.load.kind() == kind;
            if let Some(start_ms) = start_ms.filter(|_| is_selected) {
                let planned = PlannedLoad::new(&workflow.load, Duration::from_millis(start_ms));
                sum += planned.intensity(Duration::from_millis(ms));
            }
        }

        let copies = if plan.run.split == Split::Each { summary.datacenters.len() } else { 1 };
        sum * f64::from(u32::try_from(copies).unwrap_or(u32::MAX))
    }

    /// The mean load of a period, shifted back by `earlier_ms`, and rounded for display.
    pub(crate) fn mean_load(&self, period: &PeriodStats<'_>, earlier_ms: u64) -> f64 {
        let seconds = |point: &SeriesPoint| Duration::from_millis(point.length_ms).as_secs_f64();
        let load = |point: &SeriesPoint| self.at(point.middle_ms().saturating_sub(earlier_ms));
        let area: f64 = period.points.iter().map(|point| load(point) * seconds(point)).sum();
        let time: f64 = period.points.iter().map(seconds).sum();

        let mean = area / time.max(1e-3);
        if self.unit == RampUnit::Vus { mean.round() } else { (mean * 10.0).round() / 10.0 }
    }

    /// The planned load of the charts at the time when the curve first reaches `load`.
    fn in_chart_unit(&self, load: f64) -> Option<f64> {
        if self.unit == RampUnit::Vus {
            return Some(load);
        }

        self.result.charts.windows.iter().find_map(|window| {
            let reached = self.at(window.at_ms + window.length_ms / 2);
            (reached >= load).then(|| (window.load * load / reached * 10.0).round() / 10.0)
        })
    }

    /// The time that a change of the load takes to reach all steps. The last step of an iteration
    /// gets the rate at which that iteration began. The 10th percentile of iteration durations
    /// stands for an unloaded target. If nearly all were interrupted, the time is the whole job.
    fn propagation_ms(&self) -> u64 {
        match self.unit {
            RampUnit::IterationsPerSecond => {
                Duration::try_from_secs_f64(iteration_seconds(self.result, 10.0)).map_or(0, millis)
            }
            RampUnit::Vus => 0,
        }
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs are whole")]
    pub(crate) fn format_load(&self, load: f64) -> String {
        let text = match self.unit {
            // With several steps, a bare rate could be mistaken for a rate of requests.
            RampUnit::IterationsPerSecond if self.result.summary.steps.len() > 1 => {
                rate(load).replace("/s", " iterations/s")
            }
            RampUnit::IterationsPerSecond => rate(load),
            RampUnit::Vus => pluralize(load as u64, "VU"),
        };

        let workflows = self.result.plan.workflows.iter();
        let timed = workflows.filter(|workflow| workflow.load.iterations().is_none()).count();
        if self.workflow.is_none() && timed > 1 { format!("{text} in total") } else { text }
    }

    /// The periods up to the end of the peak. Later ones are misleading, because queues drain while
    /// the load falls.
    fn rising_periods<'s>(&self, series: &'s [SeriesPoint]) -> Vec<PeriodStats<'s>> {
        let points = PeriodStats::between(series, 0, self.result.stop_ms());
        let loads: Vec<f64> = points.iter().map(|point| self.at(point.middle_ms())).collect();
        let peak = loads.iter().copied().fold(0.0, f64::max);

        let start = loads.iter().position(|load| *load > 0.0).unwrap_or(0);
        let peak_start = loads.iter().position(|load| *load >= peak).unwrap_or(0);
        let end = peak_start + loads[peak_start..].iter().take_while(|load| **load >= peak).count();
        PeriodStats::divide(&points[start.min(end)..end], PERIODS_MAX, PERIOD_REQUESTS_MIN)
    }
}

/// The reason why a period of a ramp did not pass.
enum Problem {
    /// The target did not keep up, as this clause says.
    Target(String),
    /// The load generator was at its limit.
    Generator,
    /// The cluster did not send the load.
    Missing(LoadCause),
}

/// The result of one period of a ramp.
struct LoadLevel {
    load: f64,
    /// The load at the end of the period.
    end_load: f64,
    /// `None` if the period passed.
    problem: Option<Problem>,
}

impl LoadLevel {
    const fn has_problem(&self) -> bool {
        self.problem.is_some()
    }

    const fn has_target_failed(&self) -> bool {
        matches!(self.problem, Some(Problem::Target(_)))
    }
}

impl JobResult {
    /// Adds [`Ramp::holds_in_charts`] to a result that was stored without it.
    pub fn locate_ramp_limit(&mut self) {
        let ramp = self.summary.ramp.as_ref().filter(|ramp| ramp.holds_in_charts.is_none());
        let located = ramp.and_then(|ramp| LoadCurve::of(self)?.in_chart_unit(ramp.holds?));

        if let Some(ramp) = &mut self.summary.ramp {
            ramp.holds_in_charts = ramp.holds_in_charts.or(located);
        }
    }
}

impl Ramp {
    /// Evaluates each period of a ramp separately. If most later periods pass, failing ones are
    /// mentioned but do not set the limit. `series` counts each request at the time at which it was
    /// due.
    pub(crate) fn of(result: &JobResult, series: &[SeriesPoint]) -> Option<Self> {
        if result.plan.thresholds.is_empty() {
            return None;
        }

        let curve = LoadCurve::of(result)?;
        let periods = curve.rising_periods(series);
        // These are the loads at which iterations started, so they are not shifted back in time.
        let loads: Vec<f64> = periods.iter().map(|period| curve.mean_load(period, 0)).collect();
        let has_values = |period: &PeriodStats<'_>| {
            applicable_thresholds(result, period)
                .any(|threshold| period.evaluate(result, threshold).is_some())
        };
        // A limit can be stated only if the load rose, and some threshold was measured.
        if periods.len() < PERIODS_MIN
            || loads.first() >= loads.last()
            || !periods.iter().any(has_values)
        {
            return None;
        }

        let levels: Vec<_> = periods
            .iter()
            .zip(loads)
            .map(|(period, load)| LoadLevel {
                load,
                end_load: curve.at(period.points.last().map_or(0, SeriesPoint::middle_ms)),
                problem: find_problem(result, period),
            })
            .collect();
        let limit_index = first_lasting_problem(&levels).unwrap_or(levels.len());
        let limit = levels.get(limit_index);

        // A load has passed only once it has reached all steps, and only if it did not fail later.
        let propagation_ms = curve.propagation_ms();
        let holds = periods[..limit_index]
            .iter()
            .map(|period| curve.mean_load(period, propagation_ms))
            .filter(|load| *load > 0.0 && limit.is_none_or(|limit| *load < limit.load))
            .reduce(f64::max);

        Some(Self {
            unit: curve.unit,
            holds,
            holds_in_charts: holds.and_then(|holds| curve.in_chart_unit(holds)),
            // If the generator or the cluster was the limit, no load is known to fail.
            fails: limit.filter(|limit| limit.has_target_failed()).map(|limit| limit.load),
            text: describe_ramp(&curve, holds, &levels[..limit_index], limit),
        })
    }
}

/// The index of the first level with a problem that lasts: the next level has a problem too, and so
/// have at least half of all levels from there on.
fn first_lasting_problem(levels: &[LoadLevel]) -> Option<usize> {
    (0..levels.len()).find(|&index| {
        let rest = &levels[index..];
        rest.iter().take(2).all(LoadLevel::has_problem)
            && rest.iter().filter(|level| level.has_problem()).count() * 2 >= rest.len()
    })
}

/// The result of a ramp as a sentence. `limit` is the first level with a lasting problem.
fn describe_ramp(
    curve: &LoadCurve<'_>,
    highest_passed: Option<f64>,
    below_limit: &[LoadLevel],
    limit: Option<&LoadLevel>,
) -> String {
    let exceptions = describe_exceptions(curve, below_limit);
    let held =
        highest_passed.map(|load| format!("Thresholds passed up to {}", curve.format_load(load)));
    let Some(LoadLevel { load, end_load, problem: Some(problem) }) = limit else {
        return match held {
            Some(held) => format!("{held}, the end of the ramp{exceptions}"),
            None => NO_LOAD_CONFIRMED.to_owned(),
        };
    };

    let what = match problem {
        Problem::Target(clause) => clause.clone(),
        Problem::Generator => "the load generator was the limit".to_owned(),
        Problem::Missing(cause) => format!("load is missing: {}", cause.description().sentence),
    };
    if let Some(held) = held {
        // A ramp with few requests has long periods, so the limit may lie far above the last pass.
        if highest_passed.is_some_and(|passed| *end_load > passed * COARSE_FROM) {
            let end = curve.format_load(*end_load);
            return format!("{held}{exceptions}; somewhere between that and {end}, {what}");
        }
        return format!("{held}{exceptions}; above that, {what}");
    }

    // If a lower level passed, the problem was not there from the start. That level is not in
    // `highest_passed` because its load had not reached all steps yet.
    let has_lower_level_passed = below_limit
        .iter()
        .any(|level| !level.has_problem() && level.load > 0.0 && level.load < *load);
    let load = curve.format_load(*load);
    match problem {
        Problem::Missing(_) => format!("The ramp shows no limit; from {load} on, {what}"),
        _ if has_lower_level_passed => format!("{NO_LOAD_CONFIRMED}; at {load} {what}"),
        Problem::Target(_) => {
            format!("Thresholds failed from the start of the ramp{exceptions}: at {load} {what}")
        }
        Problem::Generator => format!("The load generator was the limit from the start, at {load}"),
    }
}

/// A clause about the levels at which the target failed temporarily; empty if there are none.
fn describe_exceptions(curve: &LoadCurve<'_>, levels: &[LoadLevel]) -> String {
    let mut loads = levels
        .iter()
        .filter(|level| level.has_target_failed())
        .map(|level| curve.format_load(level.load));
    let Some(first) = loads.next() else { return String::new() };

    match loads.next_back() {
        Some(last) => format!(", except in some periods from {first} to {last}"),
        None => format!(", except briefly at {first}"),
    }
}

/// The thresholds that can be evaluated over a single period, and whose time range it begins in.
fn applicable_thresholds<'a>(
    result: &'a JobResult,
    period: &PeriodStats<'_>,
) -> impl Iterator<Item = &'a Threshold> + use<'a> {
    let job_time = Duration::from_millis(period.points.first().map_or(0, SeriesPoint::middle_ms));
    let test_time = IdleView::clock(&result.idle).test_time(job_time);

    result.plan.thresholds.iter().filter(move |threshold| {
        !needs_whole_run(threshold)
            && threshold.during.is_none_or(|(from, to)| (from..to).contains(&test_time))
    })
}

/// The reason why a period did not pass, if there is one. The target is blamed only if the cluster
/// and the generator did their part.
fn find_problem(result: &JobResult, period: &PeriodStats<'_>) -> Option<Problem> {
    // A gap is a time in which load was not sent, for example because a worker was lost.
    let overlapping = result.summary.gaps.iter().find(|gap| {
        let metrics_end_ms = gap.from_ms.saturating_sub(gap.unreported_ms.unwrap_or(0));
        metrics_end_ms < period.end_ms() && gap.to_ms > period.start_ms()
    });
    if let Some(gap) = overlapping {
        return Some(Problem::Missing(gap.cause));
    }

    // `unsent` counts the requests that the generator could not send. `dropped` counts the
    // iterations that never started, because no VU was free or the generator was too late, and
    // `dropped_late` only the latter.
    let stats = &period.stats;
    let unsent: u64 = stats.steps.iter().map(|(_, step)| step.unsent).sum();
    // Iterations that start a little late still apply the load of their period.
    let is_load_reduced = period.saturation().is_some_and(|saturation| {
        saturation.caps_throughput(&result.plan) || stats.lag.percentile(50.0) > period.length() / 4
    });
    if is_load_reduced
        || exceeds_one_percent(stats.dropped_late, stats.iterations)
        || exceeds_one_percent(unsent, stats.requests())
    {
        return Some(Problem::Generator);
    }

    let thresholds = || applicable_thresholds(result, period);
    if let Some(failed) = thresholds().find(|threshold| period.fails(result, threshold)) {
        if !is_about_failures(failed) && period.generator_bottleneck(&result.plan).is_some() {
            return Some(Problem::Generator);
        }
        return Some(Problem::Target(format!("{} failed", metric_label(failed))));
    }
    // A threshold is undecided if the period's unanswered requests could make it fail.
    if thresholds().any(|threshold| period.is_undecided(result, threshold)) {
        return Some(Problem::Target("requests got no response".to_owned()));
    }

    // Results of earlier releases have no account that says why iterations were dropped.
    let accounts = &result.summary.account;
    let mut causes = accounts.iter().flat_map(|account| &account.causes);
    let lacked_vus =
        accounts.is_empty() || causes.any(|missing| missing.cause == LoadCause::NoFreeVu);
    (lacked_vus && exceeds_one_percent(stats.dropped, stats.iterations))
        .then(|| Problem::Target("all VUs were busy".to_owned()))
}

const fn exceeds_one_percent(part: u64, total: u64) -> bool {
    part * 100 > total
}
