//! The settings of a manager, and their defaults.

use std::time::Duration;

use hyperscale_model::{DatacenterId, NodeId, WallTime};

use crate::sizing::Sizing;

/// Settings of a manager.
#[derive(Debug, Clone)]
pub struct ManagerConfig {
    /// This node.
    pub node: NodeId,
    /// Display name of this node; empty if it has none.
    pub name: String,
    /// Datacenter of this node.
    pub datacenter: DatacenterId,
    /// Number of managers that create the datacenter's ledger, including this one; 0 if this one
    /// only joins.
    pub managers: usize,
    /// Wall-clock time at the node's `Time::ZERO`, for times that must survive a restart.
    pub wall_at_zero: WallTime,
    /// Time for which a worker sends load without hearing from its leader. Must exceed the slowest
    /// failover, or load stops unnecessarily.
    pub execution_lease: Duration,
    /// Time for which a leader keeps its authority after its last contact with a majority.
    pub leader_lease: Duration,
    /// Safety margin after which a lease is certain to have expired.
    pub lease_margin: Duration,
    /// Time without a report after which a worker gets no new load.
    pub stale_after: Duration,
    /// Time until an unacknowledged message is sent again.
    pub resend_interval: Duration,
    /// Time without a link after which a worker is forgotten. A worker without a disk has a new ID
    /// after each start.
    pub forget_after: Duration,
    /// Interval of the reports to gates about parts and the datacenter.
    pub report_interval: Duration,
    /// Lead time of a start command, so that all attempts start together.
    pub start_margin: Duration,
    /// Time for which an attempt may be missing from its worker's reports before it is lost.
    pub absent_after: Duration,
    /// Time without progress after which an attempt is revoked.
    pub job_silence: Duration,
    /// Core allocation for jobs that do not request a number of cores.
    pub sizing: Sizing,
    /// Maximum time from a stop to the end of all load of a job. Workers enforce it themselves; the
    /// leader kills load that runs longer, and stops renewing the lease of a worker that ignores
    /// that.
    pub stop_limit: Duration,
    /// Lease a fixed number of iterations piece by piece, so that few are missing after a worker is
    /// lost. Otherwise they are leased at once, which costs nothing while they run.
    pub leases_in_pieces: bool,
    /// Time for which all workers may be without a usable core before workflows fail. With `None`,
    /// workflows keep waiting, because another worker may join.
    pub no_cores_limit: Option<Duration>,
    /// Number of workers that a shard must have harmed before it fails its workflow as poison.
    pub poison_after: usize,
    /// Maximum number of times that workers may refuse one shard.
    pub shard_refusals_max: usize,
    /// Maximum number of refusals over all shards of a part.
    pub part_refusals_max: usize,
}

impl ManagerConfig {
    /// The `no_cores_limit` of a manager that no other worker can join.
    pub const LOCAL_NO_CORES_LIMIT: Duration = Duration::from_secs(30);

    /// Creates the default settings.
    #[must_use]
    pub fn new(node: NodeId, datacenter: DatacenterId, wall_at_zero: WallTime) -> Self {
        Self {
            node,
            name: String::new(),
            datacenter,
            managers: 1,
            wall_at_zero,
            execution_lease: Duration::from_secs(10),
            leader_lease: Duration::from_secs(2),
            lease_margin: Duration::from_millis(510),
            stale_after: Duration::from_secs(5),
            resend_interval: Duration::from_secs(1),
            forget_after: Duration::from_secs(900),
            report_interval: Duration::from_secs(1),
            start_margin: Duration::from_millis(200),
            absent_after: Duration::from_secs(5),
            job_silence: Duration::from_secs(10),
            sizing: Sizing::Need,
            stop_limit: Duration::from_secs(30),
            leases_in_pieces: true,
            no_cores_limit: None,
            poison_after: 3,
            shard_refusals_max: 3,
            part_refusals_max: 10,
        }
    }
}
