//! Converts the limit of a ramp into successful requests per second.
//!
//! A single period would give a random value, so the requests are counted in the upper half of the
//! levels that have passed, or in all that had the same load, and scaled to the load of the limit.

use hyperscale_model::WorkflowIndex;
use hyperscale_results::PeriodStats;

use super::throughput::{
    Completed, iteration_seconds, requests_per_iteration, success_rate, successes,
};
use super::{EvaluatedRamp, Level, QUEUE_SECONDS};
use crate::statistics::median;

/// A level had a spike if its mean latency is this many times that of a later level.
const SPIKE_FACTOR: f64 = 1.5;

impl<'a> EvaluatedRamp<'a> {
    /// The successful requests per second of all workflows, when their load is `holds`.
    pub(super) fn request_rate(&self, holds: f64, reached_ms: u64) -> Option<f64> {
        let levels = self.levels_until(reached_ms);
        let final_load = levels.last()?.load;
        let at_final_load = levels.iter().position(|level| level.load >= final_load)?;
        let levels = without_spikes(&levels[at_final_load.min(levels.len() / 2)..]);
        let last = levels.last()?;
        let loads = self.workflow_loads(holds, reached_ms);

        let mut rate = 0.0;
        for workflow in (0..).map(WorkflowIndex).take(self.result.plan.workflows.len()) {
            let load = loads.iter().find(|(index, _)| *index == workflow).map(|(_, load)| *load);
            let counted = self.counted_rate(workflow, &levels, load);
            let vus = self.curve.looping_vus(workflow, reached_ms).map(|vus| load.unwrap_or(vus));
            let smoothed =
                vus.and_then(|vus| self.rate_without_waves(workflow, &levels, vus, counted));
            rate += smoothed.unwrap_or(counted);
        }

        let sustained = self.best_rate(last, self.is_slower_than_usual(last), Completed::requests);
        let rate = rate.min(sustained);
        (rate > 0.0).then(|| (rate * 10.0).round() / 10.0)
    }

    /// The rate of a workflow's successes in some levels, scaled to `load` if it is part of the ramp.
    fn counted_rate(
        &self,
        workflow: WorkflowIndex,
        levels: &[&Level<'a>],
        load: Option<f64>,
    ) -> f64 {
        // On average, a request follows the start of its iteration by half an iteration. Only in the
        // first level, the first step has its whole load at once.
        let has_first_level =
            levels.first().is_some_and(|level| std::ptr::eq(*level, self.below.as_ptr()));
        let delay_ms = if has_first_level { 0 } else { self.curve.propagation_ms() / 2 };

        let mut requests = 0.0;
        let mut seconds_at_load = 0.0;
        for Level { period, .. } in levels {
            let applied = self.curve.workflow_load(workflow, period, delay_ms);
            requests += successes(&self.result.plan, workflow, period);
            seconds_at_load +=
                period.length().as_secs_f64() * load.map_or(1.0, |load| applied / load);
        }
        requests / f64::max(seconds_at_load, 1e-3)
    }

    /// VUs that start together send in waves, and a count over a short time can have one wave too many
    /// or too few. The duration of their iterations gives the rate without that error, by Little's law.
    /// Returns `None` if it is further from the `counted` rate, as when VUs pause between iterations.
    fn rate_without_waves(
        &self,
        workflow: WorkflowIndex,
        levels: &[&Level<'a>],
        vus: f64,
        counted: f64,
    ) -> Option<f64> {
        let plan = &self.result.plan;
        let periods = || levels.iter().map(|level| &level.period);
        let whole_run = PeriodStats::of(&self.result.series);
        let wave = vus
            * requests_per_iteration(plan, workflow, &whole_run)?
            * success_rate(plan, workflow, periods());

        let durations: Vec<f64> =
            periods().filter_map(|period| iteration_seconds(plan, workflow, period)).collect();
        let rate = wave / median(durations)?;

        let seconds: f64 = periods().map(|period| period.length().as_secs_f64()).sum();
        ((rate - counted).abs() <= wave / seconds).then_some(rate)
    }
}

/// A level that was much slower than a later one says nothing about its load.
fn without_spikes<'a>(levels: &[&'a Level<'a>]) -> Vec<&'a Level<'a>> {
    let mut kept = Vec::new();
    let mut fastest_later = f64::INFINITY;
    for level in levels.iter().rev() {
        let mean = level.period.latency.mean().as_secs_f64();
        if mean <= fastest_later * SPIKE_FACTOR + QUEUE_SECONDS {
            kept.push(*level);
        }
        fastest_later = fastest_later.min(mean);
    }
    kept.reverse();
    kept
}
