//! Tells which datacenters have workers that can run a plan.
//!
//! A datacenter that does not report the capabilities of its workers counts as capable.

use hyperscale_model::DatacenterId;
use hyperscale_plan::Plan;
use hyperscale_wire::{NodeState, WorkerGroup};

use super::DatacenterRegistry;
use crate::router::Ranking;

impl DatacenterRegistry {
    /// Moves the datacenters that cannot run a plan to the end. They stay eligible, because their
    /// workers' refusal tells the user what to install or allow.
    pub(super) fn prefer_capable(&self, mut ranking: Ranking, plan: &Plan) -> Ranking {
        ranking.order.sort_by_key(|ranked| !self.can_run(&ranked.datacenter, plan));
        ranking
    }

    pub(super) fn can_run(&self, datacenter: &DatacenterId, plan: &Plan) -> bool {
        self.capable_groups(datacenter, plan).is_none_or(|mut groups| groups.next().is_some())
    }

    /// Whether a datacenter reports that none of its workers can run a plan. That may be briefly
    /// true under a new leader, until all workers have registered again.
    pub(crate) fn lacks_workers_for(&self, datacenter: &DatacenterId, plan: &Plan) -> bool {
        let Some(status) = self.status_of(datacenter) else { return false };

        // A draining worker is in no group, but it may still be running the plan.
        let is_draining = status.nodes.iter().any(|node| node.state == NodeState::Draining);
        status.workers == 0 || (!is_draining && !self.can_run(datacenter, plan))
    }

    /// Whether the workers that can run a plan have this many free cores.
    pub(super) fn has_capable_cores(
        &self,
        datacenter: &DatacenterId,
        plan: &Plan,
        cores: u32,
    ) -> bool {
        self.capable_groups(datacenter, plan).is_none_or(|groups| {
            groups.map(|group| group.free_cores).fold(0, u32::saturating_add) >= cores.max(1)
        })
    }

    fn capable_groups(
        &self,
        datacenter: &DatacenterId,
        plan: &Plan,
    ) -> Option<impl Iterator<Item = &WorkerGroup>> {
        let groups = self.status_of(datacenter)?.worker_groups.as_ref()?;
        Some(groups.iter().filter(|group| group.capabilities.covers(&plan.needs)))
    }
}
