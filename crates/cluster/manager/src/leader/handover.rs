//! Moves load away from a draining worker.
//!
//! An arrival rate moves without a gap: the worker picks a load time and runs the iterations that
//! start before it, while the next attempt runs the later ones. All other loads continue once the
//! running iterations have ended, so that there are never more VUs than planned.

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::Load;
use hyperscale_wire::{AttemptPhase, AttemptReport};

use super::workflow_view::WorkflowView;
use crate::Manager;
use crate::core_pool::CorePool;
use crate::placement::Allocation;

impl Manager {
    /// The open attempts of a draining worker that should end now, because there is room elsewhere.
    pub(super) fn attempts_to_hand_over(
        &self,
        now: Time,
        open: &[AttemptReport],
    ) -> Vec<AttemptId> {
        if open.is_empty() {
            return Vec::new();
        }

        let pool = self.core_pool(now);
        open.iter()
            .filter(|reported| reported.phase == AttemptPhase::Running)
            .map(|reported| reported.attempt)
            .filter(|&id| self.can_continue_elsewhere(id))
            .filter(|&id| pool.free() > 0 || self.shared_core_for(&pool, id).is_some())
            .collect()
    }

    /// Whether another attempt could continue the load. One that runs once could only be repeated.
    pub(super) fn can_continue_elsewhere(&self, id: AttemptId) -> bool {
        self.planned_workflow(id).is_some_and(|planned| !matches!(planned.load, Load::Once { .. }))
    }

    /// A shared core with room for an attempt, if its load is small enough to share one.
    fn shared_core_for(&self, pool: &CorePool, id: AttemptId) -> Option<Allocation> {
        let part = self.state.part_of(id)?;
        let claimant = self.claimant(id.shard.part_id(), part, self.plans.get(&part.plan)?);
        pool.shared_allocation(claimant, self.state.attempt(id)?.portion?)
    }

    /// Whether two attempts of the same shard may be open at once during a handover.
    pub(super) fn may_overlap_attempts(&self, view: &WorkflowView<'_>) -> bool {
        // If each VU owns a row, the VUs of both attempts would use the same rows. Managers of
        // release 0.1.0 do not know overlapping attempts.
        !view.plan.vus_own_unique_rows(view.index) && self.peers.are_current()
    }
}
