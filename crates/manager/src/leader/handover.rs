//! Moves load away from a worker that drains.
//!
//! An arrival rate moves without a gap: its worker names a time of the load, makes the starts before it,
//! and finishes their iterations, while the next attempt makes the starts from then on. All other loads
//! continue once the running iterations have ended, so that there are never more VUs than planned.

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::{AttemptPhase, AttemptReport};

use super::queue::claimant;
use super::workflows::Subject;
use crate::Manager;

impl Manager {
    /// Those of a draining worker's open attempts that shall end now, because there is room elsewhere.
    pub(super) fn to_hand_over(&self, now: Time, open: &[AttemptReport]) -> Vec<AttemptId> {
        if open.is_empty() {
            return Vec::new();
        }
        let pool = self.pool(now);
        let has_cores = |id: &AttemptId| {
            let shared = || {
                let part = self.state.parts.get(&id.shard.part_id())?;
                let claimant = claimant(id.shard.part_id(), part, self.plans.get(&part.plan)?);
                pool.shared_seat(claimant, self.state.attempt(*id)?.portion?)
            };
            pool.free() > 0 || shared().is_some()
        };
        // A load that runs once could only be run again.
        let can_move = |id: &AttemptId| {
            let part = self.state.parts.get(&id.shard.part_id());
            let plan = part.and_then(|part| self.plans.get(&part.plan));
            let planned = plan.and_then(|plan| plan.workflow(id.shard.workflow));
            planned.is_some_and(|planned| !matches!(planned.load, Load::Once { .. }))
        };
        let running = open.iter().filter(|reported| reported.phase == AttemptPhase::Running);
        running.map(|reported| reported.attempt).filter(can_move).filter(has_cores).collect()
    }

    /// Whether two attempts of one of the workflow's shards may be open at a time.
    pub(super) fn may_relieve(&self, subject: &Subject<'_>, plan: &Plan) -> bool {
        // The VUs of both attempts would have the same rows.
        !plan.vus_own_unique_rows(subject.index) && self.peers.are_current()
    }
}
