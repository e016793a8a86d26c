//! InfluxDB, and others that read its line protocol, such as Telegraf and VictoriaMetrics.
//!
//! This is the output to copy. Like every live output, it has three parts:
//!
//! 1. [`OUTPUT`], which is listed in [`ALL`](super::ALL).
//! 2. [`open`], which checks the destination and chooses a [`Transport`].
//! 3. A [`Format`], which turns the metrics of one second into bytes.
//!
//! The rest of the crate takes care of queuing, retries, redacting passwords, and reporting losses.
//!
//! Each point is one line, with a measurement, its tags, its fields, and a timestamp:
//!
//! ```text
//! hyperscale,test=shop,run=job_1,step=buy/pay,datacenter=fra requests=9i,failed=0i 1800000001000
//! ```
//!
//! InfluxDB overwrites a point that has the same measurement, tags, and timestamp. This format
//! therefore writes the `total` of each second, and it is safe to send a second again after a
//! retry, late data, or a gate failover. A backend that adds up values needs the `increase`
//! instead, as in [`lines`](super::lines).

use url::Url;

use crate::delivery::endpoint::{EndpointError, parse_http_url, take_parameter};
use crate::delivery::http::HttpEndpoint;
use crate::delivery::transport::Transport;
use crate::destinations::{OutputKind, OutputParts};
use crate::live::batch::{Batch, DatacenterStats, StepStats};
use crate::live::custom::{SeriesStats, Tags};
use crate::live::format::Format;
use crate::live::names::{NamingRules, dimensions, stable_hash};

pub(crate) const OUTPUT: OutputKind =
    OutputKind { name: "influxdb", open: |destination| Ok(open(destination)?) };

/// Names that no tag can have in version 1 or 2.
pub(crate) const RESERVED_TAGS: [&str; 5] = ["time", "_time", "_field", "_measurement", "_value"];
const TAG_NAMES: NamingRules = NamingRules::exact(escape_tag);

/// The latency fields of a step, each with its percentile.
const LATENCY_FIELDS: [(&str, f64); 4] =
    [("p50", 50.0), ("p95", 95.0), ("p99", 99.0), ("max", 100.0)];

#[derive(Debug, thiserror::Error)]
enum InfluxDbUrlError {
    #[error("`{destination}` has no path; write http://HOST:8086/write?db=NAME")]
    MissingPath { destination: String },
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
}

/// Accepts the URL of a write API, or the shorthand `http://HOST:8086/DATABASE`.
fn open(destination: &str) -> Result<OutputParts, InfluxDbUrlError> {
    let mut url = parse_http_url(destination)?;
    if url.path().trim_matches('/').is_empty() {
        return Err(InfluxDbUrlError::MissingPath { destination: destination.to_owned() });
    }

    expand_database_shorthand(&mut url);
    set_millisecond_precision(&mut url);

    let headers = [("content-type", "text/plain; charset=utf-8")];
    let endpoint = HttpEndpoint::for_destination(url, &headers)?;
    Ok(OutputParts { format: Box::new(InfluxDb), transport: Transport::Http(endpoint) })
}

/// Turns `/DATABASE`, the form that k6 uses, into `/write?db=DATABASE`.
fn expand_database_shorthand(url: &mut Url) {
    let path = url.path().trim_matches('/').to_owned();
    let is_api_path = path == "write" || path.contains('/');
    // The parameters `header.NAME` are meant for Hyperscale, which sends them as headers.
    let has_api_parameters = url.query_pairs().any(|(name, _)| !name.starts_with("header."));

    if !is_api_path && !has_api_parameters {
        url.set_path("/write");
        url.query_pairs_mut().append_pair("db", &path);
    }
}

/// Replaces the precision in the URL, because the timestamps are always in milliseconds.
fn set_millisecond_precision(url: &mut Url) {
    let given = take_parameter(url, "precision").unwrap_or_default();

    // The API of version 3 spells out its units.
    let is_version_3 = given.ends_with("second") || given == "auto";
    let precision = if is_version_3 { "millisecond" } else { "ms" };
    url.query_pairs_mut().append_pair("precision", precision);
}

struct InfluxDb;

impl Format for InfluxDb {
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        let mut writer = PointWriter { batch, text: String::new() };

        for stats in &batch.steps {
            writer.write_requests(stats);
            writer.write_checks(stats);
        }
        for load in &batch.loads {
            writer.write_load(load);
        }
        for metric in &batch.metrics {
            writer.write_custom_metric(metric);
        }

        vec![writer.text.into_bytes()]
    }

    /// Each line has its own timestamp, so one request can carry many seconds.
    fn can_join(&self) -> bool {
        true
    }
}

/// Collects the lines of one batch. In their fields, the suffix `i` marks an integer.
struct PointWriter<'a> {
    batch: &'a Batch,
    text: String,
}

impl PointWriter<'_> {
    fn write_requests(&mut self, stats: &StepStats) {
        let StepStats { step, datacenter, tags, total, .. } = stats;

        let mut fields =
            format!("requests={}i,failed={}i", total.requests, total.failed_requests());
        for (outcome, count) in &total.failed {
            fields.push_str(&format!(",failed_{outcome}={count}i"));
        }
        for (name, percent) in LATENCY_FIELDS {
            if let Some(latency_ms) = total.percentile_ms(percent) {
                fields.push_str(&format!(",{name}={latency_ms:.3}"));
            }
        }

        let built_in_tags = [("step", step.as_str()), ("datacenter", datacenter)];
        self.write_point("hyperscale", &built_in_tags, tags, &fields);
    }

    fn write_checks(&mut self, stats: &StepStats) {
        let StepStats { step, datacenter, tags, total, .. } = stats;

        for (check, counts) in &total.checks {
            let built_in_tags =
                [("step", step.as_str()), ("datacenter", datacenter), ("check", check)];
            let fields = format!("passed={}i,failed={}i", counts.passed, counts.failed);
            self.write_point("hyperscale_checks", &built_in_tags, tags, &fields);
        }
    }

    fn write_load(&mut self, load: &DatacenterStats) {
        let DatacenterStats { datacenter, vus, busy_share, lag_ms, sent, in_flight, .. } = load;

        let fields = format!(
            "vus={vus}i,busy={busy_share:.3},lag={lag_ms:.3},sent={sent}i,in_flight={in_flight}i"
        );
        self.write_point("hyperscale_load", &[("datacenter", datacenter)], &Tags::new(), &fields);
    }

    fn write_custom_metric(&mut self, metric: &SeriesStats) {
        let SeriesStats { name, tags, statistics, .. } = metric;

        let fields: Vec<String> = statistics
            .iter()
            .map(|statistic| format!("{}={}", statistic.name, statistic.value))
            .collect();
        self.write_point("hyperscale_metrics", &[("metric", name)], tags, &fields.join(","));
    }

    /// Writes one line. Every point is also tagged with the test, the run, and the test's labels.
    fn write_point(
        &mut self,
        measurement: &str,
        built_in_tags: &[(&str, &str)],
        user_tags: &Tags,
        fields: &str,
    ) {
        let run = &self.batch.run;
        let built_in = [&[("test", run.test.as_str()), ("run", &run.job)], built_in_tags].concat();
        // This escapes the names that users chose, and renames those that collide with others.
        let tags = dimensions(TAG_NAMES, &RESERVED_TAGS, &built_in, &run.labels, user_tags);

        self.text.push_str(measurement);
        for (name, value) in tags {
            // The line protocol does not allow a tag without a value.
            if !value.is_empty() {
                self.text.push_str(&format!(",{name}={}", escape_tag(&value)));
            }
        }
        self.text.push_str(&format!(" {fields} {}\n", self.batch.end_ms));
    }
}

/// Escapes the name or the value of a tag.
///
/// Control characters cannot be escaped, and neither can a backslash that precedes a delimiter or
/// ends the tag. They become `_`, and a hash of the original keeps different tags apart.
pub(crate) fn escape_tag(text: &str) -> String {
    const DELIMITERS: [char; 3] = [',', ' ', '='];

    let mut escaped = String::with_capacity(text.len());
    let mut is_lossy = false;
    let mut characters = text.chars().peekable();

    while let Some(character) = characters.next() {
        let would_escape_delimiter =
            character == '\\' && characters.peek().is_none_or(|next| DELIMITERS.contains(next));
        if character.is_control() || would_escape_delimiter {
            escaped.push('_');
            is_lossy = true;
        } else if DELIMITERS.contains(&character) {
            escaped.extend(['\\', character]);
        } else {
            escaped.push(character);
        }
    }

    if is_lossy { format!("{escaped}_{}", stable_hash(text)) } else { escaped }
}

#[cfg(test)]
mod tests;
