//! Responses about drafts, which are tests in the form of text.

use std::collections::BTreeMap;

use hyperscale_model::JobId;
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
    /// Content of the test file. A credential is replaced by a blank, as in `StoredTest`.
    pub text: String,
    /// The last run of a recent test, whose overrides `/jobs/{job}/test` has; null for templates.
    pub job: Option<JobId>,
}

/// The test of a run, in the fields of a draft that repeats it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct StoredTest {
    /// Content of the test file. Here and in `sets`, a credential is replaced by a blank such as
    /// `__MASKED_PASSWORD_1__`. A draft is invalid until a variable of that name has a value.
    pub text: String,
    /// The overrides of the run, including its seed.
    pub sets: Vec<String>,
    /// The thresholds that were added.
    pub thresholds: Vec<String>,
    /// The workflows that were selected.
    pub workflows: Vec<String>,
    /// The public variables that the test has read.
    pub variables: BTreeMap<String, String>,
    /// The names of its other variables. Their values were not stored, and must be entered again.
    pub private_variables: Vec<String>,
    /// Sentences that say why the draft does not repeat the run exactly.
    pub missing: Vec<String>,
}

/// The result of validating a test file.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Checked {
    /// Errors and warnings.
    pub problems: Vec<Mistake>,
    /// Names of the environment variables that it declares.
    pub variables: Vec<String>,
    /// The HTTP servers that it names, such as `https://shop.test`.
    pub targets: Vec<String>,
    /// True if it may reach further servers, through a script, a computed URL, or another protocol.
    pub has_other_targets: bool,
    /// The planned load; null if the file has errors.
    pub plan: Option<ChartPlan>,
    /// Planned requests.
    pub requests: u64,
    /// The number of requests does not depend on the target.
    pub is_exact: bool,
    /// The latency that the estimates assume, in milliseconds.
    #[serde(default)]
    pub assumed_latency_ms: u64,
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
