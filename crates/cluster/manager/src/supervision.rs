//! Stops load whose `abort` thresholds no gate can evaluate.
//!
//! Such a threshold protects the target, but only the job's owner evaluates it. The owner
//! acknowledges metrics after a majority of gates has stored them, so an acknowledgment shows that
//! it sees the load, and could commit a stop. A link to a gate shows neither.

use std::time::Duration;

use hyperscale_model::{Fence, PartId, Time};
use hyperscale_plan::{Load, Plan};
use hyperscale_wire::{StopMode, StopReason};

use crate::leader::Leading;
use crate::{Leadership, Manager};

/// Maximum time for which such load runs without an acknowledgment. A takeover by another gate, or
/// the restart of the only gate, takes much less.
const UNSUPERVISED_MAX: Duration = Duration::from_secs(60);

/// Reviews are at most a second apart. A longer interval means that this process was frozen,
/// perhaps together with the gate, so only this much of it counts.
const INTERVAL_MAX: Duration = Duration::from_secs(2);

/// How long a part has sent load since its owner last acknowledged new metrics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Supervision {
    /// The leadership that has measured this.
    fence: Fence,
    /// The number of acknowledged deltas, over all attempts of the part.
    acknowledged: u64,
    reviewed_at: Time,
    unsupervised_for: Duration,
}

impl Manager {
    /// Stops a part with `abort` thresholds if its metrics have gone unacknowledged for too long.
    pub(crate) fn review_supervision(&mut self, now: Time, id: PartId, plan: &Plan) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let Some(part) = self.state.parts.get(&id) else { return };
        if part.stop.is_some() || !plan.thresholds.iter().any(|threshold| threshold.abort) {
            return;
        }

        let acknowledged = acknowledged_deltas(leading, id);
        let has_unseen_load = self.has_unseen_load(leading, id, plan);

        let fresh = Supervision {
            fence: leading.fence,
            acknowledged,
            reviewed_at: now,
            unsupervised_for: Duration::ZERO,
        };
        let supervision = self.supervision.entry(id).or_insert(fresh);
        if supervision.fence != fresh.fence || supervision.acknowledged != acknowledged {
            *supervision = fresh;
        }

        // An unconfirmed leader forwards no metrics, and its workers lose their leases anyway.
        if has_unseen_load && !part.steering.is_paused && now < leading.confirmed_until {
            supervision.unsupervised_for += now.since(supervision.reviewed_at).min(INTERVAL_MAX);
        }
        supervision.reviewed_at = now;

        if supervision.unsupervised_for >= UNSUPERVISED_MAX {
            let reason = StopReason::unsupervised(&self.config.datacenter, UNSUPERVISED_MAX);
            self.stop_part(now, id, reason, StopMode::Graceful);
        }
    }

    /// Whether running load of a part has metrics that its owner has not acknowledged.
    fn has_unseen_load(&self, leading: &Leading, id: PartId, plan: &Plan) -> bool {
        self.state.open_attempts_of(id).any(|(attempt, _)| {
            // A setup or a teardown does not count as load, and a stop would only shorten its time.
            let workflow = plan.workflow(attempt.shard.workflow);
            let is_load =
                workflow.is_some_and(|workflow| !matches!(workflow.load, Load::Once { .. }));

            let live = leading.live_attempts.get(&attempt);
            is_load && live.is_some_and(|live| live.relay.awaits_acknowledgment())
        })
    }
}

fn acknowledged_deltas(leading: &Leading, id: PartId) -> u64 {
    let attempts =
        leading.live_attempts.iter().filter(|(attempt, _)| attempt.shard.part_id() == id);
    attempts.map(|(_, live)| live.relay.acknowledged.0).fold(0, u64::saturating_add)
}
