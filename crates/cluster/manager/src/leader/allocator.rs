//! Builds the pool of cores that a review assigns, and records the requests that it cannot satisfy.
//!
//! An *allocation* is a set of cores on one worker, and its *holders* are the attempts that run
//! there. It has *headroom* if another job may join them.

use hyperscale_model::{AttemptId, PartId, Time};
use hyperscale_plan::Plan;
use hyperscale_wire::Lack;

use crate::core_pool::{Claimant, CorePool, Holder, SHARED_MAX};
use crate::placement::Allocation;
use crate::refusals::{has_had_fit_worker, unfit_workers};
use crate::sizing::is_predictable;
use crate::state::{Attempt, Part};
use crate::{Leadership, Manager};

/// A core admits no other job once an attempt on it has made no progress for this long.
const STALLED_AFTER_MS: u32 = 3_000;

/// A part's request for cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct CoreDemand {
    pub(crate) part: PartId,
    pub(crate) cores: u32,
    /// Thousandths of a core, if it would share one.
    pub(crate) portion: Option<u32>,
    /// The reason why the request was not satisfied.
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
    /// The free and the allocated cores of the datacenter.
    pub(crate) fn core_pool(&self, now: Time) -> CorePool {
        let capabilities = self
            .present_workers(now)
            .map(|worker| (worker.node, worker.report.capabilities.clone()))
            .collect();
        let expects_unknown_workers = matches!(
            &self.leadership,
            Leadership::Leading(leading) if now < leading.expects_workers_until
        );
        let mut pool = CorePool {
            candidates: self.candidates(now),
            capabilities,
            expects_unknown_workers,
            expected_workers: self.expected_workers(now),
            ..CorePool::default()
        };

        for (&id, part) in &self.state.parts {
            pool.unfit_workers.insert(id, unfit_workers(part));
        }
        for (id, attempt) in self.state.open_attempts() {
            self.add_to_pool(&mut pool, id, attempt);
        }
        pool
    }

    /// Registers an open attempt as a holder of its allocation.
    fn add_to_pool(&self, pool: &mut CorePool, id: AttemptId, attempt: &Attempt) {
        let Some(part) = self.state.part_of(id) else { return };

        // The usage of an attempt is unknown until its worker has reported to this leader.
        let has_report =
            self.workers.get(&attempt.worker).is_some_and(|view| view.report.is_some());
        let usage = self.usage_of(id);
        // `busy` and `SHARED_MAX` are thousandths of a core.
        let has_headroom =
            has_report && u32::from(usage.busy) < SHARED_MAX && usage.stalled_ms < STALLED_AFTER_MS;

        let holder = Holder {
            attempt: id,
            client: part.tenant.client.clone(),
            portion: attempt.portion,
            // Only small jobs have neighbors.
            is_predictable: attempt.portion.is_some()
                && self.plans.get(&part.plan).is_some_and(|plan| is_predictable(plan)),
            // An idle attempt is paused, and would release its cores to another job.
            is_idle: has_report && self.is_idle(id, part),
            is_handing_over: attempt.handed_over_at.is_some(),
        };
        let allocation = Allocation {
            id: attempt.allocation,
            worker: attempt.worker,
            incarnation: attempt.incarnation,
            cores: attempt.cores,
            // `add_holder` counts the attempts.
            attempts: 0,
        };
        pool.add_holder(allocation, holder, has_headroom);
    }
}

impl<'a> Claimant<'a> {
    /// The limits and requirements under which a part gets cores.
    pub(super) fn of(id: PartId, part: &'a Part, plan: &'a Plan) -> Self {
        Self {
            part: id,
            client: part.tenant.client.as_ref(),
            cores_max: plan.run.cores,
            workers_max: plan.run.workers,
            allowance: part.tenant.cores_max,
            needs: &plan.needs,
            is_predictable: is_predictable(plan),
            waits_for_fit_worker: has_had_fit_worker(part),
        }
    }
}
