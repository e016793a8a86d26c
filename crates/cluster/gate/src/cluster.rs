//! Cluster status, as seen by one gate: active gates, quorum, datacenters, and owners of jobs.
//!
//! The gate does not contact other nodes for this, so it also responds, just as fast, while it is
//! disconnected.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_api::{
    ClusterView, DatacenterView, GateView, LedDatacenterView, MemberView, OwnerView, QuorumView,
};
use hyperscale_model::{JobId, NodeId, Time};
use hyperscale_results::millis;
use hyperscale_wire::{PeerStatus, SOFTWARE};

use crate::Gate;

impl Gate {
    pub(crate) fn cluster_view(&self, now: Time) -> ClusterView {
        ClusterView {
            gate: self.config.node,
            gates: self.gate_views(now),
            quorum: self.quorum_view(),
            datacenters: self
                .datacenters
                .datacenter_views(now)
                .into_iter()
                .map(|view| self.led_datacenter_view(now, view))
                .collect(),
            owners: self.owner_views(),
            removed: self.state.removed.iter().map(|(node, _)| *node).collect(),
            names: self.node_names(now),
            members: self.member_views(),
            max_duration_ms: self.config.quota.duration.map(millis),
        }
    }

    /// The names that nodes report, and the recorded ones of members that are away.
    fn node_names(&self, now: Time) -> BTreeMap<NodeId, String> {
        let recorded = self.state.admissions.members();
        let recorded = recorded.map(|(node, _, member)| (node, member.name.clone()));
        let reported = self.node_views(now).into_iter().map(|view| (view.node, view.name));
        recorded.chain(reported).filter(|(_, name)| !name.is_empty()).collect()
    }

    fn member_views(&self) -> Vec<MemberView> {
        let members = self.state.admissions.members();
        let views = members.map(|(node, datacenter, member)| MemberView {
            node,
            datacenter: datacenter.cloned(),
            address: member.address.to_string(),
        });
        views.collect()
    }

    /// Adds the leader and the voters to the view of a datacenter.
    fn led_datacenter_view(&self, now: Time, view: DatacenterView) -> LedDatacenterView {
        let datacenter = &view.datacenter;
        let leader = self.datacenters.known_leader(datacenter);
        let silence = now.since(self.datacenters.last_status_at(datacenter));
        let status = self.datacenters.status_of(datacenter);
        let members = self.members_of(now, Some(datacenter)).unwrap_or_default();

        LedDatacenterView {
            wanted: self.wanted_count(Some(datacenter)),
            reached: members,
            standing: self.datacenters.standing(now, datacenter),
            voters: status.map(|status| status.voters.clone()).unwrap_or_default(),
            leader: leader.map(|leader| leader.node),
            fence: leader.map(|leader| leader.fence),
            heard_ms_ago: u64::try_from(silence.as_millis()).unwrap_or(u64::MAX),
            view,
        }
    }

    /// This gate, then all gates with a session, a link, or a recent message.
    fn gate_views(&self, now: Time) -> Vec<GateView> {
        let own = self.config.node;
        let statuses: BTreeMap<NodeId, &PeerStatus> = self.peers.statuses().collect();
        let mut others: BTreeSet<NodeId> = self.state.sessions.keys().copied().collect();
        others.extend(self.peers.linked());
        others.extend(
            self.sessions
                .heard()
                .map(|(gate, _)| gate)
                .filter(|gate| !self.state.is_removed(*gate)),
        );
        others.extend(&self.peers.electorate().voters);
        others.remove(&own);

        let others =
            others.into_iter().map(|node| self.peer_view(now, node, statuses.get(&node).copied()));
        std::iter::once(self.own_view()).chain(others).collect()
    }

    fn own_view(&self) -> GateView {
        let node = self.config.node;
        GateView {
            node,
            has_session: self.state.sessions.contains_key(&node),
            votes: self.peers.votes(node),
            leads: self.leads(),
            is_reached: true,
            software: SOFTWARE.to_owned(),
            name: self.config.name.clone(),
            heard_ms_ago: Some(0),
            certificate_ends: self.peers.certificate_ends(),
            has_history: self.has_history(node),
        }
    }

    /// The view of another gate. `status` is its last heartbeat, if there is one.
    fn peer_view(&self, now: Time, node: NodeId, status: Option<&PeerStatus>) -> GateView {
        let silence = self.sessions.last_message(node).map(|at| now.since(at));
        let recorded = self.state.admissions.members().find(|(member, ..)| *member == node);
        let recorded_name = recorded.map(|(.., member)| &member.name);
        GateView {
            node,
            has_session: self.state.sessions.contains_key(&node),
            votes: self.peers.votes(node),
            leads: self.proposals.leader() == Some(node),
            is_reached: self.peers.is_linked(node),
            software: status.map_or_else(String::new, |status| status.software.clone()),
            name: status.map(|status| &status.name).or(recorded_name).cloned().unwrap_or_default(),
            heard_ms_ago: silence
                .map(|silence| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX)),
            certificate_ends: status.and_then(|status| status.certificate_ends),
            has_history: self.has_history(node),
        }
    }

    /// Whether this gate recently received messages from enough others for a majority that includes
    /// itself.
    #[must_use]
    pub fn has_quorum(&self, now: Time) -> bool {
        let is_recent = |at: Time| now < at + self.config.decision_wait;
        let heard: BTreeSet<NodeId> =
            self.sessions.heard().filter(|(_, at)| is_recent(*at)).map(|(gate, _)| gate).collect();
        let own = usize::from(self.peers.votes(self.config.node));
        own + self.peers.linked_voters().filter(|gate| heard.contains(gate)).count()
            >= self.peers.majority()
    }

    /// Whether this gate is disconnected from the other gates and from a job's datacenters. Another
    /// gate may own the job by now and have newer data.
    pub(crate) fn is_cut_off(&self, now: Time, job: JobId) -> bool {
        let Some(job) = self.state.jobs.get(&job).filter(|job| job.ended.is_none()) else {
            return false;
        };
        let has_part = |view: &DatacenterView| {
            job.parts.iter().any(|(target, _)| target.datacenter == view.datacenter)
        };
        let views = self.datacenters.datacenter_views(now);
        let reaches_a_part = views.iter().any(|view| view.is_fresh && has_part(view));
        !self.peers.is_only_voter() && !reaches_a_part && !self.has_quorum(now)
    }

    fn quorum_view(&self) -> QuorumView {
        let voters = self.peers.voter_count();
        let needed = self.peers.majority();
        let reached = self.peers.reachable_voter_count();

        let why = match needed.checked_sub(reached).filter(|missing| (1..=voters).contains(missing))
        {
            Some(missing) => Some(format!(
                "{} of {voters} gates are unreachable; the gates cannot decide anything until \
                 {missing} of them can be reached again: restart {} with its data directory, or \
                 repair the network between the gates",
                voters - reached,
                if missing == 1 { "one" } else { "them" },
            )),
            None => self.why_not_ready(),
        };

        let wanted = self.wanted_count(None);
        QuorumView { voters, wanted, needed, reached, can_decide: why.is_none(), why }
    }

    fn owner_views(&self) -> Vec<OwnerView> {
        let mut owners: BTreeMap<NodeId, OwnerView> = BTreeMap::new();
        for (&id, job) in &self.state.jobs {
            let new = OwnerView { gate: job.gate, live: Vec::new(), ended: 0 };
            let owner = owners.entry(job.gate).or_insert(new);
            match job.ended {
                None => owner.live.push(id),
                Some(_) => owner.ended += 1,
            }
        }
        owners.into_values().collect()
    }
}
