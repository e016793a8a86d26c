//! The stages of a test, each with its load and its requests.

use serde::{Deserialize, Serialize};

use crate::totals::Latency;

/// One stage of a test, or one band of a long ramp. It covers all workflows except for the setup and
/// the teardown.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct StageView {
    /// Start, in milliseconds of test time.
    pub from_ms: u64,
    /// End, in milliseconds of test time.
    pub to_ms: u64,
    /// The looping VUs, if the test has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vus: Option<StageLoad>,
    /// The arrival rate in iterations per second, if the test has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<StageLoad>,
    /// The requests that ended in the stage, per second.
    pub requests_per_second: f64,
    /// The requests that were due in the stage, accurate to a point of the time series.
    pub requests: u64,
    /// Those of them that failed.
    pub failed: u64,
    /// Their latency.
    pub latency_us: Latency,
}

/// The load of a stage, in VUs or in iterations per second.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct StageLoad {
    /// The planned load at the start.
    pub from: f64,
    /// The planned load at the end.
    pub to: f64,
    /// The mean planned load.
    pub planned: f64,
    /// The mean load that was sent.
    pub actual: f64,
}
