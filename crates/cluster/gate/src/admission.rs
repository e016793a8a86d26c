//! Tokens, the machines that join with them, and the growth of the voters.
//!
//! The driver checks a token's secret and signs the certificate. The gates decide whether the
//! machine may join, and commit that first, so a token for a gate or manager works only once.
//!
//! A new gate or manager follows its ledger as a spare. The leader of the gates records it as a
//! member, and raises the number of voters once the group can tolerate one more failure.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_api::RequestErrorKind;
use hyperscale_model::{DatacenterId, NodeId, Time, VOTERS_MAX, WallTime};

use crate::io::Output;
use crate::reply::{Reply, RequestId};
use crate::state::{AdmissionChange, Applied, Entry, GroupId, Join, JoinRefusal, Member};
use crate::waiting::{Awaited, WaitingClient};
use crate::{Gate, ProposalSubject};

/// Each voter slows down all decisions, so further machines stay spares.
const GROWTH_MAX: usize = 5;

const REVIEW_INTERVAL: Duration = Duration::from_millis(250);

/// The addresses that the driver has reported for this gate and for the nodes that it has links to.
#[derive(Debug, Default)]
pub(crate) struct LinkAddresses {
    by_node: BTreeMap<NodeId, SocketAddr>,
    next_review: Time,
}

impl LinkAddresses {
    pub(crate) fn set(&mut self, node: NodeId, address: SocketAddr) {
        self.by_node.insert(node, address);
    }

    pub(crate) fn forget(&mut self, node: NodeId) {
        self.by_node.remove(&node);
    }
}

/// The name of a group in messages.
fn group_name(datacenter: Option<&DatacenterId>) -> String {
    datacenter.map_or_else(|| "gates".to_owned(), |name| format!("managers of `{name}`"))
}

impl Gate {
    pub(crate) fn change_admissions(&mut self, now: Time, id: RequestId, change: AdmissionChange) {
        if let AdmissionChange::Joined(join) = &change {
            if let Err(refusal) = self.check_join(now, join) {
                return self.reply(id, Reply::JoinRefused(refusal));
            }
        } else if let Some(why) = self.why_not_ready() {
            return self.reply_error(id, RequestErrorKind::NotReady, &why);
        }

        let at = self.wall_time(now);
        self.waiting.add(now, id, Awaited::Admission { request: id, change, at });
    }

    fn check_join(&self, now: Time, join: &Join) -> Result<(), JoinRefusal> {
        let voters = self.peers.voter_count();
        let reached = self.peers.reachable_voter_count();
        if reached < self.peers.majority() && self.is_current() && join.groups().next().is_some() {
            return Err(JoinRefusal::Unsafe(format!(
                "only {reached} of {voters} gates are reachable, so they cannot admit a voter; \
                 restart the missing gates with their data directories"
            )));
        }
        if let Some(why) = self.why_not_ready() {
            return Err(JoinRefusal::Wait(why));
        }

        self.state.admissions.check_join(join, self.wall_time(now))?;
        if self.state.admissions.has_admitted(join) {
            return Ok(());
        }
        join.groups().try_for_each(|group| self.check_group_has_room(now, group.as_ref(), join))
    }

    /// Refuses a machine that would create a second ledger, or displace a member.
    fn check_group_has_room(
        &self,
        now: Time,
        datacenter: Option<&DatacenterId>,
        join: &Join,
    ) -> Result<(), JoinRefusal> {
        let empty = BTreeMap::new();
        let members =
            self.state.admissions.group(datacenter).map_or(&empty, |group| &group.members);
        let name = group_name(datacenter);

        let Some(reachable) = self.members_of(now, datacenter) else {
            if members.is_empty() || join.has_manager_ledger {
                return Ok(());
            }
            let names: Vec<&str> = members.values().map(|member| member.name.as_str()).collect();
            return Err(JoinRefusal::Unsafe(format!(
                "the {name} ({}) have no leader that responds, so they cannot admit a voter; restart \
                 them, or if they are lost for good, remove each with `hyperscale cluster remove`",
                names.join(", ")
            )));
        };

        // The new machine learns its peers from the record.
        if members.is_empty() {
            return Err(JoinRefusal::Wait(format!(
                "the addresses of the {name} are not known yet"
            )));
        }
        let mut running = members.iter().filter(|(node, _)| reachable.contains(node));
        if let Some((_, other)) = running.find(|(_, member)| Some(member.address) == join.address) {
            return Err(JoinRefusal::Unsafe(format!(
                "{}, one of the {name}, is running at {}; give this machine an address of its own \
                 with --listen or --advertise",
                other.name, other.address
            )));
        }
        if reachable.len() >= VOTERS_MAX {
            return Err(JoinRefusal::Unsafe(format!(
                "there are {VOTERS_MAX} {name} already, which is the limit; remove one first"
            )));
        }
        Ok(())
    }

    /// Responds to the clients that wait for this change, even if it has had no effect.
    pub(crate) fn on_admission_decided(
        &mut self,
        change: &AdmissionChange,
        at: WallTime,
        applied: Applied,
    ) {
        if applied == Applied::Changed {
            self.publish_admissions();
        }

        let is_for_change = |waiting: &WaitingClient| matches!(&waiting.awaited, Awaited::Admission { change: awaited, .. } if awaited == change);
        for WaitingClient { id, .. } in self.waiting.take(is_for_change) {
            let admissions = &self.state.admissions;
            let refusal = match change {
                AdmissionChange::Joined(join) => admissions.check_join(join, at).err(),
                AdmissionChange::TokenCreated(_)
                | AdmissionChange::TokenRevoked { .. }
                | AdmissionChange::MembersSeen { .. } => None,
            };
            let reply =
                refusal.map_or(Reply::Admissions(Arc::clone(admissions)), Reply::JoinRefused);
            self.reply(id, reply);
        }
    }

    pub(crate) fn publish_admissions(&mut self) {
        self.outputs.push(Output::Admissions(Arc::clone(&self.state.admissions)));
    }

    /// On the leader, records the members of each group, and lets machines that have joined vote.
    pub(crate) fn review_members(&mut self, now: Time) {
        // A gate that does not listen has no address, and nothing can join it.
        if !self.leads() || self.addresses.by_node.is_empty() || now < self.addresses.next_review {
            return;
        }
        self.addresses.next_review = now + REVIEW_INTERVAL;

        let datacenters = self.datacenters.statuses(now).map(|(name, ..)| Some(name.clone()));
        let groups: Vec<GroupId> = std::iter::once(None).chain(datacenters).collect();
        for group in groups {
            let voters = self.voters_of(group.as_ref()).filter(|voters| !voters.is_empty());
            let Some((voters, reachable)) = voters.zip(self.members_of(now, group.as_ref())) else {
                continue;
            };
            self.record_members(now, &group, voters.union(&reachable).copied().collect());
            self.grow(now, group, &voters, &reachable);
        }
    }

    fn record_members(&mut self, now: Time, group: &GroupId, nodes: BTreeSet<NodeId>) {
        let known = self.state.admissions.group(group.as_ref());
        let recorded = known.map(|group| &group.members);
        let member_of = |node: NodeId| {
            let address = self.addresses.by_node.get(&node).copied();
            let seen = self.reported_name(node, group.as_ref()).zip(address);
            let seen = seen.map(|(name, address)| Member { name: name.to_owned(), address });
            Some((node, seen.or_else(|| recorded?.get(&node).cloned())?))
        };
        let members: BTreeMap<NodeId, Member> = nodes.into_iter().filter_map(member_of).collect();

        let mut awaited = known.into_iter().flat_map(|group| group.awaited.values());
        let has_arrival = awaited.any(|awaited| awaited.is_among(&members));
        if !members.is_empty() && (recorded != Some(&members) || has_arrival) {
            let change = AdmissionChange::MembersSeen { group: group.clone(), members };
            let entry = Entry::Admission { change, at: self.wall_time(now) };
            self.propose(now, ProposalSubject::Members(group.clone()), &entry);
        }
    }

    fn reported_name(&self, node: NodeId, datacenter: Option<&DatacenterId>) -> Option<&str> {
        let name = match datacenter {
            None if node == self.config.node => &self.config.name,
            None => &self.peers.statuses().find(|(peer, _)| *peer == node)?.1.name,
            Some(datacenter) => {
                let nodes = &self.datacenters.status_of(datacenter)?.nodes;
                &nodes.iter().find(|status| status.node == node)?.name
            }
        };
        Some(name)
    }

    /// Asks for the largest odd number of voters that the reachable nodes can fill. An even number
    /// would need a larger majority, and tolerate no more failures.
    fn grow(
        &mut self,
        now: Time,
        group: GroupId,
        voters: &BTreeSet<NodeId>,
        reachable: &BTreeSet<NodeId>,
    ) {
        let may_grow = self.state.admissions.group(group.as_ref()).is_some_and(|it| it.may_grow);
        if !may_grow || self.config.has_fixed_voters || !voters.is_subset(reachable) {
            return;
        }

        let available = reachable.len().min(GROWTH_MAX);
        let count = if available.is_multiple_of(2) { available - 1 } else { available };
        if self.wanted_count(group.as_ref()).is_some_and(|wanted| count > wanted) {
            let subject = ProposalSubject::Resize(group.clone());
            self.propose(now, subject, &Entry::Grown { datacenter: group, count });
        }
    }
}
