//! The series of a job as CSV, for spreadsheets and notebooks.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};
use std::time::Duration;

use hyperscale_metrics::{CheckCounts, Histogram, SparseHistogram, StepIndex, StepStats, Values};
use hyperscale_model::Outcome;
use hyperscale_plan::Plan;
use hyperscale_results::{
    ChartDatacenter, ChartStep, JobResult, Latency, SeriesPoint, metrics_over_time, nine_digits,
    script_tags,
};
use serde_json::json;

/// The columns that identify a row.
const KEY_COLUMNS: &str = "at_ms,length_ms,time_unix_ms,step";
/// The columns that only rows of steps fill. One column for each outcome follows them.
const STEP_COLUMNS: [&str; 19] = [
    "requests",
    "failed",
    "requests_per_second",
    "retries",
    "bytes_in",
    "bytes_out",
    "latency_count",
    "latency_us_min",
    "latency_us_mean",
    "latency_us_p50",
    "latency_us_p90",
    "latency_us_p95",
    "latency_us_p99",
    "latency_us_p99_9",
    "latency_us_max",
    "service_time_us_p50",
    "service_time_us_p99",
    "vus",
    "busiest_core_permille",
];
/// Columns for the tags and the checks of a row.
const CHECK_COLUMNS: &str = "tags,checks_passed,checks_failed,checks";
/// The last columns, which count requests by their start.
const SENT_COLUMNS: [&str; 3] = ["sent", "sent_per_second", "in_flight"];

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
///
/// `requests` counts requests when they end, and `sent` when they start. `in_flight` is that of the
/// whole window.
#[must_use]
pub fn csv(result: &JobResult) -> String {
    let mut writer = SeriesWriter::new(result);
    writer.write_header();

    for point in &result.series {
        writer.write_step_rows(point);
        writer.write_metric_rows(point);
    }
    if result.charts.datacenters.len() > 1 {
        writer.write_datacenter_rows();
    }
    writer.text
}

/// Writes the rows. All kinds of rows have the same columns, and skip those that do not apply.
struct SeriesWriter<'a> {
    result: &'a JobResult,
    text: String,
    /// The `baseline` field of the next row, or `None` if there is no such column. Only the first
    /// row has the comparison, so the string is empty afterwards.
    baseline: Option<String>,
}

/// The requests that started in a window.
#[derive(Clone, Copy)]
struct Sent {
    requests: u64,
    length_ms: u64,
    in_flight: u32,
}

impl<'a> SeriesWriter<'a> {
    fn new(result: &'a JobResult) -> Self {
        let comparison = result.summary.comparison.as_ref();
        let baseline = comparison.map(|comparison| {
            hyperscale_wording::comparison_text(comparison).trim_end().replace('\n', ";")
        });
        Self { result, text: String::new(), baseline }
    }

    fn write_header(&mut self) {
        self.text.push_str(KEY_COLUMNS);
        for column in STEP_COLUMNS {
            self.field(&column);
        }
        for outcome in Outcome::ALL {
            self.field(&format!("outcome_{}", outcome.as_str()));
        }
        for aggregate in AGGREGATES {
            self.field(&format!("metric_{aggregate}"));
        }
        self.field(&CHECK_COLUMNS);
        if self.baseline.is_some() {
            self.field(&"baseline");
        }
        for column in SENT_COLUMNS {
            self.field(&column);
        }
        self.text.push('\n');
    }

    /// Writes a row for each step that has results in a window. A window is one span of time in the
    /// job's series, and `point` has its statistics.
    fn write_step_rows(&mut self, point: &SeriesPoint) {
        let plan = &self.result.plan;
        let mut unwritten_checks = checks_by_step(plan, point);
        let in_flight = in_flight_at(self.result, point.at_ms);

        // A locustfile names its requests while it runs. Each name is recorded as a part of a step,
        // and gets a row instead of that step.
        let rows: Vec<_> = if plan.policies.names_requests_at_run_time {
            point.stats.steps_and_parts().collect()
        } else {
            point.stats.steps.iter().map(|(index, stats)| (*index, None, stats)).collect()
        };

        for (index, part, stats) in rows {
            // Only the first row of a step gets its checks, so that they are counted once.
            let checks = unwritten_checks.remove(&index).unwrap_or_default();
            let has_results = stats.outcomes.total() + stats.retries > 0 || !checks.is_empty();
            if !has_results && stats.started == 0 {
                continue;
            }

            let is_in_plan = index.get() < plan.steps.len();
            let name =
                if is_in_plan { plan.names().step_or_part(index, part) } else { String::new() };
            self.start_row(point.at_ms, point.length_ms, &name);
            self.write_step_fields(point, stats, has_results);
            self.skip_fields(AGGREGATES.len());
            self.write_checks(&step_tags(plan, index), &checks);
            self.end_row(in_flight.map(|in_flight| Sent {
                requests: stats.started,
                length_ms: point.length_ms,
                in_flight,
            }));
        }
    }

    /// Writes the [`STEP_COLUMNS`] and the outcomes. A step whose requests have only started has no
    /// results yet, and so no latencies.
    fn write_step_fields(
        &mut self,
        point: &SeriesPoint,
        stats: &StepStats<SparseHistogram>,
        has_results: bool,
    ) {
        let requests = stats.outcomes.total();
        self.field(&requests);
        self.field(&stats.outcomes.failed());
        self.field(&nine_digits(per_second(requests, point.length_ms)));
        self.field(&stats.retries);
        self.field(&stats.bytes_in);
        self.field(&stats.bytes_out);

        let Latency { count, min, mean, p50, p90, p95, p99, p99_9, max } =
            Latency::of(&stats.latency.to_dense());
        let service_time = Latency::of(&stats.service_time.to_dense());
        self.field(&count);
        for micros in
            [min, mean, p50, p90, p95, p99, p99_9, max, service_time.p50, service_time.p99]
        {
            if has_results { self.field(&micros) } else { self.skip_fields(1) }
        }

        self.field(&point.vus);
        self.field(&point.busiest_core);
        for (_, count) in stats.outcomes.iter() {
            self.field(&count);
        }
    }

    /// Writes a row for each series of a custom metric in a window.
    fn write_metric_rows(&mut self, point: &SeriesPoint) {
        for (key, values) in &metrics_over_time(&self.result.plan, &point.stats) {
            let tags: Vec<_> =
                key.tags.iter().map(|(name, value)| format!("{name}={value}")).collect();
            let name = format!("metric:{}{{{}}}", key.metric, tags.join(","));

            self.start_row(point.at_ms, point.length_ms, &name);
            self.skip_fields(STEP_COLUMNS.len() + Outcome::ALL.len());
            self.write_aggregates(values, Duration::from_millis(point.length_ms));
            self.write_checks(&key.tags.iter().collect(), &BTreeMap::new());
            self.end_row(None);
        }
    }

    /// Writes the [`AGGREGATES`]. Each kind of metric has only some of them.
    fn write_aggregates(&mut self, values: &Values<SparseHistogram>, window: Duration) {
        let mut dense = Values::<Histogram>::new(values.kind());
        dense.merge(values);

        for column in AGGREGATES {
            let supported = dense.kind().aggregates().iter().find(|(name, _)| *name == column);
            match supported.and_then(|(_, aggregate)| dense.aggregate(*aggregate, window)) {
                Some(value) => self.field(&nine_digits(value)),
                None => self.skip_fields(1),
            }
        }
    }

    /// Writes a row for each window, step, and datacenter. The series is not split by datacenter,
    /// so these rows come from the data of the charts.
    fn write_datacenter_rows(&mut self) {
        let JobResult { plan, charts, .. } = self.result;
        let tags_by_step: BTreeMap<_, _> =
            plan.steps.iter().map(|step| (step.name.as_str(), &step.tags)).collect();

        for window in &charts.windows {
            for cell in window.cells.iter().filter(|cell| cell.requests > 0 || cell.sent > Some(0))
            {
                let index = usize::from(cell.datacenter);
                let datacenter =
                    charts.datacenters.get(index).map_or("", |datacenter| &datacenter.name);
                let name = format!("{}{{datacenter={datacenter}}}", cell.step);
                let generator = window.datacenters.get(index).and_then(Option::as_ref);
                let tags = tags_by_step.get(cell.step.as_str()).map(|tags| tags.iter().collect());

                self.start_row(window.at_ms, window.length_ms, &name);
                self.write_datacenter_fields(cell, window.length_ms, generator);
                self.write_datacenter_outcomes(cell);
                self.skip_fields(AGGREGATES.len());
                self.write_checks(&tags.unwrap_or_default(), &cell.checks);

                let counts = cell.sent.zip(generator.and_then(|generator| generator.in_flight));
                self.end_row(counts.map(|(sent, in_flight)| Sent {
                    requests: sent,
                    length_ms: window.length_ms,
                    in_flight,
                }));
            }
        }
    }

    /// Writes the [`STEP_COLUMNS`] of a step in one datacenter. Charts have only a coarse
    /// histogram, so only the counts, the mean, and the maximum are known exactly. `generator` is
    /// `None` if the datacenter did not report its VUs and CPU use in this window.
    #[expect(clippy::cast_precision_loss, reason = "a mean")]
    fn write_datacenter_fields(
        &mut self,
        cell: &ChartStep,
        length_ms: u64,
        generator: Option<&ChartDatacenter>,
    ) {
        self.field(&cell.requests);
        self.field(&cell.failed.iter().sum::<u64>());
        self.field(&nine_digits(per_second(cell.requests, length_ms)));
        self.skip_fields(3); // Retries and bytes.

        // `time_ms` is the sum of the latencies. Cancelled requests have none.
        let finished = finished_requests(cell);
        let mean_us = cell.time_ms * 1e3 / finished.max(1) as f64;
        self.field(&finished);
        self.skip_fields(1); // The minimum.
        self.field(&nine_digits(mean_us));
        self.skip_fields(5); // Percentiles.
        self.field(&nine_digits(cell.longest_ms * 1e3));
        self.skip_fields(2); // Service times.

        if let Some(generator) = generator {
            let busiest_core_permille = generator.busy_share * 1e3;
            self.field(&generator.vus);
            self.field(&format!("{busiest_core_permille:.0}"));
        } else {
            self.skip_fields(2);
        }
    }

    /// `cell.failed` has a count for each outcome that is a failure. The other two are derived.
    fn write_datacenter_outcomes(&mut self, cell: &ChartStep) {
        let finished = finished_requests(cell);
        let mut failures = cell.failed.iter();
        for outcome in Outcome::ALL {
            let count = match outcome {
                Outcome::Ok => finished.saturating_sub(cell.failed.iter().sum()),
                Outcome::Cancelled => cell.requests.saturating_sub(finished),
                _ => failures.next().copied().unwrap_or(0),
            };
            self.field(&count);
        }
    }

    /// Writes the [`KEY_COLUMNS`].
    fn start_row(&mut self, at_ms: u64, length_ms: u64, name: &str) {
        self.text.push_str(&at_ms.to_string());
        self.field(&length_ms);
        match self.result.started {
            Some(started) => self.field(&started.as_millis().saturating_add(at_ms)),
            None => self.skip_fields(1),
        }
        self.field(&csv_field(name));
    }

    /// Writes the [`CHECK_COLUMNS`] and the baseline. Names are free text, so tags and checks are
    /// JSON.
    fn write_checks(
        &mut self,
        tags: &BTreeMap<&str, &str>,
        checks: &BTreeMap<String, CheckCounts>,
    ) {
        if tags.is_empty() {
            self.skip_fields(1);
        } else {
            self.field(&csv_field(&json!(tags).to_string()));
        }

        if checks.is_empty() {
            self.skip_fields(3);
        } else {
            self.field(&checks.values().map(|counts| counts.passed).sum::<u64>());
            self.field(&checks.values().map(|counts| counts.failed).sum::<u64>());
            self.field(&csv_field(&json!(checks).to_string()));
        }

        if let Some(comparison) = self.baseline.as_mut().map(std::mem::take) {
            self.field(&csv_field(&comparison));
        }
    }

    /// Writes the [`SENT_COLUMNS`], if a row has them.
    fn end_row(&mut self, sent: Option<Sent>) {
        if let Some(Sent { requests, length_ms, in_flight }) = sent {
            self.field(&requests);
            self.field(&nine_digits(per_second(requests, length_ms)));
            self.field(&in_flight);
        } else {
            self.skip_fields(SENT_COLUMNS.len());
        }
        self.text.push('\n');
    }

    /// Appends a comma and a value. Free text must have gone through [`csv_field`].
    fn field(&mut self, value: &dyn Display) {
        let written = write!(self.text, ",{value}");
        debug_assert!(written.is_ok(), "writing to a string cannot fail");
    }

    fn skip_fields(&mut self, count: usize) {
        self.text.extend(std::iter::repeat_n(',', count));
    }
}

/// The requests in flight at the end of a window, in all datacenters. Results of 0.3.0 and earlier
/// do not have them.
fn in_flight_at(result: &JobResult, at_ms: u64) -> Option<u32> {
    let windows = &result.charts.windows;
    let window = &windows[windows.binary_search_by_key(&at_ms, |window| window.at_ms).ok()?];
    let counts = window.datacenters.iter().flatten().map(|datacenter| datacenter.in_flight);
    counts.reduce(|sum, count| Some(sum? + count?))?
}

/// The tags of a step. They override those of a script's options and scenario.
fn step_tags(plan: &Plan, index: StepIndex) -> BTreeMap<&str, &str> {
    let Some(step) = plan.steps.get(index.get()) else { return BTreeMap::new() };
    let inherited = plan.workflow(step.workflow).into_iter().flat_map(script_tags);
    inherited.chain(step.tags.iter()).collect()
}

/// The number of requests in a chart's histogram, where each bucket index is followed by its count.
fn finished_requests(cell: &ChartStep) -> u64 {
    cell.latency.iter().skip(1).step_by(2).sum()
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
