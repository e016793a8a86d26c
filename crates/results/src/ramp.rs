//! The load up to which the thresholds of a ramp held.

use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_plan::{Load, Split, Threshold, Workflow};
use serde::{Deserialize, Serialize};

use crate::stretch::{Stretch, figure_of, iteration_seconds};
use crate::summary::millis;
use crate::{IdleView, JobResult, SeriesPoint, many, rate};

/// A ramp is judged in at most this many stretches, each with at least this many requests.
const STRETCHES: (u64, u64) = (30, 50);
/// Fewer stretches say nothing about load.
const STRETCHES_MIN: usize = 3;

/// How far the thresholds held while the load rose.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Ramp {
    /// The unit of the loads.
    pub unit: RampUnit,
    /// The highest load at which they held; absent if they failed from the start.
    pub holds: Option<f64>,
    /// The load from which they failed, if they did.
    pub fails: Option<f64>,
    /// The same in a sentence.
    pub text: String,
}

/// What a ramp raises.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RampUnit {
    /// An arrival rate.
    IterationsPerSecond,
    /// VUs that loop.
    Vus,
}

/// The planned load of a job over its time.
#[derive(Debug)]
pub(crate) struct Course<'a> {
    result: &'a JobResult,
    unit: RampUnit,
}

impl<'a> Course<'a> {
    /// `None` unless a load of the job is a ramp that ran as planned.
    pub(crate) fn of(result: &'a JobResult) -> Option<Self> {
        let mut units = result.plan.workflows.iter().filter_map(|it| match it.load {
            Load::RampingArrivalRate { .. } => Some(RampUnit::IterationsPerSecond),
            Load::RampingVus { .. } => Some(RampUnit::Vus),
            _ => None,
        });
        let unit = units.next()?;
        let is_steered = result.events.iter().any(|it| matches!(&*it.kind, "paused" | "scaled"));
        let is_planned = !is_steered && result.summary.apart.is_none();
        (is_planned && units.all(|other| other == unit)).then_some(Self { result, unit })
    }

    /// The load of all workflows that have its unit, at a time of the job.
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

    /// The mean load of a stretch, or of a time that many milliseconds before it.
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
    pub(crate) fn in_words(&self, load: f64) -> String {
        match self.unit {
            RampUnit::IterationsPerSecond => rate(load),
            RampUnit::Vus => many(load as u64, "VU"),
        }
    }

    /// The stretches up to the end of the highest load. While load falls, queues empty.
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

/// What ends the statement about a ramp.
enum Trouble {
    Target(String),
    Generator,
    /// The load was not sent, for this cause of the cluster.
    Missing(LoadCause),
}

impl Ramp {
    /// Judges each stretch of a ramp by itself. Bad ones do not end it if most of the later ones hold, but are named.
    /// `series` has each request at the time at which it was due.
    pub(crate) fn of(result: &JobResult, series: &[SeriesPoint]) -> Option<Self> {
        let course = Course::of(result).filter(|_| !result.plan.thresholds.is_empty())?;
        let stretches = course.rising(series);
        let loads: Vec<f64> = stretches.iter().map(|stretch| course.during(stretch, 0)).collect();
        let is_judged = |it: &Stretch<'_>| judged(result, it).next().is_some();
        if stretches.len() < STRETCHES_MIN
            || loads.first() >= loads.last()
            || !stretches.iter().any(is_judged)
        {
            return None;
        }
        let troubles: Vec<_> = stretches.iter().map(|stretch| trouble(result, stretch)).collect();
        let lasts = |at: &usize| {
            let rest = &troubles[*at..];
            rest.iter().take(2).all(Option::is_some)
                && rest.iter().flatten().count() * 2 >= rest.len()
        };
        let end = (0..troubles.len()).find(lasts).unwrap_or(troubles.len());
        // The last step of an iteration gets the rate at which that iteration began.
        let lag = match course.unit {
            RampUnit::IterationsPerSecond => {
                Duration::try_from_secs_f64(iteration_seconds(result, 10.0)).map_or(0, millis)
            }
            RampUnit::Vus => 0,
        };
        let held = stretches[..end].iter().map(|stretch| course.during(stretch, lag));
        let holds = held
            .filter(|load| *load > 0.0 && loads.get(end).is_none_or(|fails| load < fails))
            .reduce(f64::max);
        let mut text = match holds {
            Some(holds) => format!("Thresholds held up to {}", course.in_words(holds)),
            None => "Thresholds held at no load".to_owned(),
        };
        if end == troubles.len() {
            text += ", the end of the ramp";
        }
        let mut bad = (0..end).filter(|at| matches!(troubles[*at], Some(Trouble::Target(_))));
        if let Some(first) = bad.next() {
            let (first, last) = (course.in_words(loads[first]), bad.next_back());
            text += &match last.map(|last| course.in_words(loads[last])) {
                Some(last) => format!(", except in some periods from {first} to {last}"),
                None => format!(", except briefly at {first}"),
            };
        }
        let (mut fails, from) = (None, loads.get(end).map(|load| course.in_words(*load)));
        match (troubles.get(end), from) {
            (Some(Some(Trouble::Target(what))), Some(from)) => {
                text += &format!("; at {from} {what}");
                fails = loads.get(end).copied();
            }
            (Some(Some(Trouble::Missing(cause))), Some(from)) => {
                let missing = format!("load is missing: {}", cause.words().sentence);
                text = match holds {
                    Some(_) => format!("{text}; at {from} {missing}"),
                    None => format!("The ramp shows no limit; from {from} on, {missing}"),
                };
            }
            (_, Some(from)) if holds.is_none() => {
                text = format!("The generator was the limit from the start, at {from}");
            }
            (_, Some(from)) => text += &format!("; at {from} the generator was the limit"),
            (_, None) => {}
        }
        // The charts of such a test count requests.
        if course.unit == RampUnit::IterationsPerSecond && result.summary.steps.len() > 1 {
            text += " (rates count iterations)";
        }
        Some(Self { unit: course.unit, holds, fails, text })
    }
}

/// The thresholds that apply to a stretch and have a value in it, each with whether it holds.
fn judged<'a>(
    result: &'a JobResult,
    stretch: &'a Stretch<'_>,
) -> impl Iterator<Item = (&'a Threshold, bool)> {
    applying(result, stretch).filter_map(|it| Some((it, stretch.judge(result, it)?.holds)))
}

/// The thresholds that apply to a stretch by itself. Sums and rates grow with time or load.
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

fn trouble(result: &JobResult, stretch: &Stretch<'_>) -> Option<Trouble> {
    let figures = &stretch.figures;
    let (from, to) = (stretch.start_ms(), stretch.end_ms());
    let gap = result.summary.gaps.iter().find(|gap| gap.from_ms < to && gap.to_ms > from);
    let unsent: u64 = figures.steps.iter().map(|(_, step)| step.unsent).sum();
    if let Some(gap) = gap {
        Some(Trouble::Missing(gap.cause))
    } else if stretch.generator_limit().is_some()
        || figures.dropped_late * 100 > figures.iterations
        || unsent * 100 > figures.requests()
    {
        Some(Trouble::Generator)
    } else if let Some((threshold, _)) = judged(result, stretch).find(|(_, holds)| !holds) {
        Some(Trouble::Target(format!("{} failed", figure_of(threshold))))
    } else if applying(result, stretch).any(|threshold| stretch.is_open(result, threshold)) {
        Some(Trouble::Target("requests went unanswered".to_owned()))
    } else {
        let is_short = figures.dropped * 100 > figures.iterations;
        is_short.then(|| Trouble::Target("all VUs were busy".to_owned()))
    }
}
