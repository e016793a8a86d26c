//! The settings of a ledger node, and their translation for the consensus library.

use std::time::Duration;

use hyperscale_model::NodeId;
use openraft::{Config, SnapshotPolicy};

use crate::OpenError;

/// Time limit for a follower to receive a snapshot and respond.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(3);

/// Settings of a ledger node.
#[derive(Debug, Clone)]
pub struct LedgerConfig {
    /// ID of this node.
    pub node: NodeId,
    /// Interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// Minimum time without a leader before a follower starts an election; the maximum is twice
    /// that.
    pub election: Duration,
    /// Time for which a leader keeps its authority after its last contact with a majority.
    pub leader_lease: Duration,
    /// Number of entries between snapshots, which replace the log up to that point.
    pub snapshot_after: u64,
}

impl LedgerConfig {
    /// The defaults.
    #[must_use]
    pub const fn new(node: NodeId) -> Self {
        Self {
            node,
            heartbeat: Duration::from_millis(250),
            election: Duration::from_secs(1),
            leader_lease: Duration::from_secs(2),
            snapshot_after: 10_000,
        }
    }
}

/// Translates the ledger's settings into those of the consensus library.
pub(super) fn raft_settings(config: &LedgerConfig) -> Result<Config, OpenError> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let settings = Config {
        cluster_name: "ledger".to_owned(),

        // The library also uses this as the timeout for heartbeat responses, without which it
        // cannot lead: with a longer round trip, nothing would be committed. So it is as long as
        // possible, just below `election_timeout_min`.
        heartbeat_interval: millis(config.election * 12 / 25),
        // `send_heartbeats` sends them, more often than that.
        enable_heartbeat: false,

        // A follower waits for the maximum plus a random time in this range: in total, 1.5 to 2
        // times `config.election`.
        election_timeout_min: millis(config.election / 2),
        election_timeout_max: millis(config.election),
        // A node first asks whether it could win an election, so that one that returns from a
        // partition does not depose a working leader.
        enable_pre_vote: Some(true),

        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_after),
        max_in_snapshot_log_to_keep: 0,
        // A snapshot is sent in one piece, behind all other messages in flight.
        install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
        // Keeps a batch of the largest entries within the message size limit.
        max_payload_entries: 48,

        // A follower that was started from an old copy of its disk, and that no peer has
        // stopped, gets its entries again. Otherwise it would never catch up.
        allow_log_reversion: Some(true),
        // A leader that was started from an old copy would overwrite the commits of its own term.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    settings.validate().map_err(|error| OpenError::Config(error.into()))
}
