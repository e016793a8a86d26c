//! k6's end-of-test summary, from the merged metrics of all workers.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use hyperscale_charset::hex;
use hyperscale_metrics::{
    Aggregate, BuiltIn, DatacenterMetrics, Filter, Histogram, LoadCause, MetricKind,
    SCRIPT_WARNINGS, Stats, Unit, Values, read_metric,
};
use hyperscale_model::{Abort, calendar};
use hyperscale_results::JobResult;
use hyperscale_script::{Bundle, Dialect, Module, ModuleKind};
use serde_json::{Map, Value, json};

use crate::compile::{SUMMARY_TIMEOUT, Script};
use crate::describe::TREND_STATS;
use crate::inspect::{Inspection, ScriptIo, call};

/// Internal series that are not k6 metrics.
const OWN: &[&str] = &["script_errors", "test_failed", SCRIPT_WARNINGS];
/// How the summary is shown.
#[derive(Debug, Clone, Default)]
pub struct SummaryOptions {
    /// Include the timings of request phases.
    pub is_full: bool,
    /// Use ANSI colors.
    pub has_colors: bool,
}

/// The errors and failures that a script reported during its test.
#[derive(Debug, Default)]
pub struct ScriptFailures {
    /// Exception messages with their counts.
    pub errors: Vec<(String, u64)>,
    /// Why the script marked the test as failed.
    pub fails: Vec<String>,
}

/// The argument of `handleSummary()`.
pub(crate) fn data(result: &JobResult, script: Option<&Script>) -> Value {
    let none = Map::new();
    let options = script.map_or(&none, |script| &script.options);
    let is_on = |key: &str| script.is_some_and(|script| script.settings.is_on(key));
    let is_k6 = script.is_some_and(|script| script.bundle.dialect == Dialect::K6);
    let has_tag = |name: &str| script.is_none_or(|script| script.has_system_tag(name));
    let figures = merged(result);
    let over = Duration::from_millis(result.summary.duration_ms);
    let stats: Vec<String> = match options.get("summaryTrendStats").and_then(Value::as_array) {
        Some(stats) => stats.iter().filter_map(|stat| Some(stat.as_str()?.to_owned())).collect(),
        None => TREND_STATS.iter().map(|stat| (*stat).to_owned()).collect(),
    };
    let mut metrics = Map::new();
    let scopes = [DatacenterMetrics { datacenter: "", stats: &figures, vus: 0 }];
    let plan = &result.plan;
    for of_metric in figures.series.chunk_by(|(a, _), (b, _)| a.metric == b.metric) {
        let Some((key, _)) = of_metric.first() else { continue };
        let name = key.metric.strip_suffix("{}").unwrap_or(&key.metric);
        let is_own = OWN.contains(&name);
        let Some(values) = read_metric(&key.metric, &Filter::default(), plan.names(), &scopes)
        else {
            continue;
        };
        if !is_own {
            metrics.insert(name.to_owned(), metric(&values, &key.unit, over, &stats));
        }
    }
    let vus = || result.series.iter().map(|point| point.vus);
    let active = || vus().filter(|vus| *vus > 0);
    let gauge = |last: u32, min: u32, max: u32| {
        let values = json!({ "value": last, "min": min, "max": max });
        json!({ "type": "gauge", "contains": "default", "values": values })
    };
    let most = active().max().unwrap_or(0);
    let last = active().next_back().unwrap_or(0);
    metrics.insert("vus".to_owned(), gauge(last, active().min().unwrap_or(0), most));
    // Arrival rates may have needed more VUs than there were at first.
    let first = metrics.get("vus_max").and_then(|metric| metric["values"]["min"].as_f64());
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
    let first = first.unwrap_or(0.0) as u32;
    metrics.insert("vus_max".to_owned(), gauge(first.max(most), first, first.max(most)));
    // Every metric that the options name is shown, along with its parent metric.
    let show = |metrics: &mut Map<String, Value>, name: &str, kind: MetricKind, unit: &Unit| {
        for name in [name, name.split('{').next().unwrap_or(name)] {
            let none = || metric(&Values::new(kind), unit, over, &stats);
            metrics.entry(name).or_insert_with(none);
        }
    };
    let has_init_failed = result.summary.abort == Some(Abort::InitFailed);
    if !(is_k6 && has_init_failed) {
        for name in ["data_received", "data_sent"] {
            show(&mut metrics, name, MetricKind::Counter, &Unit::BYTES);
        }
    }
    for watched in plan.metrics.iter().filter(|_| !(is_k6 && is_on("noThresholds"))) {
        show(&mut metrics, &watched.name, watched.kind, &watched.unit);
    }
    // If the test stopped itself, k6 would lack the same load and evaluate the data it has. The
    // test fails either way.
    let mut missing = result.summary.account.iter().flat_map(|account| &account.causes);
    let has_stopped_itself =
        result.summary.abort.is_some() || missing.any(|it| it.cause == LoadCause::Aborted);
    for (threshold, view) in plan.thresholds.iter().zip(&result.summary.thresholds) {
        let Some((name, condition)) = threshold.expression.rsplit_once(": ") else { continue };
        let kind = match threshold.aggregate {
            Aggregate::Share => MetricKind::Rate,
            Aggregate::Count | Aggregate::Rate => MetricKind::Counter,
            Aggregate::Last => MetricKind::Gauge,
            _ => MetricKind::Distribution,
        };
        show(&mut metrics, name, kind, &threshold.unit);
        let is_as_in_k6 = view.not_judged.is_some()
            && (has_stopped_itself || result.summary.accepted_by().is_some());
        metrics[name]["thresholds"][condition] = json!({ "ok": view.passed || is_as_in_k6 });
    }
    for (name, metric) in &mut metrics {
        let base = name.split('{').next().unwrap_or(name);
        if script.is_some_and(|script| script.times.contains(base)) {
            metric["contains"] = json!("time");
        } else if ["browser_data_received", "browser_data_sent"].contains(&base) {
            metric["contains"] = json!("data");
        }
    }
    let renamed = |(name, metric): (String, Value)| (shown_name(&name, script), metric);
    let metrics: Map<String, Value> = metrics.into_iter().map(renamed).collect();
    json!({
        "root_group": root_group(&figures, has_tag("group"), has_tag("check")),
        "options": {
            "summaryTrendStats": stats,
            "summaryTimeUnit": options.get("summaryTimeUnit").cloned().unwrap_or(json!("")),
            "noColor": is_on("noColor"),
        },
        "state": { "isStdOutTTY": false, "isStdErrTTY": false, "testRunDurationMs": result.summary.duration_ms },
        "metrics": metrics,
    })
}

/// k6 drops the spaces next to the braces of `metric{ tag:value }`.
fn shown_name(name: &str, script: Option<&Script>) -> String {
    match name.strip_suffix('}').and_then(|name| name.split_once('{')) {
        Some((metric, tags))
            if script.is_some_and(|script| script.bundle.dialect == Dialect::K6) =>
        {
            format!("{metric}{{{}}}", tags.trim())
        }
        _ => name.to_owned(),
    }
}

fn merged(result: &JobResult) -> Stats<Histogram> {
    let mut figures = Stats::<Histogram>::default();
    result.series.iter().for_each(|point| figures.merge(&point.stats));
    figures
}

fn metric(values: &Values<Histogram>, unit: &Unit, over: Duration, stats: &[String]) -> Value {
    let is_time = *unit == Unit::SECONDS;
    let contains = match unit {
        _ if is_time => "time",
        unit if *unit == Unit::BYTES => "data",
        _ => "default",
    };
    let get = |aggregate| values.aggregate_as_k6(aggregate, over).unwrap_or(0.0);
    let scale = if is_time { 1e3 } else { 1.0 };
    let (kind, values) = match values {
        Values::Counter(_) => {
            ("counter", json!({ "count": get(Aggregate::Count), "rate": get(Aggregate::Rate) }))
        }
        Values::Gauge(_) => (
            "gauge",
            json!({
                "value": get(Aggregate::Last) * scale,
                "min": get(Aggregate::Min) * scale,
                "max": get(Aggregate::Max) * scale,
            }),
        ),
        Values::Rate { hits, total } => (
            "rate",
            json!({ "rate": get(Aggregate::Share), "passes": hits, "fails": total - hits }),
        ),
        Values::Distribution(_) => {
            let value = |stat: &String| {
                let aggregate = Aggregate::of_trend_stat(stat)?;
                let scale = if aggregate == Aggregate::Count { 1.0 } else { scale };
                Some((stat.clone(), json!(get(aggregate) * scale)))
            };
            ("trend", Value::Object(stats.iter().filter_map(value).collect()))
        }
    };
    json!({ "type": kind, "contains": contains, "values": values })
}

/// Groups with their checks, as a tree.
#[derive(Default)]
struct Group {
    groups: Vec<(String, Group)>,
    checks: BTreeMap<String, (u64, u64)>,
}

fn root_group(figures: &Stats<Histogram>, has_groups: bool, has_checks: bool) -> Value {
    let mut root = Group::default();
    let checks = BuiltIn::Checks.definition().name;
    let is_of_group = |metric: &str| {
        has_groups && ((has_checks && metric == checks) || metric == "group_duration")
    };
    for (key, values) in figures.series.iter().filter(|(key, _)| is_of_group(&key.metric)) {
        let mut group = &mut root;
        for name in key.tags.get("group").unwrap_or_default().split("::").filter(|n| !n.is_empty())
        {
            let at = group.groups.iter().position(|(known, _)| known == name);
            let at = at.unwrap_or_else(|| {
                group.groups.push((name.to_owned(), Group::default()));
                group.groups.len() - 1
            });
            group = &mut group.groups[at].1;
        }
        let Values::Rate { hits, total } = values else { continue };
        let check = group.checks.entry(key.tags.get("check").unwrap_or("others").to_owned());
        let counts = check.or_default();
        *counts = (counts.0 + hits, counts.1 + total - hits);
    }
    root.to_json("", "")
}

impl Group {
    fn to_json(&self, name: &str, path: &str) -> Value {
        let groups: Vec<Value> = self
            .groups
            .iter()
            .map(|(name, group)| group.to_json(name, &format!("{path}::{name}")))
            .collect();
        let checks = self.checks.iter().map(|(name, (passes, fails))| {
            let path = format!("{path}::{name}");
            json!({ "name": name, "path": path, "id": id(&path), "passes": passes, "fails": fails })
        });
        json!({ "name": name, "path": path, "id": id(path), "groups": groups, "checks": checks.collect::<Vec<_>>() })
    }
}

/// As in k6, the ID of a group or check is the MD5 hash of its path.
fn id(path: &str) -> String {
    use md5::Digest as _;
    hex::encode(&md5::Md5::digest(path))
}

/// k6's end-of-test summary as text.
///
/// # Errors
///
/// If the script engine does not start.
pub fn text_summary(
    result: &JobResult,
    script: Option<&Script>,
    options: &SummaryOptions,
) -> Result<String, String> {
    let code = "((open, require) => (function (exports, module) { \
                exports.show = ({ data, options }) => require('jslib/k6-summary').endOfTestSummary(data, options) }))";
    let module = Module {
        kind: ModuleKind::Cjs,
        code: code.to_owned(),
        imports: BTreeMap::new(),
        places: Vec::new(),
    };
    let modules = [("summary".to_owned(), module)].into();
    let bundle = Bundle { entry: "summary".to_owned(), modules, ..Bundle::default() };
    let mut data = data(result, script);
    for (threshold, view) in result.plan.thresholds.iter().zip(&result.summary.thresholds) {
        let Some((name, condition)) = threshold.expression.rsplit_once(": ") else { continue };
        let scale = if threshold.unit == Unit::SECONDS { 1e3 } else { 1.0 };
        let value = view.value.map(|value| value * scale);
        let shown = &mut data["metrics"][shown_name(name, script)]["thresholds"][condition];
        shown["value"] = json!(value);
        if shown["ok"] == false || result.summary.accepted_by().is_some() {
            shown["doubt"] = json!(view.not_judged);
        }
    }
    let argument = json!({
        "data": data,
        "options": { "enableColors": options.has_colors, "isFull": options.is_full },
    });
    let text = call(
        &Rc::new(bundle),
        &Inspection::default(),
        &BTreeMap::new(),
        ("show", SUMMARY_TIMEOUT),
        &argument,
        None,
    )?;
    serde_json::from_str(&text.unwrap_or_default()).map_err(|error| error.to_string())
}

/// The content of `--summary-export`: values without the `values` wrapper, and thresholds that are
/// `true` if they failed.
///
/// # Errors
///
/// If it cannot be written as JSON.
pub fn export(result: &JobResult, script: &Script) -> Result<String, String> {
    let mut data = data(result, Some(script));
    if let Some(summary) = machine_readable(&data, script) {
        return serde_json::to_string_pretty(&summary).map_err(|error| error.to_string());
    }
    let metrics = data["metrics"].as_object().into_iter().flatten().map(|(name, metric)| {
        let mut flat = metric["values"].as_object().cloned().unwrap_or_default();
        if metric["type"] == "rate" {
            let rate = flat.remove("rate");
            flat.extend(rate.map(|rate| ("value".to_owned(), rate)));
        }
        flat.values_mut().for_each(without_fraction);
        let thresholds = metric["thresholds"].as_object().into_iter().flatten();
        let thresholds: Map<String, Value> =
            thresholds.map(|(text, ok)| (text.clone(), json!(ok["ok"] == json!(false)))).collect();
        if !thresholds.is_empty() {
            flat.insert("thresholds".to_owned(), Value::Object(thresholds));
        }
        (name.clone(), Value::Object(flat))
    });
    let metrics: Map<String, Value> = metrics.collect();
    let mut exported =
        json!({ "root_group": by_name(data["root_group"].take()), "metrics": metrics });
    // Setup data often contains tokens, which `hyperscale run` never writes.
    if let Some(setup_data) =
        script.setup_data.as_ref().filter(|_| script.bundle.dialect == Dialect::K6)
    {
        exported["setup_data"] = setup_data.clone();
    }
    serde_json::to_string_pretty(&exported).map_err(|error| error.to_string())
}

/// The summary in the newer format, if that is selected.
fn machine_readable(data: &Value, script: &Script) -> Option<Value> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let at = calendar::format(i64::try_from(now.as_millis()).unwrap_or(i64::MAX), "%FT%TZ");
    (script.settings.is_on("newMachineReadableSummary"))
        .then(|| crate::machine_readable::summary(data, &script.bundle.entry, &at))
}

/// Writes `5.0` as `5`: programs read counts into integers, and compare them as text.
fn without_fraction(value: &mut Value) {
    let whole = value.as_f64().and_then(|number| number.to_string().parse::<i64>().ok());
    if let Some(whole) = whole {
        *value = json!(whole);
    }
}

/// Groups and checks as objects by name.
fn by_name(mut group: Value) -> Value {
    for key in ["groups", "checks"] {
        let Some(Value::Array(list)) = group.get_mut(key).map(Value::take) else { continue };
        let named = list.into_iter().map(|one| {
            let name = one["name"].as_str().unwrap_or_default().to_owned();
            (name, if key == "groups" { by_name(one) } else { one })
        });
        group[key] = Value::Object(named.collect());
    }
    group
}

/// A path, `stdout` or `stderr`, and the content for it.
type SummaryFile = (String, Vec<u8>);

/// Calls `handleSummary()` and returns the files to write; `None` if the script has no such
/// function, or it returns nothing.
///
/// # Errors
///
/// If `handleSummary()` throws, or returns something else.
pub fn handle_summary(
    script: &Script,
    result: &JobResult,
    outside: Rc<dyn ScriptIo>,
) -> Result<Option<Vec<SummaryFile>>, String> {
    if !script.has_summary {
        return Ok(None);
    }
    let mut data = data(result, Some(script));
    if let Some(summary) = machine_readable(&data, script) {
        data = summary;
    } else if let Some(setup_data) = &script.setup_data {
        data["setup_data"] = setup_data.clone();
    }
    let Script { bundle, inspected, variables, .. } = script;
    let text = call(
        bundle,
        inspected,
        variables,
        ("handleSummary", script.summary_timeout),
        &data,
        Some(outside),
    )?;
    let Some(text) = text else { return Ok(None) };
    let found: Map<String, Value> = serde_json::from_str(&text)
        .map_err(|_other| "it must return an object with texts by file".to_owned())?;
    // The script engine's `results.js` encodes bytes as a list with one base64 string.
    let bytes = |value: Value| match value {
        Value::Array(list) => {
            BASE64_STANDARD.decode(list.first().and_then(Value::as_str).unwrap_or_default())
        }
        Value::String(text) => Ok(text.into_bytes()),
        other => Ok(other.to_string().into_bytes()),
    };
    let files = found.into_iter().map(|(name, value)| Ok((name, bytes(value)?)));
    files
        .collect::<Result<_, _>>()
        .map(Some)
        .map_err(|error: base64::DecodeError| error.to_string())
}

impl ScriptFailures {
    /// Extracts them from a job's result.
    #[must_use]
    pub fn of(result: &JobResult) -> Self {
        let figures = merged(result);
        let counted = |metric: &str| {
            let series = figures.series.iter().filter(|(key, _)| key.metric == metric);
            let mut all: BTreeMap<String, u64> = BTreeMap::new();
            for (key, values) in series {
                let count =
                    values.aggregate(Aggregate::Count, Duration::from_secs(1)).unwrap_or(0.0);
                #[expect(
                    clippy::cast_possible_truncation,
                    clippy::cast_sign_loss,
                    reason = "a count"
                )]
                let count = count as u64;
                *all.entry(key.tags.get("error").unwrap_or("others").to_owned()).or_default() +=
                    count;
            }
            all
        };
        let errors = counted(OWN[0]).into_iter().collect();
        let fails = counted(OWN[1]).into_keys().collect();
        Self { errors, fails }
    }
}

#[cfg(test)]
mod tests;
