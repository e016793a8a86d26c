//! Finds the load up to which the thresholds of a ramp passed.

use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_plan::{Load, Split, Threshold, Workflow};

use crate::format::{many, rate};
use crate::idle::IdleView;
use crate::load_limit::{Ramp, RampUnit};
use crate::number::millis;
use crate::period::{Stretch, iteration_seconds, metric_label};
use crate::result::{JobResult, SeriesPoint};

/// A ramp is evaluated in at most this many periods, each with at least this many requests.
const STRETCHES: (u64, u64) = (30, 50);
/// Minimum number of periods for a statement about the load.
const STRETCHES_MIN: usize = 3;

/// A job's planned load as a function of time.
#[derive(Debug)]
pub(crate) struct LoadCurve<'a> {
    result: &'a JobResult,
    unit: RampUnit,
}

impl<'a> LoadCurve<'a> {
    /// `None` unless a load of the job is a ramp that ran as planned.
    pub(crate) fn of(result: &'a JobResult) -> Option<Self> {
        let mut units = result.plan.workflows.iter().filter_map(|it| match it.load {
            _ if it.load.recording().is_some() => None,
            Load::RampingArrivalRate { .. } => Some(RampUnit::IterationsPerSecond),
            Load::RampingVus { .. } => Some(RampUnit::Vus),
            _ => None,
        });
        let unit = units.next()?;
        let is_steered = result.events.iter().any(|it| matches!(&*it.kind, "paused" | "scaled"));
        let is_planned = !is_steered && result.summary.apart.is_none();
        (is_planned && units.all(|other| other == unit)).then_some(Self { result, unit })
    }

    /// The total load at a job time, over all workflows that have this unit.
    fn at(&self, ms: u64) -> f64 {
        let JobResult { plan, workflow_starts_ms, summary, .. } = self.result;
        let load = |(Workflow { load, .. }, start): (&Workflow, &Option<u64>)| {
            let at = Duration::from_millis(ms.checked_sub((*start)?)?);
            match self.unit {
                _ if at >= load.duration() || load.iterations().is_some() => None,
                RampUnit::IterationsPerSecond => Some(load.arrivals()?.rate_at(at)),
                RampUnit::Vus => load.vus_at(at).map(f64::from),
            }
        };
        let copies = if plan.run.split == Split::Each { summary.datacenters.len() } else { 1 };
        let sum: f64 = plan.workflows.iter().zip(workflow_starts_ms).filter_map(load).sum();
        sum * f64::from(u32::try_from(copies).unwrap_or(u32::MAX))
    }

    /// The mean load of a period, shifted back by `earlier` milliseconds.
    pub(crate) fn during(&self, stretch: &Stretch<'_>, earlier: u64) -> f64 {
        let seconds = |ms| Duration::from_millis(ms).as_secs_f64();
        let points = stretch.points.iter();
        let area = points.map(|it| {
            self.at((it.at_ms + it.length_ms / 2).saturating_sub(earlier)) * seconds(it.length_ms)
        });
        let time: f64 = stretch.points.iter().map(|it| seconds(it.length_ms)).sum();
        let mean = area.sum::<f64>() / time.max(1e-3);
        if self.unit == RampUnit::Vus { mean.round() } else { (mean * 10.0).round() / 10.0 }
    }

    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "VUs are whole")]
    pub(crate) fn format_load(&self, load: f64) -> String {
        match self.unit {
            // The page of such a test also has rates of requests.
            RampUnit::IterationsPerSecond if self.result.summary.steps.len() > 1 => {
                rate(load).replace("/s", " iterations/s")
            }
            RampUnit::IterationsPerSecond => rate(load),
            RampUnit::Vus => many(load as u64, "VU"),
        }
    }

    /// The periods up to the end of the peak. Later ones are misleading, because queues drain while
    /// the load falls.
    fn rising<'s>(&self, series: &'s [SeriesPoint]) -> Vec<Stretch<'s>> {
        let stop = self.result.events.iter().find(|it| it.kind == "stopping").map(|it| it.at_ms);
        let points = Stretch::between(series, 0, stop.unwrap_or(u64::MAX));
        let loads: Vec<f64> =
            points.iter().map(|it| self.at(it.at_ms + it.length_ms / 2)).collect();
        let peak = loads.iter().copied().fold(0.0, f64::max);
        let from = loads.iter().position(|load| *load > 0.0).unwrap_or(0);
        let top = loads.iter().position(|load| *load >= peak).unwrap_or(0);
        let to = top + loads[top..].iter().take_while(|load| **load >= peak).count();
        Stretch::cut(&points[from.min(to)..to], STRETCHES.0, STRETCHES.1)
    }
}

/// The reason why a period of a ramp did not pass.
enum Problem {
    Target(String),
    Generator,
    /// The cluster did not send the load.
    Missing(LoadCause),
}

impl Ramp {
    /// Evaluates each period of a ramp separately. If most later periods pass, failing ones are
    /// mentioned but do not set the limit. `series` counts each request at the time at which it was
    /// due.
    pub(crate) fn of(result: &JobResult, series: &[SeriesPoint]) -> Option<Self> {
        let curve = LoadCurve::of(result).filter(|_| !result.plan.thresholds.is_empty())?;
        let stretches = curve.rising(series);
        let loads: Vec<f64> = stretches.iter().map(|stretch| curve.during(stretch, 0)).collect();
        let is_judged = |it: &Stretch<'_>| judged(result, it).next().is_some();
        if stretches.len() < STRETCHES_MIN
            || loads.first() >= loads.last()
            || !stretches.iter().any(is_judged)
        {
            return None;
        }
        let problems: Vec<_> = stretches.iter().map(|stretch| problem(result, stretch)).collect();
        let lasts = |at: &usize| {
            let rest = &problems[*at..];
            rest.iter().take(2).all(Option::is_some)
                && rest.iter().flatten().count() * 2 >= rest.len()
        };
        let end = (0..problems.len()).find(lasts).unwrap_or(problems.len());
        // The last step of an iteration gets the rate at which that iteration began.
        let lag = match curve.unit {
            RampUnit::IterationsPerSecond => {
                Duration::try_from_secs_f64(iteration_seconds(result, 10.0)).map_or(0, millis)
            }
            RampUnit::Vus => 0,
        };
        let held = stretches[..end].iter().map(|stretch| curve.during(stretch, lag));
        let holds = held
            .filter(|load| *load > 0.0 && loads.get(end).is_none_or(|fails| load < fails))
            .reduce(f64::max);
        let mut text = match holds {
            Some(holds) => format!("Thresholds held up to {}", curve.format_load(holds)),
            None => "Thresholds failed from the start of the ramp".to_owned(),
        };
        if end == problems.len() {
            text += ", the end of the ramp";
        }
        let mut bad = (0..end).filter(|at| matches!(problems[*at], Some(Problem::Target(_))));
        if let Some(first) = bad.next() {
            let (first, last) = (curve.format_load(loads[first]), bad.next_back());
            text += &match last.map(|last| curve.format_load(loads[last])) {
                Some(last) => format!(", except in some periods from {first} to {last}"),
                None => format!(", except briefly at {first}"),
            };
        }
        let (mut fails, from) = (None, loads.get(end).map(|load| curve.format_load(*load)));
        match (problems.get(end), from) {
            (Some(Some(Problem::Target(what))), Some(from)) => {
                text += &match holds {
                    Some(_) => format!("; above that, {what}"),
                    None => format!(": at {from} {what}"),
                };
                fails = loads.get(end).copied();
            }
            (Some(Some(Problem::Missing(cause))), Some(from)) => {
                let missing = format!("load is missing: {}", cause.words().sentence);
                text = match holds {
                    Some(_) => format!("{text}; above that, {missing}"),
                    None => format!("The ramp shows no limit; from {from} on, {missing}"),
                };
            }
            (_, Some(from)) if holds.is_none() => {
                text = format!("The generator was the limit from the start, at {from}");
            }
            (_, Some(_)) => text += "; above that, the generator was the limit",
            (_, None) => {}
        }
        Some(Self { unit: curve.unit, holds, fails, text })
    }
}

/// The thresholds that apply to a period and have a value in it, each with whether it passes.
fn judged<'a>(
    result: &'a JobResult,
    stretch: &'a Stretch<'_>,
) -> impl Iterator<Item = (&'a Threshold, bool)> {
    applying(result, stretch).filter_map(|it| Some((it, stretch.judge(result, it)?.holds)))
}

/// The thresholds that apply to a single period. Counts and rates do not, because they grow with
/// time or load.
fn applying<'a>(
    result: &'a JobResult,
    stretch: &Stretch<'_>,
) -> impl Iterator<Item = &'a Threshold> + use<'a> {
    use hyperscale_plan::Aggregate::{Count, Rate};
    let first =
        Duration::from_millis(stretch.points.first().map_or(0, |it| it.at_ms + it.length_ms / 2));
    let at = IdleView::clock(&result.idle).at(first);
    result.plan.thresholds.iter().filter(move |threshold| {
        let is_amount = matches!(threshold.aggregate, Count | Rate) && threshold.value > 0.0;
        !is_amount && threshold.during.is_none_or(|(from, to)| (from..to).contains(&at))
    })
}

fn problem(result: &JobResult, stretch: &Stretch<'_>) -> Option<Problem> {
    let figures = &stretch.figures;
    let (from, to) = (stretch.start_ms(), stretch.end_ms());
    let gap = result.summary.gaps.iter().find(|gap| gap.from_ms < to && gap.to_ms > from);
    let unsent: u64 = figures.steps.iter().map(|(_, step)| step.unsent).sum();
    if let Some(gap) = gap {
        Some(Problem::Missing(gap.cause))
    } else if stretch.generator_limit().is_some()
        || figures.dropped_late * 100 > figures.iterations
        || unsent * 100 > figures.requests()
    {
        Some(Problem::Generator)
    } else if let Some((threshold, _)) = judged(result, stretch).find(|(_, holds)| !holds) {
        Some(Problem::Target(format!("{} failed", metric_label(threshold))))
    } else if applying(result, stretch).any(|threshold| stretch.is_undecided(result, threshold)) {
        Some(Problem::Target("requests went unanswered".to_owned()))
    } else {
        let is_short = figures.dropped * 100 > figures.iterations;
        let mut causes = result.summary.account.iter().flat_map(|account| &account.causes);
        // Results of earlier releases have no account.
        let lacked_vus =
            result.summary.account.is_empty() || causes.any(|it| it.cause == LoadCause::NoFreeVu);
        (is_short && lacked_vus).then(|| Problem::Target("all VUs were busy".to_owned()))
    }
}
