//! The settings of k6's output for Prometheus remote write.

mod series;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::destinations::prometheus::remote_write::HEADERS;
use crate::samples::backend::Backend;
use crate::samples::error::SettingsError;
pub(super) use crate::samples::prometheus::series::Prometheus;
use crate::samples::prometheus::series::parse_statistics;
use crate::samples::variables::Variables;
use crate::samples::{Destination, Format, SampleOutput};

pub(super) const KIND: &str = "k6-prometheus";

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// Statistics of trends, such as `p(99)`.
    statistics: Vec<String>,
    /// Whether trends are sent as native histograms instead of `statistics`.
    is_native: bool,
    /// Whether all series are marked as stale at the end of the test.
    marks_stale: bool,
    /// Labels of every series. A tag with the same name takes precedence.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    static_labels: BTreeMap<String, String>,
}

pub(super) fn read(
    argument: &str,
    variables: &mut Variables,
) -> Result<SampleOutput, SettingsError> {
    if !argument.is_empty() {
        let warning = "the argument has no effect, as in k6; set K6_PROMETHEUS_RW_SERVER_URL";
        variables.warn(warning.to_owned());
    }

    for name in [
        "K6_PROMETHEUS_RW_SIGV4_REGION",
        "K6_PROMETHEUS_RW_SIGV4_ACCESS_KEY",
        "K6_PROMETHEUS_RW_SIGV4_SECRET_KEY",
    ] {
        variables.reject_if_set(name, "send the samples through a proxy that signs requests")?;
    }

    let backend = read_backend(variables)?;
    let settings = read_settings(variables)?;
    Ok(SampleOutput {
        interval: variables.interval("K6_PROMETHEUS_RW_PUSH_INTERVAL", Duration::from_secs(5))?,
        destination: Destination::Backend(backend.into()),
        format: Format::Prometheus(settings),
    })
}

/// Reads the server's URL, headers, and TLS settings.
fn read_backend(variables: &mut Variables) -> Result<Backend, SettingsError> {
    let url = variables.text("K6_PROMETHEUS_RW_SERVER_URL");
    let mut backend = Backend {
        url: url.unwrap_or_else(|| "http://localhost:9090/api/v1/write".to_owned()),
        headers: variables.with_prefix("K6_PROMETHEUS_RW_HEADERS_"),
        is_insecure: variables.flag("K6_PROMETHEUS_RW_INSECURE_SKIP_TLS_VERIFY")?,
        ..Backend::default()
    };

    // A later header wins, so users cannot override those that the protocol requires.
    read_header_list(variables, &mut backend)?;
    read_authorization(variables, &mut backend);
    for (name, value) in HEADERS {
        backend.set_header(name, value);
    }

    backend.read_certificate(
        variables,
        "K6_PROMETHEUS_RW_CLIENT_CERTIFICATE",
        "K6_PROMETHEUS_RW_CLIENT_CERTIFICATE_KEY",
    )?;
    Ok(backend)
}

fn read_header_list(variables: &mut Variables, backend: &mut Backend) -> Result<(), SettingsError> {
    const VARIABLE: &str = "K6_PROMETHEUS_RW_HTTP_HEADERS";
    let Some(list) = variables.text(VARIABLE) else { return Ok(()) };

    for header in list.split(',') {
        let Some((name, value)) = header.split_once(':') else {
            return Err(SettingsError::malformed(VARIABLE, "NAME:VALUE,…"));
        };
        backend.set_header(name, value);
    }
    Ok(())
}

/// A user name takes precedence over a bearer token.
fn read_authorization(variables: &mut Variables, backend: &mut Backend) {
    if let Some(user) = variables.text("K6_PROMETHEUS_RW_USERNAME") {
        backend.set_basic_auth(
            &user,
            &variables.text("K6_PROMETHEUS_RW_PASSWORD").unwrap_or_default(),
        );
        variables.warn_if_set("K6_PROMETHEUS_RW_BEARER_TOKEN", "K6_PROMETHEUS_RW_USERNAME is set");
        return;
    }

    variables.warn_if_set("K6_PROMETHEUS_RW_PASSWORD", "K6_PROMETHEUS_RW_USERNAME is not set");
    if let Some(token) = variables.text("K6_PROMETHEUS_RW_BEARER_TOKEN") {
        backend.set_header("authorization", &format!("Bearer {token}"));
    }
}

fn read_settings(variables: &mut Variables) -> Result<Settings, SettingsError> {
    let is_native = variables.flag("K6_PROMETHEUS_RW_TREND_AS_NATIVE_HISTOGRAM")?;
    if is_native {
        variables.warn_if_set("K6_PROMETHEUS_RW_TREND_STATS", "trends are native histograms");
    }

    let statistics = variables.text("K6_PROMETHEUS_RW_TREND_STATS");
    let statistics = statistics.as_deref().unwrap_or("p(99)").split(',');
    let settings = Settings {
        statistics: statistics.map(|name| name.trim().to_owned()).collect(),
        is_native,
        marks_stale: variables.flag("K6_PROMETHEUS_RW_STALE_MARKERS")?,
        static_labels: read_static_labels(variables)?,
    };

    // Report an unknown statistic now, rather than when a worker starts the output.
    parse_statistics(&settings.statistics)?;
    Ok(settings)
}

fn read_static_labels(
    variables: &mut Variables,
) -> Result<BTreeMap<String, String>, SettingsError> {
    const VARIABLE: &str = "K6_PROMETHEUS_RW_LABELS";
    let list = variables.text(VARIABLE).unwrap_or_default();

    let mut labels = BTreeMap::new();
    for pair in list.split_terminator(',') {
        let Some((name, value)) = pair.split_once('=') else {
            return Err(SettingsError::malformed(VARIABLE, "NAME=VALUE,…"));
        };

        let name = name.trim();
        if name.is_empty() || name == "__name__" || value.is_empty() {
            variables.warn(format!("{VARIABLE}: `{pair}` has no effect"));
        } else {
            labels.insert(name.to_owned(), value.to_owned());
        }
    }
    Ok(labels)
}
