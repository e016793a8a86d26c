//! The description of an attempt, and the ways in which it ends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_metrics::SampleSink;
use hyperscale_model::{Abort, AttemptId, BlobHash, DatacenterId, WorkflowIndex};
use hyperscale_plan::{
    Context, HomeCores, IterationCounts, LoadSteering, Plan, RowLease, Secrets, Slice,
};

/// One execution of a shard.
#[derive(Debug, Clone)]
pub struct Work {
    /// The ID of the attempt.
    pub attempt: AttemptId,
    /// The plan of the job.
    pub plan: Arc<Plan>,
    /// The blobs that the plan names.
    pub blobs: BTreeMap<BlobHash, bytes::Bytes>,
    /// The attempt's share of the workflow's load.
    pub slice: Slice,
    /// The numbers of the cores that it may use.
    pub cores: Vec<u32>,
    /// Iterations of the slice that earlier attempts have done. This and the next two fields are
    /// initial values, which [`Engine::continue_after`](crate::Engine::continue_after) replaces.
    pub iterations_done: u64,
    /// The load time up to which earlier attempts may have started iterations.
    pub load_sent: Duration,
    /// See [`EarlierLoad::counts`].
    pub earlier_counts: Option<Arc<IterationCounts>>,
    /// Number of attempts of the shards from which its shard was split.
    pub ancestor_attempts: u32,
    /// The cores on which its shard began, if the plan keeps its processes.
    pub home: Option<HomeCores>,
    /// The initial lease of unique rows.
    pub rows: RowLease,
    /// Initial pauses and scaling of its load.
    pub steering: LoadSteering,
    /// Values published by other workflows.
    pub context: Context,
    /// The values of the plan's secrets.
    pub secrets: Secrets,
    /// The length of a window.
    pub window: Duration,
    /// The name of the datacenter, which the test can read.
    pub datacenter: DatacenterId,
    /// Receives individual samples, if an output wants them.
    pub samples: Option<Arc<dyn SampleSink>>,
}

impl Work {
    /// The workflow that the attempt runs a share of.
    #[must_use]
    pub const fn workflow(&self) -> WorkflowIndex {
        self.attempt.shard.workflow
    }

    /// The number of attempts that had its VUs before it, including those that never started.
    #[must_use]
    pub fn earlier_attempts(&self) -> u64 {
        (u64::from(self.attempt.number.0) + u64::from(self.ancestor_attempts)).saturating_sub(1)
    }

    /// The number of lanes among which it may divide its VUs.
    pub(crate) fn lane_count(&self) -> usize {
        self.home.map_or(self.cores.len(), |home| usize::from(home.count).max(1))
    }
}

/// A share of an attempt with its own executor and external process. Each core has one lane, unless
/// the attempt has another number of cores than its [home](Work::home).
#[derive(Debug, Clone)]
pub(crate) struct Lane {
    pub(crate) number: usize,
    pub(crate) slice: Slice,
}

/// The load that the earlier attempts of a shard have sent, or may have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierLoad {
    /// Their iterations, if the load has a fixed number of them.
    pub iterations: u64,
    /// The load time up to which they may have started iterations.
    pub until: Duration,
    /// The iteration numbers from which the VUs continue. They are unknown after a crash.
    pub counts: Option<Arc<IterationCounts>>,
}

/// The kind of a stop. The load always ends by the stop's deadline, whatever the plan says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stop {
    /// Nothing new starts; running iterations may finish within the workflow's `graceful_stop`.
    Graceful,
    /// Running requests are interrupted.
    Now,
    /// Like `Now`, without further messages.
    Silent,
}

/// The reason why an attempt ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunEnd {
    /// Its load is done.
    Finished,
    /// It was stopped.
    Stopped,
    /// The test stopped the whole job.
    Aborted(Abort, String),
    /// A core failed, for this reason.
    Lost(String),
}
