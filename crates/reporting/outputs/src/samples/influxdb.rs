//! k6's points for InfluxDB 1: a measurement for each metric, with the field `value`.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{SampleBatch, SampleTags};
use hyperscale_plan::redact_credentials;
use serde::{Deserialize, Serialize};
use url::{Position, Url};

use crate::delivery::endpoint::{parse_http_url, percent_decode};
use crate::destinations::influxdb::{RESERVED_TAGS, escape_tag};
use crate::samples::backend::Backend;
use crate::samples::encoder::{Encoder, MESSAGE_BYTES};
use crate::samples::error::SettingsError;
use crate::samples::variables::{Variables, parse_bool};
use crate::samples::{Destination, Format, SampleOutput};

pub(super) const KIND: &str = "k6-influxdb";

const DEFAULT_ADDRESS: &str = "http://localhost:8086";
/// These tags have many values, each of which would otherwise create a series.
const DEFAULT_TAGS_AS_FIELDS: &str = "vu,iter,url";
/// Size up to which a backlog is merged. By default, InfluxDB accepts bodies of up to 25 MB.
const BACKLOG_BYTES_MAX: usize = 8 << 20;

/// Parameters of the argument, with their variables.
const PARAMETERS: [(&str, &str); 7] = [
    ("insecure", "K6_INFLUXDB_INSECURE"),
    ("payload_size", "K6_INFLUXDB_PAYLOAD_SIZE"),
    ("precision", "K6_INFLUXDB_PRECISION"),
    ("retention", "K6_INFLUXDB_RETENTION"),
    ("consistency", "K6_INFLUXDB_CONSISTENCY"),
    ("pushInterval", "K6_INFLUXDB_PUSH_INTERVAL"),
    ("concurrentWrites", "K6_INFLUXDB_CONCURRENT_WRITES"),
];

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// The URL of the query that creates the database.
    #[serde(rename = "creation")]
    pub(super) create_database_url: String,
    /// Timestamp precision in nanoseconds.
    unit_ns: u64,
    /// Tags that are written as fields.
    fields: BTreeMap<String, FieldKind>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FieldKind {
    String,
    Bool,
    Float,
    Int,
}

/// Reads k6's settings for this output. The argument takes precedence over the variables.
/// `argument` is the text after `=` in the output option. `variables` has the environment
/// variables: reading one removes it, and warnings for the user are collected there too.
pub(super) fn read(
    argument: &str,
    variables: &mut Variables,
) -> Result<SampleOutput, SettingsError> {
    apply_argument(argument, variables)?;
    variables.reject_if_set("K6_INFLUXDB_PROXY", "name an address that needs no proxy")?;
    // A variable that stays unread gets only a generic warning, so these two get their reasons.
    variables.warn_if_set("K6_INFLUXDB_PAYLOAD_SIZE", "it only applies to UDP");
    variables.warn_if_set("K6_INFLUXDB_CONCURRENT_WRITES", "one request is sent at a time");

    let address = variables.text("K6_INFLUXDB_ADDR");
    let base_url = parse_http_url(address.as_deref().unwrap_or(DEFAULT_ADDRESS))?;
    let precision = read_precision(variables)?;
    let database = variables.text("K6_INFLUXDB_DB").unwrap_or_else(|| "k6".to_owned());

    let write_url =
        api_url(&base_url, "write", &[("db", &database), ("precision", precision.name)]);
    let backend = read_backend(write_url, variables)?;

    // Nothing is sent here. The output's thread tries this query before its first write.
    let create_database = format!("CREATE DATABASE {}", quoted(&database));
    let settings = Settings {
        create_database_url: api_url(&base_url, "query", &[("q", &create_database)]).into(),
        unit_ns: precision.unit_ns,
        fields: read_tags_as_fields(variables)?,
    };

    Ok(SampleOutput {
        interval: variables.interval("K6_INFLUXDB_PUSH_INTERVAL", Duration::from_secs(1))?,
        destination: Destination::Backend(backend.into()),
        format: Format::Influxdb(settings),
    })
}

/// Translates `http://USER:PASSWORD@HOST:PORT/DATABASE?…`, or a database name, into variables.
fn apply_argument(argument: &str, variables: &mut Variables) -> Result<(), SettingsError> {
    let has_host = argument.contains("://");
    // A colon suggests `HOST:PORT` rather than the name of a database.
    if !has_host && argument.split('?').next().is_some_and(|name| name.contains(':')) {
        return Err(SettingsError::MissingScheme { address: redact_credentials(argument) });
    }

    // A database name is parsed as a relative URL.
    let url = parse_http_url(DEFAULT_ADDRESS)?.join(argument).map_err(SettingsError::InvalidUrl)?;
    if has_host {
        let host = &url[Position::BeforeHost..Position::AfterPort];
        variables.set("K6_INFLUXDB_ADDR", &format!("{}://{host}", url.scheme()));
    }
    variables.set("K6_INFLUXDB_DB", &percent_decode(url.path().trim_start_matches('/')));
    variables.set("K6_INFLUXDB_USERNAME", &percent_decode(url.username()));
    variables.set("K6_INFLUXDB_PASSWORD", &percent_decode(url.password().unwrap_or_default()));

    apply_parameters(&url, variables)
}

fn apply_parameters(url: &Url, variables: &mut Variables) -> Result<(), SettingsError> {
    // Unlike the other parameters, `tagsAsFields` can be repeated.
    let mut fields = Vec::new();
    for (name, value) in url.query_pairs() {
        match PARAMETERS.iter().find(|(known, _)| *known == name) {
            Some((_, variable)) => variables.set(variable, &value),
            None if name == "tagsAsFields" => fields.push(value),
            None => {
                let mut known = PARAMETERS.map(|(name, _)| name).to_vec();
                known.push("tagsAsFields");
                return Err(SettingsError::UnknownParameter { name: name.into_owned(), known });
            }
        }
    }

    variables.set("K6_INFLUXDB_TAGS_AS_FIELDS", &fields.join(","));
    Ok(())
}

/// The unit of timestamps.
struct Precision {
    /// The value of InfluxDB's parameter `precision`.
    name: &'static str,
    unit_ns: u64,
}

fn read_precision(variables: &mut Variables) -> Result<Precision, SettingsError> {
    let (name, unit_ns) = match variables.text("K6_INFLUXDB_PRECISION").as_deref() {
        None | Some("ns") => ("ns", 1),
        Some("us" | "µs" | "u") => ("u", 1_000),
        Some("ms") => ("ms", 1_000_000),
        Some("s") => ("s", 1_000_000_000),
        Some("m") => ("m", 60_000_000_000),
        Some("h") => ("h", 3_600_000_000_000),
        Some(other) => return Err(SettingsError::InvalidPrecision(other.to_owned())),
    };
    Ok(Precision { name, unit_ns })
}

fn api_url(base_url: &Url, endpoint: &str, parameters: &[(&str, &str)]) -> Url {
    let mut url = base_url.clone();
    url.set_path(&format!("{}/{endpoint}", base_url.path().trim_end_matches('/')));
    url.query_pairs_mut().extend_pairs(parameters);
    url
}

/// Reads the optional parameters of writes, and the credentials.
fn read_backend(mut write_url: Url, variables: &mut Variables) -> Result<Backend, SettingsError> {
    if let Some(retention_policy) = variables.text("K6_INFLUXDB_RETENTION") {
        write_url.query_pairs_mut().append_pair("rp", &retention_policy);
    }
    if let Some(consistency) = variables.text("K6_INFLUXDB_CONSISTENCY") {
        write_url.query_pairs_mut().append_pair("consistency", &consistency);
    }

    let is_insecure = variables.flag("K6_INFLUXDB_INSECURE")?;
    let mut backend = Backend { url: write_url.into(), is_insecure, ..Backend::default() };
    backend.set_header("content-type", "text/plain; charset=utf-8");

    if let Some(user) = variables.text("K6_INFLUXDB_USERNAME") {
        backend.set_basic_auth(&user, &variables.text("K6_INFLUXDB_PASSWORD").unwrap_or_default());
    } else {
        variables.warn_if_set("K6_INFLUXDB_PASSWORD", "K6_INFLUXDB_USERNAME is not set");
    }
    Ok(backend)
}

/// Reads a list of the form `NAME[:TYPE],…`.
fn read_tags_as_fields(
    variables: &mut Variables,
) -> Result<BTreeMap<String, FieldKind>, SettingsError> {
    let list = variables.text("K6_INFLUXDB_TAGS_AS_FIELDS");

    let mut fields = BTreeMap::new();
    for field in list.as_deref().unwrap_or(DEFAULT_TAGS_AS_FIELDS).split(',') {
        let (name, kind) = field.split_once(':').unwrap_or((field, "string"));
        let kind = serde_json::from_value(kind.into())
            .map_err(|source| SettingsError::InvalidFieldType { name: name.to_owned(), source })?;

        // Every point already has the field `value`.
        if name == "value" || fields.insert(name.to_owned(), kind).is_some() {
            return Err(SettingsError::DuplicateField(name.to_owned()));
        }
    }
    Ok(fields)
}

pub(super) struct Influxdb {
    settings: Settings,
    text: String,
    /// This limit shrinks when the backend refuses a message as too large.
    bytes_max: usize,
}

impl Influxdb {
    pub(super) const fn new(settings: Settings) -> Self {
        Self { settings, text: String::new(), bytes_max: BACKLOG_BYTES_MAX }
    }

    /// Returns the part of a line between its measurement and the sample's value.
    fn tags_and_fields(&self, set: &SampleTags) -> String {
        let mut tags = String::new();
        let mut fields = String::new();

        for (name, value) in set.tags.iter().filter(|(name, _)| !name.is_empty()) {
            let prefix = if RESERVED_TAGS.contains(&name) { "tag_" } else { "" };
            let key = format!("{prefix}{}", escape_tag(name));
            match self.settings.fields.get(name) {
                Some(kind) => fields.push_str(&format!("{key}={},", field_value(*kind, value))),
                // The line protocol does not allow a tag without a value.
                None if value.is_empty() => {}
                None => tags.push_str(&format!(",{key}={}", escape_tag(value))),
            }
        }
        format!("{tags} {fields}value=")
    }
}

impl Encoder for Influxdb {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        // Many samples share their metric or their tags, so each is formatted once.
        let names: Vec<_> = batch.metrics.iter().map(|metric| escape_tag(&metric.name)).collect();
        let tags: Vec<_> = batch.tags.iter().map(|tags| self.tags_and_fields(tags)).collect();

        for sample in &batch.values {
            let timestamp = sample.at_ns / self.settings.unit_ns.max(1);
            let end = format!("{} {timestamp}\n", sample.value);
            self.text.extend([names[sample.metric].as_str(), &tags[sample.tags], &end]);
        }
        0
    }

    fn is_full(&self) -> bool {
        self.text.len() >= MESSAGE_BYTES.min(self.bytes_max)
    }

    fn has_room_for_backlog(&self) -> bool {
        self.text.len() < self.bytes_max
    }

    fn split_message(&mut self, message: &[u8]) -> Option<[Vec<u8>; 2]> {
        let middle = message.len() / 2;
        let inner_ends = point_ends(message).into_iter().filter(|end| *end < message.len());
        let (first, second) = message.split_at(inner_ends.min_by_key(|end| end.abs_diff(middle))?);

        self.bytes_max = self.bytes_max.min(middle);
        Some([first.to_vec(), second.to_vec()])
    }

    fn take(&mut self, _: u64) -> Vec<Vec<u8>> {
        vec![std::mem::take(&mut self.text).into_bytes()]
    }
}

/// Returns the offset after each point. A line break within a string field does not end a point.
fn point_ends(message: &[u8]) -> Vec<usize> {
    let mut ends = Vec::new();
    // Quotes have no special meaning in the tags, which end at the first unescaped space.
    let mut is_past_tags = false;
    let mut is_in_string = false;
    let mut is_escaped = false;

    for (offset, byte) in message.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b' ' => is_past_tags = true,
            b'"' if is_past_tags => is_in_string = !is_in_string,
            b'\n' if !is_in_string => {
                ends.push(offset + 1);
                is_past_tags = false;
            }
            _ => {}
        }
    }
    ends
}

/// Converts the value of a tag to the type of its field. If that fails, it stays a string.
fn field_value(kind: FieldKind, text: &str) -> String {
    let typed = match kind {
        FieldKind::String => None,
        FieldKind::Bool => parse_bool(text).map(|value| value.to_string()),
        FieldKind::Float => match text.parse::<f64>() {
            Ok(number) if number.is_finite() => Some(number.to_string()),
            _ => None,
        },
        FieldKind::Int => text.parse::<i64>().ok().map(|number| format!("{number}i")),
    };
    typed.unwrap_or_else(|| quoted(text))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_split_only_between_points() {
        let settings =
            Settings { create_database_url: String::new(), unit_ns: 1, fields: BTreeMap::new() };
        let mut encoder = Influxdb::new(settings);
        let points = ["a,tag=x\\ \" url=\"a\\\"\nb\",value=1 1\n", "b value=2 2\n"];

        let parts = encoder.split_message(points.concat().as_bytes());

        assert_eq!(parts, Some(points.map(|point| point.as_bytes().to_vec())));
        assert_eq!(encoder.split_message(points[0].as_bytes()), None);
    }
}
