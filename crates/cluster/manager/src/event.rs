//! The events that a manager emits for logs, metrics, and traces.

use std::time::Duration;

use hyperscale_model::{
    AttemptId, Electorate, EndStatus, Fence, Incarnation, NodeId, PartId, PriorityClass, WallTime,
    WorkflowIndex,
};
use hyperscale_resilience::{LevelChange, ManagersAlert};
use hyperscale_wire::{LoadCause, RefuseAttempt, RefusePart};

/// Event that is logged and counted.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Event {
    /// This manager became the leader of its datacenter.
    LeadershipGained { fence: Fence },
    /// This manager lost the leadership.
    LeadershipLost,
    /// The voters or spares of the datacenter's ledger changed.
    Electorate(Electorate),
    /// The health of the datacenter's managers crossed an alert level.
    ManagersAlert(LevelChange<ManagersAlert>),
    /// A part was accepted.
    PartAccepted { part: PartId },
    /// A part was refused.
    PartRefused { part: PartId, why: RefusePart },
    /// A workflow was assigned to workers.
    WorkflowPlaced {
        part: PartId,
        workflow: WorkflowIndex,
        /// Number of workers.
        shards: usize,
    },
    /// A workflow ended.
    WorkflowEnded { part: PartId, workflow: WorkflowIndex, status: EndStatus },
    /// An attempt was lost.
    AttemptLost {
        attempt: AttemptId,
        worker: NodeId,
        cause: LoadCause,
        /// Start of the load, if any was sent.
        started: Option<WallTime>,
        /// End of the counted metrics, where the gap begins.
        counted_until: Option<WallTime>,
    },
    /// A worker refused an attempt.
    AttemptRefused { attempt: AttemptId, worker: NodeId, why: RefuseAttempt },
    /// A shard continues on another worker.
    AttemptOpened { attempt: AttemptId, worker: NodeId },
    /// A responsive worker makes no progress with an attempt, so the leader revokes the attempt.
    AttemptSuspected { attempt: AttemptId, worker: NodeId },
    /// The cores of an attempt are near their limit, so its load moves to `cores` cores.
    LoadSpreads { attempt: AttemptId, cores: u32 },
    /// A paused attempt ends, because another job needs its cores.
    CoresReleased { attempt: AttemptId },
    /// Slow work that shows progress got more time.
    DeadlineExtended { part: PartId, by: Duration },
    /// Work of a class was refused or thinned out, because this manager is overloaded.
    Shed { class: PriorityClass },
    /// A part ended.
    PartEnded {
        part: PartId,
        status: EndStatus,
        /// Start of the part, if it had started.
        started: Option<WallTime>,
    },
    /// No gate has acknowledged the end of a part yet. The manager keeps sending it.
    EndUnacknowledged {
        part: PartId,
        /// Number of messages sent so far.
        times: u32,
    },
    /// A worker joined, or returned after a restart.
    WorkerJoined { worker: NodeId, incarnation: Incarnation },
    /// A node has proved that a worker's process has ended.
    WorkerEnded { worker: NodeId, witness: NodeId },
    /// Other nodes follow a silent leader of another ledger, whose place this ledger takes.
    LostLedgerReplaced { leader: NodeId, fence: Fence },
    /// A message with a stale fencing token was rejected.
    StaleFence {
        from: NodeId,
        fence: Fence,
        /// Highest fencing token known to this manager.
        held: Fence,
    },
    /// A worker still runs an attempt long after its stop, so its lease is no longer renewed.
    StopIgnored { worker: NodeId, attempt: AttemptId },
    /// Metrics arrived after their attempt was closed.
    LateDelta { attempt: AttemptId, requests: u64 },
    /// A committed entry or a received message is invalid.
    Malformed { what: &'static str, error: String },
}
