//! The metrics of scripts, under the names that k6 has for them.
//!
//! A metric is a series, and so is each submetric that a threshold names
//! (`http_req_duration{status:200}`). Thresholds are therefore exact, however many values a tag
//! has.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_engine::sample_unit;
use hyperscale_metrics::{
    MetricKind, Recorder, SampleMetric, SampleUnit, SeriesIndex, SeriesKey, Unit, series_of_script,
    successes_of_script_metric,
};
use hyperscale_plan::limits::METRICS_MAX;
use hyperscale_plan::{Plan, Secrets};
use hyperscale_runtime_support::{K6_METRICS, K6Metric};

use crate::error::HostCallError;
use crate::request_parts::RequestParts;

/// Maximum number of check names, group names, and errors that a core caches, each.
const CACHED_NAMES_MAX: usize = 1_000;
/// Longer names are truncated, because they are stored and sent with the metrics.
const NAME_BYTES_MAX: usize = 300;
/// Only gauges use the time of a value, so the clock is not read for others.
const ANY_TIME: Duration = Duration::ZERO;

const RESPONSE_TIMES: [&str; 2] = ["http_req_duration", "http_req_waiting"];
/// The submetric that exists even without a threshold.
const DEFAULT_SUBMETRIC: &str = "http_req_duration{expected_response:true}";

/// The metrics of scripts on one core.
#[derive(Debug)]
pub(crate) struct Meters {
    /// The index of a metric is its position here. Those of [`K6Metric`] come first, in its order.
    all: Vec<Meter>,
    /// The submetrics that the plan names.
    submetrics: Vec<Submetric>,
    /// By group and name.
    checks: BTreeMap<String, BTreeMap<String, SeriesIndex>>,
    /// Durations by group.
    groups: BTreeMap<String, SeriesIndex>,
    /// Counters of errors and warnings, by their text.
    messages: BTreeMap<String, SeriesIndex>,
    pub(crate) request_parts: RequestParts,
    workflow: String,
    secrets: Secrets,
    /// The largest value of `vus_max`.
    vus_max: Cell<f64>,
}

/// The values of a metric that have certain tags.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Submetric {
    parent: String,
    tags: Vec<(String, String)>,
    /// The whole selector, such as `http_reqs{status:200}`, which is the name of the series.
    name: String,
}

/// A metric with its series.
#[derive(Debug)]
struct Meter {
    name: String,
    kind: MetricKind,
    unit: SampleUnit,
    /// `None` for checks and groups, which have one series per name.
    series: Option<SeriesIndex>,
    /// The tags and the series of each submetric.
    submetrics: Vec<(Vec<(String, String)>, SeriesIndex)>,
}

fn cache_key(text: &str) -> &str {
    &text[..text.floor_char_boundary(NAME_BYTES_MAX)]
}

/// Parses `metric{tag:value,tag:value}`.
fn parse_submetric(name: &str) -> Option<Submetric> {
    let (metric, tags) = name.strip_suffix('}')?.split_once('{')?;
    let tags = tags.split(',').filter(|tag| !tag.trim().is_empty()).map(|tag| {
        let (name, value) = tag.split_once(':').unwrap_or((tag, ""));
        let clean = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
        (clean(name), clean(value))
    });
    Some(Submetric { parent: metric.to_owned(), tags: tags.collect(), name: name.to_owned() })
}

impl Meters {
    /// Creates k6's built-in metrics, with the submetrics that the plan needs.
    pub(crate) fn new(
        plan: &Plan,
        workflow: &str,
        secrets: &Secrets,
        recorder: &mut Recorder,
    ) -> Self {
        let in_thresholds = plan.thresholds.iter().map(|threshold| threshold.metric.as_str());
        // These include the entries of the option `thresholds` that have no conditions.
        let in_metrics = plan.metrics.iter().map(|metric| metric.name.as_str());
        // A threshold on a response time must also pass without the failed requests.
        let has_default_limits = !plan.policies.fails_only_by_thresholds;
        let of_successes: Vec<String> = in_thresholds
            .clone()
            .filter(|metric| {
                has_default_limits && RESPONSE_TIMES.iter().any(|name| metric.starts_with(name))
            })
            .filter_map(successes_of_script_metric)
            .collect();

        let named = in_thresholds.chain(in_metrics).chain(of_successes.iter().map(String::as_str));
        let named = named.chain([DEFAULT_SUBMETRIC]);
        let mut submetrics: Vec<_> = named.filter_map(parse_submetric).collect();
        submetrics.sort();
        submetrics.dedup();

        let mut meters = Self {
            all: Vec::new(),
            submetrics,
            checks: BTreeMap::new(),
            groups: BTreeMap::new(),
            messages: BTreeMap::new(),
            // HTTP requests use this to find the statistics of their name or URL.
            request_parts: RequestParts::new(secrets),
            workflow: workflow.to_owned(),
            secrets: secrets.clone(),
            vus_max: Cell::new(0.0),
        };
        // These come first and in order, so that `K6Metric as usize` is the index of each metric.
        for (name, kind, unit) in K6_METRICS {
            meters.add(name, *kind, unit.clone(), recorder);
        }
        meters
    }

    fn series(
        &self,
        recorder: &mut Recorder,
        metric: String,
        kind: MetricKind,
        unit: &Unit,
    ) -> SeriesIndex {
        let tags = [("workflow", self.workflow.as_str())].into_iter().collect();
        recorder.series(SeriesKey { metric, tags, unit: unit.clone() }, kind)
    }

    /// Adds a metric with its submetrics, and returns its index.
    fn add(&mut self, name: &str, kind: MetricKind, unit: Unit, recorder: &mut Recorder) -> usize {
        let series_name = series_of_script(name);
        let has_series_per_name = [K6Metric::Checks, K6Metric::GroupDuration]
            .iter()
            .any(|metric| name == metric.sampled().name);
        let series = if has_series_per_name {
            None
        } else {
            Some(self.series(recorder, series_name.clone(), kind, &unit))
        };

        let mut submetrics = Vec::new();
        for submetric in &self.submetrics {
            // The metric's own series can be named `name{}`, and must not count values twice.
            if submetric.parent == name && submetric.name != series_name {
                let series = self.series(recorder, submetric.name.clone(), kind, &unit);
                submetrics.push((submetric.tags.clone(), series));
            }
        }

        let unit = sample_unit(&unit);
        self.all.push(Meter { name: name.to_owned(), kind, unit, series, submetrics });
        self.all.len() - 1
    }

    /// Returns the index of a metric, and adds the metric if it is new.
    pub(crate) fn find_or_add(
        &mut self,
        name: &str,
        kind: MetricKind,
        is_time: bool,
        recorder: &mut Recorder,
    ) -> Result<usize, HostCallError> {
        match self.all.iter().position(|meter| meter.name == name) {
            Some(index) if self.all[index].kind == kind => Ok(index),
            Some(_) => Err(HostCallError::MetricTypeConflict { name: name.into() }),
            None if self.all.len() >= METRICS_MAX + K6_METRICS.len() => {
                Err(HostCallError::TooManyMetrics)
            }
            None => {
                let unit = if is_time { Unit::SECONDS } else { Unit::NONE };
                Ok(self.add(name, kind, unit, recorder))
            }
        }
    }

    /// Returns whether a metric has submetrics, so that tags matter.
    pub(crate) fn has_submetrics(&self, metric: usize) -> bool {
        self.all.get(metric).is_some_and(|meter| !meter.submetrics.is_empty())
    }

    /// Whether the values of a metric are times.
    pub(crate) fn is_time(&self, metric: usize) -> bool {
        self.all.get(metric).is_some_and(|meter| meter.unit == SampleUnit::Milliseconds)
    }

    /// Describes a metric for outputs of samples.
    pub(crate) fn sampled(&self, metric: usize) -> Option<SampleMetric<&str>> {
        let Meter { name, kind, unit, .. } = self.all.get(metric)?;
        Some(SampleMetric { name, kind: *kind, unit: *unit })
    }

    /// The VUs of the whole test; 0 until the first VU of this core has been loaded.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
    pub(crate) const fn vus_max(&self) -> u64 {
        self.vus_max.get() as u64
    }

    /// Records a value in a metric, and in each submetric whose tags match. `has_tag` gets the
    /// name and the value of a tag.
    pub(crate) fn record(
        &self,
        recorder: &mut Recorder,
        (metric, value): (usize, f64),
        now: impl FnOnce() -> Duration,
        has_tag: impl Fn(&str, &str) -> bool,
    ) {
        let Some(meter) = self.all.get(metric) else { return };
        let mut at = ANY_TIME;
        if meter.kind == MetricKind::Gauge {
            at = now();
            if metric == K6Metric::VusMax as usize {
                self.vus_max.set(self.vus_max.get().max(value));
            }
        }

        if let Some(series) = meter.series {
            recorder.record(series, at, value);
        }
        for (tags, series) in &meter.submetrics {
            if tags.iter().all(|(name, value)| has_tag(name, value)) {
                recorder.record(*series, at, value);
            }
        }
    }

    /// The series that [`Self::record`] writes to.
    pub(crate) fn series_of(
        &self,
        metric: usize,
        has_tag: impl Fn(&str, &str) -> bool,
    ) -> impl Iterator<Item = SeriesIndex> {
        let meter = self.all.get(metric);
        let submetrics = meter.into_iter().flat_map(|meter| &meter.submetrics);
        let chosen = submetrics
            .filter(move |(tags, _)| tags.iter().all(|(name, value)| has_tag(name, value)))
            .map(|(_, series)| *series);
        meter.and_then(|meter| meter.series).into_iter().chain(chosen)
    }

    /// Truncates a name and masks its secrets.
    fn stored_name(&self, name: &str) -> String {
        self.secrets.mask_truncated(name.as_bytes(), NAME_BYTES_MAX)
    }

    /// Creates a series whose tags hold names that the script has chosen.
    fn named_series(
        &self,
        recorder: &mut Recorder,
        (metric, kind, unit): &(&str, MetricKind, Unit),
        names: &[(&str, &str)],
    ) -> SeriesIndex {
        let stored: Vec<_> =
            names.iter().map(|(tag, name)| (*tag, self.stored_name(name))).collect();
        let tags = stored.iter().map(|(tag, name)| (*tag, name.as_str()));
        let tags = tags.chain([("workflow", self.workflow.as_str())]).collect();
        recorder.series(SeriesKey { metric: (*metric).to_owned(), tags, unit: unit.clone() }, *kind)
    }

    /// Counts a check by its name.
    pub(crate) fn record_check(
        &mut self,
        recorder: &mut Recorder,
        group: &str,
        name: &str,
        passed: bool,
    ) {
        let cached = self
            .checks
            .get(cache_key(group))
            .and_then(|checks| checks.get(cache_key(name)))
            .copied();
        let series = cached.unwrap_or_else(|| {
            let metric = &K6_METRICS[K6Metric::Checks as usize];
            let series = self.named_series(recorder, metric, &[("check", name), ("group", group)]);
            if self.checks.values().map(BTreeMap::len).sum::<usize>() < CACHED_NAMES_MAX {
                let checks = self.checks.entry(cache_key(group).to_owned()).or_default();
                checks.insert(cache_key(name).to_owned(), series);
            }
            series
        });

        recorder.record(series, ANY_TIME, f64::from(u8::from(passed)));
    }

    /// Records the duration of a group.
    pub(crate) fn record_group(&mut self, recorder: &mut Recorder, group: &str, seconds: f64) {
        let series = self.groups.get(cache_key(group)).copied().unwrap_or_else(|| {
            let metric = &K6_METRICS[K6Metric::GroupDuration as usize];
            let series = self.named_series(recorder, metric, &[("group", group)]);
            if self.groups.len() < CACHED_NAMES_MAX {
                self.groups.insert(cache_key(group).to_owned(), series);
            }
            series
        });

        recorder.record(series, ANY_TIME, seconds);
    }

    /// Counts an error or a warning. Returns true if it is the first one with this text.
    pub(crate) fn count_message(
        &mut self,
        recorder: &mut Recorder,
        metric: &str,
        text: &str,
        at: Duration,
    ) -> bool {
        let cached = self.messages.get(cache_key(text)).copied();
        let series = cached.unwrap_or_else(|| {
            let counter = (metric, MetricKind::Counter, Unit::NONE);
            let series = self.named_series(recorder, &counter, &[("error", text)]);
            if self.messages.len() < CACHED_NAMES_MAX {
                self.messages.insert(cache_key(text).to_owned(), series);
            }
            series
        });

        recorder.record(series, at, 1.0);
        cached.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn submetrics_are_parsed_with_their_tags() {
        let Submetric { parent: metric, tags, name: key } =
            parse_submetric("http_reqs{status:200, name:\"a:b\"}").unwrap();
        let tag = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!((metric.as_str(), key.len()), ("http_reqs", 33));
        assert_eq!(tags, [tag("status", "200"), tag("name", "a:b")]);
        assert_eq!(parse_submetric("http_reqs"), None);
    }
}
