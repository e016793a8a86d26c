//! Builds the pool of cores that a review assigns, and records the requests that it cannot satisfy.

use hyperscale_migrate::WorkerRelease;
use hyperscale_model::{PartId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::{Lack, is_current};

use crate::Manager;
use crate::core_pool::{Claimant, CorePool, Holder, SHARED_MAX};
use crate::placement::Allocation;
use crate::sizing::Sizing;
use crate::state::Part;

/// A request for cores that the last review could not satisfy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CoreDemand {
    pub(crate) part: PartId,
    pub(crate) cores: u32,
    /// Thousandths of a core, if it would share one.
    pub(crate) portion: Option<u32>,
    pub(crate) lack: Lack,
    /// Set if the load is running and only wants more cores.
    pub(crate) is_running: bool,
}

/// The cores that one review assigns, and the requests that it cannot satisfy.
#[derive(Debug, Default)]
pub(super) struct Allocator {
    /// Built on first use.
    pool: Option<CorePool>,
    pub(super) unserved: Vec<CoreDemand>,
}

impl Allocator {
    pub(super) fn core_pool(&mut self, manager: &Manager, now: Time) -> &mut CorePool {
        self.pool.get_or_insert_with(|| manager.core_pool(now))
    }
}

impl Manager {
    pub(crate) fn core_pool(&self, now: Time) -> CorePool {
        let capabilities = self
            .roster(now)
            .filter(|(.., is_lost)| !is_lost)
            .map(|(worker, _, report, _)| (worker, report.capabilities.clone()))
            .collect();
        let mut pool =
            CorePool { candidates: self.candidates(now), capabilities, ..CorePool::default() };
        for (id, attempt) in self.state.open_attempts() {
            let Some(part) = self.state.parts.get(&id.shard.part_id()) else { continue };
            let report = self.workers.get(&attempt.worker).and_then(|view| view.report.as_ref());
            let is_current = report.is_some_and(|report| is_current(&report.software));
            let holder = Holder {
                attempt: id,
                client: part.tenant.client.clone(),
                portion: attempt.portion,
                is_idle: is_current && self.is_idle(id, part),
                is_handing_over: attempt.relieved_at.is_some(),
            };
            let (worker, incarnation) = (attempt.worker, attempt.incarnation);
            let allocation = Allocation {
                id: attempt.seat,
                worker,
                incarnation,
                cores: attempt.cores,
                attempts: 0,
            };
            let usage = self.usage_of(id);
            let has_headroom = u32::from(usage.busy) < SHARED_MAX && usage.stalled_ms < 3_000;
            pool.hold(allocation, holder, is_current && has_headroom);
        }
        pool
    }

    pub(super) fn claimant<'a>(&self, id: PartId, part: &'a Part, plan: &'a Plan) -> Claimant<'a> {
        Claimant {
            part: id,
            client: part.tenant.client.as_ref(),
            cores_max: plan.run.cores,
            workers_max: plan.run.workers,
            allowance: part.tenant.cores_max,
            needs: &plan.needs,
            release_min: match self.releases.get(&part.plan).copied().unwrap_or_default() {
                of_plan if part.stocks.is_empty() => of_plan,
                of_plan => of_plan.max(WorkerRelease::Recovery),
            },
        }
    }

    /// Whether all gates and managers support shared cores, moves, and extensions.
    pub(super) fn supports_elastic_cores(&self, part: &Part) -> bool {
        part.tenant.gates_are_current && self.peers.are_current()
    }

    /// A load that could not grow later takes all cores at once.
    pub(super) fn sizing(&self, part: &Part) -> Sizing {
        if self.supports_elastic_cores(part) { self.config.sizing } else { Sizing::All }
    }
}
