//! The part of a compiled script that stays on the client during its test.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_script::{Bundle, Dialect, Level};
use serde_json::Value;

use crate::inspect::Inspection;
use crate::scenario::Scenario;
use crate::settings::{Notice, Settings};
use crate::table::{Values, is_true};

/// The default of `handleSummaryTimeout`.
pub(crate) const SUMMARY_TIMEOUT: Duration = Duration::from_secs(120);

/// What the option `httpDebug` shows of requests and responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpDebug {
    /// Request and status lines with headers.
    Heads,
    /// Bodies as well.
    Full,
}

/// The state of a compiled script that the end-of-test summary needs.
#[derive(Debug)]
pub struct Script {
    /// Settings that were given but are not applied.
    pub notices: Vec<Notice>,
    /// Settings from flags, variables, and the configuration file.
    pub settings: Settings,
    /// What `setup()` returned, for `handleSummary()`.
    pub setup_data: Option<Value>,
    pub(crate) bundle: Rc<Bundle>,
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) inspected: Inspection,
    pub(crate) has_summary: bool,
    /// How long `handleSummary()` can compute.
    pub(crate) summary_timeout: Duration,
    /// The options from all sources.
    pub(crate) options: Values,
    /// The scenarios, scaled to the execution segment if there is one.
    pub(crate) scenarios: Vec<Scenario>,
}

impl Script {
    /// Whether it has `handleSummary()`, which decides what is shown at the end.
    #[must_use]
    pub const fn has_summary(&self) -> bool {
        self.has_summary
    }

    /// Whether the script behaves as in k6, or has Hyperscale's defaults.
    #[must_use]
    pub fn dialect(&self) -> Dialect {
        self.bundle.dialect
    }

    /// What the functions of its `SharedArray`s have logged. Secrets are not masked.
    #[must_use]
    pub fn log_of_arrays(&self) -> &[(Level, String)] {
        &self.inspected.log_of_arrays
    }

    /// Whether the script declares that the values of this custom metric are times.
    pub(crate) fn is_time_metric(&self, name: &str) -> bool {
        self.inspected.metrics.iter().any(|metric| metric.is_time && metric.name == name)
    }

    /// Whether its summary may use a tag such as `group`.
    pub(crate) fn has_system_tag(&self, name: &str) -> bool {
        let tags = self.options.get("systemTags").and_then(Value::as_array);
        self.bundle.dialect == Dialect::Own
            || tags.is_none_or(|tags| tags.iter().any(|tag| tag == name))
    }

    /// What is logged of each request.
    #[must_use]
    pub fn http_debug(&self) -> Option<HttpDebug> {
        match self.options.get("httpDebug")?.as_str()? {
            "" => None,
            "full" => Some(HttpDebug::Full),
            _ => Some(HttpDebug::Heads),
        }
    }

    /// Whether TLS certificate verification is skipped.
    #[must_use]
    pub fn is_insecure(&self) -> bool {
        is_true(&self.options, "insecureSkipTLSVerify")
    }
}
