//! The statistics of each worker.

use serde::{Deserialize, Serialize};

use crate::totals::Latency;

/// The requests of one worker. In a large cluster, the last row combines all that are not listed.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct WorkerSummary {
    /// Name of the worker, or a description such as `9,950 other workers`.
    pub name: String,
    /// Name of its datacenter. It is empty if the row covers several.
    pub datacenter: String,
    /// Number of workers that the row covers, or 0 if that is unknown.
    pub workers: u32,
    /// Requests with any outcome.
    pub requests: u64,
    /// Failed requests.
    pub failed: u64,
    /// Requests that a stop interrupted. The error rate leaves them out.
    pub cancelled: u64,
    /// Requests that the worker could not send. They are not among `requests`.
    pub unsent: u64,
    /// Time from the start of requests to their end, without interrupted requests. In a
    /// large cluster, the percentiles are approximate.
    pub latency_us: Latency,
    /// Mean utilization of its busiest core, from 0 to 1.
    pub busy_share: f64,
}
