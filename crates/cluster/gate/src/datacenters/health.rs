//! The health of a datacenter, from the status of its leader.

use hyperscale_model::{DatacenterCounts, DatacenterHealth, Pressure, Role};
use hyperscale_wire::{DatacenterStatus, NodeState, NodeStatus};

/// The health of a datacenter according to its leader, which has a quorum.
pub(super) fn health_of(status: &DatacenterStatus) -> (DatacenterHealth, Option<String>) {
    if is_idle(status) {
        return (DatacenterHealth::Idle, Some("it has no workers".to_owned()));
    }
    DatacenterHealth::of(&counts_of(status))
}

/// Whether a datacenter is healthy, except that it has been scaled to zero workers.
fn is_idle(status: &DatacenterStatus) -> bool {
    let counts = counts_of(status);
    let with_one = DatacenterCounts { workers: 1, workers_healthy: 1, free_cores: 1, ..counts };
    counts.workers == 0 && DatacenterHealth::of(&with_one).0 == DatacenterHealth::Healthy
}

/// The health used for placement. A lost worker does not justify leaving the others idle.
pub(super) fn placement_health(status: &DatacenterStatus) -> DatacenterHealth {
    let (health, _) =
        DatacenterHealth::of(&DatacenterCounts { workers_lost: 0, ..counts_of(status) });
    if status.pressure >= Pressure::Batch { health.max(DatacenterHealth::Degraded) } else { health }
}

fn counts_of(status: &DatacenterStatus) -> DatacenterCounts {
    let count = |role: Role, is_counted: &dyn Fn(&NodeStatus) -> bool| {
        let nodes = status.nodes.iter().filter(|node| node.role == role && is_counted(node));
        u32::try_from(nodes.count()).unwrap_or(u32::MAX)
    };
    let managers_alive = count(Role::Manager, &|node| status.voters.contains(&node.node));
    let silent = count(Role::Worker, &|node| node.state == NodeState::Silent && !node.load.lost);

    DatacenterCounts {
        managers: status.managers.max(managers_alive),
        managers_alive: managers_alive.max(1),
        managers_healthy: status.managers_healthy.min(managers_alive.max(1)),
        workers: status.workers,
        workers_healthy: status.workers.saturating_sub(silent),
        free_cores: status.free_cores,
        workers_lost: status.demand.workers_lost,
        has_quorum: status.leading.is_some(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use hyperscale_model::{DatacenterId, Fence, NodeId};
    use hyperscale_wire::Demand;

    use super::*;

    fn well() -> DatacenterStatus {
        DatacenterStatus {
            datacenter: DatacenterId::from("eu"),
            leading: Some(Fence(1)),
            version: Default::default(),
            managers: 1,
            managers_healthy: 1,
            voters: BTreeSet::new(),
            queue: 0,
            workers: 3,
            cores: 3,
            free_cores: 3,
            nodes: Vec::new(),
            demand: Demand::default(),
            pressure: Pressure::Throttle,
            worker_groups: None,
            stranded: None,
        }
    }

    #[test]
    fn spare_managers_do_not_count_as_silent() {
        let manager = |id| NodeStatus {
            node: NodeId(id),
            role: Role::Manager,
            state: NodeState::Following,
            cores: 0,
            free_cores: 0,
            software: String::new(),
            name: String::new(),
            load: Default::default(),
        };
        let (voters, nodes) = ([NodeId(1)].into(), [1, 2, 3].map(manager).into());

        let health = health_of(&DatacenterStatus { voters, nodes, ..well() });

        assert_eq!(health, (DatacenterHealth::Healthy, None));
    }

    #[test]
    fn bpr_05_backpressure_lowers_the_rank_of_a_datacenter_and_a_lost_worker_only_its_health() {
        let well = well();
        let pressed = DatacenterStatus { pressure: Pressure::Batch, ..well.clone() };
        let demand = Demand { workers_lost: 1, ..Demand::default() };
        let bereft = DatacenterStatus { demand, ..well.clone() };

        let both =
            [well, pressed, bereft].map(|status| (placement_health(&status), health_of(&status).0));

        use DatacenterHealth::{Degraded, Healthy};
        assert_eq!(both, [(Healthy, Healthy), (Degraded, Healthy), (Healthy, Degraded)]);
    }
}
