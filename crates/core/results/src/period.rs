//! The metrics of a finished job over a period of time.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, DatacenterFilter, DatacenterMetrics, Figures, Filter, FlowMetric, Histogram, Point,
    Threshold, ThresholdResult, judge, read,
};
use hyperscale_plan::Load;

use crate::live::threshold_scope;
use crate::result::{JobResult, SeriesPoint};
use crate::saturation::Limited;

/// A period of a job: consecutive points of its series, merged.
#[derive(Debug)]
pub struct Stretch<'a> {
    pub(crate) points: &'a [SeriesPoint],
    /// The merged metrics of all points.
    pub figures: Figures<Histogram>,
    pub(crate) latency: Histogram,
}

impl<'a> Stretch<'a> {
    /// Merges consecutive points.
    #[must_use]
    pub fn of(points: &'a [SeriesPoint]) -> Self {
        let (mut figures, mut latency) = (Figures::<Histogram>::default(), Histogram::new());
        points.iter().for_each(|point| figures.merge(&point.figures));
        figures.steps.iter().for_each(|(_, step)| latency.merge_dense(&step.latency));
        Self { points, figures, latency }
    }

    /// The points that begin in a range of milliseconds.
    #[must_use]
    pub fn between(points: &[SeriesPoint], from: u64, to: u64) -> &[SeriesPoint] {
        let first = |ms: u64| points.partition_point(|point| point.at_ms < ms);
        &points[first(from)..first(to.max(from))]
    }

    /// Divides points into at most `most` periods, each with at least one second and `requests`
    /// requests. A smaller remainder joins the last period.
    pub(crate) fn cut(points: &'a [SeriesPoint], most: u64, requests: u64) -> Vec<Self> {
        let all: u64 = points.iter().map(|point| point.length_ms).sum();
        let length = all.div_ceil(most).max(1_000);
        let (mut ends, mut so_far) = (Vec::new(), (0, 0));
        for (at, point) in points.iter().enumerate() {
            so_far = (so_far.0 + point.length_ms, so_far.1 + point.figures.requests());
            if so_far.0 >= length && so_far.1 >= requests {
                ends.push(at + 1);
                so_far = (0, 0);
            }
        }
        if let Some(last) = ends.last_mut() {
            *last = points.len();
        }
        let starts = std::iter::once(0).chain(ends.iter().copied());
        starts.zip(&ends).map(|(from, to)| Self::of(&points[from..*to])).collect()
    }

    pub(crate) fn start_ms(&self) -> u64 {
        self.points.first().map_or(0, |point| point.at_ms)
    }

    pub(crate) fn end_ms(&self) -> u64 {
        self.points.last().map_or(0, |point| point.at_ms + point.length_ms)
    }

    /// From the start of its first point to the end of its last.
    #[must_use]
    pub fn length(&self) -> Duration {
        Duration::from_millis(self.end_ms() - self.start_ms())
    }

    /// `None` if the period has no value for the threshold. Points have no per-datacenter data.
    pub(crate) fn judge(
        &self,
        result: &JobResult,
        threshold: &Threshold,
    ) -> Option<ThresholdResult> {
        if threshold.filter.datacenter != DatacenterFilter::All {
            return None;
        }
        let vus = self.points.iter().map(|point| point.vus).max().unwrap_or(0);
        let scopes = [DatacenterMetrics { datacenter: "", figures: &self.figures, vus }];
        let judged = judge(threshold, result.plan.names(), &scopes, self.length(), true);
        judged.value.map(|_| judged)
    }

    /// Whether the period's unanswered requests could make a threshold fail.
    pub(crate) fn is_undecided(&self, result: &JobResult, threshold: &Threshold) -> bool {
        let may_have_unanswered = result.plan.policies().has_external_requests
            || self.figures.steps.iter().any(|(_, step)| step.unanswered() > 0);
        may_have_unanswered && threshold.filter.datacenter == DatacenterFilter::All && {
            let scopes =
                [DatacenterMetrics { datacenter: "", figures: &self.figures.to_sparse(), vus: 0 }];
            crate::verdict::evidence::is_undecided(threshold, &result.plan, &scopes, self.length())
        }
    }

    /// The reason, if the generator was the bottleneck.
    pub(crate) fn generator_limit(&self) -> Option<String> {
        let point = |it: &SeriesPoint| {
            let figures = Figures { lag: it.figures.lag.clone(), ..Figures::default() };
            let point = Point {
                figures,
                shift: None,
                vus: it.vus,
                busiest_core: it.busiest_core,
                strain: it.strain,
            };
            (Duration::from_millis(it.length_ms), point)
        };
        let points: Vec<_> = self.points.iter().map(point).collect();
        let limited = Limited::of(points.iter().map(|(length, point)| (*length, point)));
        limited.matters_within(self.length()).then(|| limited.reason())
    }
}

/// A threshold without its limit: `latency.p95`, or `latency.p95 of shop/pay`.
pub(crate) fn metric_label(threshold: &Threshold) -> String {
    let written = &threshold.expression;
    let after_filter = written.rfind('}').unwrap_or(0);
    let end = written[after_filter..].find(['<', '>', '=', '!']).map(|at| after_filter + at);
    let metric = written[..end.unwrap_or(written.len())].trim();
    // "failed fails" would read badly.
    let metric = if metric == "failed" { "the threshold on failures" } else { metric };
    match threshold_scope(threshold) {
        scope if scope.is_empty() => metric.to_owned(),
        scope if scope.starts_with("from +") || scope.starts_with("after +") => {
            format!("{metric} {scope}")
        }
        scope => format!("{metric} of {scope}"),
    }
}

/// A percentile of the time that the iterations of the load took.
pub(crate) fn iteration_seconds(result: &JobResult, percent: f64) -> f64 {
    let loads = result.plan.workflows.iter().filter(|it| !matches!(it.load, Load::Once { .. }));
    let filter =
        Filter { workflow: loads.map(|it| it.name.clone()).collect(), ..Filter::default() };
    let mut accounts =
        result.summary.account.iter().filter(|it| filter.workflow.contains(&it.workflow));
    if accounts.any(|account| account.cut > 9.0 * account.done) {
        return Duration::from_millis(result.summary.duration_ms).as_secs_f64();
    }
    let all = Stretch::of(&result.series);
    let scopes = [DatacenterMetrics { datacenter: "", figures: &all.figures, vus: 0 }];
    let times = read(FlowMetric::IterationDuration.name(), &filter, result.plan.names(), &scopes);
    let of_iterations =
        times.and_then(|it| it.aggregate(Aggregate::Percentile(percent), Duration::ZERO));
    of_iterations.unwrap_or_else(|| all.latency.percentile(percent).as_secs_f64())
}
