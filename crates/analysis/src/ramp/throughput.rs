//! The throughput that a target has really sustained during a ramp.
//!
//! Thresholds keep passing for a while after a ramp has crossed the target's capacity, because a
//! queue takes time to fill. Completed work has no such delay: it can never exceed the capacity.

#![expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, DatacenterMetrics, Filter, FlowMetric, Histogram, StepIndex, StepStats, read_metric,
};
use hyperscale_model::{Outcome, OutcomeCounts, WorkflowIndex};
use hyperscale_plan::Plan;
use hyperscale_results::PeriodStats;

/// A busy target completes work at random times, so the best of many stretches is partly luck. Each
/// stretch loses this many standard deviations, which favors the long ones.
const LUCK_DEVIATIONS: f64 = 2.0;
/// The burst of a rate limiter is assumed to hold the requests of at most this time.
const BURST_SECONDS: f64 = 1.0;

/// The work that was completed in a slice of time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Completed {
    amount: f64,
    seconds: f64,
}

impl Completed {
    /// The iterations of a workflow that its worst step has served. Losses up to the fraction
    /// `usual_loss` happen at any load, and so do not count.
    pub(super) fn iterations(
        plan: &Plan,
        workflow: WorkflowIndex,
        slice: &PeriodStats<'_>,
        usual_loss: f64,
    ) -> Self {
        let Iterations { finished, lost } = Iterations::of(plan, workflow, slice);
        let amount = finished - (lost - usual_loss * finished).max(0.0);
        Self { amount: amount.max(0.0), seconds: slice.length().as_secs_f64() }
    }

    /// The successful requests of all steps.
    pub(super) fn requests(slice: &PeriodStats<'_>) -> Self {
        let amount = slice.stats.outcomes()[Outcome::Ok] as f64;
        Self { amount, seconds: slice.length().as_secs_f64() }
    }

    fn rate(self) -> f64 {
        self.amount / self.seconds.max(1e-3)
    }

    /// The mean rate of consecutive slices.
    pub(super) fn mean_rate(slices: &[Self]) -> f64 {
        let amount = slices.iter().map(|slice| slice.amount).sum();
        Self { amount, seconds: slices.iter().map(|slice| slice.seconds).sum() }.rate()
    }

    /// The highest rate of any stretch of slices. Without a queue, the target has completed work as
    /// fast as it arrived, so luck has played no part.
    pub(super) fn best_rate(slices: &[Self], has_queue: bool) -> f64 {
        let deviations = if has_queue { LUCK_DEVIATIONS } else { 0.0 };
        let all = Self::mean_rate(slices);

        let mut best = all;
        for first in 0..slices.len() {
            for end in first + 1..=slices.len() {
                let stretch = &slices[first..end];
                let luck =
                    deviations * Self::noise(slices, first, end) / (stretch.len() as f64).sqrt();
                best = best.max(Self::mean_rate(stretch) - luck);
            }
        }
        best
    }

    /// The lowest rate with which a rate limiter can have let this work through, with the help of its burst.
    pub(super) fn rate_without_burst(slices: &[Self]) -> f64 {
        let mut last = Self { amount: 0.0, seconds: BURST_SECONDS };
        let rates = slices.iter().rev().map(|slice| {
            last =
                Self { amount: last.amount + slice.amount, seconds: last.seconds + slice.seconds };
            last.rate()
        });
        rates.fold(0.0, f64::max)
    }

    /// The standard deviation of the rate of one slice, around a stretch. Half the squared difference
    /// of two neighbors estimates the variance without any trend.
    fn noise(slices: &[Self], first: usize, end: usize) -> f64 {
        const NEIGHBORS: usize = 4;

        let around = &slices[first.saturating_sub(NEIGHBORS)..slices.len().min(end + NEIGHBORS)];
        // A collapse is not noise, but a low slice between high ones is.
        let floor = Self::mean_rate(&slices[first..end]) / 2.0;
        let is_working = |slice: &Self| slice.rate() >= floor;
        let start = around.iter().position(is_working).unwrap_or(0);
        let end = around.iter().rposition(is_working).map_or(0, |last| last + 1);
        let pairs = around[start..end].windows(2);

        let squares: Vec<f64> =
            pairs.map(|pair| (pair[1].rate() - pair[0].rate()).powi(2)).collect();
        (squares.iter().sum::<f64>() / (2 * squares.len().max(1)) as f64).sqrt()
    }
}

/// The mean duration of the iterations of a workflow that have ended in a period.
pub(super) fn iteration_seconds(
    plan: &Plan,
    workflow: WorkflowIndex,
    period: &PeriodStats<'_>,
) -> Option<f64> {
    if !has_no_iteration_metric(plan) {
        return iteration_statistic(plan, workflow, period, Aggregate::Mean);
    }
    let latency = &steps_of(plan, workflow, period).next()?.latency;
    (!latency.is_empty()).then(|| latency.mean().as_secs_f64())
}

/// Iterations that consist of one request have no metric of their own.
fn has_no_iteration_metric(plan: &Plan) -> bool {
    plan.has_only_single_requests() && !plan.policies.records_own_metrics
}

fn iteration_statistic(
    plan: &Plan,
    workflow: WorkflowIndex,
    period: &PeriodStats<'_>,
    aggregate: Aggregate,
) -> Option<f64> {
    let name = plan.workflow(workflow).map(|workflow| workflow.name.clone());
    let filter = Filter { workflow: Vec::from_iter(name), ..Filter::default() };
    let scopes = [DatacenterMetrics { datacenter: "", stats: &period.stats, vus: 0 }];
    read_metric(FlowMetric::IterationDuration.name(), &filter, plan.names(), &scopes)?
        .aggregate(aggregate, Duration::ZERO)
}

/// The iterations of a workflow that have ended in some time.
#[derive(Default)]
struct Iterations {
    finished: f64,
    /// Those in which the step with the most failures has failed. Adding up the steps would count
    /// many iterations twice.
    lost: f64,
}

impl Iterations {
    fn of(plan: &Plan, workflow: WorkflowIndex, period: &PeriodStats<'_>) -> Self {
        let outcomes = || steps_of(plan, workflow, period).map(|stats| &stats.outcomes);
        let ended: u64 = outcomes().map(OutcomeCounts::ended).sum();
        let finished = match iteration_statistic(plan, workflow, period, Aggregate::Count) {
            _ if has_no_iteration_metric(plan) => ended as f64,
            Some(count) => count,
            None => ended.min(period.stats.iterations) as f64,
        };

        // A step in a loop has more requests than there are iterations.
        let lost = |step: &OutcomeCounts| {
            step.failed() as f64 * (finished / step.ended().max(1) as f64).min(1.0)
        };
        Self { finished, lost: outcomes().map(lost).fold(0.0, f64::max) }
    }
}

/// The fraction of a workflow's iterations that were lost in some periods.
pub(super) fn loss_rate<'a>(
    plan: &Plan,
    workflow: WorkflowIndex,
    periods: impl Iterator<Item = &'a PeriodStats<'a>>,
) -> f64 {
    let mut all = Iterations::default();
    for period in periods {
        let Iterations { finished, lost } = Iterations::of(plan, workflow, period);
        all.finished += finished;
        all.lost += lost;
    }
    all.lost / all.finished.max(1.0)
}

/// The successful requests of a workflow in a period.
pub(super) fn successes(plan: &Plan, workflow: WorkflowIndex, period: &PeriodStats<'_>) -> f64 {
    steps_of(plan, workflow, period).map(|stats| stats.outcomes[Outcome::Ok] as f64).sum()
}

/// The fraction of a workflow's requests that have succeeded in some periods.
pub(super) fn success_rate<'a>(
    plan: &Plan,
    workflow: WorkflowIndex,
    periods: impl Iterator<Item = &'a PeriodStats<'a>> + Clone,
) -> f64 {
    let ended: f64 = periods.clone().map(|period| ended_requests(plan, workflow, period)).sum();
    periods.map(|period| successes(plan, workflow, period)).sum::<f64>() / ended.max(1.0)
}

/// The mean number of requests in the iterations of a workflow, if any has ended in a period.
pub(super) fn requests_per_iteration(
    plan: &Plan,
    workflow: WorkflowIndex,
    period: &PeriodStats<'_>,
) -> Option<f64> {
    let finished = Iterations::of(plan, workflow, period).finished;
    (finished > 0.0).then(|| ended_requests(plan, workflow, period) / finished)
}

fn ended_requests(plan: &Plan, workflow: WorkflowIndex, period: &PeriodStats<'_>) -> f64 {
    steps_of(plan, workflow, period).map(|stats| stats.outcomes.ended() as f64).sum()
}

/// The steps of a workflow. The requests that a script names take the place of its one step.
fn steps_of<'a>(
    plan: &Plan,
    workflow: WorkflowIndex,
    period: &'a PeriodStats<'_>,
) -> impl Iterator<Item = &'a StepStats<Histogram>> {
    let is_own = move |step: StepIndex| {
        plan.steps.get(step.get()).is_some_and(|step| step.workflow == workflow)
    };
    period
        .stats
        .steps_and_parts()
        .filter(move |(step, _, _)| is_own(*step))
        .map(|(_, _, stats)| stats)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peaks_of_a_queue_that_fills_and_drains_are_not_sustained() {
        let rising = [14.0, 16.0, 18.0, 19.0, 20.0, 20.0];
        let swinging = [11.0, 25.0, 6.0, 24.0, 10.0, 25.0, 8.0, 24.0, 11.0];
        let slices =
            rising.iter().chain(&swinging).map(|&amount| Completed { amount, seconds: 1.0 });

        let best = Completed::best_rate(&slices.collect::<Vec<_>>(), true);

        assert!((16.0..=20.0).contains(&best), "{best}");
    }
}
