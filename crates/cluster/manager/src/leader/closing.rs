//! Closes the attempts that have ended, were refused, or are lost.
//!
//! The closing entry fixes which metrics of an attempt count, and lets its shard continue
//! elsewhere. A silent worker may still be sending load, so its attempts stay open until its
//! process has certainly exited or its lease has expired.

use std::collections::BTreeMap;

use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_wire::{AttemptSummary, LoadCause, ManagerToWorker};

use super::{Leading, LiveAttempt};
use crate::state::{Attempt, CloseReason, Closed, Entry};
use crate::{Leadership, Manager};

impl Manager {
    pub(crate) fn on_attempt_ended(
        &mut self,
        worker: NodeId,
        attempt: AttemptId,
        end: AttemptSummary,
    ) {
        if let Some(live) = self.live_attempt(worker, attempt) {
            live.ended = Some(end);
            return;
        }
        if self.leading().is_none() {
            return;
        }
        let closed = self.state.attempt(attempt).and_then(|known| known.closed.as_ref());
        // If it was closed for another reason, or is unknown, the next lease grant settles it.
        if matches!(closed, Some(Closed { why: CloseReason::Ended(_), .. })) {
            self.send(worker, ManagerToWorker::AttemptEndedAck { attempt });
        }
    }

    /// Proposes the end of each open attempt that has ended, was refused or is lost.
    pub(super) fn close_attempts(&mut self, now: Time, part: PartId) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let mut closing = Vec::new();
        for (id, attempt) in self.state.open_attempts_of(part) {
            let Some(live) = leading.live_attempts.get(&id) else { continue };
            let lost = self.loss_cause(now, leading, attempt, live);
            let why = match (&live.refusal, &live.ended, lost) {
                (Some(why), ..) => CloseReason::Refused(why.clone()),
                (None, Some(end), _) if live.relay.has_all(end.last_delta) => {
                    CloseReason::Ended(end.end.clone())
                }
                (None, _, Some(cause)) if live.relay.is_certain() => CloseReason::Lost(cause),
                (None, ..) => continue,
            };
            let published = match (&why, &live.ended) {
                (CloseReason::Ended(_), Some(end)) => end.published.clone(),
                (CloseReason::Ended(_) | CloseReason::Refused(_) | CloseReason::Lost(_), _) => {
                    BTreeMap::new()
                }
            };
            let closed = Closed {
                why,
                last_delta: live.relay.through,
                until: live.relay.until,
                iterations: live.relay.iterations,
                load_sent: self.load_sent(now, id, live),
                draws_made: live.ended.as_ref().and_then(|end| end.draws_made),
                published,
                gave_back: live.ended.as_ref().and_then(|end| end.gave_back),
            };
            closing.push(Entry::AttemptClosed { attempt: id, closed });
        }
        closing.into_iter().for_each(|entry| self.propose(entry));
    }

    fn loss_cause(
        &self,
        now: Time,
        leading: &Leading,
        attempt: &Attempt,
        live: &LiveAttempt,
    ) -> Option<LoadCause> {
        let view = self.workers.get(&attempt.worker);
        if view.is_some_and(|view| view.incarnation > attempt.incarnation) {
            return Some(LoadCause::WorkerRestarted);
        }
        if view.is_some_and(|view| view.has_ended && view.incarnation == attempt.incarnation) {
            return Some(LoadCause::WorkerLost);
        }
        let is_confirmed = now < leading.confirmed_until;
        if is_confirmed
            && self
                .lease_expired_at(leading, attempt)
                .is_some_and(|lease_expired_at| now >= lease_expired_at)
        {
            return Some(LoadCause::WorkerLost);
        }
        let absent = live.absent_since.map(|since| since + self.config.absent_after);
        absent.filter(|&limit| now >= limit).map(|_| LoadCause::WorkerLost)
    }

    /// The time by which an attempt has certainly stopped sending load, unless its lease is
    /// renewed.
    pub(super) fn lease_expired_at(&self, leading: &Leading, attempt: &Attempt) -> Option<Time> {
        let (lease, view) = (self.config.execution_lease, self.workers.get(&attempt.worker));
        let granted = view.and_then(|view| view.last_granted).unwrap_or(leading.since);
        // The previous leader may have granted a lease until shortly after this one took over, and
        // the worker may not have received any grant since.
        let inherited = leading.since + self.config.leader_lease + lease.max(self.state.lease_max);
        Some((granted + lease).max(inherited) + self.config.lease_margin)
    }
}
