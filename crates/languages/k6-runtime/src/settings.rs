//! The options that a script exports, as far as they matter on a worker.

use std::time::Duration;

use hyperscale_script::{BodyAs, HttpOptions, Limits};
use serde::Deserialize;

/// The script options that this runtime applies.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Settings {
    pub(crate) max_redirects: Option<u32>,
    pub(crate) user_agent: Option<String>,
    pub(crate) batch: Option<usize>,
    pub(crate) batch_per_host: Option<usize>,
    discard_response_bodies: Option<bool>,
    pub(crate) no_connection_reuse: Option<bool>,
    pub(crate) throw: Option<bool>,
    /// Maximum requests per second of the whole test.
    pub(crate) rps: Option<f64>,
    /// Milliseconds.
    pub(crate) min_iteration_duration: Option<f64>,
    /// Milliseconds.
    pub(crate) setup_timeout: Option<f64>,
    /// Milliseconds.
    pub(crate) teardown_timeout: Option<f64>,
    pub(crate) system_tags: Option<Vec<String>>,
    pub(crate) scenarios: serde_json::Value,
    ext: Extensions,
}

impl Settings {
    /// Returns whether a system tag is enabled.
    pub(crate) fn has_tag(&self, name: &str) -> bool {
        match &self.system_tags {
            Some(tags) => tags.iter().any(|tag| tag == name),
            None => name != "ip",
        }
    }

    /// The type in which the script receives a response body. A request's own option comes first.
    #[inline]
    pub(crate) fn body_type(&self, params: &HttpOptions) -> BodyAs {
        match params.body_as {
            Some(body_type) => body_type,
            None if self.discard_response_bodies == Some(true) => BodyAs::Nothing,
            None => BodyAs::Text,
        }
    }

    pub(crate) fn isolates_vus(&self) -> bool {
        self.ext.hyperscale.isolate == Some(true)
    }

    /// The limits on the memory and the computing time of each VU.
    pub(crate) fn limits(&self) -> Limits {
        let options = &self.ext.hyperscale;
        let defaults = Limits::default();
        let stretch = options.stretch.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
        Limits {
            memory: options
                .memory
                .map_or(defaults.memory, |mib| mib.min(Limits::MEMORY_MAX >> 20) << 20),
            stretch: stretch.unwrap_or(defaults.stretch),
        }
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Extensions {
    hyperscale: Own,
}

/// The options under `ext.hyperscale`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Own {
    /// Gives each VU a realm of its own.
    isolate: Option<bool>,
    /// MiB for the values of a VU.
    memory: Option<usize>,
    /// Seconds that a script may compute without a pause.
    stretch: Option<f64>,
}
