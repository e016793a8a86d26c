//! Charts of the protocol metrics and custom metrics of a finished run.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, DatacenterMetrics, Filter, MetricKind, TargetMetrics, Unit, read_metric,
};

use hyperscale_results::PeriodStats;
use hyperscale_results::nine_digits;
use hyperscale_results::{JobResult, MetricSummary};

const POINTS_MAX: u64 = 200;
const CHARTS_MAX: usize = 30;
/// Name prefixes of the built-in metrics of scripts, which the standard charts already show.
const OF_SCRIPTS: [&str; 6] = ["http_req", "data_", "iteration", "vus", "group_", "dropped_"];

/// The aggregate, scale factor, and title of a metric's chart.
fn chart(MetricSummary { name, kind, unit, .. }: &MetricSummary) -> (Aggregate, f64, String) {
    let (aggregate, word) = match kind {
        MetricKind::Counter => return (Aggregate::Rate, 1.0, format!("{name} per second")),
        MetricKind::Rate => return (Aggregate::Share, 100.0, format!("{name} in %")),
        MetricKind::Gauge => (Aggregate::Last, ""),
        MetricKind::Distribution if *unit == Unit::SECONDS => (Aggregate::Percentile(95.0), " p95"),
        MetricKind::Distribution => (Aggregate::Percentile(50.0), " median"),
    };
    match unit.as_str() {
        "" => (aggregate, 1.0, format!("{name}{word}")),
        _ if *unit == Unit::SECONDS => (aggregate, 1e3, format!("{name}{word} in ms")),
        unit => (aggregate, 1.0, format!("{name}{word} in {unit}")),
    }
}

/// `None` if the test has no such metrics.
pub(crate) fn own_charts(result: &JobResult) -> Option<TargetMetrics> {
    let JobResult { summary, plan, series: points, .. } = result;
    let own = summary.metrics.iter().filter(|metric| {
        let is_usual = |start: &&str| {
            metric.name.starts_with(start)
                && (plan.policies().records_own_metrics || *start == "iteration")
        };
        metric.is_listed(plan)
            && metric.tags.is_empty()
            && !metric.name.contains([':', '{'])
            && !OF_SCRIPTS.iter().any(is_usual)
    });
    let mut charts: Vec<_> =
        own.take(CHARTS_MAX).map(|metric| (&metric.name, chart(metric), Vec::new())).collect();
    let end =
        points.last().filter(|_| !charts.is_empty()).map(|last| last.at_ms + last.length_ms)?;
    // No point may be longer than a step, or some steps would have none.
    let longest = points.iter().map(|point| point.length_ms).max()?.max(1_000);
    let step_ms = end.div_ceil(POINTS_MAX).next_multiple_of(longest).max(longest);
    for from in (0..end.div_ceil(step_ms)).map(|step| step * step_ms) {
        let stretch = PeriodStats::of(PeriodStats::between(points, from, from + step_ms));
        let scopes = [DatacenterMetrics { datacenter: "", stats: &stretch.stats, vus: 0 }];
        let length = stretch.length().max(Duration::from_millis(1));
        for (name, (aggregate, factor, _), values) in &mut charts {
            let value = read_metric(name, &Filter::default(), plan.names(), &scopes)
                .and_then(|it| it.aggregate(*aggregate, length));
            values.push(
                value
                    .or((*aggregate == Aggregate::Rate).then_some(0.0))
                    .map(|value| nine_digits(value * *factor)),
            );
        }
    }
    let series = charts.into_iter().map(|(_, (.., title), values)| (title, values));
    Some(TargetMetrics { step_ms, series: series.collect() })
}
