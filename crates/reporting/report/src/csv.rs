//! The series of a job as CSV, for spreadsheets and notebooks.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use hyperscale_metrics::{CheckCounts, Histogram, SparseHistogram, StepIndex, Values};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;
use serde_json::json;

use hyperscale_results::nine_digits;
use hyperscale_results::script_tags;
use hyperscale_results::{
    ChartDatacenter, ChartStep, JobResult, Latency, SeriesPoint, metrics_over_time,
};

/// Columns for the tags and the checks of a row.
const CHECK_COLUMNS: &str = "tags,checks_passed,checks_failed,checks";
/// Columns that only rows of steps have, without the outcomes.
const STEP_COLUMNS: usize = 19;
/// Aggregates of custom metrics, by name.
const AGGREGATES: [&str; 13] = [
    "count", "rate", "share", "last", "min", "avg", "med", "max", "sd", "p90", "p95", "p99",
    "p99.9",
];

/// The metrics over time: one row per window and step.
///
/// The header names the columns, units last: times in microseconds, percentiles of the row's
/// latencies (from the intended start), then one column per outcome. `at_ms` is the job's time at
/// which the window starts, `time_unix_ms` the same on the clock (empty if the job never started).
/// Custom metrics have rows of their own, with `metric:NAME{TAGS}` for the step, and their
/// aggregates in columns of their own, in their own unit. If there are several datacenters, the
/// last rows are those of each of them, with `STEP{datacenter=NAME}` for the step. `vus` and
/// `busiest_core_permille` are those of the whole window and repeat in each of its rows. A run that
/// was compared with a baseline has one more column, `baseline`.
#[must_use]
pub fn csv(result: &JobResult) -> String {
    let mut text = String::from(
        "at_ms,length_ms,time_unix_ms,step,requests,failed,requests_per_second,retries,\
         bytes_in,bytes_out,latency_count,latency_us_min,latency_us_mean,latency_us_p50,\
         latency_us_p90,latency_us_p95,latency_us_p99,latency_us_p99_9,latency_us_max,\
         service_time_us_p50,service_time_us_p99,vus,busiest_core_permille",
    );
    for outcome in Outcome::ALL {
        text.push_str(",outcome_");
        text.push_str(outcome.as_str());
    }
    for aggregate in AGGREGATES {
        text.push_str(",metric_");
        text.push_str(aggregate);
    }
    let comparison = result.summary.comparison.as_ref();
    text.push_str(&format!(",{CHECK_COLUMNS}{}\n", comparison.map_or("", |_| ",baseline")));
    let mut compared = comparison.map(|it| it.in_words().trim_end().replace('\n', ";"));
    // Only the first row has the comparison.
    let mut end = || match &mut compared {
        Some(words) => format!(",{}\n", csv_field(&std::mem::take(words))),
        None => "\n".to_owned(),
    };
    let clock = |at_ms: u64| {
        let started = result.started.map(|at| at.as_millis().saturating_add(at_ms));
        started.map_or_else(String::new, |at| at.to_string())
    };
    for point in &result.series {
        let clock = clock(point.at_ms);
        let mut checks = checks_by_step(&result.plan, point);
        // The steps of a locustfile only hold the names that it gives its requests.
        let rows: Vec<_> = match result.plan.policies().names_requests_at_run_time {
            true => point.stats.steps_and_parts().collect(),
            false => point.stats.steps.iter().map(|(index, step)| (*index, None, step)).collect(),
        };
        for (index, part, step) in rows {
            let checks = checks.remove(&index).unwrap_or_default();
            // A step whose requests have only started has nothing to show yet.
            if step.outcomes.total() + step.retries == 0 && checks.is_empty() {
                continue;
            }
            let known = result.plan.steps.get(index.get());
            let name =
                known.map_or_else(String::new, |_| result.plan.names().step_or_part(index, part));
            let latency = of(&step.latency);
            let service_time = of(&step.service_time);
            let requests = step.outcomes.total();
            let row = write!(
                text,
                "{},{},{clock},{},{requests},{},{},{},{},{},{},{},{},{},{},{},{},{},{},{},{},{},{}",
                point.at_ms,
                point.length_ms,
                csv_field(&name),
                step.outcomes.failed(),
                nine_digits(per_second(requests, point.length_ms)),
                step.retries,
                step.bytes_in,
                step.bytes_out,
                latency.count,
                latency.min,
                latency.mean,
                latency.p50,
                latency.p90,
                latency.p95,
                latency.p99,
                latency.p99_9,
                latency.max,
                service_time.p50,
                service_time.p99,
                point.vus,
                point.busiest_core,
            );
            debug_assert!(row.is_ok(), "text takes whatever is written to it");
            for (_, count) in step.outcomes.iter() {
                text.push(',');
                text.push_str(&count.to_string());
            }
            text.push_str(&",".repeat(AGGREGATES.len()));
            let workflow = known.and_then(|step| result.plan.workflow(step.workflow));
            let tags = workflow.into_iter().flat_map(script_tags);
            text.push_str(&check_fields(
                tags.chain(known.iter().flat_map(|step| step.tags.iter())),
                &checks,
            ));
            text.push_str(&end());
        }
        for (key, values) in &metrics_over_time(&result.plan, &point.stats) {
            let mut all = Values::<Histogram>::new(values.kind());
            all.merge(values);
            let tags = key.tags.iter().map(|(name, value)| format!("{name}={value}"));
            let tags = tags.collect::<Vec<_>>().join(",");
            let name = csv_field(&format!("metric:{}{{{tags}}}", key.metric));
            let (at, length) = (point.at_ms, point.length_ms);
            let row = write!(text, "{at},{length},{clock},{name}");
            debug_assert!(row.is_ok(), "text takes whatever is written to it");
            text.push_str(&",".repeat(STEP_COLUMNS + Outcome::ALL.len()));
            let over = Duration::from_millis(length);
            for wanted in AGGREGATES {
                text.push(',');
                let known = all.kind().aggregates().iter().find(|(name, _)| *name == wanted);
                let value = known.and_then(|(_, aggregate)| all.aggregate(*aggregate, over));
                let value = value.map(|value| nine_digits(value).to_string());
                text.push_str(&value.unwrap_or_default());
            }
            text.push_str(&check_fields(key.tags.iter(), &BTreeMap::new()));
            text.push_str(&end());
        }
    }
    let datacenters = &result.charts.datacenters;
    let tags: BTreeMap<_, _> =
        result.plan.steps.iter().map(|step| (step.name.as_str(), &step.tags)).collect();
    for window in result.charts.windows.iter().filter(|_| datacenters.len() > 1) {
        let clock = clock(window.at_ms);
        for cell in window.cells.iter().filter(|cell| cell.requests > 0) {
            let index = usize::from(cell.datacenter);
            let name = datacenters.get(index).map_or("", |datacenter| datacenter.name.as_str());
            let name = csv_field(&format!("{}{{datacenter={name}}}", cell.step));
            let datacenter = window.datacenters.get(index).and_then(Option::as_ref);
            let figures = datacenter_columns(cell, window.length_ms, datacenter);
            let step = tags.get(cell.step.as_str());
            let checks = check_fields(step.iter().flat_map(|tags| tags.iter()), &cell.checks);
            let row = write!(
                text,
                "{},{},{clock},{name},{figures}{}{checks}{}",
                window.at_ms,
                window.length_ms,
                ",".repeat(AGGREGATES.len()),
                end(),
            );
            debug_assert!(row.is_ok(), "text takes whatever is written to it");
        }
    }
    text
}

/// The [`CHECK_COLUMNS`] of a row, each after a comma. Names are free text, so tags and checks are
/// JSON.
fn check_fields<'t>(
    tags: impl IntoIterator<Item = (&'t str, &'t str)>,
    checks: &BTreeMap<String, CheckCounts>,
) -> String {
    let tags: BTreeMap<&str, &str> = tags.into_iter().collect();
    let tags = if tags.is_empty() { String::new() } else { csv_field(&json!(tags).to_string()) };
    if checks.is_empty() {
        return format!(",{tags},,,");
    }
    let passed: u64 = checks.values().map(|counts| counts.passed).sum();
    let failed: u64 = checks.values().map(|counts| counts.failed).sum();
    format!(",{tags},{passed},{failed},{}", csv_field(&json!(checks).to_string()))
}

/// The checks of a window, by step and name.
fn checks_by_step(
    plan: &Plan,
    point: &SeriesPoint,
) -> BTreeMap<StepIndex, BTreeMap<String, CheckCounts>> {
    let mut all = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (index, counts) in &point.stats.checks {
        if let Some(check) = plan.checks.get(index.get()) {
            all.entry(check.step).or_default().insert(check.name.clone(), *counts);
        }
    }
    all
}

/// The columns of a step in a datacenter, of which only counts, mean, and maximum are known
/// exactly.
#[expect(clippy::cast_precision_loss, reason = "a mean")]
fn datacenter_columns(
    cell: &ChartStep,
    length_ms: u64,
    datacenter: Option<&ChartDatacenter>,
) -> String {
    let ChartStep { requests, time_ms, longest_ms, .. } = cell;
    let failed: u64 = cell.failed.iter().sum();
    let finished: u64 = cell.latency.iter().skip(1).step_by(2).sum();
    let rate = nine_digits(per_second(*requests, length_ms));
    let mean = nine_digits(time_ms * 1e3 / finished.max(1) as f64);
    let vus = datacenter.map_or_else(String::new, |datacenter| datacenter.vus.to_string());
    let busy = datacenter
        .map_or_else(String::new, |datacenter| format!("{:.0}", datacenter.busy_share * 1e3));
    let mut text = format!(
        "{requests},{failed},{rate},,,,{finished},,{mean},,,,,,{},,,{vus},{busy}",
        nine_digits(longest_ms * 1e3),
    );
    let mut failures = cell.failed.iter();
    for outcome in Outcome::ALL {
        let count = match outcome {
            Outcome::Ok => finished.saturating_sub(failed),
            Outcome::Cancelled => requests.saturating_sub(finished),
            _ => failures.next().copied().unwrap_or(0),
        };
        text.push_str(&format!(",{count}"));
    }
    text
}

fn of(histogram: &SparseHistogram) -> Latency {
    let dense: Histogram = histogram.to_dense();
    Latency::of(&dense)
}

#[expect(clippy::cast_precision_loss, reason = "a rate")]
pub(crate) fn per_second(count: u64, length_ms: u64) -> f64 {
    count as f64 * 1e3 / length_ms.max(1) as f64
}

/// Quotes a field as in RFC 4180. Text that starts with one of `=+-@` gets a leading apostrophe, so
/// that spreadsheets do not run it as a formula.
#[must_use]
pub fn csv_field(text: &str) -> String {
    let guard = if text.starts_with(['=', '+', '-', '@', '\t', '\r']) { "'" } else { "" };
    if guard.is_empty() && !text.contains([',', '"', '\n', '\r']) {
        return text.to_owned();
    }
    format!("\"{guard}{}\"", text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests;
