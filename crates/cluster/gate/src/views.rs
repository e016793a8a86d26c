//! Builds the views of jobs and nodes that clients see.

use hyperscale_api::{JobView, NodeView};
use hyperscale_model::{DatacenterId, JobId, JobState, Role, Time};
use hyperscale_results::stopped_by;
use hyperscale_wire::{NodeLoad, NodeState, NodeStatus, SOFTWARE};

use crate::Gate;
use crate::state::Job;

impl Gate {
    /// This gate, the other gates, then the nodes that each datacenter's leader reports.
    pub(crate) fn node_views(&self, now: Time) -> Vec<NodeView> {
        // Only this gate and those with a link to it are listed, so all of them are alive.
        let is_alive = true;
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
            load: NodeLoad::of(self.peers.health().signals(is_alive)),
        };

        let gates = self.peers.statuses().map(|(node, status)| NodeView {
            node,
            role: Role::Gate,
            datacenter: None,
            state: if self.proposals.leader() == Some(node) {
                NodeState::Leading
            } else {
                NodeState::Following
            },
            // A voter has a session in the ledger while it is active. A gate without a vote never
            // has one, so its link decides.
            is_fresh: self.state.sessions.contains_key(&node)
                || (!self.peers.votes(node) && self.peers.is_linked(node)),
            cores: 0,
            free_cores: 0,
            software: status.software.clone(),
            name: status.name.clone(),
            load: NodeLoad::of(status.health.signals(is_alive)),
        });

        let others = self.datacenters.statuses(now).flat_map(|(datacenter, is_fresh, status)| {
            status.nodes.iter().map(move |node| self.reported_node_view(datacenter, is_fresh, node))
        });
        std::iter::once(own).chain(gates).chain(others).collect()
    }

    /// A manager or a worker, according to the last status of its datacenter.
    fn reported_node_view(
        &self,
        datacenter: &DatacenterId,
        is_fresh: bool,
        status: &NodeStatus,
    ) -> NodeView {
        let mut view = NodeView {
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
        };

        // No later status reports that the last manager has left, so it would seem to lead forever.
        if view.role == Role::Manager && self.datacenters.is_out_of_reach(datacenter, view.node) {
            view.state = NodeState::Silent;
            view.load.signals.alive = false;
        }
        view
    }

    pub(crate) fn job_view(&self, now: Time, job: JobId, state: &Job) -> JobView {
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
            datacenters: state
                .current_parts()
                .filter_map(|part| state.parts.get(usize::from(part.0)))
                .map(|(target, _)| target.datacenter.clone())
                .collect(),
            paused: state.ended.is_none() && state.steering().is_paused,
            waiting_for: self.waiting_for(now, job, state),
        }
    }

    pub(crate) fn job_state(&self, job: JobId, state: &Job) -> JobState {
        if let Some(end) = &state.ended {
            return JobState::Ended(end.status.clone());
        }
        if let Some((by, _)) = &state.cancel {
            return JobState::Stopping { why: stopped_by(by) };
        }
        if let Some(expression) = &state.failed_threshold {
            return JobState::Stopping { why: format!("threshold `{expression}` failed") };
        }
        if let Some(end) = state.direction.end {
            return JobState::Stopping { why: end.in_words() };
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
