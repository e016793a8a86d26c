//! Responses to clients.

use std::sync::Arc;

use hyperscale_api::{ClusterView, DatacenterView, JobView, NodeView, RequestError};
use hyperscale_model::{Fence, JobId, NodeId};
use hyperscale_results::{EventRecord, JobResult, LiveView};

use crate::chart_update::ChartUpdate;
use crate::export_progress::Export;
use crate::state::{Admissions, JoinRefusal};

/// ID of a client request, assigned by the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// Response to a client.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Reply {
    /// The job was accepted, now or earlier with the same idempotency key.
    Accepted { job: JobId },
    /// A job.
    Job(Box<JobView>),
    /// Jobs, newest first.
    Jobs(Vec<JobView>),
    /// Results that are in memory.
    Results(Arc<JobResult>),
    /// The driver must load the results from its storage.
    Stored {
        job: JobId,
        /// Response if they are not in the history.
        otherwise: RequestError,
    },
    /// New events of a job, and its current view.
    JobUpdate {
        /// New events in order.
        events: Vec<EventRecord>,
        /// Current view, if this gate owns the job.
        view: Option<Box<LiveView>>,
        /// New chart data, if requested.
        charts: Option<Box<ChartUpdate>>,
        /// There are no further events.
        is_over: bool,
    },
    /// Jobs, each with the fencing token under which this gate owns it.
    Owned(Vec<(JobId, Fence)>),
    /// Windows for the gate's outputs.
    Export(Box<Export>),
    /// Datacenters.
    Datacenters(Vec<DatacenterView>),
    /// Nodes.
    Nodes(Vec<NodeView>),
    /// The cluster.
    Cluster(Box<ClusterView>),
    /// The annotation or the history import is committed.
    Marked,
    /// The node was removed.
    Removed { node: NodeId },
    /// The wanted voters are committed.
    Resized,
    /// The state after the commit of a change of the tokens, or of a join.
    Admissions(Arc<Admissions>),
    /// The machine may not join.
    JoinRefused(JoinRefusal),
    /// The gate whose history must serve the request; `None` for this gate.
    HistoryAt(Option<NodeId>),
    /// The node received the request to drain.
    Draining { node: NodeId },
    /// The request failed.
    Error(RequestError),
}
