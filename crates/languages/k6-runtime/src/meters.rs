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
    MetricKind, Recorder, SampleMetric, SampleUnit, SeriesIndex, SeriesKey, StepIndex,
    StepPartIndex, Unit, series_of_script,
};
use hyperscale_plan::limits::NAME_CHARS_MAX;
use hyperscale_plan::{Plan, Secrets, Tags};
use hyperscale_runtime_support::{K6_METRICS, K6Metric};

/// Maximum number of check names, group names, and errors that a core caches, each.
const CHECKS_MAX: usize = 1_000;
/// Longer names are truncated, because they are stored and sent with the metrics.
const NAME_BYTES_MAX: usize = 300;
/// Longer URLs are not cached.
const URL_BYTES_MAX: usize = 1 << 10;
/// Maximum number of URLs whose step part is cached.
const URLS_MAX: usize = 10_000;
/// Only gauges use the time of a value, so the clock is not read for others.
const ANY_TIME: Duration = Duration::ZERO;

/// The submetric that exists even without a threshold.
const EXPECTED: &str = "http_req_duration{expected_response:true}";

/// The metrics of scripts on one core.
#[derive(Debug)]
pub(crate) struct Meters {
    all: Vec<Meter>,
    /// The submetrics that the plan names.
    submetrics: Vec<Submetric>,
    /// By group and name.
    checks: BTreeMap<String, BTreeMap<String, SeriesIndex>>,
    /// Durations by group.
    groups: BTreeMap<String, SeriesIndex>,
    errors: BTreeMap<String, SeriesIndex>,
    /// Requests by their names or URLs, then by method.
    requests: BTreeMap<String, Vec<(String, StepPartIndex)>>,
    workflow: String,
    secrets: Secrets,
    /// The largest value of `vus_max`.
    vus_max: Cell<f64>,
}

/// The name of the parent metric, the tags that select values, and the name of the series.
type Submetric = (String, Vec<(String, String)>, String);

#[derive(Debug)]
struct Meter {
    name: String,
    kind: MetricKind,
    unit: SampleUnit,
    /// `None` for checks and groups, which have one series per name.
    series: Option<SeriesIndex>,
    submetrics: Vec<(Vec<(String, String)>, SeriesIndex)>,
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(NAME_BYTES_MAX)]
}

/// The path of a URL, with `*` for numbers and for IDs.
fn pattern(url: &str) -> String {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let path = rest.find('/').map_or("/", |at| &rest[at..]);
    let path = path.split(['?', '#']).next().unwrap_or("/");
    let is_id = |part: &&str| {
        let digits = part.chars().filter(char::is_ascii_digit).count();
        let is_hex = part.chars().all(|c| c.is_ascii_hexdigit() || c == '-');
        digits > 0 && (digits == part.len() || (is_hex && part.len() >= 8))
    };
    path.split('/').map(|part| if is_id(&part) { "*" } else { part }).collect::<Vec<_>>().join("/")
}

/// Parses `metric{tag:value,tag:value}`.
fn parse_submetric(name: &str) -> Option<Submetric> {
    let (metric, tags) = name.strip_suffix('}')?.split_once('{')?;
    let tags = tags.split(',').filter(|tag| !tag.trim().is_empty()).map(|tag| {
        let (name, value) = tag.split_once(':').unwrap_or((tag, ""));
        let clean = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
        (clean(name), clean(value))
    });
    Some((metric.to_owned(), tags.collect(), name.to_owned()))
}

impl Meters {
    pub(crate) fn new(
        plan: &Plan,
        workflow: &str,
        secrets: &Secrets,
        recorder: &mut Recorder,
    ) -> Self {
        let in_thresholds = plan.thresholds.iter().map(|threshold| threshold.metric.as_str());
        let in_metrics = plan.metrics.iter().map(|metric| metric.name.as_str());
        let named = in_thresholds.chain(in_metrics).chain([EXPECTED]);
        let mut submetrics: Vec<_> = named.filter_map(parse_submetric).collect();
        submetrics.sort();
        submetrics.dedup();
        let mut meters = Self {
            all: Vec::new(),
            submetrics,
            checks: BTreeMap::new(),
            groups: BTreeMap::new(),
            errors: BTreeMap::new(),
            requests: BTreeMap::new(),
            workflow: workflow.to_owned(),
            secrets: secrets.clone(),
            vus_max: Cell::new(0.0),
        };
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

    fn add(&mut self, name: &str, kind: MetricKind, unit: Unit, recorder: &mut Recorder) -> usize {
        let own = series_of_script(name);
        let has_own = ![K6Metric::Checks, K6Metric::GroupDuration]
            .iter()
            .any(|one| name == K6_METRICS[*one as usize].0);
        let series = has_own.then(|| self.series(recorder, own.clone(), kind, &unit));
        let submetrics =
            self.submetrics.iter().filter(|(metric, _, key)| metric == name && *key != own);
        let submetrics = submetrics
            .map(|(_, tags, key)| (tags.clone(), self.series(recorder, key.clone(), kind, &unit)))
            .collect();
        let unit = sample_unit(&unit);
        self.all.push(Meter { name: name.to_owned(), kind, unit, series, submetrics });
        self.all.len() - 1
    }

    /// Returns the index of a metric, and adds the metric if it is new.
    pub(crate) fn number(
        &mut self,
        name: &str,
        kind: MetricKind,
        is_time: bool,
        recorder: &mut Recorder,
    ) -> Result<usize, String> {
        match self.all.iter().position(|meter| meter.name == name) {
            Some(at) if self.all[at].kind == kind => Ok(at),
            Some(_) => Err(format!("metric '{name}' already exists, with another type")),
            None if self.all.len() >= hyperscale_plan::limits::METRICS_MAX + K6_METRICS.len() => {
                Err("the script has too many metrics".to_owned())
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

    pub(crate) fn sampled(&self, metric: usize) -> Option<SampleMetric<&str>> {
        let Meter { name, kind, unit, .. } = self.all.get(metric)?;
        Some(SampleMetric { name, kind: *kind, unit: *unit })
    }

    /// The VUs of the whole test; 0 until the first VU of this core has been loaded.
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
    pub(crate) const fn vus_max(&self) -> u64 {
        self.vus_max.get() as u64
    }

    /// Records a value in a metric, and in each submetric whose tags match.
    pub(crate) fn record(
        &self,
        recorder: &mut Recorder,
        (metric, value): (usize, f64),
        now: impl FnOnce() -> Duration,
        tag: impl Fn(&str, &str) -> bool,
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
            if tags.iter().all(|(name, value)| tag(name, value)) {
                recorder.record(*series, at, value);
            }
        }
    }

    /// The series that [`Self::record`] writes to.
    pub(crate) fn series_of(
        &self,
        metric: usize,
        tag: impl Fn(&str, &str) -> bool,
    ) -> impl Iterator<Item = SeriesIndex> {
        let meter = self.all.get(metric);
        let submetrics = meter.into_iter().flat_map(|meter| &meter.submetrics);
        let chosen = submetrics
            .filter(move |(tags, _)| tags.iter().all(|(name, value)| tag(name, value)))
            .map(|(_, series)| *series);
        meter.and_then(|meter| meter.series).into_iter().chain(chosen)
    }

    /// Truncates a name and masks its secrets.
    fn stored_name(&self, name: &str) -> String {
        self.secrets.mask_truncated(name.as_bytes(), NAME_BYTES_MAX)
    }

    /// Counts a check by its name.
    pub(crate) fn check(
        &mut self,
        recorder: &mut Recorder,
        (group, name): (&str, &str),
        passed: bool,
    ) {
        let known = self.checks.get(cut(group)).and_then(|checks| checks.get(cut(name))).copied();
        let series = known.unwrap_or_else(|| {
            let (metric, kind, unit) = &K6_METRICS[K6Metric::Checks as usize];
            let tags = [
                ("check", &self.stored_name(name)),
                ("group", &self.stored_name(group)),
                ("workflow", &self.workflow),
            ];
            let tags: Tags = tags.map(|(name, value)| (name, value.as_str())).into_iter().collect();
            let key = SeriesKey { metric: (*metric).to_owned(), tags, unit: unit.clone() };
            let series = recorder.series(key, *kind);
            if self.checks.values().map(BTreeMap::len).sum::<usize>() < CHECKS_MAX {
                let checks = self.checks.entry(cut(group).to_owned()).or_default();
                checks.insert(cut(name).to_owned(), series);
            }
            series
        });
        recorder.record(series, ANY_TIME, f64::from(u8::from(passed)));
    }

    /// Counts the duration of a group, in seconds.
    pub(crate) fn group(&mut self, recorder: &mut Recorder, group: &str, seconds: f64) {
        let series = self.groups.get(cut(group)).copied().unwrap_or_else(|| {
            let (metric, kind, unit) = &K6_METRICS[K6Metric::GroupDuration as usize];
            let tags = [("group", &self.stored_name(group)), ("workflow", &self.workflow)];
            let tags: Tags = tags.map(|(name, value)| (name, value.as_str())).into_iter().collect();
            let key = SeriesKey { metric: (*metric).to_owned(), tags, unit: unit.clone() };
            let series = recorder.series(key, *kind);
            if self.groups.len() < CHECKS_MAX {
                self.groups.insert(cut(group).to_owned(), series);
            }
            series
        });
        recorder.record(series, ANY_TIME, seconds);
    }

    /// The part of a step to which a request belongs: by its name, or else by its URL pattern.
    pub(crate) fn part(
        &mut self,
        recorder: &mut Recorder,
        step: StepIndex,
        (method, url, name): (&str, &str, Option<&str>),
    ) -> StepPartIndex {
        let known = self.requests.get(name.unwrap_or(url));
        let known = known.and_then(|all| all.iter().find(|(known, _)| known == method));
        if let Some((_, part)) = known {
            return *part;
        }
        let path = match name {
            Some(name) => self.secrets.mask_name(name),
            None => pattern(&self.secrets.mask(url)),
        };
        let label: String = format!("{method} {path}")
            .chars()
            .filter(|c| !c.is_control())
            .take(NAME_CHARS_MAX)
            .collect();
        let part = recorder.part(step, &label);
        if self.requests.len() < URLS_MAX && name.unwrap_or(url).len() <= URL_BYTES_MAX {
            let all = self.requests.entry(name.unwrap_or(url).to_owned()).or_default();
            all.push((method.to_owned(), part));
        }
        part
    }

    /// Counts an exception. Returns true if it is the first one of its kind.
    pub(crate) fn error(
        &mut self,
        recorder: &mut Recorder,
        metric: &str,
        text: &str,
        at: Duration,
    ) -> bool {
        let known = self.errors.get(cut(text)).copied();
        let series = known.unwrap_or_else(|| {
            let error = self.stored_name(text);
            let tags = [("error", error.as_str()), ("workflow", &self.workflow)];
            let tags = tags.into_iter().collect();
            let key = SeriesKey { metric: metric.to_owned(), tags, unit: Unit::NONE };
            let series = recorder.series(key, MetricKind::Counter);
            if self.errors.len() < CHECKS_MAX {
                self.errors.insert(cut(text).to_owned(), series);
            }
            series
        });
        recorder.record(series, at, 1.0);
        known.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_patterns_hide_ids_and_queries() {
        let rows = [
            ("http://h", "/"),
            ("http://h:8080/users/17/orders?page=3", "/users/*/orders"),
            ("http://h/3f2504e0-4f89-11d3-9a0c-0305e82c3301", "/*"),
            ("http://h/api/v2/feed", "/api/v2/feed"),
            ("http://h/", "/"),
        ];
        for (url, expected) in rows {
            assert_eq!(pattern(url), expected, "{url}");
        }
    }

    #[test]
    fn submetrics_are_parsed_with_their_tags() {
        let (metric, tags, key) = parse_submetric("http_reqs{status:200, name:\"a:b\"}").unwrap();
        let tag = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!((metric.as_str(), key.len()), ("http_reqs", 33));
        assert_eq!(tags, [tag("status", "200"), tag("name", "a:b")]);
        assert_eq!(parse_submetric("http_reqs"), None);
    }
}
