//! Checks that a draining worker sends its load until the replacement is ready.

use std::time::Duration;

use hyperscale_model::Time;

use super::{Oracle, WorldView};
use crate::engine::Activity;
use crate::host::Host;
use crate::invariant::{CheckResult, violation};

/// Time to close an attempt, and to start one that is already prepared.
const PAUSE_MAX: Duration = Duration::from_millis(1_500);
/// Time after a fault in which the leader may still count on a dead worker, or miss a live one.
const RECOVERY: Duration = Duration::from_secs(15);

impl Oracle {
    /// Records that a worker begins to drain, and which of its attempts have room elsewhere.
    pub(crate) fn on_drain(&mut self, world: WorldView<'_>, leaving: &Host) {
        let now = world.now;
        let is_calm = self.faults.last_fault_end(now).is_none_or(|end| now > end + RECOVERY);
        self.faults.on_worker_exit(now);

        let Some(worker) = leaving.worker() else { return };
        if !is_calm {
            return;
        }

        // Within a quota that is used up, each attempt waits for the others on its cores to end.
        let leaving_cores = leaving.busy_cores();
        let of_client: u32 = world.workers_at(leaving.dc_index).map(Host::busy_cores).sum();
        let fills_quota = self.sharing.cores_max.is_some_and(|max| of_client + leaving_cores > max);
        if fills_quota && worker.running().count() > 1 {
            return;
        }

        for attempt in worker.running() {
            let Some(plan) = self.plan_of(attempt.shard.job) else { continue };
            let free: u32 = world
                .workers_at(leaving.dc_index)
                .filter(|host| host.id != leaving.id && host.is_available_for(now, plan))
                .map(Host::free_cores)
                .sum();

            // The worker's other attempts compete for the same free cores.
            if free >= leaving_cores {
                self.attempts.entry(attempt).or_default().drained_with_room_at = Some(now);
            }
        }
    }

    /// LIV-4: the successor of a drained attempt, whose first step this is, starts without a pause.
    pub(super) fn check_drain_pause(&self, now: Time, step: &Activity) -> CheckResult {
        let successor = step.attempt;
        let earlier = self.attempts.range(..successor).rev();
        let mut of_shard = earlier.take_while(|(id, _)| id.shard == successor.shard);
        let Some((id, truth)) = of_shard.find(|(_, truth)| truth.span.is_some()) else {
            return Ok(());
        };
        let (Some(span), Some(drained_at)) = (truth.span, truth.drained_with_room_at) else {
            return Ok(());
        };

        let part = id.shard.part_id();
        let was_paused =
            self.committed.iter().any(|facts| facts.was_paused_since(part, span.stopped_at));
        let has_other_cause = self.faults.last_fault_end(now) > Some(drained_at)
            || was_paused
            || !self.behavior.is_reliable();
        let pause = step.job_time.saturating_sub(span.until);
        if pause > PAUSE_MAX && !has_other_cause {
            return Err(violation!(
                DrainsKeepLoad,
                "{id} was drained at {drained_at}, and ended {pause:?} before {successor} started"
            ));
        }
        Ok(())
    }
}
