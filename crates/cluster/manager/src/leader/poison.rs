//! Decides whether a test destroys the workers that run it, so that it must get no further ones.
//!
//! A manager cannot tell a dead worker from a broken link, and machines also die for reasons of
//! their own. A lost worker is therefore evidence against a test only if it has vanished as soon as
//! it got the load, and only for as long as its process does not return.

use std::time::Duration;

use hyperscale_model::{AttemptId, FailureCause, Time};
use hyperscale_wire::AttemptEnd;

use super::LiveAttempt;
use crate::Manager;
use crate::state::{Attempt, CloseReason, Shard, VanishedWorker};

/// A worker that has reported an attempt for this long has not died of starting it.
const HARMLESS_AFTER: Duration = Duration::from_secs(2);

impl Manager {
    /// The evidence against a shard once its attempt `id` is lost. It is committed with that loss,
    /// so that a worker which returns later cannot take back a failure.
    pub(super) fn vanished_workers(
        &self,
        now: Time,
        id: AttemptId,
        live: &LiveAttempt,
    ) -> Vec<VanishedWorker> {
        let (Some(shard), Some(attempt)) = (self.state.shard(id.shard), self.state.attempt(id))
        else {
            return Vec::new();
        };
        if !self.has_only_begun(id, attempt, live) {
            return Vec::new();
        }

        let latest = VanishedWorker {
            worker: attempt.worker,
            incarnation: attempt.incarnation,
            name: attempt.worker_name.clone(),
        };
        let mut vanished = shard.vanished_workers().to_vec();
        if !vanished.contains(&latest) {
            vanished.push(latest);
        }
        vanished.retain(|suspect| !self.has_returned(now, suspect));
        vanished
    }

    /// Whether the last news of an attempt is from its preparation or from the start of its load.
    fn has_only_begun(&self, id: AttemptId, attempt: &Attempt, live: &LiveAttempt) -> bool {
        let Some(started) = attempt.started else { return live.is_accepted };

        // A new leader may know the attempt only from the metrics that the gate has counted.
        let reported = live.reported_at.and_then(|at| self.job_time(at, id.shard.part_id()));
        reported.unwrap_or_default().max(live.relay.until) < started + HARMLESS_AFTER
    }

    /// Whether a worker is back with the same process, which proves that only its link was lost.
    fn has_returned(&self, now: Time, suspect: &VanishedWorker) -> bool {
        let Some(view) = self.workers.get(&suspect.worker) else { return false };
        view.incarnation == suspect.incarnation && self.is_alive(now, view)
    }
}

/// The failure of a shard that has ruined at least `limit` attempts.
pub(super) fn poison(shard: &Shard, limit: usize) -> Option<FailureCause> {
    let vanished = shard.vanished_workers().iter().map(|VanishedWorker { name, .. }| {
        format!("{name} vanished within {HARMLESS_AFTER:?} of getting this load")
    });
    let reported = shard.attempts.iter().filter_map(reported_failure);
    let evidence: Vec<String> = reported.chain(vanished).collect();

    let workers = u32::try_from(evidence.len()).unwrap_or(u32::MAX);
    (evidence.len() >= limit).then_some(FailureCause::Poison { workers, evidence })
}

/// Describes the damage that a worker itself has attributed to an attempt.
fn reported_failure(attempt: &Attempt) -> Option<String> {
    let CloseReason::Ended(end) = &attempt.closed.as_ref()?.why else { return None };
    let name = &attempt.worker_name;
    match end {
        AttemptEnd::CoreLost { message } => Some(format!("on {name}, {message}")),
        AttemptEnd::OutOfMemory => Some(format!("{name} ran out of memory")),
        AttemptEnd::Stalled => Some(format!("the load hung on {name}")),
        AttemptEnd::Finished
        | AttemptEnd::Stopped
        | AttemptEnd::Aborted { .. }
        | AttemptEnd::Drained
        | AttemptEnd::Moved => None,
    }
}
