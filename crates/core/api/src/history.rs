//! Pages of the history of finished runs.

use std::collections::BTreeMap;

use hyperscale_model::{ClientId, JobId, WallTime};
use hyperscale_results::RunOutcome;
use serde::{Deserialize, Serialize};

/// Filter and paging for the list of runs.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Query {
    /// Only runs of the test with this name.
    pub test: Option<String>,
    /// Only runs with this outcome.
    pub outcome: Option<RunOutcome>,
    /// Only runs with all of these words in their name, client, ID, labels, or datacenters.
    pub find: Option<String>,
    /// Only runs older than this one, which is the last of the previous page.
    pub before: Option<JobId>,
    /// Maximum number of runs; 50 if absent.
    pub limit: Option<usize>,
}

/// A page of the list of runs.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schemas", schemars(rename = "HistoryPage"))]
pub struct Page {
    /// Matching runs, newest first.
    pub runs: Vec<Run>,
    /// True if older runs match too.
    pub has_more: bool,
    /// All runs by outcome, regardless of the filter.
    #[cfg_attr(feature = "schemas", schemars(with = "BTreeMap<String, u64>"))]
    pub counts: Counts,
    /// The tests that ran last, each with its `name` and `outcomes`.
    #[cfg_attr(feature = "schemas", schemars(with = "Vec<hyperscale_model::opaque::Object>"))]
    pub tests: Vec<TestRuns>,
}

/// Numbers of runs by outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Counts {
    /// All thresholds passed.
    pub passed: u64,
    /// A threshold or the run itself failed.
    pub failed: u64,
    /// The run completed without thresholds.
    pub finished: u64,
    /// The run was cancelled.
    pub stopped: u64,
    /// The test did not run as planned.
    #[serde(default)]
    pub inconclusive: u64,
}

impl Counts {
    /// Total number of runs.
    #[must_use]
    pub const fn total(&self) -> u64 {
        self.passed + self.failed + self.finished + self.stopped + self.inconclusive
    }
}

/// A test with its last runs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TestRuns {
    /// Name of the test.
    pub name: String,
    /// Outcomes of its last runs, newest last.
    pub outcomes: Vec<RunOutcome>,
}

/// A finished run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Run {
    /// ID of the run's job.
    pub job: JobId,
    /// Name of the test.
    pub name: String,
    /// How it ended; `finished` if it has no thresholds.
    pub outcome: RunOutcome,
    /// Reason, if the run did not complete.
    pub cause: Option<String>,
    /// Client that submitted the job.
    pub client: ClientId,
    /// Start of the load, in milliseconds since 1970-01-01 UTC.
    pub started: Option<WallTime>,
    /// End of the run, in milliseconds since 1970-01-01 UTC.
    pub ended: WallTime,
    /// Duration of the load in milliseconds, without waits and pauses.
    pub duration_ms: u64,
    /// Requests with any outcome.
    pub requests: u64,
    /// Failed requests.
    pub failed: u64,
    /// 95th percentile of latency, in milliseconds.
    pub p95_ms: Option<f64>,
    /// Load or metrics are incomplete.
    pub partial: bool,
    /// The load generator was the bottleneck.
    pub limited: bool,
    /// Labels of the test, by name.
    pub labels: BTreeMap<String, String>,
    /// True if other runs of this test are compared with this one.
    pub is_baseline: bool,
    /// Relative change of the p95 against the baseline: 0.1 is 10 % slower.
    pub change: Option<f64>,
    /// Relative change that is normal between runs.
    pub noise: Option<f64>,
}

impl Run {
    /// The label that names the old build, in a run with two builds.
    pub const AGAINST_LABEL: &str = "against";
}
