//! Moves load away from a worker that drains.
//!
//! An arrival rate moves without a gap: its worker names a time of the load, makes the starts before it,
//! and finishes their iterations, while the next attempt makes the starts from then on. All other loads
//! continue once the running iterations have ended, so that there are never more VUs than planned.

use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::{AttemptPhase, AttemptReport};

use super::workflows::Subject;
use crate::Manager;

/// The version of the releases whose managers do not know relieved attempts.
const WITHOUT_RELIEF: &str = "0.1.0";

impl Manager {
    /// Those of a draining worker's open attempts that shall end now, because a core is free elsewhere.
    pub(super) fn to_hand_over(&self, now: Time, open: &[AttemptReport]) -> Vec<AttemptId> {
        if self.candidates(now).iter().all(|candidate| candidate.free == 0) {
            return Vec::new();
        }
        // A load that runs once could only be run again.
        let can_move = |id: &AttemptId| {
            let part = self.state.parts.get(&id.shard.part_id());
            let plan = part.and_then(|part| self.plans.get(&part.plan));
            let planned = plan.and_then(|plan| plan.workflow(id.shard.workflow));
            planned.is_some_and(|planned| !matches!(planned.load, Load::Once { .. }))
        };
        let running = open.iter().filter(|reported| reported.phase == AttemptPhase::Running);
        running.map(|reported| reported.attempt).filter(can_move).collect()
    }

    /// Whether two attempts of one of the workflow's shards may be open at a time.
    pub(super) fn may_relieve(&self, subject: &Subject<'_>, plan: &Plan) -> bool {
        // They include a voter that restarts, as one does while an upgrade replaces the workers.
        let versions = || self.peers.versions();
        let voters = versions().filter(|(node, _)| self.peers.votes(*node)).count() + 1;
        // The VUs of both attempts would have the same rows.
        !plan.vus_own_unique_rows(subject.index)
            && voters >= self.peers.voters()
            && versions().all(|(_, version)| version != WITHOUT_RELIEF)
    }
}
