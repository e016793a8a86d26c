//! Charts of the protocol metrics and custom metrics of a finished run.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, DatacenterMetrics, Filter, MetricKind, TargetMetrics, Unit, read_metric,
};
use hyperscale_plan::{FlowMetric, Plan};
use hyperscale_results::{JobResult, MetricSummary, PeriodStats, is_standard_metric, nine_digits};

/// The maximum number of values in a chart.
const VALUES_MAX: u64 = 200;
const CHARTS_MAX: usize = 30;
/// The minimum time that one value covers.
const INTERVAL_MIN_MS: u64 = 1_000;

/// Divides the run into equal intervals, and computes one value of each metric for each interval.
/// Returns `None` if there is nothing to chart.
///
/// The result has the type of the metrics that are scraped from the target, so that the web UI can
/// draw both in the same way.
pub(crate) fn metric_charts(result: &JobResult) -> Option<TargetMetrics> {
    let JobResult { summary, plan, series: windows, .. } = result;
    let metrics = summary.metrics.iter().filter(|metric| needs_chart(metric, plan));
    let mut charts: Vec<_> = metrics.take(CHARTS_MAX).map(Chart::new).collect();
    if charts.is_empty() {
        return None;
    }

    // No window may be longer than an interval, or some intervals would have no data.
    let end_ms = windows.last().map(|last| last.at_ms + last.length_ms)?;
    let longest_ms = windows.iter().map(|window| window.length_ms).max()?.max(INTERVAL_MIN_MS);
    let interval_ms = end_ms.div_ceil(VALUES_MAX).next_multiple_of(longest_ms).max(longest_ms);

    for index in 0..end_ms.div_ceil(interval_ms) {
        let from_ms = index * interval_ms;
        let interval =
            PeriodStats::of(PeriodStats::between(windows, from_ms, from_ms + interval_ms));
        for chart in &mut charts {
            chart.push_value(plan, &interval);
        }
    }

    let series = charts.into_iter().map(|chart| (chart.title, chart.values)).collect();
    Some(TargetMetrics { step_ms: interval_ms, series, servers: Vec::new() })
}

/// Only the total of a metric gets a chart, and only if it is not one of the standard metrics.
fn needs_chart(metric: &MetricSummary, plan: &Plan) -> bool {
    let name = &metric.name;
    let is_total = metric.tags.is_empty() && !name.contains([':', '{']);
    // The merged duration of different groups is meaningless.
    let merges_groups =
        plan.policies.records_own_metrics && name == FlowMetric::GroupDuration.name();

    metric.is_listed(plan) && is_total && !merges_groups && !is_standard_metric(plan, name)
}

struct Chart<'a> {
    metric: &'a str,
    title: String,
    aggregate: Aggregate,
    /// Converts the aggregate to the unit in the title.
    unit_factor: f64,
    /// One value for each interval, or `None` where nothing was measured.
    values: Vec<Option<f64>>,
}

impl<'a> Chart<'a> {
    /// An empty chart, with the aggregate and the unit that suit the kind of metric.
    fn new(MetricSummary { name, kind, unit, .. }: &'a MetricSummary) -> Self {
        let is_time = *unit == Unit::SECONDS;
        let (aggregate, aggregate_label) = match kind {
            MetricKind::Counter => (Aggregate::Rate, " per second"),
            MetricKind::Rate => (Aggregate::Share, ""),
            MetricKind::Gauge => (Aggregate::Last, ""),
            MetricKind::Distribution if is_time => (Aggregate::Percentile(95.0), " p95"),
            MetricKind::Distribution => (Aggregate::Percentile(50.0), " median"),
        };
        let (shown_unit, unit_factor) = match kind {
            MetricKind::Counter => ("", 1.0),
            MetricKind::Rate => ("%", 100.0),
            _ if is_time => ("ms", 1e3),
            _ => (unit.as_str(), 1.0),
        };

        let mut title = format!("{name}{aggregate_label}");
        if !shown_unit.is_empty() {
            title += &format!(" in {shown_unit}");
        }
        Self { metric: name, title, aggregate, unit_factor, values: Vec::new() }
    }

    fn push_value(&mut self, plan: &Plan, interval: &PeriodStats) {
        let whole_job = [DatacenterMetrics { datacenter: "", stats: &interval.stats, vus: 0 }];
        let length = interval.length().max(Duration::from_millis(1));
        let mut value = read_metric(self.metric, &Filter::default(), plan.names(), &whole_job)
            .and_then(|values| values.aggregate(self.aggregate, length));

        // A counter without samples has a rate of zero, whereas other metrics are then unknown.
        if value.is_none() && self.aggregate == Aggregate::Rate {
            value = Some(0.0);
        }
        self.values.push(value.map(|value| nine_digits(value * self.unit_factor)));
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use hyperscale_plan::Policies;

    use super::*;

    #[test]
    fn a_custom_metric_gets_a_chart_even_if_it_begins_like_a_standard_one() {
        let policies = Policies { records_own_metrics: true, ..Policies::default() };
        let plan = Plan { policies, ..crate::sample::result().plan };

        for (name, has_chart) in [
            ("data_rows", true),
            ("group_size", true),
            ("iteration_cost", true),
            ("data_sent", false),
            ("group_duration", false),
            ("iteration_duration", false),
        ] {
            let metric = MetricSummary {
                name: name.to_owned(),
                kind: MetricKind::Counter,
                unit: Unit::NONE,
                tags: BTreeMap::new(),
                values: BTreeMap::new(),
            };

            assert_eq!(needs_chart(&metric, &plan), has_chart, "{name}");
        }
    }
}
