//! What a datacenter's ledger knows about load that was interrupted.
//!
//! These are facts: when each attempt ran, and why it ended. The load that is missing between the
//! attempts follows from them, the attempts' own reports, and the plan. `hyperscale-results` derives
//! it. A shard that runs undisturbed has no history here, so reports stay small.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{LoadCause, WorkerLabel};
use hyperscale_model::{AttemptId, AttemptNumber, ShardId};
use hyperscale_plan::{Pauses, Slice};
use serde::{Deserialize, Serialize};

/// A started workflow that has interrupted shards. Times are job times.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WorkflowHistory {
    /// The start of its load.
    pub started: Duration,
    /// The time at which it was told to stop.
    pub stopped: Option<Duration>,
    /// Its end, or the time of the report while it runs.
    pub known_until: Duration,
    /// The pauses of its load.
    pub pauses: Pauses,
    /// The shards that began late, or that have an attempt which ended early.
    pub shards: Vec<ShardHistory>,
}

/// All attempts of a shard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ShardHistory {
    /// The shard described.
    pub id: ShardId,
    /// Its share of the workflow's load.
    pub slice: Slice,
    /// Set if it continues load that ran elsewhere.
    pub origin: Option<ShardOrigin>,
    /// The load time from which other shards send its share.
    pub split_at: Option<Duration>,
    /// Its attempts, in order.
    pub attempts: Vec<AttemptHistory>,
}

/// The start of a shard that continues a split shard or a lost datacenter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ShardOrigin {
    /// The load time from which the shard is responsible for its slice.
    pub at: Duration,
    /// The worker that the load has left; `None` if it comes from a lost datacenter.
    pub left: Option<WorkerLabel>,
}

/// One attempt of a shard.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AttemptHistory {
    /// Its number within the shard.
    pub number: AttemptNumber,
    /// The worker that it was offered to.
    pub worker: WorkerLabel,
    /// The job time of its committed start.
    pub started: Option<Duration>,
    /// The load time up to which it may have started iterations. Later attempts skip those.
    pub load_sent: Duration,
    /// Set if it was closed before its shard was done.
    pub early_end: Option<EarlyEnd>,
}

/// The end of an attempt that has left load to others.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EarlyEnd {
    /// The reason for closing the attempt.
    pub cause: LoadCause,
    /// The job time at which its counted metrics end.
    pub reported_until: Duration,
    /// For a fixed number of iterations, those of the shard that the attempt has used or may have.
    pub used: Option<Range<u64>>,
    /// Set if `used` is all that the shard has lost, because others can run its later iterations.
    pub is_pooled: bool,
}

impl WorkflowHistory {
    /// The attempts that were closed before their shards were done, with the causes.
    pub fn early_ends(&self) -> impl Iterator<Item = (AttemptId, LoadCause)> {
        self.shards.iter().flat_map(|shard| {
            shard.attempts.iter().filter_map(|attempt| {
                let id = AttemptId { shard: shard.id, number: attempt.number };
                Some((id, attempt.early_end.as_ref()?.cause))
            })
        })
    }
}
