//! The datacenter status that gates receive.

use hyperscale_model::{OverloadState, Role, Time};
use hyperscale_resilience::Managers;
use hyperscale_wire::{
    DatacenterStatus, Demand, NODES_LISTED_MAX, NodeLoad, NodeState, NodeStatus, SOFTWARE,
};

use crate::Manager;
use crate::core_pool::{CorePool, HeldAllocation};
use crate::state::Part;

/// Maximum number of per-core job entries in a status, so that it fits in a frame with the nodes.
const ALLOCATIONS_REPORTED_MAX: usize = 4_000;

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

impl Manager {
    pub(crate) fn datacenter_status(&mut self, now: Time) -> DatacenterStatus {
        self.version = self.version.next();
        let pool = self.core_pool(now);
        let there = || self.roster(now).filter(|(.., is_lost)| !is_lost);
        let workers_lost = count(self.roster(now).filter(|(.., is_lost)| *is_lost));
        let is_reclaimable =
            |taken: &HeldAllocation| taken.is_idle() && pool.is_candidate(&taken.allocation);
        DatacenterStatus {
            datacenter: self.config.datacenter.clone(),
            leading: self.leading_at(now),
            version: self.version,
            managers: u32::try_from(self.peers.voters()).unwrap_or(u32::MAX),
            managers_healthy: self.manager_health().healthy(),
            voters: self.peers.electorate().voters.clone(),
            queue: count(self.state.parts.values().filter(|part| is_queued(part))),
            workers: count(there()),
            cores: there().map(|(_, _, report, _)| report.cores).sum(),
            free_cores: pool.free() + pool.cores_where(is_reclaimable),
            nodes: self.node_statuses(now, &pool),
            demand: Demand { workers_lost, ..self.demand(&pool) },
            pressure: self.highest_pressure(),
            revision: there()
                .map(|(_, _, it, _)| it.revision)
                .fold(self.peers.revision(), Ord::min),
            chooses_workers: true,
            stranded: (self.peers.reached() < self.peers.majority())
                .then(|| self.stranded_workers(now)),
        }
    }

    /// Counts the managers by health. Disconnected ones count as unhealthy.
    pub(crate) fn manager_health(&self) -> Managers {
        let own = self.peers.health().overload;
        let mut managers = Managers {
            all: u32::try_from(self.peers.voters()).unwrap_or(u32::MAX),
            overloaded: 0,
            unhealthy: 0,
            is_leader_overloaded: own == OverloadState::Overloaded,
        };
        let mut there = 0;
        let others = self.peers.overloads().filter(|(node, _)| self.peers.votes(*node));
        for state in others.map(|(_, state)| state).chain([own]) {
            there += 1;
            managers.overloaded += u32::from(state == OverloadState::Overloaded);
            managers.unhealthy += u32::from(state >= OverloadState::Stressed);
        }
        managers.unhealthy += managers.all.saturating_sub(there);
        managers
    }

    /// This node, the managers that are linked, and the workers.
    fn node_statuses(&self, now: Time, pool: &CorePool) -> Vec<NodeStatus> {
        let own = NodeStatus {
            node: self.config.node,
            role: Role::Manager,
            state: if self.leading().is_some() { NodeState::Leading } else { NodeState::Following },
            cores: 0,
            free_cores: 0,
            software: SOFTWARE.to_owned(),
            name: self.config.name.clone(),
            load: NodeLoad::of(self.peers.health().signals(true)),
        };
        let others = self.peers.told().map(|(node, status)| NodeStatus {
            node,
            state: NodeState::Following,
            software: status.software.clone(),
            name: status.name.clone(),
            load: NodeLoad::of(status.health.signals(true)),
            ..own.clone()
        });
        let mut nodes: Vec<NodeStatus> = std::iter::once(own.clone()).chain(others).collect();
        nodes.extend(self.worker_statuses(now, pool, NODES_LISTED_MAX.saturating_sub(nodes.len())));
        let mut room = ALLOCATIONS_REPORTED_MAX;
        for node in &mut nodes {
            node.load.seats.truncate(room);
            room -= node.load.seats.len();
        }
        nodes
    }
}

/// Whether a part has started and holds no cores.
fn is_queued(part: &Part) -> bool {
    let mut shards = part.workflows.iter().flat_map(|workflow| &workflow.shards);
    let is_live = part.started.is_some() && part.ended.is_none() && !part.steering.is_paused;
    is_live && shards.all(|shard| shard.unclosed().next().is_none())
}
