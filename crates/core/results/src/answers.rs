//! The answers to a spike test and to a soak test. Times are job times in milliseconds.

use serde::{Deserialize, Serialize};

use crate::load_limit::LoadScale;
use crate::totals::Latency;

/// How the target has taken a sudden, short rise of its load. Of several, this is the worst.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Spike {
    /// The time at which the load began to rise.
    pub from_ms: u64,
    /// The time at which it was low again.
    pub to_ms: u64,
    /// What `peak` counts.
    pub scale: LoadScale,
    /// The highest planned load.
    pub peak: f64,
    /// Whether the target has survived.
    pub outcome: SpikeOutcome,
    /// The time from `to_ms` until the target was normal again, if it had trouble and recovered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery_ms: Option<u64>,
    /// The successful responses per second at the peak.
    pub requests_per_second: f64,
    /// The requests that were due from the start of the spike until the recovery.
    pub requests: u64,
    /// Those of them that failed or got no response.
    pub lost: u64,
    /// The iterations that did not start in that time.
    pub dropped: u64,
}

/// What a spike has done to the target, from the best to the worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum SpikeOutcome {
    /// It had no incident.
    NoIncident,
    /// It had an incident, and was normal again afterward.
    Recovered,
    /// It was still in trouble at the end of the test.
    NotRecovered,
}

/// The first and the last fifth of a long, steady load.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Soak {
    /// The first fifth.
    pub first: SoakPeriod,
    /// The last fifth.
    pub last: SoakPeriod,
    /// True if the last one was clearly slower, or had more errors.
    pub is_worse: bool,
}

/// The requests that were due in a part of a steady load.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct SoakPeriod {
    /// Its start.
    pub from_ms: u64,
    /// Its end.
    pub to_ms: u64,
    /// The requests with a known outcome.
    pub requests: u64,
    /// Those of them that failed.
    pub failed: u64,
    /// Their latency.
    pub latency_us: Latency,
}
