//! k6's points for InfluxDB 1: a measurement for each metric, with the field `value`.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::{SampleBatch, SampleTags};
use hyperscale_plan::redact_credentials;
use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};
use url::{Position, Url};

use crate::delivery::send::Transport;
use crate::destinations::influxdb::{RESERVED, tag};
use crate::samples::lane::MESSAGE_BYTES;
use crate::samples::variables::Variables;
use crate::samples::{Encoder, Format, Place, Receiver, SampleOutput};

pub(super) const KIND: &str = "k6-influxdb";

const DEFAULT_ADDRESS: &str = "http://localhost:8086";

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
    pub(super) creation: String,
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

/// Translates `http://USER:PASSWORD@HOST:PORT/DATABASE?…`, or a database name, into variables.
fn read_argument(argument: &str, variables: &mut Variables) -> Result<(), String> {
    let has_host = argument.contains("://");
    if !has_host && argument.split('?').next().is_some_and(|name| name.contains(':')) {
        return Err(format!("expected a URL; write http://{}", redact_credentials(argument)));
    }
    let url = Transport::url(DEFAULT_ADDRESS)?.join(argument);
    let url = url.map_err(|error| format!("invalid URL: {error}"))?;
    let decoded = |text| percent_decode_str(text).decode_utf8_lossy();
    if has_host {
        let host = &url[Position::BeforeHost..Position::AfterPort];
        variables.set("K6_INFLUXDB_ADDR", &format!("{}://{host}", url.scheme()));
    }
    variables.set("K6_INFLUXDB_DB", &decoded(url.path().trim_start_matches('/')));
    variables.set("K6_INFLUXDB_USERNAME", &decoded(url.username()));
    variables.set("K6_INFLUXDB_PASSWORD", &decoded(url.password().unwrap_or_default()));
    let mut fields = Vec::new();
    for (name, value) in url.query_pairs() {
        match PARAMETERS.iter().find(|(known, _)| *known == name) {
            Some((_, variable)) => variables.set(variable, &value),
            None if name == "tagsAsFields" => fields.push(value),
            None => {
                let known = PARAMETERS.map(|(name, _)| name).join(", ");
                return Err(format!(
                    "unknown parameter `{name}`; expected one of: {known}, tagsAsFields"
                ));
            }
        }
    }
    variables.set("K6_INFLUXDB_TAGS_AS_FIELDS", &fields.join(","));
    Ok(())
}

fn fields(list: &str) -> Result<BTreeMap<String, FieldKind>, String> {
    let mut fields = BTreeMap::new();
    for field in list.split(',') {
        let (name, kind) = field.split_once(':').unwrap_or((field, "string"));
        let kind = serde_json::from_value(kind.into())
            .map_err(|error| format!("invalid type of the field `{name}`: {error}"))?;
        if name == "value" || fields.insert(name.to_owned(), kind).is_some() {
            return Err(format!("the field `{name}` would be written twice"));
        }
    }
    Ok(fields)
}

pub(super) fn read(argument: &str, variables: &mut Variables) -> Result<SampleOutput, String> {
    read_argument(argument, variables)?;
    variables.refuse("K6_INFLUXDB_PROXY", "name an address that needs no proxy")?;
    variables.warn_if_set("K6_INFLUXDB_PAYLOAD_SIZE", "it only applies to UDP");
    variables.warn_if_set("K6_INFLUXDB_CONCURRENT_WRITES", "one request is sent at a time");
    let address = variables.text("K6_INFLUXDB_ADDR").unwrap_or_else(|| DEFAULT_ADDRESS.to_owned());
    let base = Transport::url(&address)
        .map_err(|why| why.replace(&address, &redact_credentials(&address)))?;
    let at = |path: &str| -> Url {
        let mut url = base.clone();
        url.set_path(&format!("{}/{path}", base.path().trim_end_matches('/')));
        url
    };
    let (precision, unit_ns) = match variables.text("K6_INFLUXDB_PRECISION").as_deref() {
        None | Some("ns") => ("ns", 1),
        Some("us" | "µs" | "u") => ("u", 1_000),
        Some("ms") => ("ms", 1_000_000),
        Some("s") => ("s", 1_000_000_000),
        Some("m") => ("m", 60_000_000_000),
        Some("h") => ("h", 3_600_000_000_000),
        Some(other) => {
            return Err(format!("invalid precision `{other}`; expected ns, us, ms, s, m, or h"));
        }
    };
    let database = variables.text("K6_INFLUXDB_DB").unwrap_or_else(|| "k6".to_owned());
    let (mut write, mut creation) = (at("write"), at("query"));
    creation.query_pairs_mut().append_pair("q", &format!("CREATE DATABASE {}", quoted(&database)));
    write.query_pairs_mut().append_pair("db", &database).append_pair("precision", precision);
    for (name, variable) in
        [("rp", "K6_INFLUXDB_RETENTION"), ("consistency", "K6_INFLUXDB_CONSISTENCY")]
    {
        write.query_pairs_mut().extend_pairs(variables.text(variable).map(|value| (name, value)));
    }
    let is_insecure = variables.flag("K6_INFLUXDB_INSECURE")?;
    let mut receiver = Receiver { url: write.into(), is_insecure, ..Receiver::default() };
    receiver.header("content-type", "text/plain; charset=utf-8");
    if let Some(user) = variables.text("K6_INFLUXDB_USERNAME") {
        receiver.log_in(&user, &variables.text("K6_INFLUXDB_PASSWORD").unwrap_or_default());
    }
    variables.warn_if_set("K6_INFLUXDB_PASSWORD", "K6_INFLUXDB_USERNAME is not set");
    let fields =
        fields(variables.text("K6_INFLUXDB_TAGS_AS_FIELDS").as_deref().unwrap_or("vu,iter,url"))?;
    Ok(SampleOutput {
        interval: variables.interval("K6_INFLUXDB_PUSH_INTERVAL", Duration::from_secs(1))?,
        place: Place::Receiver(receiver.into()),
        format: Format::Influxdb(Settings { creation: creation.into(), unit_ns, fields }),
    })
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// A value that does not have the type of its field stays text.
fn field(kind: FieldKind, text: &str) -> String {
    let typed = match kind {
        FieldKind::String => None,
        FieldKind::Bool => match text.to_ascii_lowercase().as_str() {
            "1" | "t" | "true" => Some("true".to_owned()),
            "0" | "f" | "false" => Some("false".to_owned()),
            _ => None,
        },
        FieldKind::Float => {
            text.parse::<f64>().ok().filter(|it| it.is_finite()).map(|it| it.to_string())
        }
        FieldKind::Int => text.parse::<i64>().ok().map(|number| format!("{number}i")),
    };
    typed.unwrap_or_else(|| quoted(text))
}

pub(super) struct Influxdb {
    settings: Settings,
    text: String,
}

impl Influxdb {
    pub(super) const fn new(settings: Settings) -> Self {
        Self { settings, text: String::new() }
    }

    /// The tags and fields between a line's measurement and its value.
    fn middle(&self, set: &SampleTags) -> String {
        let (mut tags, mut fields) = (String::new(), String::new());
        for (name, value) in set.tags.iter().filter(|(name, _)| !name.is_empty()) {
            let key =
                format!("{}{}", if RESERVED.contains(&name) { "tag_" } else { "" }, tag(name));
            match self.settings.fields.get(name) {
                Some(kind) => fields.push_str(&format!("{key}={},", field(*kind, value))),
                None if value.is_empty() => {}
                None => tags.push_str(&format!(",{key}={}", tag(value))),
            }
        }
        format!("{tags} {fields}value=")
    }
}

impl Encoder for Influxdb {
    fn add(&mut self, batch: &SampleBatch) -> u64 {
        let names: Vec<String> = batch.metrics.iter().map(|metric| tag(&metric.name)).collect();
        let middles: Vec<String> = batch.tags.iter().map(|tags| self.middle(tags)).collect();
        for sample in &batch.values {
            let end = format!("{} {}\n", sample.value, sample.at_ns / self.settings.unit_ns.max(1));
            self.text.extend([names[sample.metric].as_str(), &middles[sample.tags], &end]);
        }
        0
    }

    fn is_full(&self) -> bool {
        self.text.len() >= MESSAGE_BYTES
    }

    fn take(&mut self, _: u64) -> Vec<Vec<u8>> {
        vec![std::mem::take(&mut self.text).into_bytes()]
    }
}
