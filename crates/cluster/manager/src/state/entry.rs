//! The entries of the datacenter's ledger.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{
    AttemptId, BlobHash, EndStatus, Fence, NodeId, PartId, PartIndex, WallTime, WorkflowIndex,
};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Context, Slice, Steering};
use hyperscale_wire::{InheritedProgress, PartTerms, StopMode, StopReason, Tenant, Transfer};
use serde::{Deserialize, Serialize};

use super::{Closed, ExtensionGrant, PauseReceipt, Placement};

/// An entry of the datacenter's ledger.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Entry {
    /// A manager became the leader; the index of this entry is its fencing token within the epoch.
    LeaderStarted {
        node: NodeId,
        /// Raises the ledger's epoch to this one.
        #[serde(default)]
        epoch: u64,
        /// The execution lease that it grants.
        #[serde(default)]
        lease: Duration,
    },
    /// A part was accepted or, if it is known, its job has a new owner.
    PartAccepted {
        part: PartId,
        fence: Fence,
        gate: NodeId,
        plan: BlobHash,
        /// Number of workflows in the plan.
        workflows: u16,
        /// Share of each workflow's load.
        slice: Slice,
        /// Available share of all unique rows.
        rows: Slice,
        /// Other datacenters run the rest of the load.
        is_shared: bool,
        /// Length of a metrics window.
        window: Duration,
        #[serde(default)]
        tenant: Tenant,
        #[serde(default)]
        terms: PartTerms,
        /// The start of the job's timer and the progress of its workflows, if the part continues
        /// one that was given up.
        #[serde(default)]
        resumes: Option<(WallTime, Vec<InheritedProgress>)>,
    },
    /// The timer of the part started.
    PartStarted { part: PartId, at: WallTime },
    /// The workflow was assigned to workers. This opens the first attempt of each shard.
    WorkflowPlaced {
        part: PartId,
        workflow: WorkflowIndex,
        shards: Vec<Placement>,
        /// Published values that all attempts of the workflow receive.
        context: Context,
    },
    /// All shards were ready, and the workflow starts.
    WorkflowStarted {
        part: PartId,
        workflow: WorkflowIndex,
        /// Time since the start of the job.
        at: Duration,
    },
    /// A shard continues or is retried on another worker.
    AttemptOpened {
        attempt: AttemptId,
        placement: Placement,
        /// Load time at which it takes over from the previous attempt, which may still be open.
        #[serde(default, rename = "relieves_at")]
        takes_over_at: Option<Duration>,
    },
    /// New shards divide the rest of a shard's load.
    ShardSplit {
        /// The shard's last attempt, which may still be open.
        after: AttemptId,
        /// Load time from which the new shards send it.
        at: Duration,
        into: Vec<Placement>,
    },
    /// The part's deadline was extended.
    DeadlineExtended {
        part: PartId,
        /// Number of earlier extensions.
        earlier: u32,
        grant: ExtensionGrant,
    },
    /// An attempt starts while its workflow is already running.
    AttemptStarted {
        attempt: AttemptId,
        /// Time since the start of the job.
        at: Duration,
    },
    /// An attempt may use more unique rows.
    RowsLeased {
        attempt: AttemptId,
        /// End of the lease, as a row number within the shard's share.
        until: u64,
    },
    /// An attempt gets up to `count` more draws from its work pools.
    Drawn {
        attempt: AttemptId,
        /// Its batches before this draw are no longer needed.
        used: u64,
        count: u64,
    },
    /// An attempt has skipped these draws, so their numbers are free again.
    TakenBack { attempt: AttemptId, draws: (u64, u64) },
    /// Up to `count` free numbers of a work pool now belong to another datacenter.
    Ceded {
        part: PartId,
        /// Index into the part's work pools.
        #[serde(rename = "stock")]
        work_pool: usize,
        to: PartIndex,
        number: u32,
        count: u64,
    },
    /// Numbers of a work pool have arrived from another datacenter.
    Received {
        part: PartId,
        /// Index into the part's work pools.
        #[serde(rename = "stock")]
        work_pool: usize,
        transfer: Transfer,
    },
    /// Another datacenter has extended the job's deadline by this much in all.
    DeadlineAligned { part: PartId, by: Duration },
    /// An attempt was closed. Later metrics do not count.
    AttemptClosed { attempt: AttemptId, closed: Closed },
    /// The part must stop.
    StopAsked {
        part: PartId,
        reason: StopReason,
        mode: StopMode,
        /// Time since the start of the job at which all load must have ended. Data format 1 lacks
        /// it.
        #[serde(default)]
        ends_by: Duration,
    },
    /// A workflow must stop.
    WorkflowStopAsked {
        part: PartId,
        workflow: WorkflowIndex,
        /// Client that requested it.
        by: String,
        /// Time since the start of the job at which all load must have ended. Data format 1 lacks
        /// it.
        #[serde(default)]
        ends_by: Duration,
    },
    /// A change of the job's load has arrived in this datacenter.
    PartSteered {
        part: PartId,
        /// Complete new setting.
        steering: Steering,
        /// Time since the start of the job at which load is paused or resumed, if it is.
        at: Duration,
    },
    /// All workers of a part have confirmed its last pause.
    PauseReceived { part: PartId, receipt: PauseReceipt },
    /// A stopping part resumes its paused load, because clean-up steps would never end otherwise.
    PartResumed {
        part: PartId,
        /// Time since the start of the job at which load resumes.
        at: Duration,
    },
    /// A workflow ended.
    WorkflowEnded {
        part: PartId,
        workflow: WorkflowIndex,
        status: EndStatus,
        /// Time since the start of the job.
        at: Duration,
        /// Published values.
        published: BTreeMap<String, Value>,
    },
    /// A workflow has ended in all datacenters, so dependent workflows can start.
    WorkflowSettled {
        part: PartId,
        workflow: WorkflowIndex,
        /// Overall status of all datacenters.
        status: EndStatus,
        /// Time since the start of the job when this was known here.
        at: Duration,
        /// Published values of all datacenters.
        published: BTreeMap<String, Value>,
    },
    /// The part ended.
    PartEnded { part: PartId, status: EndStatus },
    /// The gate has committed the end of the part.
    PartForgotten { part: PartId },
}
