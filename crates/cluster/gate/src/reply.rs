//! Responses to clients, with views of jobs and nodes.

use std::sync::Arc;

use hyperscale_api::{
    ClusterView, DatacenterView, JobView, NodeView, RequestError, RequestErrorKind,
};
use hyperscale_model::{Fence, JobId, JobState, NodeId, Role, Time};
use hyperscale_results::{EventRecord, JobResult, LiveView, stopped_by};
use hyperscale_wire::{NodeLoad, NodeState, SOFTWARE};

use crate::Gate;
use crate::io::Output;
use crate::owner::Export;
use crate::state::Job;
use crate::watching::ChartUpdate;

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
    News {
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
    /// The gate whose history must serve the request; `None` for this gate.
    HistoryAt(Option<NodeId>),
    /// The node received the request to drain.
    Draining { node: NodeId },
    /// The request failed.
    Error(RequestError),
}

impl Gate {
    pub(crate) fn reply(&mut self, id: RequestId, reply: Reply) {
        self.outputs.push(Output::Reply { id, reply });
    }

    pub(crate) fn reply_error(&mut self, id: RequestId, kind: RequestErrorKind, message: &str) {
        let message = message.to_owned();
        self.reply(id, Reply::Error(RequestError { kind, message }));
    }

    pub(crate) fn reply_job(&mut self, id: RequestId, job: JobId) {
        match self.state.jobs.get(&job) {
            Some(state) => {
                let view = Box::new(self.job_view(job, state));
                self.reply(id, Reply::Job(view));
            }
            None => self.reply_error(id, RequestErrorKind::NotFound, "job not found"),
        }
    }

    /// This gate, the other gates, then the nodes that each datacenter's leader reports.
    pub(crate) fn node_views(&self, now: Time) -> Vec<NodeView> {
        let own = NodeView {
            node: self.config.node,
            role: Role::Gate,
            datacenter: None,
            state: if self.leads() { NodeState::Leading } else { NodeState::Following },
            is_fresh: true,
            cores: 0,
            free_cores: 0,
            software: SOFTWARE.to_owned(),
            name: self.config.name.clone(),
            load: NodeLoad::of(self.peers.health().signals(true)),
        };
        let gates = self.peers.told().map(|(node, status)| NodeView {
            node,
            role: Role::Gate,
            datacenter: None,
            state: match self.proposals.leader() == Some(node) {
                true => NodeState::Leading,
                false => NodeState::Following,
            },
            // A spare has no session.
            is_fresh: self.state.sessions.contains_key(&node)
                || (!self.peers.votes(node) && self.peers.is_linked(node)),
            cores: 0,
            free_cores: 0,
            software: status.software.clone(),
            name: status.name.clone(),
            load: NodeLoad::of(status.health.signals(true)),
        });
        let others = self.datacenters.statuses(now).flat_map(|(datacenter, is_fresh, status)| {
            status.nodes.iter().map(move |status| NodeView {
                node: status.node,
                role: status.role,
                datacenter: Some(datacenter.clone()),
                state: status.state,
                is_fresh,
                cores: status.cores,
                free_cores: status.free_cores,
                software: status.software.clone(),
                name: status.name.clone(),
                load: status.load.clone(),
            })
        });
        std::iter::once(own).chain(gates).chain(others).collect()
    }

    pub(crate) fn job_view(&self, job: JobId, state: &Job) -> JobView {
        JobView {
            job,
            name: state.name.clone(),
            client: state.key.client.clone(),
            state: self.job_state(job, state),
            accepted: state.accepted,
            started: state.started,
            ended: state.ended.as_ref().map(|end| end.at),
            verdict: state.ended.as_ref().map(|end| end.verdict),
            partial: state.ended.as_ref().is_some_and(|end| end.partial),
            datacenters: (state.current_parts())
                .filter_map(|part| state.parts.get(usize::from(part.0)))
                .map(|(target, _)| target.datacenter.clone())
                .collect(),
            paused: state.ended.is_none() && state.steering().is_paused,
        }
    }

    pub(crate) fn job_state(&self, job: JobId, state: &Job) -> JobState {
        if let Some(end) = &state.ended {
            return JobState::Ended(end.status.clone());
        }
        if let Some((by, _)) = &state.cancel {
            return JobState::Stopping { why: stopped_by(by) };
        }
        if let Some(expression) = &state.broken {
            return JobState::Stopping { why: format!("threshold `{expression}` failed") };
        }
        if state.is_over_limit {
            return JobState::Stopping { why: "the job exceeded its deadline".to_owned() };
        }
        match (state.started, self.is_queued(job)) {
            (Some(_), false) => JobState::Running,
            (_, true) => JobState::Queued,
            (None, false) => JobState::Accepted,
        }
    }
}
