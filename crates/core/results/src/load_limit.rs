//! The highest load that a target sustained, as found by a ramp or by a capacity search.

use hyperscale_model::JobId;
use hyperscale_plan::{SearchEnd, Trial};
use serde::{Deserialize, Serialize};

/// The highest load of a ramp that the target has sustained, and at which the thresholds passed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Ramp {
    /// The unit of the loads.
    pub unit: RampUnit,
    /// The highest load at which the thresholds passed. It is null if no load is known to pass, and
    /// if the target has failed for another reason than its load.
    pub holds: Option<f64>,
    /// The same load in the unit of the charts, which can be requests per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holds_in_charts: Option<f64>,
    /// The load from which they failed, if they did.
    pub fails: Option<f64>,
    /// What has ended the evaluation. This and the next fields are absent in earlier results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<RampEnd>,
    /// The number of concurrent users at `holds`, if the test has looping VUs or pauses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<f64>,
    /// The successful requests per second at `holds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<f64>,
    /// The job time at which the ramp reached `holds`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reached_ms: Option<u64>,
    /// The limit lies between `holds` and this load, if the ramp was too steep to tell more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upper_bound: Option<f64>,
    /// The step that failed first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// If the ramp was too steep for a precise limit, the command that measures one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search_command: Option<String>,
    /// The result as a sentence.
    pub text: String,
}

/// The reason why a ramp has confirmed no higher load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum RampEnd {
    /// The target did not keep up.
    Limit,
    /// The ramp has reached its peak.
    NotReached,
    /// The target went down, and did not recover in time.
    Outage,
    /// The target got worse with time, and not with its load.
    Degraded,
    /// The load generator was at its limit.
    Generator,
    /// The cluster did not send the load.
    MissingLoad,
}

/// What the load of a ramp counts.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct LoadScale {
    /// The unit of the load.
    pub unit: RampUnit,
    /// True if an iteration can have several requests.
    pub has_several_steps: bool,
    /// True if it is the sum of several workflows.
    pub is_total: bool,
}

/// The unit of a ramp's load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum RampUnit {
    /// An arrival rate.
    IterationsPerSecond,
    /// Concurrent looping VUs.
    Vus,
}

/// The result of a capacity search. Rates are iterations per second.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Capacity {
    /// The rate that the target holds: a margin below the highest that passed.
    pub holds: Option<f64>,
    /// The mean number of concurrent users at that rate; absent if it is unknown, or if the test has
    /// no pauses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<f64>,
    /// The requests per second at that rate; absent if they are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_second: Option<f64>,
    /// The lowest rate above it that failed.
    pub fails: Option<f64>,
    /// Why the search ended; null in the results of its earlier trials.
    pub ended: Option<SearchEnd>,
    /// The result as a sentence.
    pub text: String,
    /// Sentences about what broke at the rate that fails.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub broke: Vec<String>,
    /// The trial at that rate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failing_job: Option<JobId>,
    /// The result of `--find-bottleneck`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bottleneck: Option<Bottleneck>,
    /// All trials, in order.
    pub trials: Vec<Trial>,
}

/// What the trials that left out one step have shown.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Bottleneck {
    /// The test passes at `rate` without any one of these steps. It is empty if no step was found.
    pub steps: Vec<String>,
    /// The iterations per second of the deciding trials; null if the trials decided nothing.
    pub rate: Option<f64>,
    /// The result as sentences.
    pub text: String,
}
