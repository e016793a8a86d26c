//! Checks that counted work is never withheld from a free VU.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_gate::state::State as GateState;
use hyperscale_manager::state::State;
use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_plan::{LoadKind, Supply, WorkPool};
use hyperscale_worker::Preparation;

use crate::engine::draws::Draws;
use crate::host::{Host, Node};

/// Time for work to reach a VU, also from an attempt in a far datacenter.
const SUPPLIED_WITHIN: Duration = Duration::from_secs(5);

/// WRK-2: a VU neither waits nor ends while each of its stocks has numbers left that are not lost.
pub(crate) fn check_supply(
    (now, trouble): (Time, Time),
    gates: &GateState,
    hosts: &BTreeMap<NodeId, Host>,
) -> Result<(), String> {
    let engines = hosts.values().filter_map(|host| match &host.node {
        Some(Node::Worker { engine, .. }) => Some((host, engine)),
        Some(Node::Gate { .. } | Node::Manager { .. }) | None => None,
    });
    let drawing = || engines.clone().flat_map(|(host, it)| it.drawing().map(move |it| (host, it)));
    let leaders = hosts.values().filter_map(|host| match &host.node {
        Some(Node::Manager { manager, .. }) => {
            manager.leading_at(host.clock.local(now)).map(|_| manager.state())
        }
        Some(Node::Gate { .. } | Node::Worker { .. }) | None => None,
    });
    let leaders: Vec<&State> = leaders.collect();
    let counts = |part: PartId| {
        let end = gates.jobs.get(&part.job).and_then(|it| it.parts.get(usize::from(part.part.0)));
        end.is_some_and(|(_, end)| end.as_ref().is_none_or(|end| !end.is_missing))
    };
    let is_open = |id: AttemptId| {
        leaders.iter().any(|state| state.attempt(id).is_some_and(|it| it.closed.is_none()))
    };
    for (host, (own, draws, since)) in drawing().filter(|_| now > trouble) {
        let id = own.assignment.attempt;
        let is_starved =
            since.is_some_and(|since| now > host.clock.world(since).max(trouble) + SUPPLIED_WITHIN);
        let is_dismissed = draws.lease.supply == Supply::UsedUp;
        if !(is_starved || is_dismissed) || !counts(id.shard.part_id()) || !is_open(id) {
            continue;
        }
        let stocks = WorkPool::of(&own.plan).into_iter().enumerate();
        let mut stocks = stocks.filter(|(_, stock)| stock.readers.contains(&id.shard.workflow));
        let is_left = stocks.all(|(index, stock)| {
            let is_shared = gates.jobs[&id.shard.job].parts[0].0.work_pools[index].is_shared;
            let reaches = |part: PartId| {
                part == id.shard.part_id()
                    || (is_shared && part.job == id.shard.job && counts(part))
            };
            let mut parts = leaders.iter().flat_map(|state| &state.parts);
            let can_spare = |other: &Preparation, draws: &Draws| {
                let attempt = other.assignment.attempt;
                let load = other.plan.workflow(attempt.shard.workflow).map(|it| it.load.kind());
                reaches(attempt.shard.part_id())
                    && stock.readers.contains(&attempt.shard.workflow)
                    && is_open(attempt)
                    && draws.unused() > u64::from(load == Some(LoadKind::Arrivals) && !is_dismissed)
            };
            parts.any(|(part, it)| reaches(*part) && it.work_pools[index].free.count() > 0)
                || drawing().any(|(_, (other, draws, _))| can_spare(other, draws))
        });
        if is_left {
            let what = if is_dismissed { "was told that no work is left" } else { "starves" };
            return Err(format!("WRK-2: {id} {what}, and some is"));
        }
    }
    Ok(())
}
