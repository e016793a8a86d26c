//! Gate configuration and its defaults.

use std::time::Duration;

use hyperscale_model::{Incarnation, NodeId, WallTime};

use crate::{Allowances, FederationConfig, Quota};

/// Settings of a gate.
#[derive(Debug, Clone)]
pub struct GateConfig {
    /// ID of this gate.
    pub node: NodeId,
    /// Display name; empty if there is none.
    pub name: String,
    /// Increases with each restart.
    pub incarnation: Incarnation,
    /// Number of gates that bootstrap the ledger, including this one; 0 if this one only joins.
    pub gates: usize,
    /// Refuse to change the number of voters of any ledger.
    pub has_fixed_voters: bool,
    /// Wall-clock time at which the node's monotonic time was zero.
    pub wall_at_zero: WallTime,
    /// Encrypts the secrets of jobs in the ledger; the same on all gates of a cluster.
    pub secret_key: [u8; 32],
    /// Length of a metrics window.
    pub window: Duration,
    /// Time after which a message without a response is sent again.
    pub resend: Duration,
    /// Time without a status after which a datacenter is considered stale.
    pub stale_after: Duration,
    /// Lead time of the start command, so that all parts start together.
    pub start_margin: Duration,
    /// Interval between updates to watchers.
    pub push: Duration,
    /// If set, watchers without charts get only one update in each such period of job time, unless
    /// the job has new events or is waiting.
    pub progress_period: Option<Duration>,
    /// Interval between threshold evaluations.
    pub evaluation_interval: Duration,
    /// Interval at which metrics are checkpointed and then acknowledged.
    pub checkpoint: Duration,
    /// Unset if the gate has neither a disk nor peers, so that nothing could read a checkpoint.
    pub stores_checkpoints: bool,
    /// Maximum wait for the missing metrics of an ended part; restarts whenever some arrive.
    pub statistics_wait: Duration,
    /// Maximum wait for a silent datacenter, after a majority of gates has lost it or after the
    /// job's deadline.
    pub part_wait: Duration,
    /// Maximum wait for a datacenter whose managers respond, but have no majority. By then, its
    /// workers have ended their load.
    pub majority_wait: Duration,
    /// Maximum time for which a datacenter waits for the others to start a workflow.
    pub start_wait: Duration,
    /// Set if the only worker is in this process, so that there is no one to share iterations with.
    pub has_only_local_worker: bool,
    /// Maximum time from a cancel or a threshold's abort to the end of the job. Datacenters that
    /// are silent until then are reported as missing.
    pub stop_wait: Duration,
    /// Time past a job's deadline after which the owner stops it, unless a datacenter has reported
    /// the timeout. Datacenters go first, because the gate's clock may differ from theirs.
    pub limit_grace: Duration,
    /// Maximum time for a datacenter to accept a part before it is offered to another.
    pub dispatch_wait: Duration,
    /// Failure detection for datacenters.
    pub federation: FederationConfig,
    /// Retention time of ended jobs in the replicated state.
    pub retention: Duration,
    /// Time after which disconnected managers and datacenters are forgotten.
    pub forget_after: Duration,
    /// Time after which a spare replaces an unreachable voter, among gates or managers. If unset,
    /// only an operator removes voters.
    pub reap_voters_after: Option<Duration>,
    /// Maximum number of jobs that have not ended.
    pub jobs_max: usize,
    /// Limits on the size and number of each client's jobs.
    pub quota: Quota,
    /// Limits on each client's cores and priority.
    pub allowances: Allowances,
    /// Maximum bytes of plans, data, and results on a gate.
    pub data_max: u64,
    /// Checkpoints and results below this size are computed, encoded, and decoded at once. The driver
    /// does that for larger ones, on another thread.
    pub small_bytes: usize,
    /// A job whose result would be larger ends with only its totals.
    pub result_bytes_max: usize,
    /// The same happens if the copying of its result makes no progress for this time.
    pub result_wait: Duration,
    /// Interval between heartbeats to other gates.
    pub beat: Duration,
    /// Time without a link to the ledger's leader after which a gate loses its jobs.
    pub session_grace: Duration,
    /// Time without a message after which a linked gate loses its jobs.
    pub session_silence: Duration,
    /// Maximum wait for a commit; then the proposal is repeated, and waiting clients get an error.
    pub decision_wait: Duration,
    /// Maximum time to replicate a plan and its data to a majority of gates.
    pub replication_wait: Duration,
    /// Maximum wait for the owner's response to a forwarded watch request.
    pub answer_wait: Duration,
}

impl GateConfig {
    /// The defaults for a single gate.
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
            window: Duration::from_secs(1),
            resend: Duration::from_secs(1),
            stale_after: Duration::from_secs(5),
            start_margin: Duration::from_millis(300),
            push: Duration::from_millis(250),
            progress_period: None,
            evaluation_interval: Duration::from_secs(1),
            checkpoint: Duration::from_secs(1),
            stores_checkpoints: true,
            // Longer than most partitions: after a leader's crash, only a disconnected worker may
            // have the metrics.
            statistics_wait: Duration::from_secs(60),
            part_wait: Duration::from_secs(300),
            majority_wait: Duration::from_secs(60),
            start_wait: Duration::from_secs(120),
            has_only_local_worker: false,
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
            small_bytes: 1 << 20,
            result_bytes_max: 256 << 20,
            result_wait: Duration::from_secs(30),
            beat: Duration::from_secs(1),
            session_grace: Duration::from_secs(1),
            session_silence: Duration::from_secs(6),
            decision_wait: Duration::from_secs(2),
            replication_wait: Duration::from_secs(20),
            answer_wait: Duration::from_secs(3),
        }
    }
}
