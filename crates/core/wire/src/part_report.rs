//! The reports that a leading manager sends to a job's owner about its datacenter's part.

use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, DeltaSeq, EndStatus, Fence, PartId, ProgressSeq, WallTime, WorkflowIndex,
};
use hyperscale_plan::{Context, DataIndex, Pauses};
use serde::{Deserialize, Serialize};

use crate::{PartScheduling, WorkPoolReport, WorkflowHistory};

/// The progress of a part. Each report is complete, not incremental.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PartReport {
    /// The part described.
    pub part: PartId,
    /// The leader's fence.
    pub fence: Fence,
    /// Orders the reports under that fence.
    pub seq: ProgressSeq,
    /// The workflows, in the plan's order.
    pub workflows: Vec<WorkflowReport>,
    /// The workflows whose load was interrupted.
    pub interrupted: Vec<WorkflowHistory>,
    /// Consumption of unique rows.
    pub rows: Vec<RowsUsed>,
    /// Workers of the datacenter that take part.
    pub workers: u32,
    /// Cores that the part holds.
    pub cores: u32,
    /// Requests in deltas that came after their attempt had been closed, and were not counted.
    pub late_requests: u64,
    /// The start of the part's clock, if it has started.
    pub started: Option<WallTime>,
    /// Attempts whose counted progress a new leader requests from the gate.
    #[serde(rename = "inquire")]
    pub progress_requests: Vec<AttemptId>,
    /// The values that its workflows have published, if other datacenters wait for them.
    pub published: Context,
    /// Workflows that the leader knows to have ended in all datacenters.
    pub settled: BTreeSet<WorkflowIndex>,
    /// The version of the job's steering that is committed in this datacenter.
    #[serde(rename = "steered", default)]
    pub steering_version: u64,
    /// The pauses of its loads.
    #[serde(default)]
    pub pauses: Pauses,
    /// The job time of this report, if the leader knows it for certain.
    #[serde(default)]
    pub job_time: Option<Duration>,
    /// Estimated wait for its first cores, from the plans of the running and queued jobs; `None` if
    /// it is not waiting or there is no estimate.
    #[serde(default)]
    pub wait: Option<Duration>,
    /// The extensions that the part was granted, and the resource that it waits for.
    #[serde(rename = "share", default)]
    pub scheduling: PartScheduling,
    /// The execution lease of its workers: a lost worker may have kept sending load for this long.
    #[serde(default)]
    pub lease: Option<Duration>,
    /// The state of the part's work pools, if it has any.
    #[serde(rename = "stocks", default)]
    pub work_pools: Vec<WorkPoolReport>,
    /// The deadline extension from [`AlignPart`](crate::GateToManager::AlignPart), once committed.
    #[serde(default)]
    pub extended_by: Duration,
    /// The committed value of [`PartTerms::may_move`](crate::PartTerms::may_move).
    #[serde(default)]
    pub may_move: bool,
    /// Set if it starts no new attempts until it is offered again, because it may have moved.
    #[serde(default)]
    pub needs_offer: bool,
}

/// The progress of a workflow.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkflowReport {
    /// Its lifecycle state.
    pub state: WorkflowState,
    /// The job's time at which it started, if it has.
    pub started: Option<Duration>,
    /// The job's time at which it ended, if it has.
    pub ended: Option<Duration>,
    /// Set if it could start, and waits for the other datacenters.
    #[serde(default)]
    pub is_prepared: bool,
}

/// The lifecycle state of a workflow. A workflow that is skipped or stopped can end in any state.
///
/// ```text
/// Waiting --dependencies end--> Ready --gets cores--> Placed --starts--> Running --> Ended
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkflowState {
    /// It waits for other workflows.
    Waiting,
    /// It waits for cores.
    Ready,
    /// Its shards have workers and are being prepared.
    Placed,
    /// It sends load.
    Running,
    /// It has a final status.
    Ended(EndStatus),
}

/// Consumption of a unique source with `on_end: stop`. All other rows are unused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowsUsed {
    /// Index of the source in the plan.
    pub source: DataIndex,
    /// Rows that iterations have drawn.
    pub sent: u64,
    /// Leased rows that may or may not have been drawn. They are not used again.
    pub possibly_sent: u64,
}

/// The final report of a part.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PartResult {
    /// The last report.
    pub report: PartReport,
    /// Its final status.
    pub status: EndStatus,
    /// Each attempt with the last delta that counts.
    pub attempts: Vec<(AttemptId, DeltaSeq)>,
}
