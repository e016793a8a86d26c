//! Settings of a member.

use core::net::SocketAddr;
use std::time::Duration;

use hyperscale_model::{Incarnation, NodeId};

/// Settings of a member.
#[derive(Debug, Clone)]
pub struct Config {
    /// ID of this node.
    pub node: NodeId,
    /// Address at which other members reach this node.
    pub address: SocketAddr,
    /// The incarnation that was stored before the restart. The node starts with the next one.
    pub stored_incarnation: Incarnation,
    /// Interval between this node's probes. A shorter one detects failures sooner and costs
    /// traffic.
    pub probe_period: Duration,
    /// Time to wait for a direct response before probing indirectly; well below the period.
    pub probe_timeout: Duration,
    /// Number of members that are asked to probe indirectly.
    pub indirect_probes: usize,
    /// Suspicion timeout without confirmations, at good local health. A longer one tolerates longer
    /// pauses and detects failures later.
    pub suspicion_base: Duration,
    /// Suspicion timeout if the link to the member has closed too.
    pub suspicion_min: Duration,
    /// Maximum suspicion timeout, regardless of local health.
    pub suspicion_max: Duration,
    /// Interval between gossip rounds while there are updates.
    pub gossip_period: Duration,
    /// Number of members that receive each gossip round.
    pub gossip_fanout: usize,
    /// Time after which a peer that has never responded causes a warning.
    pub warn_after: Duration,
    /// Retention time of dead members.
    pub reap_after: Duration,
    /// Time for which a leaving node keeps announcing that it leaves.
    pub leave_for: Duration,
}

impl Config {
    /// Retention time of dead gates.
    pub const REAP_GATES: Duration = Duration::from_secs(120);
    /// Retention time of dead managers and workers.
    pub const REAP_DATACENTER: Duration = Duration::from_secs(900);

    /// Creates the default settings, with [`Self::REAP_DATACENTER`] as the retention time.
    #[must_use]
    pub const fn new(node: NodeId, address: SocketAddr, stored_incarnation: Incarnation) -> Self {
        Self {
            node,
            address,
            stored_incarnation,
            probe_period: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(450),
            indirect_probes: 3,
            suspicion_base: Duration::from_secs(4),
            suspicion_min: Duration::from_millis(1_500),
            suspicion_max: Duration::from_secs(8),
            gossip_period: Duration::from_millis(200),
            gossip_fanout: 3,
            warn_after: Duration::from_secs(60),
            reap_after: Self::REAP_DATACENTER,
            leave_for: Duration::from_secs(2),
        }
    }
}
