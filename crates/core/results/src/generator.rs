//! The health of the load generator.

use serde::{Deserialize, Serialize};

/// The health of the load generator during a job.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct GeneratorView {
    /// True if the generator was the bottleneck, not the target.
    pub limited: bool,
    /// Human-readable reason, if `limited` is set.
    pub reason: Option<String>,
    /// Utilization of the busiest core, from 0 to 1, relative to its CPU quota.
    pub busy_share: f64,
    /// The cause, if generator delays affect the percentiles.
    #[serde(default)]
    pub own_delays: Option<String>,
    /// Share of the time for which the most strained core was throttled, waited, or ran init code.
    #[serde(default)]
    pub delayed_share: f64,
    /// A description of the largest share of load that is missing because of the generator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed: Option<String>,
    /// The figures that the system of a worker cannot give, such as `CPU quota, memory`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unmeasured: Option<String>,
}
