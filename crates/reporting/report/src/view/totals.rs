//! The statistics of all steps together, and custom metrics.

use hyperscale_metrics::{FlowMetric, MetricKind};
use hyperscale_plan::{Load, Plan, SCRIPT_ERRORS};
use hyperscale_results::{
    JobResult, Latency, MetricSummary, Summary, Totals, amount, bytes, count, length, plain, rate,
    share, us,
};
use serde::Serialize;

use crate::view::measured::Measured;
use crate::view::table::{Cell, UNKNOWN};

pub(super) const PEAK_VUS: &str = "Peak VUs";

/// A statistic with its name.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Item {
    pub(crate) label: &'static str,
    pub(crate) value: String,
}

pub(super) fn key_metrics(measured: &Measured<'_>) -> Vec<Item> {
    let Measured { totals, latency, duration_ms, .. } = *measured;
    let throughput = measured.throughput().map_or_else(|| UNKNOWN.to_owned(), rate);
    // VUs are counted at the end of each window, and a very short test is over by then.
    let peak_vus = match measured.peak_vus {
        0 => UNKNOWN.to_owned(),
        vus => count(vus.into()),
    };

    vec![
        Item { label: "Requests", value: count(totals.requests) },
        Item { label: "Throughput", value: throughput },
        Item { label: "Error rate", value: Cell::percentage(totals.failed, totals.ended()).text },
        Item { label: "p95 latency", value: Cell::latency(&latency, latency.p95).text },
        Item { label: PEAK_VUS, value: peak_vus },
        Item { label: "Duration", value: length(duration_ms) },
    ]
}

pub(super) fn other_totals(result: &JobResult, measured: &Measured<'_>) -> Vec<Item> {
    let totals = measured.totals;
    let data = format!("{} received, {} sent", bytes(totals.bytes_in), bytes(totals.bytes_out));
    let items = [
        ("Latency", Some(latency_text(&measured.latency))),
        ("Status codes", status_text(totals)),
        ("Retries", (totals.retries > 0).then(|| count(totals.retries))),
        ("Checks", check_text(measured)),
        ("Iterations", Some(iteration_text(result, measured))),
        ("Connections", connection_text(&result.summary)),
        ("Data", Some(data)),
        ("Generator", Some(generator_text(&result.summary))),
    ];
    items.into_iter().filter_map(|(label, value)| Some(Item { label, value: value? })).collect()
}

fn latency_text(latency: &Latency) -> String {
    let Latency { count, min, mean, p50, p90, p95, p99, p99_9, max } = *latency;
    if count == 0 {
        return "none: no request finished".to_owned();
    }

    let statistics = [
        ("min", min),
        ("mean", mean),
        ("p50", p50),
        ("p90", p90),
        ("p95", p95),
        ("p99", p99),
        ("p99.9", p99_9),
        ("max", max),
    ];
    statistics.map(|(name, micros)| format!("{name} {}", us(micros))).join(", ")
}

fn status_text(totals: &Totals) -> Option<String> {
    let counts: Vec<String> = totals
        .statuses
        .iter()
        .map(|(status, responses)| format!("{status} ({}×)", count(*responses)))
        .collect();
    (!counts.is_empty()).then(|| counts.join(", "))
}

/// Connections outlast a warm-up, so the count always covers the whole test.
fn connection_text(summary: &Summary) -> Option<String> {
    let opened = summary.connections.as_ref()?.opened;
    let scope = if summary.after_warmup.is_some() { ", including the warm-up" } else { "" };
    (opened > 0).then(|| format!("{} opened{scope}", count(opened)))
}

fn check_text(measured: &Measured<'_>) -> Option<String> {
    let passed: u64 = measured.checks.iter().map(|check| check.passed).sum();
    let all: u64 = measured.checks.iter().map(|check| check.passed + check.failed).sum();
    (all > 0).then(|| format!("{} of {} passed", share(passed, all), count(all)))
}

fn iteration_text(result: &JobResult, measured: &Measured<'_>) -> String {
    let totals = measured.totals;
    let finished = totals.iterations.saturating_sub(lifecycle_iterations(result));
    let failed = count_of(measured.metrics, FlowMetric::IterationFailures.name())
        + count_of(measured.metrics, SCRIPT_ERRORS);

    let mut text = format!("{} finished", count(finished));
    if (1..=finished).contains(&failed) {
        text += &format!(" ({} failed)", count(failed));
    }
    if totals.iterations_cut > 0 {
        text += &format!(", {} interrupted", count(totals.iterations_cut));
    }
    if totals.dropped > 0 {
        text += &format!(", {} dropped", count(totals.dropped));
    }
    if totals.dropped_late > 0 {
        text += &format!(" ({} by a late generator)", count(totals.dropped_late));
    }
    text
}

/// The total of a counter over all its tags, or 0 if the run does not have it.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
fn count_of(metrics: &[MetricSummary], counter: &str) -> u64 {
    let total = metrics.iter().find(|metric| metric.name == counter && metric.tags.is_empty());
    total.and_then(|metric| metric.values.get("count")).map_or(0, |count| *count as u64)
}

/// The measured calls of a script's `setup()` and `teardown()`, which are not iterations in k6.
fn lifecycle_iterations(JobResult { plan, summary, .. }: &JobResult) -> u64 {
    if !plan.policies.once_is_lifecycle {
        return 0;
    }

    let mut calls = 0;
    for (workflow, account) in plan.workflows.iter().zip(&summary.account) {
        let precedes_warmup = summary.after_warmup.is_some() && workflow.after.workflows.is_empty();
        if matches!(workflow.load, Load::Once { .. }) && !precedes_warmup {
            calls += account.iterations;
        }
    }
    calls
}

fn generator_text(summary: &Summary) -> String {
    let generator = &summary.generator;
    let state = if generator.missed.is_some() {
        "did not send all load"
    } else if generator.limited {
        "was a bottleneck"
    } else if generator.own_delays.is_some() {
        "had delays"
    } else {
        "kept up"
    };

    let cpu = generator.busy_share * 100.0;
    // Only an arrival rate has a schedule, behind which its iterations can lag.
    let lag = summary.lag_us;
    let lag = if lag.count == 0 || lag.p99 <= 0.0 {
        String::new()
    } else {
        format!(", p99 lag {}", us(lag.p99))
    };
    format!("{state}{lag}, peak CPU {cpu:.0} %")
}

/// k6's names for what the totals already show.
const TOTALS_OF_K6: [&str; 8] = [
    "checks",
    "data_received",
    "data_sent",
    "http_req_failed",
    "http_reqs",
    "iterations",
    "vus",
    "vus_max",
];

/// One line for each custom metric. Those of single steps and of k6 come last, where a view may cut
/// them.
pub(super) fn metric_lines(plan: &Plan, metrics: &[MetricSummary]) -> Vec<String> {
    let mut listed: Vec<_> = metrics.iter().filter(|metric| metric.is_listed(plan)).collect();
    if plan.policies.records_own_metrics {
        listed.retain(|metric| !TOTALS_OF_K6.contains(&metric.name.trim_end_matches("{}")));
        listed.sort_by_key(|metric| metric.name.starts_with("http_req_"));
    }
    listed.sort_by_key(|metric| metric.tags.contains_key("step"));
    listed.into_iter().map(metric_line).collect()
}

/// One line with the main aggregates of a metric, for a place without a heading.
#[must_use]
pub fn metric_text(metric: &MetricSummary) -> String {
    format!("metric {}", metric_line(metric))
}

/// The name, tags, and main aggregates of a metric, such as `cart{shop=eu}: last 2, min 1, max 7`.
fn metric_line(metric: &MetricSummary) -> String {
    let shown: &[&str] = match metric.kind {
        MetricKind::Counter => &["count", "rate"],
        MetricKind::Gauge => &["last", "min", "max"],
        MetricKind::Rate => &["share"],
        MetricKind::Distribution => &["count", "med", "p95", "p99", "max"],
    };

    let mut values = Vec::new();
    for &name in shown {
        let Some(value) = aggregate_text(metric, name) else { continue };
        // Totals, rates, and percentages are recognizable without a label.
        values.push(match metric.kind {
            MetricKind::Counter | MetricKind::Rate => value,
            MetricKind::Gauge | MetricKind::Distribution => format!("{name} {value}"),
        });
    }
    let values = values.join(", ");

    let tags: Vec<String> =
        metric.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let tags = if tags.is_empty() { String::new() } else { format!("{{{}}}", tags.join(", ")) };
    plain(&format!("{}{tags}: {values}", metric.name))
}

/// The value of an aggregate with its unit, if the metric has that aggregate.
fn aggregate_text(metric: &MetricSummary, name: &str) -> Option<String> {
    let (_, aggregate) = metric.kind.aggregates().iter().find(|(known, _)| *known == name)?;
    Some(amount(*metric.values.get(name)?, &aggregate.unit(metric.kind, &metric.unit)))
}
