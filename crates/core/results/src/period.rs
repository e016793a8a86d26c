//! The metrics of a finished job over a period of time.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, DatacenterMetrics, Filter, FlowMetric, Histogram, Stats, StepIndex, StepStats,
    read_metric,
};
use hyperscale_plan::{Load, Plan};

use crate::result::{JobResult, SeriesPoint};

/// A period of a job: consecutive points of its series, merged.
#[derive(Debug)]
pub struct PeriodStats<'a> {
    /// Its points, in order.
    pub points: &'a [SeriesPoint],
    /// The merged metrics of all points.
    pub stats: Stats<Histogram>,
    /// The latency of all steps together.
    pub latency: Histogram,
}

impl<'a> PeriodStats<'a> {
    /// Merges consecutive points.
    #[must_use]
    pub fn of(points: &'a [SeriesPoint]) -> Self {
        let mut stats = Stats::<Histogram>::default();
        for point in points {
            stats.merge(&point.stats);
        }

        let latency = stats.latency();
        Self { points, stats, latency }
    }

    /// Merges the points of a series that begin in a range of job time.
    pub fn in_range(series: &'a [SeriesPoint], from_ms: u64, to_ms: u64) -> Self {
        Self::of(Self::between(series, from_ms, to_ms))
    }

    /// The points that begin in a range of milliseconds.
    #[must_use]
    pub fn between(points: &[SeriesPoint], from: u64, to: u64) -> &[SeriesPoint] {
        let first = |ms: u64| points.partition_point(|point| point.at_ms < ms);
        &points[first(from)..first(to.max(from))]
    }

    /// Divides points into at most `periods_max` periods, each with at least one second and
    /// `requests_min` requests. A smaller remainder joins the last period.
    pub fn divide(points: &'a [SeriesPoint], periods_max: u64, requests_min: u64) -> Vec<Self> {
        let total_ms: u64 = points.iter().map(|point| point.length_ms).sum();
        let length_min_ms = total_ms.div_ceil(periods_max).max(1_000);

        let mut ends = Vec::new();
        let mut length_ms = 0;
        let mut requests = 0;
        for (index, point) in points.iter().enumerate() {
            length_ms += point.length_ms;
            requests += point.stats.requests();
            if length_ms >= length_min_ms && requests >= requests_min {
                ends.push(index + 1);
                length_ms = 0;
                requests = 0;
            }
        }
        if let Some(last) = ends.last_mut() {
            *last = points.len();
        }

        let starts = std::iter::once(0).chain(ends.iter().copied());
        starts.zip(&ends).map(|(from, to)| Self::of(&points[from..*to])).collect()
    }

    /// The metrics of a step, or of a named part of a step, if it has any latencies in this period.
    pub fn measured_step(
        &self,
        index: StepIndex,
        part: Option<&str>,
    ) -> Option<&StepStats<Histogram>> {
        self.stats
            .steps_and_parts()
            .find(|(step, name, stats)| {
                *step == index && *name == part && !stats.latency.is_empty()
            })
            .map(|(.., stats)| stats)
    }

    /// The job time at which it begins.
    pub fn start_ms(&self) -> u64 {
        self.points.first().map_or(0, |point| point.at_ms)
    }

    /// The job time at which it ends.
    pub fn end_ms(&self) -> u64 {
        self.points.last().map_or(0, |point| point.at_ms + point.length_ms)
    }

    /// From the start of its first point to the end of its last.
    #[must_use]
    pub fn length(&self) -> Duration {
        Duration::from_millis(self.end_ms() - self.start_ms())
    }

    /// The finished iterations per second.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub fn iteration_rate(&self) -> f64 {
        self.stats.iterations as f64 / self.length().as_secs_f64().max(1e-3)
    }
}

/// Selects the workflows that run more than once.
fn repeating_workflows(plan: &Plan) -> Filter {
    let workflows = plan
        .workflows
        .iter()
        .filter(|workflow| !matches!(workflow.load, Load::Once { .. }))
        .map(|workflow| workflow.name.clone());
    Filter { workflow: workflows.collect(), ..Filter::default() }
}

/// The mean duration of the iterations in a period, without the workflows that run only once.
#[must_use]
pub fn mean_iteration_seconds(result: &JobResult, period: &PeriodStats<'_>) -> Option<f64> {
    // Iterations that consist of one request have no metric of their own.
    if result.plan.has_only_single_requests() && !result.plan.policies.records_own_metrics {
        let latency = crate::Latency::of(&period.latency);
        return (latency.count > 0).then_some(latency.mean / 1e6);
    }

    let filter = repeating_workflows(&result.plan);
    let scopes = [DatacenterMetrics { datacenter: "", stats: &period.stats, vus: 0 }];
    read_metric(FlowMetric::IterationDuration.name(), &filter, result.plan.names(), &scopes)?
        .aggregate(Aggregate::Mean, Duration::ZERO)
}

/// A percentile of the duration of a job's iterations, without the workflows that run only once.
/// If no durations were recorded, the latency of requests serves as an estimate.
#[must_use]
pub fn iteration_seconds(result: &JobResult, percent: f64) -> f64 {
    let filter = repeating_workflows(&result.plan);

    // If over 90 % of the iterations were interrupted, the few that finished are not typical.
    let is_mostly_interrupted = result.summary.account.iter().any(|account| {
        filter.workflow.contains(&account.workflow) && account.cut > 9.0 * account.done
    });
    if is_mostly_interrupted {
        return Duration::from_millis(result.summary.duration_ms).as_secs_f64();
    }

    let whole_job = PeriodStats::of(&result.series);
    let scopes = [DatacenterMetrics { datacenter: "", stats: &whole_job.stats, vus: 0 }];
    read_metric(FlowMetric::IterationDuration.name(), &filter, result.plan.names(), &scopes)
        .and_then(|durations| durations.aggregate(Aggregate::Percentile(percent), Duration::ZERO))
        .unwrap_or_else(|| whole_job.latency.percentile(percent).as_secs_f64())
}
