//! The highest load that a target sustained, as found by a ramp or by a capacity search.

use hyperscale_model::JobId;
use hyperscale_plan::{SearchEnd, Trial};
use serde::{Deserialize, Serialize};

/// The load up to which the thresholds passed during a ramp.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Ramp {
    /// The unit of the loads.
    pub unit: RampUnit,
    /// The highest load at which the thresholds passed; null if no load is known to pass.
    pub holds: Option<f64>,
    /// The same load in the unit of the charts, which can be requests per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holds_in_charts: Option<f64>,
    /// The load from which they failed, if they did.
    pub fails: Option<f64>,
    /// The result as a sentence.
    pub text: String,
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
    /// The mean number of concurrent users at that rate; absent if it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<f64>,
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
    /// All trials, in order.
    pub trials: Vec<Trial>,
}
