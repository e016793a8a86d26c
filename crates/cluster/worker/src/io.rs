//! The inputs and outputs of the state machine, including those for the worker's engine.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_metrics::WindowStats;
use hyperscale_model::{AttemptId, BlobHash, Fence, NodeId, OverloadState, Time};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Batch, Capabilities, IterationCounts, LoadSteering, Plan, Supply};
use hyperscale_wire::{Assignment, AttemptEnd, Message, ProcessIdentity, RefuseAttempt, StopMode};

/// Input of a worker.
#[derive(Debug)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Input {
    /// A link to a manager is up.
    Connected { manager: NodeId },
    /// The link to a manager is down.
    Disconnected { manager: NodeId },
    /// A message from a manager arrived.
    Message { from: NodeId, message: Message },
    /// The gate of this process holds a blob that was requested, so no transfer is needed.
    BlobShared { hash: BlobHash, bytes: Bytes },
    /// An event of the load engine.
    Engine(EngineEvent),
    /// What the worker can run now.
    Capabilities(Capabilities),
    /// Current memory usage and its limit.
    Memory {
        /// Memory usage in bytes.
        used: u64,
        /// Limit of the container or machine, in bytes.
        limit: u64,
    },
    /// Overload state of this process.
    Overload(OverloadState),
    /// Drain: accept no new load, finish within the limit, then leave.
    Drain,
    /// Interrupt all load at once, report it, then leave.
    LeaveNow,
    /// The deadline that the role requested has passed.
    Tick,
}

/// Output of a worker, carried out by its driver in order.
#[derive(Debug, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Output {
    /// Send a message to a manager.
    Send { to: NodeId, message: Message },
    /// Send a command to the load engine.
    Engine(EngineCommand),
    /// Check whether a process has certainly ended, and if so, confirm that to the manager.
    ConfirmExit { process: ProcessIdentity, asked_by: NodeId },
    /// Log an event and count it.
    Event(Event),
    /// Leave, because everything is finished after [`Input::Drain`].
    Drained,
}

/// Command to the load engine.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum EngineCommand {
    /// Prepare an attempt.
    Prepare(Box<Preparation>),
    /// Tell an attempt that was prepared as a standby where its predecessors have stopped: its
    /// final `iterations_done`, `load_sent`, and `rows`. This precedes its start.
    Promote(Box<Assignment>),
    /// Start an attempt.
    Start {
        attempt: AttemptId,
        /// Delay until the start.
        start_in: Duration,
        /// Time since the start of the job when the attempt starts.
        job_elapsed: Duration,
        /// Position in the workflow's load at which it starts, including pauses.
        load_elapsed: Duration,
        /// Delay compared to the committed start. Iterations that were due in the meantime count as
        /// dropped.
        late: Duration,
    },
    /// Load may only be sent before this time. The engine checks it before each request, so that a
    /// worker that was frozen sends nothing until its lease is renewed. The timer of the load
    /// continues.
    Lease { until: Time },
    /// Change the load of an attempt.
    Steer {
        attempt: AttemptId,
        /// Complete new setting.
        steering: LoadSteering,
    },
    /// Extend the lease for unique rows.
    LeaseRows {
        attempt: AttemptId,
        /// End of the lease, as a row number within the attempt's share.
        until: u64,
    },
    /// Add batches to those of an attempt that draws from work pools.
    Supply { attempt: AttemptId, batches: Vec<Batch>, supply: Supply },
    /// Skip half of the attempt's unused draws, rounded up, but leave it at least `keep`. The
    /// result is [`EngineEvent::TakenBack`].
    TakeBack { attempt: AttemptId, keep: u64 },
    /// Stop an attempt, and report its end.
    Stop {
        attempt: AttemptId,
        mode: StopMode,
        /// Time after which everything that is still running is aborted.
        within: Duration,
    },
    /// Start the iterations of an arrival rate up to the load time `at`, then stop gracefully and
    /// report the end.
    HandOver {
        attempt: AttemptId,
        at: Duration,
        /// Time after which everything that is still running is aborted.
        within: Duration,
    },
    /// Stop an attempt immediately, without further events.
    Discard { attempt: AttemptId },
}

/// Everything that the engine needs to prepare an attempt.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub struct Preparation {
    pub assignment: Assignment,
    pub plan: Arc<Plan>,
    /// Data files that the plan refers to.
    pub blobs: BTreeMap<BlobHash, Bytes>,
    /// Assigned cores of the worker, in ascending order.
    pub cores: Vec<u32>,
}

/// Event of the load engine.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum EngineEvent {
    /// A load thread ended or hangs, so its core is no longer used. Its attempts end with separate
    /// events.
    CoreLost { core: u32 },
    /// A lost core has a new thread.
    CoreRestored { core: u32 },
    /// The attempt is prepared.
    Prepared { attempt: AttemptId },
    /// The attempt cannot run on this worker.
    PreparationFailed { attempt: AttemptId, message: String },
    /// Metrics of an attempt for one window, from all of its cores. Each window is reported once,
    /// in order.
    Window {
        attempt: AttemptId,
        /// Index of the window since the start of the job.
        window: u64,
        figures: Box<WindowStats>,
        /// Number of unique rows used so far.
        draws_made: u64,
    },
    /// Progress of an attempt that its windows do not show, about once per second.
    Progress {
        attempt: AttemptId,
        /// A counter that increases while the attempt is being prepared.
        steps: u64,
        /// Number of times that the time limit of its `setup()` was extended.
        setup_extensions: u32,
    },
    /// VUs of the attempt are waiting for a lease of unique rows.
    RowsWanted { attempt: AttemptId, draws_made: u64 },
    /// The attempt will never make these draws. Its next one is at their end.
    TakenBack { attempt: AttemptId, draws: (u64, u64) },
    /// The iteration numbers from which a successor can continue. An upper bound follows
    /// [`EngineCommand::HandOver`], and the final counts precede the end.
    IterationsCounted { attempt: AttemptId, counts: IterationCounts },
    /// The attempt ended. No further windows follow.
    Ended {
        attempt: AttemptId,
        end: AttemptEnd,
        /// Values published by its iterations.
        published: BTreeMap<String, Value>,
        /// Final number of unique rows used, if known.
        draws_made: Option<u64>,
    },
}

/// Event that is logged and counted.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Event {
    /// The datacenter has a new leader.
    LeaderChanged { leader: NodeId, fence: Fence },
    /// The lease expired, and load stopped.
    LeaseLost,
    /// The lease was renewed, and load resumed.
    LeaseRegained,
    /// The worker refused an attempt.
    AttemptRefused { attempt: AttemptId, why: RefuseAttempt },
    /// The worker accepted an attempt and prepares it.
    AttemptReceived { attempt: AttemptId },
    /// An attempt started to send load.
    AttemptStarted {
        attempt: AttemptId,
        /// Delay until the start.
        start_in: Duration,
    },
    /// An attempt ended.
    AttemptEnded { attempt: AttemptId, end: AttemptEnd },
    /// The leader committed the end of an attempt, as reported by this worker.
    AttemptEndAcknowledged {
        attempt: AttemptId,
        /// Final status.
        end: AttemptEnd,
    },
    /// A message with a stale fencing token was rejected.
    StaleFence {
        from: NodeId,
        fence: Fence,
        /// Highest fencing token known to this worker.
        held: Fence,
    },
    /// The leader does not know an attempt, so the worker discards it with its unreported metrics.
    AttemptForgotten {
        attempt: AttemptId,
        /// Number of requests that are not counted.
        uncounted_requests: u64,
    },
    /// A core is unusable for as long as its thread hangs.
    CoreLost { core: u32 },
    /// A lost core is usable again.
    CoreRestored { core: u32 },
    /// The worker is almost out of memory and stops the attempt with the most VUs.
    MemoryShort {
        attempt: AttemptId,
        /// Memory usage in bytes.
        used: u64,
        /// Limit in bytes.
        limit: u64,
    },
    /// The engine did not end an attempt within the limit after a stop, so the worker discards the
    /// attempt.
    StopIgnored { attempt: AttemptId },
    /// An attempt made no progress, so the worker discards it, as its leader has ordered.
    Stalled { attempt: AttemptId },
    /// An event of the load engine did not match the state of its attempt and was ignored.
    UnexpectedEngineEvent { attempt: AttemptId, what: &'static str },
}
