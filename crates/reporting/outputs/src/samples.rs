//! Outputs of individual samples, in k6's formats or as one line per request.
//!
//! A [`SampleOutput`] is parsed where the command runs, with its `K6_…` variables, and can be sent
//! to workers. The `writer` gives each output a bounded queue and a thread, on which its `pipeline`
//! runs. Every sample that the writer accepts is either delivered or counted as a `loss`.

mod backend;
mod csv;
mod encoder;
pub(crate) mod error;
mod file;
mod influxdb;
mod json;
pub(crate) mod loss;
mod opentelemetry;
mod pipeline;
mod prometheus;
mod requests;
mod totals;
pub(crate) mod variables;
pub(crate) mod writer;

use std::path::{Path, PathBuf};
use std::time::Duration;

use hyperscale_plan::redact_credentials;
use serde::{Deserialize, Serialize};
use url::{Host, Url};

use crate::delivery::response::ResponseRules;
use crate::samples::backend::{Backend, Protocol};
use crate::samples::encoder::Encoder;
use crate::samples::error::SettingsError;
use crate::samples::file::is_gzip;
use crate::samples::variables::Variables;

struct SampleKind {
    name: &'static str,
    /// The prefix of the output's environment variables, if it has any.
    prefix: Option<&'static str>,
    /// Reads the output's argument and its variables.
    read: fn(&str, &mut Variables) -> Result<SampleOutput, SettingsError>,
}

const KINDS: [SampleKind; 6] = [
    SampleKind { name: json::KIND, prefix: None, read: json::read },
    SampleKind { name: csv::KIND, prefix: Some("K6_CSV_"), read: csv::read },
    SampleKind { name: influxdb::KIND, prefix: Some("K6_INFLUXDB_"), read: influxdb::read },
    SampleKind {
        name: prometheus::KIND,
        prefix: Some("K6_PROMETHEUS_RW_"),
        read: prometheus::read,
    },
    SampleKind { name: opentelemetry::KIND, prefix: Some("K6_OTEL_"), read: opentelemetry::read },
    SampleKind { name: requests::KIND, prefix: None, read: requests::read },
];

impl SampleKind {
    fn parse(
        &self,
        argument: &str,
        variables: &mut Variables,
    ) -> Result<SampleOutput, SettingsError> {
        let output = (self.read)(argument, variables)?;

        if let Some(prefix) = self.prefix {
            variables.warn_of_unread(prefix);
        }
        if let Destination::Backend(backend) = &output.destination {
            backend.validate(output.format.protocol())?;
        }
        Ok(output)
    }
}

/// A sample output with all its settings, including credentials.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SampleOutput {
    /// Time between two messages.
    interval: Duration,
    #[serde(rename = "place")]
    destination: Destination,
    format: Format,
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Destination {
    /// `-` is the standard output.
    File(PathBuf),
    #[serde(rename = "receiver")]
    Backend(Box<Backend>),
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Format {
    Json,
    Csv(csv::TimeFormat),
    Influxdb(influxdb::Settings),
    Prometheus(prometheus::Settings),
    Opentelemetry(opentelemetry::Settings),
    Requests,
}

impl std::fmt::Debug for SampleOutput {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name())
    }
}

impl SampleOutput {
    /// The names of all kinds.
    pub fn kinds() -> impl Iterator<Item = &'static str> {
        KINDS.iter().map(|kind| kind.name)
    }

    /// Parses `KIND=ARGUMENT`; `None` for an unknown kind. Settings without effect become warnings
    /// of `variables`.
    ///
    /// # Errors
    ///
    /// If a setting is invalid or unsupported.
    pub fn parse(
        kind: &str,
        argument: &str,
        variables: &mut Variables,
    ) -> Option<Result<Self, SettingsError>> {
        let known = KINDS.iter().find(|known| known.name == kind)?;
        Some(known.parse(argument, variables))
    }

    /// The kind of output, as in `--out`.
    #[must_use]
    pub const fn kind(&self) -> &'static str {
        match self.format {
            Format::Json => json::KIND,
            Format::Csv(_) => csv::KIND,
            Format::Influxdb(_) => influxdb::KIND,
            Format::Prometheus(_) => prometheus::KIND,
            Format::Opentelemetry(_) => opentelemetry::KIND,
            Format::Requests => requests::KIND,
        }
    }

    /// `KIND=DESTINATION`, without credentials.
    #[must_use]
    pub fn name(&self) -> String {
        match &self.destination {
            Destination::File(path) => format!("{}={}", self.kind(), path.display()),
            Destination::Backend(backend) => {
                format!("{}={}", self.kind(), redact_credentials(&backend.url))
            }
        }
    }

    /// The output's file, if it writes one; `-` is the standard output.
    #[must_use]
    pub fn file(&self) -> Option<&Path> {
        match &self.destination {
            Destination::File(path) => Some(path),
            Destination::Backend(_) => None,
        }
    }

    /// The file extension that a worker uses for this output, such as `json.gz`.
    #[must_use]
    pub fn extension(&self) -> Option<String> {
        let gzip = if is_gzip(self.file()?) { ".gz" } else { "" };
        let csv = if self.format == Format::Requests { ".csv" } else { "" };
        Some(format!("{}{csv}{gzip}", self.kind().trim_start_matches("k6-")))
    }

    /// The same output with another file, if it writes one.
    #[must_use]
    pub fn with_file(mut self, file: PathBuf) -> Self {
        if let Destination::File(path) = &mut self.destination {
            *path = file;
        }
        self
    }

    /// Whether the backend is on the machine that sends.
    #[must_use]
    pub fn is_loopback(&self) -> bool {
        let Destination::Backend(backend) = &self.destination else { return false };
        Url::parse(&backend.url).is_ok_and(|url| match url.host() {
            Some(Host::Domain(name)) => name == "localhost",
            Some(Host::Ipv4(address)) => address.is_loopback(),
            Some(Host::Ipv6(address)) => address.is_loopback(),
            None => false,
        })
    }
}

impl Destination {
    /// A file as k6 names it: an empty name is the standard output, too.
    fn file(name: &str) -> Self {
        Self::File(if name.is_empty() { "-" } else { name }.into())
    }
}

impl Format {
    /// How the messages are sent if they go to a backend.
    const fn protocol(&self) -> Protocol {
        match self {
            Self::Opentelemetry(settings) if settings.is_grpc => Protocol::Grpc,
            Self::Opentelemetry(_) => Protocol::Http(ResponseRules::OtlpProtobuf),
            Self::Json
            | Self::Csv(_)
            | Self::Requests
            | Self::Influxdb(_)
            | Self::Prometheus(_) => Protocol::Http(ResponseRules::Generic),
        }
    }

    fn encoder(&self) -> Result<Box<dyn Encoder>, SettingsError> {
        Ok(match self {
            Self::Json => Box::<json::Json>::default(),
            Self::Csv(time_format) => Box::new(csv::Csv::new(*time_format)),
            Self::Influxdb(settings) => Box::new(influxdb::Influxdb::new(settings.clone())),
            Self::Prometheus(settings) => Box::new(prometheus::Prometheus::new(settings)?),
            Self::Opentelemetry(settings) => Box::new(opentelemetry::Otlp::new(settings.clone())),
            Self::Requests => Box::new(requests::RequestLog::with_header()),
        })
    }
}

#[cfg(test)]
mod tests;
