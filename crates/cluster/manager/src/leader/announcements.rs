//! Announces a new leader to the workers that have not asked it for a lease yet.

use std::time::Duration;

use hyperscale_model::{NodeId, SplitMix, Time};
use hyperscale_wire::ManagerToWorker;

use super::Leading;
use crate::{Leadership, Manager};

/// Maximum number of times that a new leader announces itself to silent workers. A worker that
/// misses them all notices anyway, because its lease is not renewed.
const ANNOUNCEMENTS_MAX: u32 = 4;
/// The pause after the first announcement. It doubles after each further one.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

impl Manager {
    /// Connected workers that have no lease from this leader, while announcements remain.
    pub(super) fn silent_workers<'a>(
        &'a self,
        leading: &Leading,
    ) -> impl Iterator<Item = NodeId> + use<'a> {
        let may_announce = leading.announcements < ANNOUNCEMENTS_MAX;
        let linked = self.workers.iter().filter(|(_, view)| view.is_connected);
        linked
            .filter(move |(_, view)| may_announce && view.last_granted.is_none())
            .map(|(&worker, _)| worker)
    }

    /// Announces this leader to silent workers, which may still follow the previous one.
    pub(super) fn announce_to_workers(&mut self, now: Time) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        if now < leading.next_announcement {
            return;
        }
        let workers: Vec<NodeId> = self.silent_workers(leading).collect();
        if workers.is_empty() {
            return;
        }

        // Back off with a jitter of ±25 %. Its seed comes from the state, so that a simulation can
        // reproduce it.
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let fence = leading.fence;
        let seed = self.config.node.0 ^ fence.0.rotate_left(32) ^ u64::from(leading.announcements);
        let jitter = SplitMix::new(seed).unit();
        let pause = FIRST_PAUSE * (1 << leading.announcements);
        leading.next_announcement = now + pause.mul_f64(0.75 + jitter / 2.0);
        leading.announcements += 1;

        for worker in workers {
            self.send(worker, ManagerToWorker::Lead { fence });
        }
    }
}
