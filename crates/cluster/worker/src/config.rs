//! The settings of a worker.

use std::time::Duration;

use hyperscale_plan::Capabilities;
use hyperscale_wire::ProcessIdentity;

/// Settings of a worker.
#[derive(Debug, Clone)]
pub struct WorkerConfig {
    /// Node name; empty if it has none.
    pub name: String,
    /// Set if others can tell when its process has ended.
    pub process: Option<ProcessIdentity>,
    /// Number of cores for load.
    pub cores: u32,
    /// What it can run, and advertises to its leader.
    pub capabilities: Capabilities,
    /// Interval at which it renews its lease. A longer one saves messages, a shorter one tolerates
    /// more losses.
    pub renewal: Duration,
    /// Time without an acknowledgment after which the oldest metrics and an end are sent again.
    pub resend: Duration,
    /// Maximum time from the request to leave until the worker leaves. Running attempts are handed
    /// over as soon as another worker has a free core, or when three quarters of it are over.
    pub drain_limit: Duration,
    /// Maximum time from a stop to the end of all load of the attempt, regardless of its plan and
    /// the engine. Also the time without a lease after which attempts are stopped.
    pub stop_limit: Duration,
    /// Size of unacknowledged metrics from which windows are merged.
    pub outbox_bytes: usize,
}

impl WorkerConfig {
    /// Default settings for a number of cores.
    #[must_use]
    pub fn new(cores: u32) -> Self {
        Self {
            name: String::new(),
            process: None,
            cores,
            capabilities: Capabilities::default(),
            renewal: Duration::from_secs(1),
            resend: Duration::from_secs(2),
            drain_limit: Duration::from_secs(60),
            stop_limit: Duration::from_secs(30),
            outbox_bytes: 64 << 20,
        }
    }
}
