//! Moves load away from a draining worker.
//!
//! An arrival rate moves without a gap: the worker picks a load time and runs the iterations that
//! start before it, while the next attempt runs the later ones. All other loads continue once the
//! running iterations have ended, so that there are never more VUs than planned.

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::{AttemptPhase, AttemptReport};

use super::workflow_view::WorkflowView;
use crate::Manager;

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
        let has_cores = |id: &AttemptId| {
            let shared = || {
                let part = self.state.parts.get(&id.shard.part_id())?;
                let claimant = self.claimant(id.shard.part_id(), part, self.plans.get(&part.plan)?);
                pool.shared_allocation(claimant, self.state.attempt(*id)?.portion?)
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

    /// Whether two attempts of the same shard may be open at once during a handover.
    pub(super) fn may_overlap_attempts(&self, subject: &WorkflowView<'_>, plan: &Plan) -> bool {
        // The VUs of both attempts would have the same rows.
        !plan.vus_own_unique_rows(subject.index) && self.peers.are_current()
    }
}
