//! The rules in which test languages differ.
//!
//! A k6 script must have the metrics that k6 would give it, and a locustfile must spread its users as
//! Locust does. Each compiler states such rules in the plan, so that the cluster, the verdict, and
//! the reports never ask which language a test was written in.

use serde::{Deserialize, Serialize};

/// The rules for running, evaluating, and reporting a test. The defaults are those of YAML tests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Policies {
    /// Failures have no default limits, because the user has chosen the command of another tool.
    pub fails_only_by_thresholds: bool,
    /// The test is meant to end when its unique rows are used up.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub ends_with_rows: bool,
    /// A short pause of the generator is not missing load. An arrival rate then starts all overdue
    /// iterations at once.
    #[serde(skip_serializing_if = "crate::omit::is_default")]
    pub tolerates_generator_pauses: bool,
    /// An arrival rate uses as few VUs as it can, even if the test has prepared more. The test was
    /// not written for that load, so it may lack the accounts for more VUs.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub reuses_idle_vus: bool,
    /// The test runs until it is stopped. The duration of its load is only an upper limit, so the
    /// load after the stop is not missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub runs_until_stopped: bool,
    /// The job fails if the client that directs its VUs falls silent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub needs_director: bool,
    /// Set if the test asks for more users than its ramp can start. The stages of the plan have
    /// only those that do start.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub short_ramp: Option<ShortRamp>,
    /// Set if the test has code that runs in its client after the load, and can fail the test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub own_verdict: Option<OwnVerdict>,

    /// The period by which counts are divided to give rates.
    pub time_base: TimeBase,
    /// The number of cores over which the VUs are spread.
    pub core_spread: CoreSpread,
    /// The test divides its data among the processes with which it starts. Each of them is
    /// replaced by exactly one process with the same VUs, and the load never spreads.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_processes: bool,

    /// The runtime records requests, iterations, groups, and VUs as series under k6's names, such
    /// as `http_req_duration`. These series have no `step` tag, and they leave out the requests
    /// that were unanswered when the load ended.
    pub records_own_metrics: bool,
    /// Workflows that run once only set up and tear down, so their iterations are not load.
    pub once_is_lifecycle: bool,
    /// Requests get their names while the test runs. The steps of the plan only collect them.
    pub names_requests_at_run_time: bool,
    /// Another process may send and time requests, so they can hang without the engine seeing them.
    pub has_external_requests: bool,
    /// An iteration is one task of a user, and the plan says nothing about its requests or pauses.
    pub iterations_are_tasks: bool,

    /// Rules that only stored results have.
    #[serde(flatten)]
    pub retired: RetiredPolicies,
}

/// The rules by which an earlier release has evaluated a run. Nothing reads them, but they are part of
/// its stored plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RetiredPolicies {
    #[serde(skip_serializing_if = "Option::is_none")]
    passes_without_data: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ignores_unanswered: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    excuses_generator_limits: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prints_own_summary: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    separates_lifecycle: Option<bool>,
}

/// Whether a verdict from the test's own code can arrive. The test cannot pass without it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum OwnVerdict {
    /// The client stays to the end of the job, and then reports the verdict.
    Awaited,
    /// The client exits after it has submitted the job.
    Unavailable,
}

/// A ramp that ends before it has started all users.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShortRamp {
    /// The most users that the test asks for.
    pub requested: u32,
    /// The most users that run at the same time.
    pub reached: u32,
}

impl ShortRamp {
    /// The fraction of the requested users that never start.
    #[must_use]
    pub fn missing_fraction(self) -> f64 {
        f64::from(self.requested.saturating_sub(self.reached)) / f64::from(self.requested.max(1))
    }
}

impl std::fmt::Display for ShortRamp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the ramp reaches only {} of {} users", self.reached, self.requested)?;
        f.write_str("; raise the spawn rate or the duration")
    }
}

/// The period by which counts are divided to give rates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TimeBase {
    /// The time in which the workflow in question was running.
    #[default]
    Workflow,
    /// The whole test, including its setup and teardown.
    WholeTest,
    /// Like `Workflow`, but the time ends with the last VU, before the code that runs at the stop.
    UntilLastVu,
}

/// The number of cores over which VUs are spread, unless a workflow sets `cores`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CoreSpread {
    /// Each workflow gets its own cores, as many as its load needs.
    #[default]
    PerWorkflow,
    /// All workflows share all cores of the job, so that each core has the same mix of VUs.
    SameMixOnEachCore,
}
