//! Probes the datacenters, and follows the statuses and leaders that they report.
//!
//! `federation` is the failure detector. It marks a silent datacenter as *suspected*, and later as
//! *lost*. The first response after that makes it *reached*, and it has *healed* once it has stayed
//! reachable for a while. A *detour* is a route to a leader through another gate.

use std::collections::BTreeSet;

use hyperscale_model::{DatacenterId, JobId, NodeId, Time};
use hyperscale_wire::{DatacenterStatus, GateToManager};

use super::health::health_of;
use crate::Gate;
use crate::federation::{AckValidity, Change, Leader, ProbeSeq, Reachability};
use crate::io::Event;

impl Gate {
    /// Handles a status that a manager sent without a probe.
    pub(crate) fn on_status(&mut self, now: Time, from: NodeId, status: DatacenterStatus) {
        let datacenter = status.datacenter.clone();
        let is_new = self.datacenters.register_manager(now, from, &datacenter);
        let Some(leader) = claimed_leader(from, &status) else {
            return self.datacenters.note_follower(now, from, status);
        };

        let before = self.datacenters.known_leader(&datacenter);
        if !self.datacenters.federation.on_leader(&datacenter, leader) {
            return self.log_stale_leader(from, &datacenter, leader);
        }

        self.record_status(now, before, status);
        if is_new || before.is_none() {
            self.datacenters.next_probe = now; // It gets work only after a probe.
        }
    }

    /// Handles the response to a probe. Only a leader's response shows that its datacenter is
    /// reachable.
    pub(crate) fn on_probe_ack(
        &mut self,
        now: Time,
        from: NodeId,
        number: u64,
        status: DatacenterStatus,
    ) {
        let datacenter = status.datacenter.clone();
        self.datacenters.register_manager(now, from, &datacenter);
        let Some(leader) = claimed_leader(from, &status) else {
            return self.datacenters.note_follower(now, from, status);
        };

        let before = self.datacenters.known_leader(&datacenter);
        let (acked, change) =
            self.datacenters.federation.on_ack(now, &datacenter, ProbeSeq(number), leader);
        if let Some(change) = change {
            self.report_change(now, &datacenter, change);
        }

        match acked {
            AckValidity::Fresh => self.record_status(now, before, status),
            // A response is stale if it matches no open probe, or comes from a deposed leader. Only
            // the second case is logged.
            AckValidity::Stale if self.datacenters.known_leader(&datacenter) == Some(leader) => {}
            AckValidity::Stale => self.log_stale_leader(from, &datacenter, leader),
        }
    }

    fn log_stale_leader(&mut self, from: NodeId, datacenter: &DatacenterId, leader: Leader) {
        if let Some(held) = self.datacenters.known_leader(datacenter) {
            self.event(Event::StaleFence { from, fence: leader.fence, held: held.fence });
        }
    }

    /// Records the status of the current leader. `before` is the leader that was known until now.
    fn record_status(&mut self, now: Time, before: Option<Leader>, status: DatacenterStatus) {
        let datacenter = status.datacenter.clone();
        let leader = self.datacenters.known_leader(&datacenter);
        let is_same_leader = before == leader;
        let Some(record) = self.datacenters.records.get_mut(&datacenter) else { return };
        record.last_status_at = now;
        record.outage = None;

        // Versions only order the statuses of the same leader.
        let is_older = record.status.as_ref().is_some_and(|last| last.version >= status.version);
        if is_same_leader && is_older {
            return;
        }

        self.datacenters.names.learn(&status);
        let Some(record) = self.datacenters.records.get_mut(&datacenter) else { return };
        let previous_health = record.status.as_ref().map(|status| health_of(status).0);
        let (health, reason) = health_of(record.set_status(status));
        if previous_health != Some(health) {
            let datacenter = datacenter.clone();
            self.event(Event::DatacenterHealth { datacenter, health, reason });
        }
        self.offer_again(&datacenter);
    }

    /// Offers the parts again to a new leader, even one known only through another gate. It lacks
    /// their secrets, which its ledger does not store, and may not know all counted metrics.
    fn offer_again(&mut self, datacenter: &DatacenterId) {
        let leader = self.datacenters.known_leader(datacenter);
        let Some(record) = self.datacenters.records.get_mut(datacenter) else { return };
        if std::mem::replace(&mut record.offered_to, leader) == leader {
            return;
        }

        for (job, owned) in &mut self.owned_jobs {
            if let Some(state) = self.state.jobs.get(job) {
                let parts = state.parts.iter().map(|(target, _)| target.datacenter == *datacenter);
                owned.offer_again(parts);
            }
        }
    }

    /// Probes the datacenters, and notices those that are silent.
    pub(crate) fn review_datacenters(&mut self, now: Time) {
        if now >= self.datacenters.next_probe && !self.datacenters.records.is_empty() {
            self.datacenters.next_probe = now + self.config.federation.probe_period;
            let names: Vec<DatacenterId> = self.datacenters.records.keys().cloned().collect();
            for datacenter in &names {
                self.probe(now, datacenter);
            }

            let open = self.state.jobs.values().filter(|job| job.ended.is_none());
            let needed: BTreeSet<&DatacenterId> =
                open.flat_map(|job| &job.parts).map(|(target, _)| &target.datacenter).collect();
            let after = self.config.forget_after;
            self.datacenters.forget_gone(now, after, |datacenter| needed.contains(datacenter));
        }

        for (datacenter, change) in self.datacenters.federation.tick(now) {
            self.report_change(now, &datacenter, change);
        }
        self.review_detours(now);
    }

    /// Sets what the heartbeats tell other gates about this gate's reach, and adopts their routes.
    fn review_detours(&mut self, now: Time) {
        let lost = self.datacenters.federation.iter().filter(|(datacenter, detector)| {
            detector.reachability() == Reachability::Unreachable
                && self.datacenters.federation.may_evict(now, datacenter)
        });
        let lost = lost.map(|(datacenter, _)| datacenter.clone()).collect();
        self.peers.set_reachability(lost, self.datacenters.leaders_reached(now));

        self.datacenters.adopt_detours(now, self.peers.reached_by());
        if !self.datacenters.detours.is_empty() {
            let names: Vec<DatacenterId> = self.datacenters.records.keys().cloned().collect();
            for datacenter in &names {
                self.offer_again(datacenter);
            }
        }
    }

    /// Probes the leader or, while that is silent, every manager, since another may lead by now.
    fn probe(&mut self, now: Time, datacenter: &DatacenterId) {
        let Some(record) = self.datacenters.records.get(datacenter) else { return };
        let linked =
            record.managers.keys().filter(|manager| self.datacenters.managers.contains(manager));
        let leader = self.datacenters.leader_of(datacenter);
        let asked: Vec<NodeId> = match leader {
            Some(leader) if !self.datacenters.federation.is_leader_silent(now, datacenter) => {
                vec![leader]
            }
            Some(_) | None => linked.copied().collect(),
        };
        if asked.is_empty() {
            self.datacenters.federation.probe(now, datacenter); // Starts the timeout.
        }

        // Managers that have lost their ledger learn from this which fencing token they must
        // exceed.
        let is_silent = self.datacenters.is_silent(now, datacenter);
        let known = self.datacenters.known_leader(datacenter);
        let silent_leader =
            known.filter(|leader| is_silent && self.datacenters.detour(leader.node).is_none());
        let silent_leader = silent_leader.map(|leader| (leader.node, leader.fence));

        for manager in asked {
            let ProbeSeq(number) = self.datacenters.federation.probe(now, datacenter);
            // Probes also tell the managers which of them were removed, and how many should vote.
            let removed = self.removed_of(datacenter);
            // A gate that is still replaying its log may have an outdated number of voters.
            let wanted = if self.has_session() {
                self.state.wanted(Some(datacenter)).cloned()
            } else {
                None
            };
            self.send(manager, GateToManager::Probe { number, removed, wanted, silent_leader });
        }
    }

    /// Logs a change of reachability, and adds an event to each owned job with an open part there.
    fn report_change(&mut self, now: Time, datacenter: &DatacenterId, change: Change) {
        self.event(Event::Datacenter { datacenter: datacenter.clone(), change });

        let Some(record) = self.datacenters.records.get_mut(datacenter) else { return };
        let was_silent = std::mem::replace(
            &mut record.is_silent,
            matches!(change, Change::Suspected | Change::Lost),
        );
        let text = match change {
            Change::Reached if was_silent => format!("{datacenter} responds again"),
            Change::Reached => return,
            Change::Suspected => format!("{datacenter} does not respond"),
            // Each job announces a loss itself, with the time for which it waits. A recovery was
            // already announced when the datacenter was reached.
            Change::Lost | Change::Healed => return,
        };

        let concerned: Vec<JobId> = self
            .owned_jobs
            .keys()
            .copied()
            .filter(|job| {
                let parts = self.state.jobs.get(job).map(|job| job.parts.as_slice());
                let mut parts = parts.unwrap_or_default().iter();
                parts.any(|(target, end)| target.datacenter == *datacenter && end.is_none())
            })
            .collect();
        for job in concerned {
            self.add_job_event(now, job, "datacenter", text.clone());
        }
    }
}

/// The sender of a status, if it claims to lead its datacenter.
fn claimed_leader(from: NodeId, status: &DatacenterStatus) -> Option<Leader> {
    Some(Leader { node: from, fence: status.leading? })
}
