//! Tells gates how many cores and workers the datacenter needs, and which jobs wait for them.

use std::collections::BTreeMap;

use hyperscale_model::ClientId;
use hyperscale_wire::{Demand, Lack, WaitingJob};

use super::Leading;
use super::allocator::CoreDemand;
use crate::core_pool::{Claimant, CorePool, SHARED_MAX};
use crate::{Leadership, Manager};

/// Maximum number of waiting jobs that are reported to gates.
const WAITING_REPORTED_MAX: usize = 100;

impl Manager {
    /// The demand for cores and workers, as of the last review. The caller adds the lost workers.
    pub(crate) fn demand(&self, pool: &CorePool) -> Demand {
        let Leadership::Leading(leading) = &self.leadership else { return Demand::default() };
        let active = self.state.parts.values().filter(|part| part.ended.is_none());
        let requested_workers = active.filter_map(|part| self.plans.get(&part.plan)?.run.workers);

        Demand {
            cores_wanted: self.cores_wanted(pool, &leading.unserved),
            workers_wanted: requested_workers.max().unwrap_or(0),
            workers_lost: 0,
            waiting: waiting_jobs(leading),
        }
    }

    /// The cores in use, plus those that the unserved requests would take. Requests beyond their
    /// client's limit are left out, because more cores would not help them.
    fn cores_wanted(&self, pool: &CorePool, unserved: &[CoreDemand]) -> u32 {
        let mut whole_cores = pool.cores_where(|held| !held.is_idle());
        let mut portions: u32 = 0;
        let mut allowances: BTreeMap<Option<&ClientId>, u32> = BTreeMap::new();

        for demand in unserved.iter().filter(|demand| demand.lack != Lack::Allowance) {
            let Some(part) = self.state.parts.get(&demand.part) else { continue };
            let Some(plan) = self.plans.get(&part.plan) else { continue };
            if let Some(portion) = demand.portion {
                portions += portion;
                continue;
            }

            let claimant = Claimant::of(demand.part, part, plan);
            let allowance =
                allowances.entry(claimant.client).or_insert_with(|| pool.allowance(claimant));
            let cores = demand.cores.min(*allowance);
            *allowance -= cores;
            whole_cores = whole_cores.saturating_add(cores);
        }

        // Small jobs fill a shared core only up to `SHARED_MAX`.
        whole_cores.saturating_add(portions.div_ceil(SHARED_MAX))
    }
}

/// The jobs with load that cannot run for lack of cores, in queue order.
fn waiting_jobs(leading: &Leading) -> Vec<WaitingJob> {
    let mut waiting: Vec<WaitingJob> = Vec::new();
    for demand in leading.unserved.iter().filter(|demand| !demand.is_running) {
        // Each shard that needs a new attempt has its own request.
        if let Some(listed) = waiting.iter_mut().find(|listed| listed.job == demand.part.job) {
            listed.cores += demand.cores;
        } else if waiting.len() < WAITING_REPORTED_MAX {
            let wait = leading.waits.get(&demand.part);
            waiting.push(WaitingJob {
                job: demand.part.job,
                cores: demand.cores,
                wait_ms: wait.and_then(|wait| u64::try_from(wait.time.as_millis()).ok()),
                lacks: demand.lack,
                behind: wait.and_then(|wait| wait.behind),
            });
        }
    }
    waiting
}
