//! Moves load away from a draining worker, once its replacement is prepared (`standby.rs`).
//!
//! An arrival rate moves without a gap: the worker picks a load time and runs the iterations that
//! start before it, while the next attempt runs the later ones. All other loads continue once the
//! running iterations have ended, so that there are never more VUs than planned.

use hyperscale_model::AttemptId;
use hyperscale_plan::Load;
use hyperscale_wire::{AttemptPhase, AttemptReport};

use crate::Manager;

impl Manager {
    /// The open attempts of a draining worker that should end now, because their standby is ready.
    pub(super) fn attempts_to_hand_over(&self, open: &[AttemptReport]) -> Vec<AttemptId> {
        open.iter()
            .filter(|reported| reported.phase == AttemptPhase::Running)
            .map(|reported| reported.attempt)
            .filter(|&id| self.has_prepared_standby(id))
            .collect()
    }

    /// Whether another attempt could continue the load. One that runs once could only be repeated.
    pub(super) fn can_continue_elsewhere(&self, id: AttemptId) -> bool {
        self.planned_workflow(id).is_some_and(|planned| !matches!(planned.load, Load::Once { .. }))
    }
}
