//! Responses about drafts, which are tests in the form of text.

use hyperscale_results::ChartPlan;
use serde::{Deserialize, Serialize};

/// A template or a recent test, as a starting point for a draft.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct KnownTest {
    /// Name of the template or the test.
    pub name: String,
    /// Description of a template; null for recent tests.
    pub about: Option<String>,
    /// Content of the test file.
    pub text: String,
}

/// The result of validating a test file.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Checked {
    /// Errors and warnings.
    pub problems: Vec<Mistake>,
    /// Names of the environment variables that it declares.
    pub variables: Vec<String>,
    /// The planned load; null if the file has errors.
    pub plan: Option<ChartPlan>,
    /// Planned requests.
    pub requests: u64,
    /// The number of requests does not depend on the target.
    pub is_exact: bool,
    /// The datacenters that the test would use.
    pub datacenters: Vec<Needed>,
}

/// An error or a warning in a test file.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Mistake {
    /// The message.
    pub text: String,
    /// Hints on how to fix it.
    pub notes: Vec<String>,
    /// True if the test cannot run.
    pub is_error: bool,
    /// Line, from 1; null if the message has no location.
    pub line: Option<u32>,
    /// Column in characters, from 1.
    pub column: u32,
    /// Number of characters.
    pub width: u32,
    /// Suggested replacement for the marked text.
    pub fix: Option<String>,
}

/// The share of a test in one datacenter.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Needed {
    /// Name of the datacenter.
    pub name: String,
    /// Share of the load, from 0 to 1.
    pub share: f64,
    /// Estimated number of cores that the test needs.
    pub cores: u32,
    /// Free cores.
    pub free_cores: u32,
}
