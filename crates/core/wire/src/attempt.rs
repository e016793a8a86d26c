//! The data that a leading manager and its workers exchange about attempts.
//!
//! An attempt is one execution of a shard. The leader offers it in an [`Assignment`], the worker
//! lists its progress in each [`WorkerReport`], and an [`AttemptSummary`] reports its end.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{
    Abort, AttemptId, BlobHash, DatacenterId, DeltaSeq, Fence, NodeId, OwnHealth, Version,
};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{
    Capabilities, Context, HomeCores, IterationCounts, LoadSteering, RowLease, Secrets, Slice,
};
use serde::{Deserialize, Serialize};

use crate::{DrawReport, ProcessIdentity, Usage};

/// The state of a worker. Each report is complete, not incremental.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WorkerReport {
    /// Orders reports of one incarnation.
    pub version: Version,
    /// Total number of cores.
    pub cores: u32,
    /// If set, the worker accepts no new attempts.
    pub is_draining: bool,
    /// Maximum remaining time of its drain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leaves_in: Option<Duration>,
    /// The version of its software.
    pub software: String,
    /// Its display name; empty if not reported.
    pub name: String,
    /// The attempts that it knows of.
    pub attempts: Vec<AttemptReport>,
    /// Whether it is ready and makes progress.
    pub health: OwnHealth,
    /// The plan features that the worker supports.
    pub capabilities: Capabilities,
    /// Identifies the worker's process, if other nodes can confirm its exit.
    pub process: Option<ProcessIdentity>,
    /// The leader that it follows, if its lease has expired.
    pub silent_leader: Option<(NodeId, Fence)>,
}

/// An attempt as its worker sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptReport {
    /// The attempt described.
    pub attempt: AttemptId,
    /// Its lifecycle phase.
    pub phase: AttemptPhase,
    /// The cores that it holds.
    pub cores: u32,
    /// The latest steering version that it has received.
    pub steering_version: u64,
    /// The highest load time that it had reached when that version arrived. It is `None` if the job
    /// was never paused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub steered_at: Option<Duration>,
    /// The job time on the worker, once the attempt runs. A new leader takes the job time from
    /// this, not from its wall clock.
    pub job_time: Option<Duration>,
    /// The exclusive end of its lease of unique rows, as last received.
    pub rows_until: u64,
    /// The lease end that it requests.
    pub rows_wanted: u64,
    /// The load time at which its arrival rate stops for a handover.
    pub hands_over_at: Option<Duration>,
    /// Its utilization and progress.
    pub usage: Usage,
    /// Set if the attempt draws from work pools.
    pub draws: Option<DrawReport>,
}

/// The lifecycle phase of an attempt. An attempt can end in any phase.
///
/// ```text
/// Preparing --> Prepared --start--> Running --> Ended
///                                    |   ^
///                      lease expires v   | lease is renewed
///                                    Paused
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptPhase {
    /// It fetches its plan and data.
    Preparing,
    /// It waits for its start.
    Prepared,
    /// It sends load.
    Running,
    /// Its lease has expired: it sends no load until the lease is renewed.
    Paused,
    /// It has ended; the leader may not know yet.
    Ended,
}

/// Everything that a worker needs to run an attempt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Assignment {
    /// The attempt to run.
    pub attempt: AttemptId,
    /// The leader's fence.
    pub fence: Fence,
    /// The plan's blob.
    pub plan: BlobHash,
    /// Its share of the workflow's load.
    pub slice: Slice,
    /// Number of cores to use.
    pub cores: u32,
    /// The attempt that these cores were first assigned to: this one, or one that shares them.
    pub allocation: AttemptId,
    /// Iterations of the slice that earlier attempts have begun, or may have.
    pub iterations_done: u64,
    /// The load time up to which earlier attempts may have started iterations, if they may be ahead
    /// of this one: they received a pause late or never, or are still handing over.
    pub load_sent: Duration,
    /// The iteration numbers from which its VUs continue, if their last attempt has reported them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier_counts: Option<IterationCounts>,
    /// If the shard was split from other shards, the number of attempts that those had.
    pub ancestor_attempts: u32,
    /// The cores on which the shard began, if the plan keeps its processes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub home: Option<HomeCores>,
    /// Its lease of unique rows.
    pub rows: RowLease,
    /// The pause and scaling state of its load.
    pub steering: LoadSteering,
    /// Values published by other workflows.
    pub context: Context,
    /// The values of the plan's secrets.
    pub secrets: Secrets,
    /// The length of a metrics window.
    pub window: Duration,
    /// The datacenter's name, for the test.
    pub datacenter: DatacenterId,
}

/// The reason that a worker refuses an attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefuseAttempt {
    /// It has too few free cores.
    NoCores {
        /// Number of free cores.
        free: u32,
    },
    /// It is about to leave.
    Draining,
    /// It has too little memory.
    NoMemory {
        /// The required and the available memory, as text.
        message: String,
    },
    /// The attempt's VUs do not fit into the worker's memory, though smaller attempts would.
    TooLarge {
        /// The number of VUs that fit, as text.
        message: String,
    },
    /// The plan or its data cannot be fetched or read.
    BadPlan {
        /// The error message.
        message: String,
    },
}

/// The final report of an attempt.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AttemptSummary {
    /// The reason that it ended.
    pub end: AttemptEnd,
    /// Its last delta; all from 1 up to it exist.
    pub last_delta: DeltaSeq,
    /// The values that its iterations published, by name.
    pub published: BTreeMap<String, Value>,
    /// The final number of its draws of unique rows, if that is known.
    pub draws_made: Option<u64>,
    /// As in [`DrawReport`]. Draws that were given back count as made.
    pub gave_back: Option<(u64, u64)>,
}

/// The reason that an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AttemptEnd {
    /// Its load is done.
    Finished,
    /// The leader stopped it.
    Stopped,
    /// The test asked the whole job to stop.
    Aborted {
        /// Human-readable reason.
        message: String,
        /// As in [`FailureCause::Test`](hyperscale_model::FailureCause::Test).
        #[serde(default)]
        abort: Option<Abort>,
    },
    /// A load thread failed or hung.
    CoreLost {
        /// The error message.
        message: String,
    },
    /// The worker ended it before its memory was used up.
    OutOfMemory,
    /// The worker returned the rest of the load: it is draining, or lacked a lease for too long.
    Drained,
    /// The worker returned the rest of the load because the leader moves it to other cores.
    Moved,
    /// The worker abandoned it on the leader's order, because it made no progress.
    Stalled,
}
