//! The data with which a gate offers and stops a part, which is one datacenter's share of a job.

use std::time::Duration;

use hyperscale_model::{
    Abort, BlobHash, DatacenterId, EndStatus, FailureCause, Fence, NodeId, PartId,
};
use hyperscale_plan::units::show_duration;
use hyperscale_plan::{Secrets, Slice, WorkPoolShare};
use serde::{Deserialize, Serialize};

use crate::{Resumption, Tenant};

/// A part of a job, offered to a datacenter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PartOffer {
    /// The offered part.
    pub part: PartId,
    /// The gate that owns the job. Another gate may forward the offer.
    pub owner: NodeId,
    /// The fence under which the gate owns the job.
    pub fence: Fence,
    /// The plan's blob.
    pub plan: BlobHash,
    /// The share of each workflow's load that runs here.
    pub slice: Slice,
    /// The unique rows that this share draws from: all, unless each datacenter runs the whole load.
    pub rows: Slice,
    /// Whether other datacenters run the rest of each load. If so, dependents of a workflow wait
    /// until it has ended in all of them.
    pub is_shared: bool,
    /// The length of a metrics window.
    pub window: Duration,
    /// The values of the plan's secrets.
    pub secrets: Secrets,
    /// The job's client and its limits.
    #[serde(default)]
    pub tenant: Tenant,
    /// The terms under which it runs beside, or instead of, other parts.
    #[serde(default)]
    pub terms: PartTerms,
    /// Set if the part may have started in this datacenter. A ledger that lacks it must refuse it.
    #[serde(default)]
    pub is_known: bool,
    /// Set if it continues a part that was given up.
    #[serde(default)]
    pub resumes: Option<Resumption>,
}

/// How a part cooperates with the parts in other datacenters.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PartTerms {
    /// The part's initial share of each work pool. If empty, iterations and rows have fixed shares.
    #[serde(rename = "stocks")]
    pub work_pools: Vec<WorkPoolShare>,
    /// Maximum time for which a prepared workflow waits for the other datacenters.
    pub start_wait: Duration,
    /// Set if its load continues elsewhere once this datacenter is given up.
    pub may_move: bool,
}

/// The reason that a part is stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StopReason {
    /// A client cancelled the job.
    Cancelled {
        /// The requester.
        by: String,
    },
    /// A threshold with `abort` failed.
    Threshold {
        /// The threshold as written.
        expression: String,
    },
    /// The job exceeded its deadline.
    TimedOut,
    /// The test asked to stop.
    Test {
        /// Human-readable reason.
        message: String,
        /// As in [`FailureCause::Test`].
        #[serde(default)]
        abort: Option<Abort>,
    },
    /// Another datacenter can run it sooner. Applies only to a part that has never had cores, and
    /// ends it immediately as skipped.
    Returned,
    /// The job's director has ended it normally.
    Finished,
}

/// Identifies [`StopReason::unsupervised`], which has no variant of its own. Gates look for this
/// text in reports, including stored ones, so it must not change.
const UNSUPERVISED: &str =
    "stopped its load, because no gate could evaluate the `abort` thresholds";

impl StopReason {
    /// A leader's own stop of load whose metrics no gate has acknowledged for `duration`.
    #[must_use]
    pub fn unsupervised(datacenter: &DatacenterId, duration: Duration) -> Self {
        let message = format!(
            "datacenter {datacenter} {UNSUPERVISED} for {}; check the gates and their connection \
             to this datacenter",
            show_duration(duration)
        );
        Self::Test { message, abort: None }
    }

    /// Whether a final status results from [`Self::unsupervised`].
    #[must_use]
    pub fn is_unsupervised_end(status: &EndStatus) -> bool {
        matches!(
            status,
            EndStatus::Failed { cause: FailureCause::Test { message, abort: None } }
                if message.contains(UNSUPERVISED)
        )
    }

    /// The final status that this reason leads to.
    #[must_use]
    pub fn end_status(&self) -> EndStatus {
        match self {
            Self::Cancelled { by } => EndStatus::Cancelled { by: by.clone() },
            Self::Threshold { expression } => EndStatus::Failed {
                cause: FailureCause::Threshold { expression: expression.clone() },
            },
            Self::TimedOut => EndStatus::TimedOut,
            Self::Finished => EndStatus::Completed,
            Self::Test { message, abort } => EndStatus::Failed {
                cause: FailureCause::Test { message: message.clone(), abort: *abort },
            },
            Self::Returned => EndStatus::Skipped {
                because: "it can start earlier in another datacenter".to_owned(),
            },
        }
    }
}

/// The urgency of a stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StopMode {
    /// Nothing new starts; running iterations may finish within the workflow's `graceful_stop`.
    Graceful,
    /// Running requests are interrupted.
    Now,
    /// The stop has timed out: everything that still runs is dropped. Only leaders send this.
    Kill,
}

/// The reason that a datacenter refuses a part.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RefusePart {
    /// Another manager leads.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Try again later.
    NotReady {
        /// Delay before the next offer.
        retry_after: Duration,
    },
    /// The part was accepted by an earlier ledger of the datacenter, which is lost.
    Unknown,
    /// The plan cannot be read here.
    BadPlan {
        /// The error message.
        message: String,
    },
}
