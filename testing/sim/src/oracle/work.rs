//! Checks that counted work is never withheld from a free VU.
//!
//! Shared iterations and unique rows are numbers in *work pools*. Leaders lease them to attempts.
//! To start an iteration, a VU makes a *draw*: it takes one number from each pool of its workflow.

use std::time::Duration;

use hyperscale_gate::state::State as GateState;
use hyperscale_manager::state::State;
use hyperscale_model::{AttemptId, PartId, PartIndex, Time};
use hyperscale_plan::{LoadKind, Supply, WorkPool};
use hyperscale_worker::Preparation;

use super::WorldView;
use crate::engine::PoolReader;
use crate::host::{Host, Hosts};
use crate::invariant::{CheckResult, violation};

/// Time for work to reach a VU, also from an attempt in a far datacenter.
const SUPPLIED_WITHIN: Duration = Duration::from_secs(5);

/// WRK-2: a VU neither waits nor ends while each of its pools has numbers left that are not lost.
pub(super) fn check_supply(world: WorldView<'_>, gates: &GateState) -> CheckResult {
    let WorldView { now, excused_until, hosts, .. } = world;
    if now <= excused_until.all {
        return Ok(());
    }

    let supplies = Supplies::new(now, hosts, gates);
    for (host, reader) in &supplies.readers {
        let id = reader.preparation.assignment.attempt;
        let is_starved = reader.starved_since.is_some_and(|since| {
            now > host.clock.world(since).max(excused_until.all) + SUPPLIED_WITHIN
        });
        let is_dismissed = reader.draws.lease.supply == Supply::UsedUp;

        if (is_starved || is_dismissed)
            && supplies.is_part_of_job(id.shard.part_id())
            && supplies.is_open(id)
            && supplies.has_work_for(reader)
        {
            let what = if is_dismissed { "was told that no work is left" } else { "starves" };
            return Err(violation!(WorkSupplied, "{id} {what}, although work is available"));
        }
    }
    Ok(())
}

/// All places that can hold numbers of a work pool.
struct Supplies<'a> {
    gates: &'a GateState,
    /// The committed state of each confirmed leader.
    leaders: Vec<&'a State>,
    readers: Vec<(&'a Host, PoolReader<'a>)>,
}

impl<'a> Supplies<'a> {
    fn new(now: Time, hosts: &'a Hosts, gates: &'a GateState) -> Self {
        let mut leaders = Vec::new();
        let mut readers = Vec::new();
        for host in hosts.values() {
            if let Some(engine) = host.engine() {
                readers.extend(engine.pool_readers().map(|reader| (host, reader)));
            } else if let Some(manager) = host.manager()
                && manager.leading_at(host.clock.local(now)).is_some()
            {
                leaders.push(manager.state());
            }
        }
        Self { gates, leaders, readers }
    }

    /// Whether the gates know a part, and have not given it up.
    fn is_part_of_job(&self, PartId { job, part: PartIndex(index) }: PartId) -> bool {
        let part = self.gates.jobs.get(&job).and_then(|job| job.parts.get(usize::from(index)));
        part.is_some_and(|(target, end)| {
            target.cleanup.is_none() && end.as_ref().is_none_or(|end| !end.is_missing)
        })
    }

    fn is_open(&self, id: AttemptId) -> bool {
        self.leaders
            .iter()
            .filter_map(|state| state.attempt(id))
            .any(|attempt| attempt.closed.is_none())
    }

    /// Whether each pool of an attempt has a number that the attempt could get.
    fn has_work_for(&self, reader: &PoolReader<'_>) -> bool {
        let Preparation { plan, assignment, .. } = reader.preparation;
        WorkPool::of(plan)
            .iter()
            .enumerate()
            .filter(|(_, pool)| pool.readers.contains(&assignment.attempt.shard.workflow))
            .all(|(index, pool)| self.has_number_for(reader, index, pool))
    }

    /// Whether a leader has a free number of a pool, or an open attempt can spare one.
    ///
    /// `reader` is the attempt that needs the number, and `index` is the position of `pool` among
    /// the plan's pools. `pool.readers` are the workflows that draw from it.
    fn has_number_for(&self, reader: &PoolReader<'_>, index: usize, pool: &WorkPool) -> bool {
        let own_part = reader.preparation.assignment.attempt.shard.part_id();
        // A pool is shared if its numbers can move between the job's parts in several datacenters.
        let (first_target, _) = &self.gates.jobs[&own_part.job].parts[0];
        // All parts of a job have the same value of this flag.
        let is_shared = first_target.work_pools[index].is_shared;
        let can_supply = |part: PartId| {
            part == own_part || (is_shared && part.job == own_part.job && self.is_part_of_job(part))
        };

        let mut parts = self.leaders.iter().flat_map(|state| &state.parts);
        if parts.any(|(id, part)| can_supply(*id) && part.work_pools[index].free.count() > 0) {
            return true;
        }

        // An arrival rate may keep one draw for its next start, but the pool is not used up then.
        // An attempt is dismissed when its leader has declared that no more work will come.
        let is_dismissed = reader.draws.lease.supply == Supply::UsedUp;
        self.readers.iter().any(|(_, holder)| {
            let attempt = holder.preparation.assignment.attempt;
            let workflow = holder.preparation.plan.workflow(attempt.shard.workflow);
            let is_rate =
                workflow.is_some_and(|workflow| workflow.load.kind() == LoadKind::Arrivals);
            let may_keep = u64::from(is_rate && !is_dismissed);

            can_supply(attempt.shard.part_id())
                && pool.readers.contains(&attempt.shard.workflow)
                && self.is_open(attempt)
                && holder.draws.unused() > may_keep
        })
    }
}
