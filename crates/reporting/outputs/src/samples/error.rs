//! The errors of configuring and starting sample outputs.

use std::io;
use std::path::PathBuf;

use hyperscale_net::TlsConfigError;
use hyperscale_plan::units::UnitError;

use crate::delivery::endpoint::EndpointError;

/// The argument or a variable of an output is invalid. Quoted URLs contain no credentials.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum SettingsError {
    // Environment variables of any output.
    #[error("{variable}: expected {expected}, found `{found}`")]
    UnknownChoice { variable: String, expected: &'static str, found: String },
    /// The value is not quoted, because it may be secret.
    #[error("{variable}: expected {syntax}")]
    Malformed { variable: String, syntax: &'static str },
    #[error("{variable} is not supported; {advice}")]
    Unsupported { variable: &'static str, advice: &'static str },
    #[error("{variable}: expected a time above zero")]
    ZeroInterval { variable: &'static str },
    #[error("{variable}: {source}")]
    InvalidInterval { variable: &'static str, source: UnitError },
    #[error("{variable}: cannot read {path}: {source}")]
    UnreadableFile { variable: &'static str, path: String, source: io::Error },

    // The connection to a backend.
    #[error(transparent)]
    Endpoint(EndpointError),
    #[error("header `{name}`: {source}")]
    InvalidHeader { name: String, source: hyper::http::Error },
    #[error("set both {certificate_variable} and {key_variable}, or neither")]
    IncompleteCertificate { certificate_variable: &'static str, key_variable: &'static str },
    #[error(transparent)]
    Tls(#[from] TlsConfigError),

    // `k6-csv` and `requests`.
    #[error("invalid setting `{0}`; expected fileName=…, saveInterval=…, or timeFormat=…")]
    InvalidCsvSetting(String),
    #[error("invalid time format: {0}")]
    InvalidTimeFormat(#[source] serde_json::Error),
    #[error("the path is missing; write requests=requests.csv")]
    MissingRequestLogPath,

    // `k6-influxdb`.
    #[error("expected a URL; write http://{address}")]
    MissingScheme { address: String },
    #[error("invalid URL: {0}")]
    InvalidUrl(#[source] url::ParseError),
    #[error("unknown parameter `{name}`; expected one of: {}", known.join(", "))]
    UnknownParameter { name: String, known: Vec<&'static str> },
    #[error("invalid type of the field `{name}`: {source}")]
    InvalidFieldType { name: String, source: serde_json::Error },
    #[error("the field `{0}` would be written twice")]
    DuplicateField(String),
    #[error("invalid precision `{0}`; expected ns, us, ms, s, m, or h")]
    InvalidPrecision(String),

    // `k6-prometheus`.
    #[error(
        "K6_PROMETHEUS_RW_TREND_STATS: unknown statistic `{0}`; expected count, sum, min, max, \
         avg, med, or p(NUMBER)"
    )]
    UnknownStatistic(String),
}

impl SettingsError {
    pub(super) fn unknown_choice(variable: &str, expected: &'static str, found: &str) -> Self {
        Self::UnknownChoice { variable: variable.to_owned(), expected, found: found.to_owned() }
    }

    pub(super) fn malformed(variable: &str, syntax: &'static str) -> Self {
        Self::Malformed { variable: variable.to_owned(), syntax }
    }
}

impl From<EndpointError> for SettingsError {
    fn from(error: EndpointError) -> Self {
        Self::Endpoint(error.redacted())
    }
}

/// The sample outputs of a test cannot start. `kind` names an output as in `--out`.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
pub enum StartError {
    #[error("{kind}: cannot create {path}: {source}")]
    CreateFile { kind: &'static str, path: PathBuf, source: io::Error },
    #[error("{kind}: {source}")]
    Settings { kind: &'static str, source: SettingsError },
    #[error("cannot start a thread for samples: {0}")]
    Thread(#[source] io::Error),
}
