//! The environment variables that a test asks for, as far as its compiler can tell.

use std::collections::BTreeSet;

/// k6, Locust, Python, and their libraries read the variables that begin with one of these.
const RUNTIME_PREFIXES: [&str; 12] = [
    "K6_",
    "XK6_",
    "OTEL_",
    "LOCUST_",
    "PYTHON",
    "GEVENT_",
    "PIP_",
    "UV_",
    "SSL",
    "REQUESTS_",
    "CURL_",
    "TZ",
];

/// The variables that a test asks for, even if they are not set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct VariableUse {
    /// The names that are written in the test.
    pub names: BTreeSet<String>,
    /// Which other variables it may read.
    pub others: OtherVariables,
}

/// The variables that a test may read without naming them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OtherVariables {
    /// It reads only those that it declares.
    #[default]
    None,
    /// The settings of its runtime, such as `K6_VUS`.
    OfRuntime,
    /// Its code computes names, or uses libraries that may read any variable.
    Any,
}

impl VariableUse {
    /// Whether a variable can have an effect on the test.
    #[must_use]
    pub fn may_read(&self, name: &str) -> bool {
        self.names.contains(name)
            || match self.others {
                OtherVariables::None => false,
                OtherVariables::OfRuntime => {
                    RUNTIME_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                        || name.to_ascii_uppercase().ends_with("_PROXY")
                }
                OtherVariables::Any => true,
            }
    }
}
