//! Datacenters whose managers respond, but have no majority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::{DatacenterId, NodeId, Role, Time};
use hyperscale_wire::{DatacenterStatus, NodeStatus};

use super::DatacenterRegistry;

/// A time without a leader, as reported by managers that reach no majority.
#[derive(Debug)]
pub(super) struct Outage {
    since: Time,
    reported_at: Time,
    /// The workers that they have last reported as having neither a lease nor any load.
    stranded: BTreeMap<NodeId, BTreeSet<NodeId>>,
}

impl DatacenterRegistry {
    fn outage(&self, now: Time, datacenter: &DatacenterId) -> Option<&Outage> {
        let outage = self.records.get(datacenter)?.outage.as_ref()?;
        let is_recent = now < outage.reported_at + self.stale_after;
        (is_recent && self.silence(now, datacenter).is_some()).then_some(outage)
    }

    /// The time for which a datacenter has had managers that respond, but no majority.
    pub(crate) fn without_majority(&self, now: Time, name: &DatacenterId) -> Option<Duration> {
        Some(now.since(self.outage(now, name)?.since))
    }

    /// Whether all workers of a datacenter without a majority have ended their load. A majority
    /// that is only hidden from the gates would have no worker left.
    pub(crate) fn has_stopped(&self, now: Time, datacenter: &DatacenterId) -> bool {
        let Some((outage, status)) = self.outage(now, datacenter).zip(self.status_of(datacenter))
        else {
            return false;
        };

        let workers =
            status.nodes.iter().filter(|worker| worker.role == Role::Worker && !worker.load.lost);
        let is_stranded = |worker: &&NodeStatus| {
            outage.stranded.values().any(|stranded| stranded.contains(&worker.node))
        };
        status.workers > 0
            && u32::try_from(workers.filter(is_stranded).count()) == Ok(status.workers)
    }

    /// Notes the status of a manager that does not lead.
    pub(super) fn note_follower(&mut self, now: Time, from: NodeId, status: DatacenterStatus) {
        let stale_after = self.stale_after;
        let Some(record) = self.records.get_mut(&status.datacenter) else { return };
        let Some(stranded) = status.stranded else { return };

        // After a break in the reports, the outage counts as a new one.
        record.outage.take_if(|outage| now >= outage.reported_at + stale_after);
        let new = || Outage { since: now, reported_at: now, stranded: BTreeMap::new() };
        let outage = record.outage.get_or_insert_with(new);
        outage.reported_at = now;
        outage.stranded.insert(from, stranded);
    }
}
