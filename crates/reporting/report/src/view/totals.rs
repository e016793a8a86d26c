//! The statistics of all steps together, and custom metrics.

use hyperscale_metrics::{FlowMetric, LOCUST_REQUESTS, MetricKind};
use hyperscale_plan::{Load, Plan, SCRIPT_ERRORS};
use hyperscale_results::{
    JobResult, Latency, MetricSummary, Recipients, Summary, Totals, amount, bytes, count,
    is_standard_metric, length, plain, rate, share, us,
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
    /// It says nothing unexpected, so the terminal leaves it out.
    #[serde(skip)]
    pub(crate) is_routine: bool,
}

impl Item {
    pub(crate) const fn new(label: &'static str, value: String) -> Self {
        Self { label, value, is_routine: false }
    }

    fn routine_if(self, is_routine: bool) -> Self {
        Self { is_routine, ..self }
    }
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
        Item::new("Requests", count(totals.requests)),
        Item::new("Throughput", throughput),
        Item::new("Error rate", Cell::percentage(totals.failed, totals.ended()).text),
        Item::new("p95 latency", Cell::latency(&latency, latency.p95).text),
        Item::new(PEAK_VUS, peak_vus),
        Item::new("Duration", length(duration_ms)),
    ]
}

pub(super) fn other_totals(result: &JobResult, measured: &Measured<'_>) -> Vec<Item> {
    let totals = measured.totals;
    let data = format!("{} received, {} sent", bytes(totals.bytes_in), bytes(totals.bytes_out));
    let summary = &result.summary;
    let generator = &summary.generator;
    let has_kept_up =
        generator.missed.is_none() && !generator.limited && generator.own_delays.is_none();
    let opened = summary.connections.as_ref().map_or(0, |connections| connections.opened);
    let is_one_per_vu = opened <= u64::from(measured.peak_vus);
    let has_one_status = totals.statuses.len() == 1 && totals.failed == 0;

    let items = [
        // The row of a single step has the same latencies.
        Some(
            Item::new("Latency", latency_text(&measured.latency))
                .routine_if(measured.steps.len() == 1),
        ),
        status_text(totals).map(|text| Item::new("Status codes", text).routine_if(has_one_status)),
        (totals.retries > 0).then(|| Item::new("Retries", count(totals.retries))),
        check_text(measured).map(|text| Item::new("Checks", text)),
        Some(Item::new("Iterations", iteration_text(result, measured))),
        connection_text(summary)
            .map(|text| Item::new("Connections", text).routine_if(is_one_per_vu)),
        Some(Item::new("Data", data)),
        Some(Item::new("Generator", generator_text(summary)).routine_if(has_kept_up)),
    ];
    items.into_iter().flatten().chain(summary.recipients.iter().map(recipients_item)).collect()
}

fn recipients_item(Recipients { per_message, listeners, .. }: &Recipients) -> Item {
    Item::new("Recipients", format!("{per_message:.1} per message, of {listeners:.1} listening"))
}

fn latency_text(latency: &Latency) -> String {
    let Latency { count, mean, p50, p99, p99_9, max, .. } = *latency;
    if count == 0 {
        return "none: no request finished".to_owned();
    }

    // With fewer requests, a percentile is just the maximum.
    let statistics = [
        ("mean", mean, 1),
        ("p50", p50, 1),
        ("p99", p99, 100),
        ("p99.9", p99_9, 1_000),
        ("max", max, 1),
    ];
    let known = statistics.into_iter().filter(|(.., requests_min)| count >= *requests_min);
    known.map(|(name, micros, _)| format!("{name} {}", us(micros))).collect::<Vec<_>>().join(", ")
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

/// One line for each custom metric, and for each standard one that the test asks about. Those that
/// thresholds name come first, and those of single steps last, where a view may cut them.
pub(super) fn metric_lines(plan: &Plan, metrics: &[MetricSummary]) -> Vec<String> {
    let has_threshold =
        |name: &str| plan.thresholds.iter().any(|threshold| threshold.metric == name);
    let is_wanted = |MetricSummary { name, tags, .. }: &MetricSummary| {
        // The totals already show the standard metrics of all requests together.
        let is_in_totals = !name.contains('{') && name != FlowMetric::IterationDuration.name();
        let is_named =
            has_threshold(name) || plan.metrics.iter().any(|watched| watched.name == *name);
        let is_usual_path = name == LOCUST_REQUESTS && tags.values().all(|path| path == "direct");
        !is_usual_path && (!is_standard_metric(plan, name) || (is_named && !is_in_totals))
    };

    let mut listed: Vec<_> =
        metrics.iter().filter(|metric| metric.is_listed(plan) && is_wanted(metric)).collect();
    listed.sort_by_key(|metric| (metric.tags.contains_key("step"), !has_threshold(&metric.name)));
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
