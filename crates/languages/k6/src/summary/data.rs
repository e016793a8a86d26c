//! Converts the result of a job into the object that k6 passes to `handleSummary()`.

use std::time::Duration;

use hyperscale_metrics::{
    Aggregate, DatacenterMetrics, Filter, Histogram, LoadCause, MetricKind, SCRIPT_WARNINGS, Stats,
    Unit, Values, read_metric,
};
use hyperscale_model::Abort;
use hyperscale_plan::{Plan, SCRIPT_ERRORS};
use hyperscale_results::{JobResult, Summary};
use hyperscale_script::Dialect;
use serde_json::{Map, Value, json};

use super::groups::root_group;
use crate::describe::TREND_STATS;
use crate::script::Script;

/// The counter of a script's exceptions.
/// The counter of the calls with which a script marks its test as failed.
pub(super) const TEST_FAILED: &str = "test_failed";
/// Series that are not k6 metrics.
const INTERNAL_SERIES: &[&str] = &[SCRIPT_ERRORS, TEST_FAILED, SCRIPT_WARNINGS];

/// Returns the argument of `handleSummary()`. Without the script, all options have their defaults.
/// The text summary and the exported summary are built from the same object.
pub(super) fn summary_data(result: &JobResult, script: Option<&Script>) -> Value {
    let option = |key: &str| script.and_then(|script| script.options.get(key));
    let trend_stats: Vec<&str> = match option("summaryTrendStats") {
        Some(Value::Array(names)) => names.iter().filter_map(Value::as_str).collect(),
        _ => TREND_STATS.to_vec(),
    };

    let stats = merged_stats(result);
    json!({
        // This is the tree of the script's groups, with the results of their checks.
        "root_group": root_group(&stats, script),
        "options": {
            "summaryTrendStats": trend_stats,
            "summaryTimeUnit": option("summaryTimeUnit").cloned().unwrap_or(json!("")),
            "noColor": script.is_some_and(|script| script.settings.is_on("noColor")),
        },
        "state": {
            "isStdOutTTY": false,
            "isStdErrTTY": false,
            "testRunDurationMs": result.summary.duration_ms,
        },
        "metrics": metrics_of(result, script, &stats, &trend_stats),
    })
}

/// Returns all metrics by name. `stats` are those of [`merged_stats`].
pub(super) fn metrics_of(
    result: &JobResult,
    script: Option<&Script>,
    stats: &Stats<Histogram>,
    trend_stats: &[&str],
) -> Map<String, Value> {
    let mut metrics = Metrics::new(&result.plan, script, trend_stats);
    metrics.duration = Duration::from_millis(result.summary.duration_ms);
    metrics.add_recorded(stats);
    metrics.add_vus(result);
    metrics.add_traffic(&result.summary);
    metrics.add_listed();
    metrics.add_outcomes(&result.summary);
    metrics.finish()
}

/// Returns the metrics that exist before a test starts, which are those that `thresholds` lists.
pub(super) fn listed_metrics(plan: &Plan, script: &Script) -> Map<String, Value> {
    let mut metrics = Metrics::new(plan, Some(script), TREND_STATS);
    metrics.add_listed();
    metrics.finish()
}

/// Builds the member `metrics` of the summary.
struct Metrics<'a> {
    plan: &'a Plan,
    script: Option<&'a Script>,
    /// The time by which counts are divided for their rates.
    duration: Duration,
    /// The statistics that are shown for each trend, such as `p(95)`.
    trend_stats: &'a [&'a str],
    by_name: Map<String, Value>,
}

impl<'a> Metrics<'a> {
    fn new(plan: &'a Plan, script: Option<&'a Script>, trend_stats: &'a [&'a str]) -> Self {
        Self { plan, script, duration: Duration::ZERO, trend_stats, by_name: Map::new() }
    }

    /// Adds every metric that has samples, merged over all of its tags.
    fn add_recorded(&mut self, stats: &Stats<Histogram>) {
        let whole_test = [DatacenterMetrics { datacenter: "", stats, vus: 0 }];
        let plan = self.plan;
        for series in stats.series.chunk_by(|(a, _), (b, _)| a.metric == b.metric) {
            let Some((key, _)) = series.first() else { continue };
            // The suffix keeps a script's metric apart from a built-in metric of the same name.
            let name = key.metric.strip_suffix("{}").unwrap_or(&key.metric);
            if INTERNAL_SERIES.contains(&name) {
                continue;
            }

            let values = read_metric(&key.metric, &Filter::default(), plan.names(), &whole_test);
            if let Some(values) = values {
                self.by_name.insert(name.to_owned(), self.metric(&values, &key.unit));
            }
        }
    }

    /// Adds `vus` and `vus_max`, from the intervals in which any VU was active.
    fn add_vus(&mut self, result: &JobResult) {
        let active = || result.series.iter().map(|point| point.vus).filter(|vus| *vus > 0);
        let peak = active().max().unwrap_or(0);
        let last = active().next_back().unwrap_or(0);
        let min = active().min().unwrap_or(0);
        self.by_name.insert("vus".to_owned(), vu_gauge(last, min, peak));

        // Arrival rates may have needed more VUs than there were at first.
        let initial =
            self.by_name.get("vus_max").and_then(|metric| metric["values"]["min"].as_f64());
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
        let initial = initial.unwrap_or(0.0) as u32;
        let allocated = initial.max(peak);
        self.by_name.insert("vus_max".to_owned(), vu_gauge(allocated, initial, allocated));
    }

    /// Adds the traffic, which is shown even without samples, unless k6 would lack it.
    fn add_traffic(&mut self, summary: &Summary) {
        if !(has_k6_dialect(self.script) && summary.abort == Some(Abort::InitFailed)) {
            for name in ["data_received", "data_sent"] {
                self.ensure_shown(name, MetricKind::Counter, &Unit::BYTES);
            }
        }
    }

    /// Adds the metrics that the option `thresholds` lists, which are shown even without samples.
    fn add_listed(&mut self) {
        let ignores_thresholds =
            self.script.is_some_and(|script| script.settings.is_on("noThresholds"));
        if !(has_k6_dialect(self.script) && ignores_thresholds) {
            for watched in &self.plan.metrics {
                self.ensure_shown(&watched.name, watched.kind, &watched.unit);
            }
        }

        for threshold in &self.plan.thresholds {
            // Only thresholds in k6's syntax have the form `METRIC: CONDITION`.
            let Some((name, _)) = threshold.expression.rsplit_once(": ") else { continue };
            let kind = match threshold.aggregate {
                Aggregate::Share => MetricKind::Rate,
                Aggregate::Count | Aggregate::Rate => MetricKind::Counter,
                Aggregate::Last => MetricKind::Gauge,
                _ => MetricKind::Distribution,
            };
            self.ensure_shown(name, kind, &threshold.unit);
        }
    }

    /// Adds the outcome of each threshold to its metric.
    fn add_outcomes(&mut self, summary: &Summary) {
        let inconclusive_is_ok = inconclusive_is_ok(summary);
        for (threshold, outcome) in self.plan.thresholds.iter().zip(&summary.thresholds) {
            let Some((name, condition)) = threshold.expression.rsplit_once(": ") else { continue };
            let is_ok = outcome.passed || (outcome.not_judged.is_some() && inconclusive_is_ok);
            self.by_name[name]["thresholds"][condition] = json!({ "ok": is_ok });
        }
    }

    /// Adds a metric and its parent metric with empty values, unless they are there already.
    fn ensure_shown(&mut self, name: &str, kind: MetricKind, unit: &Unit) {
        for name in [name, without_tags(name)] {
            if !self.by_name.contains_key(name) {
                self.by_name.insert(name.to_owned(), self.metric(&Values::new(kind), unit));
            }
        }
    }

    /// Gives each metric its name in k6, and sets `contains` where the unit does not imply it.
    fn finish(self) -> Map<String, Value> {
        let mut metrics = Map::new();
        for (name, mut metric) in self.by_name {
            let parent = without_tags(&name);
            if self.script.is_some_and(|script| script.is_time_metric(parent)) {
                metric["contains"] = json!("time");
            } else if ["browser_data_received", "browser_data_sent"].contains(&parent) {
                metric["contains"] = json!("data");
            }
            metrics.insert(shown_name(&name, self.script), metric);
        }
        metrics
    }

    /// Writes one metric in k6's format.
    fn metric(&self, values: &Values<Histogram>, unit: &Unit) -> Value {
        let kind = match values {
            Values::Counter(_) => "counter",
            Values::Gauge(_) => "gauge",
            Values::Rate { .. } => "rate",
            Values::Distribution(_) => "trend",
        };
        let contains = if *unit == Unit::SECONDS {
            "time"
        } else if *unit == Unit::BYTES {
            "data"
        } else {
            "default"
        };
        json!({ "type": kind, "contains": contains, "values": self.statistics(values, unit) })
    }

    /// Returns the statistics that k6 shows for this kind of metric. They are 0 without samples.
    fn statistics(&self, values: &Values<Histogram>, unit: &Unit) -> Value {
        // Percentiles are interpolated as in k6. `Aggregate::Rate` is a count per second of
        // `duration`, and `Aggregate::Share` is the fraction `hits / total`.
        let get = |aggregate| values.aggregate_as_k6(aggregate, self.duration).unwrap_or(0.0);
        let scale = k6_scale(unit);

        match values {
            Values::Counter(_) => {
                json!({ "count": get(Aggregate::Count), "rate": get(Aggregate::Rate) })
            }
            Values::Gauge(_) => json!({
                "value": get(Aggregate::Last) * scale,
                "min": get(Aggregate::Min) * scale,
                "max": get(Aggregate::Max) * scale,
            }),
            Values::Rate { hits, total } => {
                json!({ "rate": get(Aggregate::Share), "passes": hits, "fails": total - hits })
            }
            Values::Distribution(_) => {
                let mut statistics = Map::new();
                for &name in self.trend_stats {
                    let Some(aggregate) = Aggregate::of_trend_stat(name) else { continue };
                    let scale = if aggregate == Aggregate::Count { 1.0 } else { scale };
                    statistics.insert(name.to_owned(), json!(get(aggregate) * scale));
                }
                Value::Object(statistics)
            }
        }
    }
}

/// Whether an inconclusive threshold, which k6 does not have, is reported as `ok`.
///
/// That is so if the command succeeds by k6's rules, or if the test stopped itself. k6 would then
/// lack the same load and evaluate the data it has, and the test fails either way.
fn inconclusive_is_ok(summary: &Summary) -> bool {
    let mut missing_load = summary.account.iter().flat_map(|account| &account.causes);
    let has_stopped_itself =
        summary.abort.is_some() || missing_load.any(|missing| missing.cause == LoadCause::Aborted);
    has_stopped_itself || summary.accepted_by().is_some()
}

fn vu_gauge(last: u32, min: u32, max: u32) -> Value {
    let values = json!({ "value": last, "min": min, "max": max });
    json!({ "type": "gauge", "contains": "default", "values": values })
}

fn has_k6_dialect(script: Option<&Script>) -> bool {
    script.is_some_and(|script| script.dialect() == Dialect::K6)
}

fn without_tags(metric: &str) -> &str {
    metric.split('{').next().unwrap_or(metric)
}

/// Returns the factor from our unit to that of k6, which shows times in milliseconds.
pub(super) fn k6_scale(unit: &Unit) -> f64 {
    if *unit == Unit::SECONDS { 1e3 } else { 1.0 }
}

/// k6 drops the spaces next to the braces of `metric{ tag:value }`.
pub(super) fn shown_name(name: &str, script: Option<&Script>) -> String {
    match name.strip_suffix('}').and_then(|name| name.split_once('{')) {
        Some((metric, tags)) if has_k6_dialect(script) => format!("{metric}{{{}}}", tags.trim()),
        _ => name.to_owned(),
    }
}

/// Merges the statistics of all intervals of the test.
pub(super) fn merged_stats(result: &JobResult) -> Stats<Histogram> {
    let mut stats = Stats::<Histogram>::default();
    for point in &result.series {
        stats.merge(&point.stats);
    }

    if !result.script_totals.is_empty() {
        stats.series.clear();
        stats.merge(&Stats { series: result.script_totals.clone(), ..Stats::default() });
    }
    stats
}
