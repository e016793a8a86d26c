//! Requests of clients.

use bytes::Bytes;
use hyperscale_api::{Directive, Resize};
use hyperscale_model::{Fence, JobId, NodeId};
use hyperscale_plan::Secrets;
use hyperscale_results::AnnotationContent;
use hyperscale_wire::StopMode;

use crate::chart_update::ChartCursor;
use crate::state::AdmissionChange;

/// Request of a client.
#[derive(Debug, Clone, PartialEq)]
#[expect(missing_docs, reason = "most fields are explained by their names")]
pub enum Request {
    /// Submit a job.
    Submit {
        /// Submitting again with the same key returns the same job.
        key: String,
        /// Serialized plan.
        plan: Vec<u8>,
        /// Data files that the plan refers to.
        blobs: Vec<Bytes>,
        /// Values of the plan's secrets.
        secrets: Secrets,
    },
    /// Cancel a job or one of its workflows.
    Cancel {
        job: JobId,
        /// Workflow to cancel; the whole job if absent.
        workflow: Option<String>,
        mode: StopMode,
    },
    /// Pause, resume, or scale a running job.
    Steer {
        job: JobId,
        /// Pause (`true`) or resume (`false`) the load; unchanged if absent.
        pause: Option<bool>,
        /// New amount of load, by workflow name.
        scale: Vec<(String, String)>,
    },
    /// Set the VUs of a directed job, or end it.
    Direct { job: JobId, directive: Directive },
    /// Get the status of a job.
    Get { job: JobId },
    /// List jobs.
    List,
    /// Get the results of a job.
    Results { job: JobId },
    /// Like `Results`; of a running job that this gate owns, the results if the gate were lost now.
    Interim { job: JobId },
    /// Get the events of a job after a given one, or wait for the next event.
    Watch {
        job: JobId,
        /// ID of the last event that the client has received; 0 for none.
        after: u64,
        /// The client's position in the charts, if it wants them.
        charts: Option<ChartCursor>,
    },
    /// List the jobs that this gate owns, or has just ended.
    Owned,
    /// Get the windows of an owned job that the gate's outputs may send now.
    Export { job: JobId, fence: Fence, after: ChartCursor },
    /// Annotate a run, which may have ended long ago.
    Mark { job: JobId, what: AnnotationContent },
    /// List datacenters.
    Datacenters,
    /// List nodes.
    Nodes,
    /// Get the status of the cluster.
    Cluster,
    /// Permanently remove a gate or manager.
    Remove { node: NodeId },
    /// Drain a node.
    Drain { node: NodeId },
    /// Change the number of voters.
    Resize(Resize),
    /// Create, revoke, or use a token.
    Admission(AdmissionChange),
    /// Find a gate whose history is complete and current.
    History,
    /// Have all gates fetch the runs that the driver has added to this one's history.
    HistoryImported,
}

impl Request {
    /// The job that this gate must know to serve the request.
    pub(crate) const fn job(&self) -> Option<JobId> {
        match self {
            Self::Cancel { job, .. }
            | Self::Steer { job, .. }
            | Self::Direct { job, .. }
            | Self::Get { job }
            | Self::Results { job }
            | Self::Interim { job }
            | Self::Watch { job, .. } => Some(*job),
            Self::Submit { .. }
            | Self::Mark { .. }
            | Self::Owned
            | Self::Export { .. }
            | Self::List
            | Self::Datacenters
            | Self::Nodes
            | Self::Cluster
            | Self::Remove { .. }
            | Self::Resize(_)
            | Self::Admission(_)
            | Self::History
            | Self::HistoryImported
            | Self::Drain { .. } => None,
        }
    }
}
