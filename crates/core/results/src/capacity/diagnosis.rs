//! What broke in a trial: the step, its status, its `Server-Timing`, and the target's metrics.

use hyperscale_metrics::{BuiltIn, Histogram, StepFigures, TargetMetrics, Threshold};
use hyperscale_plan::{Excess, Search, Usual, UsualStep};

use crate::breakdown::{Growth, server_timing};
use crate::capacity::exact_rate;
use crate::capacity::trend::Thirds;
use crate::findings::{failing_how, mean_us, target_metrics};
use crate::format::{share, us};
use crate::period::Stretch;
use crate::result::JobResult;
use crate::statistics::median;
use crate::totals::Latency;

/// Each plan of a search carries the usual latency of at most this many steps.
const STEPS_MAX: usize = 50;

/// The values of a metric in a period.
fn values_in(metrics: &TargetMetrics, values: &[Option<f64>], period: &Stretch<'_>) -> Vec<f64> {
    let slot = |ms: u64| usize::try_from(ms / metrics.step_ms.max(1)).unwrap_or(usize::MAX);
    let within = values.iter().take(slot(period.end_ms())).skip(slot(period.start_ms()));
    within.flatten().copied().collect()
}

fn usual_step(step: &StepFigures<Histogram>) -> UsualStep {
    let Latency { p50, mean, .. } = Latency::of(&step.latency);
    let parts = server_timing(&step.spent).into_iter();
    let server_us = parts.map(|it| (it.name, it.mean_us.clamp(0.0, 1e12))).collect();
    UsualStep { p50_us: p50, mean_us: mean, server_us }
}

/// The target in the measured time of a trial that passed.
pub(super) fn usual(result: &JobResult, measured: &Stretch<'_>) -> Usual {
    let mut steps: Vec<_> = measured.figures.steps_and_parts().collect();
    steps.sort_by_key(|(.., step)| std::cmp::Reverse(step.latency.len()));
    let steps = steps.into_iter().take(STEPS_MAX).map(|(index, part, step)| {
        (result.plan.names().step_or_part(index, part), usual_step(step))
    });
    let mut usual = Usual { steps: steps.collect(), ..Usual::default() };
    let Some(metrics) = &result.target_metrics else { return usual };
    for (name, values) in &metrics.series {
        let values = values_in(metrics, values, measured);
        let rises = values.windows(2).filter(|it| it[1] > it[0]).count();
        if values.len() > 2 && rises * 4 >= (values.len() - 1) * 3 {
            usual.growing.insert(name.clone());
        }
        let range = |pick: fn(f64, f64) -> f64| values.iter().copied().reduce(pick);
        usual.metrics.extend(range(f64::min).zip(range(f64::max)).map(|it| (name.clone(), it)));
    }
    usual
}

pub(super) fn is_of_failures(threshold: &Threshold) -> bool {
    threshold.metric == BuiltIn::Failed.definition().name
        || threshold.metric.starts_with("http_req_failed")
}

/// A trial that failed.
pub(super) struct Failed<'a> {
    pub(super) result: &'a JobResult,
    pub(super) search: &'a Search,
    pub(super) rate: f64,
    pub(super) measured: &'a Stretch<'a>,
    pub(super) thirds: &'a Thirds<'a>,
    pub(super) broken: Option<&'a Threshold>,
}

type Named<'a> = (String, &'a StepFigures<Histogram>);

impl Failed<'_> {
    pub(super) fn sentences(&self) -> Vec<String> {
        let at = exact_rate(self.rate);
        let failures = self.failing().map(|(name, step)| {
            let part = share(step.outcomes.failed(), step.outcomes.ended());
            format!("At {at}, {part} of the requests of `{name}` failed, {}.", failing_how(step))
        });
        let (is_failing, mut sentences) = (failures.is_some(), Vec::from_iter(failures));
        if let Some((name, step)) = self.slowed() {
            let (usual, now) = (self.usual_of(&name), Latency::of(&step.latency).mean);
            let from = usual.as_ref().map(|it| it.mean_us).filter(|it| *it < now);
            if !is_failing || from.is_some_and(|it| now > 1.5 * it) {
                let from = from.map(|it| format!(", up from {}", us(it))).unwrap_or_default();
                sentences
                    .push(format!("At {at}, `{name}` came to take {} on average{from}.", us(now)));
                sentences.extend(self.server_timing(&name, step, usual.as_ref()));
            }
        }
        sentences.extend(target_metrics::clause(&self.moved()).map(|it| format!("In {it}.")));
        sentences
    }

    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub(super) fn excess(&self) -> Excess {
        let last = &self.thirds.0[2];
        let seconds = last.length().as_secs_f64().max(0.1);
        let climb = self.thirds.climb().map(|it| (it.medians[2] - it.medians[0]) / (2.0 * seconds));
        let name = self.failing().or_else(|| self.slowed()).map(|it| it.0);
        let step = self.steps(last).find(|it| Some(&it.0) == name.as_ref());
        Excess {
            climb: climb.unwrap_or(0.0),
            failures: last.figures.outcomes().failed() as f64 / seconds,
            step_rate: step.map_or(0.0, |it| it.1.outcomes.total() as f64 / seconds),
            is_irregular: name.is_some_and(|it| self.is_irregular(&it)),
        }
    }

    /// The variance of the starts in a second equals their mean if they are random, and is near zero
    /// if they are evenly spaced. Differences of neighbors leave out a trend.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn is_irregular(&self, name: &str) -> bool {
        let names = self.result.plan.names();
        let periods = self.thirds.0.iter().flat_map(|it| Stretch::cut(it.points, 20, 0));
        let counts = periods.map(|period| {
            let mut steps = period.figures.steps_and_parts();
            let step = steps.find(|it| names.step_or_part(it.0, it.1) == name);
            let (count, seconds) =
                (step.map_or(0, |it| it.2.started), period.length().as_secs_f64());
            count as f64 / seconds.max(1.0)
        });
        let counts: Vec<f64> = counts.collect();
        let squares: f64 = counts.windows(2).map(|it| (it[1] - it[0]).powi(2) / 2.0).sum();
        squares > 0.4 * counts.iter().sum::<f64>()
    }

    fn steps<'s>(&self, period: &'s Stretch<'_>) -> impl Iterator<Item = Named<'s>> {
        let steps = period.figures.steps_and_parts().filter(|it| !it.2.latency.is_empty());
        steps.map(|(index, part, step)| (self.result.plan.names().step_or_part(index, part), step))
    }

    /// The step with the most failures, if they broke a threshold or are many.
    fn failing(&self) -> Option<Named<'_>> {
        let most = self.steps(self.measured).max_by_key(|(_, step)| step.outcomes.failed());
        most.filter(|(_, it)| match self.broken.is_some_and(is_of_failures) {
            true => it.outcomes.failed() > 0,
            false => it.outcomes.failed() * 20 > it.outcomes.ended(),
        })
    }

    /// A step when it was well: in the normal trial, or at the start of a climb if that was faster.
    fn usual_of(&self, name: &str) -> Option<UsualStep> {
        let normal = self.search.usual.as_ref().and_then(|it| it.steps.get(name)).cloned();
        let first = self.steps(&self.thirds.0[0]).find(|it| it.0 == name);
        let first = first.filter(|_| self.thirds.climb().is_some()).map(|it| usual_step(it.1));
        normal.into_iter().chain(first).min_by(|a, b| a.mean_us.total_cmp(&b.mean_us))
    }

    /// The step that kept climbing, or else the one that is furthest above its usual latency.
    fn slowed(&self) -> Option<Named<'_>> {
        let (names, last) = (self.result.plan.names(), &self.thirds.0[2]);
        let climbing = self.thirds.climb().map(|it| names.step_or_part(it.step.0, it.step.1));
        let usual = |name: &str| Some(self.search.usual.as_ref()?.steps.get(name)?.mean_us);
        let added = |(name, step): &Named<'_>| match climbing.as_ref() == Some(name) {
            true => f64::INFINITY,
            false => Latency::of(&step.latency).mean - usual(name).unwrap_or(0.0),
        };
        let period = if climbing.is_some() || !self.is_steady() { last } else { self.measured };
        self.steps(period).max_by(|a, b| added(a).total_cmp(&added(b)))
    }

    /// Whether the last third is as fast as the whole, or has no responses to tell.
    fn is_steady(&self) -> bool {
        self.thirds.0[2].latency.mean() <= self.measured.latency.mean()
    }

    fn server_timing(
        &self,
        name: &str,
        step: &StepFigures<Histogram>,
        usual: Option<&UsualStep>,
    ) -> Option<String> {
        // A request that times out has no header.
        let all = self.steps(self.measured).find(|it| it.0 == name);
        let spent = &all.filter(|_| step.spent.responses == 0).map_or(step, |it| it.1).spent;
        let before = |part: &str| usual.and_then(|it| it.server_us.get(part)).map_or(0.0, |it| *it);
        let parts: Vec<_> = Growth::of(spent, before).collect();
        let added = mean_us(spent)? - usual.map_or(0.0, |it| it.mean_us);
        let grown = Growth::of_responses(added, spent, parts);
        match usual {
            Some(_) => Growth::clause(&grown).map(|it| format!("In {it}.")),
            None => (grown.first())
                .map(|it| format!("`Server-Timing` states {} for `{}`.", us(it.to), it.name)),
        }
    }

    /// The metrics that have gone far outside their usual range during the trial, even if that
    /// range grows with the rate.
    fn moved(&self) -> Vec<target_metrics::Moved<'_>> {
        let known = self.search.usual.as_ref().zip(self.search.normal());
        let Some(((usual, normal), metrics)) = known.zip(self.result.target_metrics.as_ref())
        else {
            return Vec::new();
        };
        let load = (self.rate / normal.order.rate).max(1.0);
        let series = metrics.series.iter().filter(|it| !usual.growing.contains(it.0));
        let moved = series.filter_map(|(name, values)| {
            let first = *values.iter().flatten().next()?;
            let ((low, high), load) =
                usual.metrics.get(name).map_or(((first, first), 1.0), |it| (*it, load));
            let to = median(values_in(metrics, values, &self.thirds.0[2]))?;
            // One more of a thing that is counted is not a large change.
            let is_up =
                to > (high.abs() * load).max(first) * 2.0 && (to.fract() > 0.0 || to > high + 1.0);
            let is_down = low > 0.0 && to <= low / 20.0 && to < first;
            (is_up || is_down).then_some((name, f64::midpoint(low, high), to))
        });
        moved.collect()
    }
}
