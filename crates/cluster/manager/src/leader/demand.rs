//! Tells gates how many cores and workers the datacenter needs, and which jobs wait for them.

use std::collections::BTreeMap;

use hyperscale_model::ClientId;
use hyperscale_wire::{Demand, Lack, WaitingJob};

use crate::core_pool::{CorePool, SHARED_MAX};
use crate::{Leadership, Manager};

/// Maximum number of waiting jobs that are reported to gates.
const WAITING_REPORTED_MAX: usize = 100;

impl Manager {
    /// The demand for cores and workers. Jobs at their client's limit are left out of the cores,
    /// because more would not help them.
    pub(crate) fn demand(&self, pool: &CorePool) -> Demand {
        let Leadership::Leading(leading) = &self.leadership else { return Demand::default() };
        let mut cores_wanted = pool.cores_where(|taken| !taken.is_idle());
        let mut room: BTreeMap<Option<&ClientId>, u32> = BTreeMap::new();
        let mut portions = 0;
        for it in leading.unserved.iter().filter(|it| it.lack != Lack::Allowance) {
            let Some(part) = self.state.parts.get(&it.part) else { continue };
            let Some(plan) = self.plans.get(&part.plan) else { continue };
            let claimant = self.claimant(it.part, part, plan);
            let room = room.entry(claimant.client).or_insert_with(|| pool.allowance(claimant));
            portions += it.portion.unwrap_or(0);
            let cores = if it.portion.is_some() { 0 } else { it.cores.min(*room) };
            (*room, cores_wanted) = (*room - cores, cores_wanted.saturating_add(cores));
        }
        let live = self.state.parts.values().filter(|part| part.ended.is_none());
        let asked = live.filter_map(|part| self.plans.get(&part.plan)?.run.workers);
        let mut waiting: Vec<WaitingJob> = Vec::new();
        for it in leading.unserved.iter().filter(|it| !it.is_running) {
            // Each shard that needs a new attempt has its own request.
            if let Some(known) = waiting.iter_mut().find(|known| known.job == it.part.job) {
                known.cores += it.cores;
            } else if waiting.len() < WAITING_REPORTED_MAX {
                let wait = leading.waits.get(&it.part);
                waiting.push(WaitingJob {
                    job: it.part.job,
                    cores: it.cores,
                    wait_ms: wait.and_then(|wait| u64::try_from(wait.time.as_millis()).ok()),
                    lacks: it.lack,
                    behind: wait.and_then(|wait| wait.behind),
                });
            }
        }
        Demand {
            cores_wanted: cores_wanted.saturating_add(portions.div_ceil(SHARED_MAX)),
            workers_wanted: asked.max().unwrap_or(0),
            workers_lost: 0,
            waiting,
        }
    }
}
