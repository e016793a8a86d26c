//! Thresholds and the generator's health in one period of a finished job.

use std::time::Duration;

use hyperscale_metrics::{
    DatacenterFilter, DatacenterMetrics, Histogram, Point, Stats, StepStats, Threshold,
    ThresholdResult, evaluate,
};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;
use hyperscale_results::{JobResult, PeriodStats, SeriesPoint, mean_iteration_seconds};

use crate::saturation::GeneratorSaturation;

/// A shorter time between the requests of an iteration may be the work of its script.
const PAUSE_SECONDS_MIN: f64 = 0.1;

/// The questions that the analysis asks about a period.
pub(crate) trait PeriodRules {
    /// Evaluates a threshold over this period alone. Returns `None` if the period has no value for
    /// it, or if it selects datacenters, which the points do not tell apart.
    fn evaluate(&self, result: &JobResult, threshold: &Threshold) -> Option<ThresholdResult>;

    /// Whether this period has a value for a threshold, and that value fails.
    fn fails(&self, result: &JobResult, threshold: &Threshold) -> bool;

    /// Whether the period's unanswered requests could make a threshold fail.
    fn is_undecided(&self, result: &JobResult, threshold: &Threshold) -> bool;

    /// The reason, if the generator was at its limit, even without a visible effect. A capacity
    /// search does not trust such a period.
    fn generator_limit(&self) -> Option<String>;

    /// The reason, if the generator was at its limit, and that changed the load or the latencies.
    fn generator_bottleneck(&self, plan: &Plan) -> Option<String>;

    /// The generator's time at its limit, if that was a considerable part of the period.
    fn saturation(&self) -> Option<GeneratorSaturation>;

    /// Whether iterations pause as users do. Otherwise, those in progress are just open requests.
    fn has_pauses(&self, result: &JobResult) -> bool;
}

impl PeriodRules for PeriodStats<'_> {
    fn evaluate(&self, result: &JobResult, threshold: &Threshold) -> Option<ThresholdResult> {
        if threshold.is_about_servers() {
            return evaluate_on_servers(self, result, threshold);
        }
        if threshold.filter.datacenter != DatacenterFilter::All {
            return None;
        }

        let vus = self.points.iter().map(|point| point.vus).max().unwrap_or(0);
        let scopes = [DatacenterMetrics { datacenter: "", stats: &self.stats, vus }];
        let evaluated = evaluate(threshold, result.plan.names(), &scopes, self.length(), true);
        evaluated.value.is_some().then_some(evaluated)
    }

    fn fails(&self, result: &JobResult, threshold: &Threshold) -> bool {
        self.evaluate(result, threshold).is_some_and(|evaluated| !evaluated.passes)
    }

    fn is_undecided(&self, result: &JobResult, threshold: &Threshold) -> bool {
        let may_have_unanswered = result.plan.policies.has_external_requests
            || self.stats.steps.iter().any(|(_, step)| step.unanswered() > 0);
        if !may_have_unanswered
            || threshold.is_about_servers()
            || threshold.filter.datacenter != DatacenterFilter::All
        {
            return false;
        }

        let scopes = [DatacenterMetrics { datacenter: "", stats: &self.stats.to_sparse(), vus: 0 }];
        crate::verdict::evidence::is_undecided(threshold, &result.plan, &scopes, self.length())
    }

    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn has_pauses(&self, result: &JobResult) -> bool {
        let waiting = self.latency.sum().get() / self.stats.iterations.max(1) as f64;
        mean_iteration_seconds(result, self)
            .is_some_and(|seconds| seconds - waiting >= PAUSE_SECONDS_MIN.max(seconds / 10.0))
    }

    fn generator_limit(&self) -> Option<String> {
        self.saturation().map(GeneratorSaturation::reason)
    }

    fn generator_bottleneck(&self, plan: &Plan) -> Option<String> {
        let saturation = self.saturation()?;
        saturation.affects_results(plan, &self.stats).then(|| saturation.reason())
    }

    fn saturation(&self) -> Option<GeneratorSaturation> {
        // Of the metrics, only the schedule lag says something about the generator.
        let timeline_point = |stored: &SeriesPoint| {
            let stats = Stats { lag: stored.stats.lag.clone(), ..Stats::default() };
            let point = Point {
                stats,
                shift: None,
                vus: stored.vus,
                busiest_core: stored.busiest_core,
                strain: stored.strain,
            };
            (Duration::from_millis(stored.length_ms), point)
        };

        let points: Vec<_> = self.points.iter().map(timeline_point).collect();
        let saturation =
            GeneratorSaturation::of(points.iter().map(|(length, point)| (*length, point)));
        saturation.matters_within(self.length()).then_some(saturation)
    }
}

fn evaluate_on_servers(
    period: &PeriodStats<'_>,
    result: &JobResult,
    threshold: &Threshold,
) -> Option<ThresholdResult> {
    let endpoints = result.plan.run.observe.server_names();
    let metrics = result.target_metrics.as_ref()?;
    let evaluated = metrics.evaluate(threshold, &endpoints, period.start_ms()..period.end_ms());
    evaluated.doubt.is_none().then_some(evaluated.result)
}

/// The latencies of a step's successful requests. They are empty if the step had failures
/// whose latencies were not recorded separately.
pub(crate) fn known_success_latency(step: &StepStats<Histogram>) -> Histogram {
    let latency = step.success_latency();
    if latency.len() > step.outcomes[Outcome::Ok] { Histogram::new() } else { latency }
}
