//! Results of format 1. All stored values are kept; newer fields are derived from them.

use std::time::Duration;

use hyperscale_metrics::{BuiltIn, ChartPoint, Histogram, Stats, StepStats};
use hyperscale_plan::{PlannedLoad, Unit};
use hyperscale_results::{
    Charts, JobResult, Latency, MetricSummary, Schedule, Share, Totals, threshold_scope,
};
use serde_json::{Value, json};

use crate::stats_1::Point;
use crate::summaries::count_failures;
use crate::{ReadError, plan_1, put, take, typed};

/// Format 1 does not divide its metrics by datacenter.
const DATACENTER: &str = "all datacenters";

/// Converts a result of format 1 to the current format.
pub(crate) fn read(mut json: Value) -> Result<JobResult, ReadError> {
    let plan = plan_1::read(take(&mut json, "plan")?)?;
    let points: Vec<Point> = typed(&take(&mut json, "series")?)?;
    let series = points.into_iter().map(|point| point.convert(&plan)).collect::<Result<_, _>>()?;

    // The rest already has today's shape. The converted series bypass the JSON.
    put(&mut json, "plan", serde_json::from_slice(&plan.to_bytes())?)?;
    put(&mut json, "series", json!([]))?;
    let mut result = JobResult { series, ..typed(&json)? };

    convert_thresholds(&mut result);
    derive_metrics(&mut result);
    result.count_vus();
    result.charts = derive_charts(&result);
    Ok(result)
}

/// Adds scopes and units, and converts the values of built-in times from milliseconds to seconds.
fn convert_thresholds(JobResult { summary, plan, .. }: &mut JobResult) {
    for (view, threshold) in summary.thresholds.iter_mut().zip(&plan.thresholds) {
        view.scope = threshold_scope(threshold);
        view.unit = threshold.unit.clone();

        let is_custom = plan.metrics.iter().any(|metric| metric.name == threshold.metric);
        if view.unit == Unit::SECONDS && !is_custom {
            view.value = view.value.map(|millis| millis / 1e3);
        }
    }
}

/// Fills in the lists of metrics, which format 1 lacks, for each step and for the whole test.
fn derive_metrics(JobResult { summary, plan, series, .. }: &mut JobResult) {
    let duration = Duration::from_millis(summary.duration_ms);
    let mut figures = Stats::<Histogram>::default();
    series.iter().for_each(|point| figures.merge(&point.stats));

    for step in &mut summary.steps {
        count_failures(&mut step.totals);
        let times = [
            step.latency_us,
            step.service_time_us,
            step.first_byte_us,
            step.connect_us,
            step.tls_us,
        ];
        step.metrics = request_metrics(times, &step.totals, duration);
    }

    count_failures(&mut summary.totals);
    // The summary has these three times only for each step.
    let mut all = StepStats::<Histogram>::default();
    figures.steps.iter().for_each(|(_, step)| all.merge(&step.to_sparse()));
    let [first_byte, connect, tls] = [&all.first_byte, &all.connect, &all.tls].map(Latency::of);
    let times = [summary.latency_us, summary.service_time_us, first_byte, connect, tls];

    let passed = summary.checks.iter().map(|check| check.passed).sum();
    let checked = summary.checks.iter().map(|check| check.passed + check.failed).sum();
    summary.metrics = request_metrics(times, &summary.totals, duration);
    summary.metrics.extend([
        MetricSummary::of_share(BuiltIn::Checks, passed, checked),
        MetricSummary::of_count(BuiltIn::Iterations, summary.totals.iterations, duration),
        MetricSummary::of_count(BuiltIn::Dropped, summary.totals.dropped, duration),
        MetricSummary::of_times(BuiltIn::Lag, &summary.lag_us),
    ]);

    // `recorded` returns the test's custom metrics, each merged over the whole run.
    for mut custom in MetricSummary::recorded(plan, &figures, duration) {
        // Format 1 does not store the last value of a gauge.
        custom.values.remove("last");
        summary.metrics.push(custom);
    }
}

/// `times` are the latency, service time, time to first byte, connect time, and TLS time.
fn request_metrics(times: [Latency; 5], totals: &Totals, duration: Duration) -> Vec<MetricSummary> {
    use BuiltIn::{Connect, FirstByte, ServiceTime, Tls};
    let names = [BuiltIn::Latency, ServiceTime, FirstByte, Connect, Tls];
    let times = names.into_iter().zip(&times);
    let times = times.map(|(metric, times)| MetricSummary::of_times(metric, times));
    let counts = [
        MetricSummary::of_count(BuiltIn::Requests, totals.requests, duration),
        MetricSummary::of_share(BuiltIn::Failed, totals.failed, totals.requests),
        MetricSummary::of_count(BuiltIn::Retries, totals.retries, duration),
        MetricSummary::of_count(BuiltIn::BytesIn, totals.bytes_in, duration),
        MetricSummary::of_count(BuiltIn::BytesOut, totals.bytes_out, duration),
    ];
    times.chain(counts).collect()
}

/// Builds the charts as if the job had run in one datacenter, without pauses or scaling.
fn derive_charts(result: &JobResult) -> Charts {
    let datacenters = vec![Share { name: DATACENTER.to_owned(), share: 1.0 }];
    let workflows = result.plan.workflows.iter().zip(&result.workflow_starts_ms);
    let loads = workflows.map(|(workflow, start_ms)| {
        start_ms.map(|ms| PlannedLoad::new(&workflow.load, Duration::from_millis(ms)))
    });
    let schedule = Schedule::new(&result.plan, loads.collect(), datacenters.clone());
    let windows = result.series.iter().map(|point| {
        let [at, length] = [point.at_ms, point.length_ms].map(Duration::from_millis);
        schedule.window(at, length, &ChartPoint::of(&point.stats, point.vus, point.busiest_core))
    });
    Charts { windows: windows.collect(), datacenters }
}
