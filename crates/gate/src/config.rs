//! Settings of a gate.

use std::time::Duration;

use hyperscale_model::{Incarnation, NodeId, WallTime};

use crate::{Allowances, FederationConfig, Quota};

/// Settings of a gate.
#[derive(Debug, Clone)]
pub struct GateConfig {
    /// This node.
    pub node: NodeId,
    /// Its name for people; empty if it has none.
    pub name: String,
    /// Which of its lives this is.
    pub incarnation: Incarnation,
    /// How many gates found the gates' ledger, this one included; 0 if this one only joins.
    pub gates: usize,
    /// Refuse to change the number of voters of any ledger.
    pub has_fixed_voters: bool,
    /// The wall clock when the node's time was zero.
    pub wall_at_zero: WallTime,
    /// Seals the secrets of jobs in the ledger; the same on all gates of a cluster.
    pub secret_key: [u8; 32],
    /// The gate's own key, with which releases before 0.2.0 sealed them while it was the only gate.
    pub own_key: Option<[u8; 32]>,
    /// The length of a window of statistics.
    pub window: Duration,
    /// How long an unanswered message waits before it is sent again.
    pub resend: Duration,
    /// After so long without a word a datacenter gets nothing new.
    pub stale_after: Duration,
    /// How long before its start a part is told to start, so that all start together.
    pub start_margin: Duration,
    /// How often watchers get news.
    pub push: Duration,
    /// How often thresholds are judged.
    pub judge: Duration,
    /// How often statistics are checkpointed, and then acknowledged.
    pub checkpoint: Duration,
    /// How long the end of a part waits for missing statistics while none arrive.
    pub statistics_wait: Duration,
    /// How long a silent datacenter is waited for, once most gates have lost it, and beyond a job's
    /// deadline.
    pub part_wait: Duration,
    /// Maximum time from a stop that somebody or a threshold asks for to the end of the job.
    /// Datacenters that are silent until then are reported as missing.
    pub stop_wait: Duration,
    /// How long after the end of a job's time its owner stops what still runs of it, if no
    /// datacenter has said before that the time is over. They know it best: clocks of gates may
    /// differ from theirs.
    pub limit_grace: Duration,
    /// How long a datacenter may take to accept a part before another is asked.
    pub dispatch_wait: Duration,
    /// How datacenters are watched.
    pub federation: FederationConfig,
    /// How long an ended job stays at hand.
    pub retention: Duration,
    /// After how long managers and datacenters that are gone are forgotten.
    pub forget_after: Duration,
    /// After how long a voter that is not there, of the gates or of a datacenter, gives way to a
    /// spare. Never, unless set: an operator removes it.
    pub reap_voters_after: Option<Duration>,
    /// Jobs that may live at once.
    pub jobs_max: usize,
    /// What each client's jobs may cost.
    pub quota: Quota,
    /// What each client may take of a datacenter.
    pub allowances: Allowances,
    /// Bytes of plans, data and results that a gate holds at most.
    pub data_max: u64,
    /// How often a gate says something to the others.
    pub beat: Duration,
    /// How long a gate may be without a link to the leader of the ledger before its jobs move.
    pub session_grace: Duration,
    /// How long a gate that is linked may be silent before its jobs move.
    pub session_silence: Duration,
    /// How long a proposal may take before it is made again, and whoever waits for it is told so.
    pub decision_wait: Duration,
    /// How long a plan and its data may take to a majority of gates.
    pub replication_wait: Duration,
    /// How long the owner of a job may take to answer a question that came to another gate.
    pub answer_wait: Duration,
}
impl GateConfig {
    /// The defaults.
    #[must_use]
    pub const fn new(
        node: NodeId,
        incarnation: Incarnation,
        wall_at_zero: WallTime,
        secret_key: [u8; 32],
    ) -> Self {
        Self {
            node,
            name: String::new(),
            incarnation,
            gates: 1,
            has_fixed_voters: false,
            wall_at_zero,
            secret_key,
            own_key: None,
            window: Duration::from_secs(1),
            resend: Duration::from_secs(1),
            stale_after: Duration::from_secs(5),
            start_margin: Duration::from_millis(300),
            push: Duration::from_millis(250),
            judge: Duration::from_secs(1),
            checkpoint: Duration::from_secs(1),
            // Longer than most cuts: a leader may have died with what a worker that is cut off still has.
            statistics_wait: Duration::from_secs(60),
            part_wait: Duration::from_secs(300),
            stop_wait: Duration::from_secs(60),
            limit_grace: Duration::from_secs(10),
            dispatch_wait: Duration::from_secs(6),
            federation: FederationConfig::DEFAULT,
            retention: Duration::from_secs(300),
            forget_after: Duration::from_secs(900),
            reap_voters_after: None,
            jobs_max: 10_000,
            quota: Quota::DEFAULT,
            allowances: Allowances::NONE,
            data_max: 20 << 30,
            beat: Duration::from_secs(1),
            session_grace: Duration::from_millis(1_500),
            session_silence: Duration::from_secs(6),
            decision_wait: Duration::from_secs(2),
            replication_wait: Duration::from_secs(20),
            answer_wait: Duration::from_secs(3),
        }
    }
}
