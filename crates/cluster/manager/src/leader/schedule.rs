//! Schedules reviews, and recognizes inputs that need none.
//!
//! In a *review*, the leader compares the committed state with its observations, and proposes or
//! sends what is missing.

use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_wire::{AttemptReport, GateToManager, Message, WorkerReport, WorkerToManager};

use super::Leading;
use crate::{Input, Leadership, Manager};

/// Minimum pause between reviews, per worker and attempt, because the cost of a review grows with
/// both. Inputs during the pause are reviewed together. A pause below `REVIEW_GAP_MIN` is not worth
/// a timer.
const REVIEW_GAP_EACH: Duration = Duration::from_micros(10);
const REVIEW_GAP_MIN: Duration = Duration::from_millis(2);

impl Manager {
    /// The time at which the leader needs a tick for its next review or report.
    pub(crate) fn next_leader_deadline(&self) -> Option<Time> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let next = leading.next_review.min(leading.next_report);
        Some(next.max(self.earliest_review()?))
    }

    /// Runs a review, or schedules one.
    ///
    /// A leader that pauses between reviews runs them only on ticks, which its driver gives after
    /// the inputs that have queued up. Otherwise, if a review took longer than the pause, each input
    /// of a backlog would cause another one.
    pub(crate) fn review_or_postpone(&mut self, now: Time, is_tick: bool) {
        let Some(earliest) = self.earliest_review() else { return };
        let Leadership::Leading(leading) = &mut self.leadership else { return };

        let has_pause = earliest > leading.reviewed;
        if now < earliest || (has_pause && !is_tick) {
            leading.next_review = earliest.max(now);
        } else {
            self.review(now);
        }
    }

    /// The end of the pause after the last review; `None` if this manager does not lead.
    fn earliest_review(&self) -> Option<Time> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let size =
            u32::try_from(self.workers.len() + leading.live_attempts.len()).unwrap_or(u32::MAX);

        // Reviews send the reports, so the pause must stay well below the report interval.
        let gap = (REVIEW_GAP_EACH * size).min(self.config.report_interval / 2);
        Some(if gap < REVIEW_GAP_MIN { leading.reviewed } else { leading.reviewed + gap })
    }

    /// Records that a review has just run, and sets the time of the next one.
    pub(super) fn schedule_next_review(&mut self, now: Time) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let next_review = self.next_due(now, leading);

        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.reviewed = now;
            leading.next_review = next_review;
        }
    }

    /// The earliest deadline after the review at `now`. Deadlines that routine inputs add meanwhile
    /// fall after the next report.
    fn next_due(&self, now: Time, leading: &Leading) -> Time {
        // A deadline that has passed waits for an event, such as a link. A timer would only spin.
        let mut next = now + self.config.report_interval;
        let mut consider = |deadline: Option<Time>| {
            if let Some(deadline) = deadline
                && deadline > now
            {
                next = next.min(deadline);
            }
        };

        for (&id, live) in &leading.live_attempts {
            // Even a closed attempt can have metrics that the gate has not acknowledged.
            consider(live.relay.next_resend(self.delta_resend_interval()));

            let Some(open) = self.state.attempt(id).filter(|attempt| attempt.closed.is_none())
            else {
                continue;
            };
            if !live.is_accepted {
                consider(live.offered_at.map(|sent_at| sent_at + self.config.resend_interval));
            }
            if !live.is_running {
                consider(live.start_sent_at.map(|sent_at| sent_at + self.config.resend_interval));
            }
            consider(Some(self.lease_expired_at(leading, open)));
        }

        for &part in self.state.parts.keys() {
            consider(self.next_start(now, part));
            consider(leading.batchers.get(&part).and_then(|batcher| batcher.waits_until(now)));
        }
        // The end of a part is sent again until a gate acknowledges it.
        for backoff in leading.end_sends.values() {
            consider(Some(backoff.next_send));
        }

        // Inquiries ask whether disconnected workers have exited. Announcements go to connected
        // workers that have no lease from this leader yet.
        consider(self.next_inquiry());
        if self.silent_workers(leading).next().is_some() {
            consider(Some(leading.next_announcement));
        }
        next
    }

    /// The end of the next start delay among a part's workflows, while its test clock runs.
    fn next_start(&self, now: Time, id: PartId) -> Option<Time> {
        let part = self.state.parts.get(&id).filter(|part| part.ended.is_none())?;
        let plan = self.plans.get(&part.plan)?;
        let elapsed = self.elapsed(now, id)?;
        let clock = part.clock(plan);
        if clock.is_stopped(elapsed) {
            return None;
        }

        let delays = part.indexed_workflows().filter_map(|(index, _)| clock.due_in(index, elapsed));
        let shortest = delays.filter(|delay| !delay.is_zero()).min()?;
        Some(now + self.until_start(now, id) + shortest)
    }

    /// Whether an input needs only a response and no review: an unchanged worker report, or a delta
    /// of a running attempt, or its acknowledgment. A thousand workers send thousands of these per
    /// second, and a review after each would take more than a core. Deadlines still trigger
    /// reviews.
    pub(crate) fn is_routine(&self, now: Time, input: &Input) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        let Input::Message { from, message } = input else { return false };

        if let Message::Delta(delta) = message {
            self.is_in_progress(leading, delta.attempt)
        } else if let Message::GateToManager(GateToManager::MetricsStored { attempts, .. }) =
            message
        {
            attempts.iter().all(|stored| self.is_in_progress(leading, stored.attempt))
        } else if let Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }) = message
        {
            self.is_routine_report(now, leading, *from, report)
        } else {
            false
        }
    }

    /// Whether an attempt is open, and not waiting to be closed.
    fn is_in_progress(&self, leading: &Leading, id: AttemptId) -> bool {
        let is_open = self.state.attempt(id).is_some_and(|attempt| attempt.closed.is_none());
        let live = leading.live_attempts.get(&id);
        is_open && live.is_some_and(|live| live.ended.is_none() && live.refusal.is_none())
    }

    /// Whether a worker's report changes nothing that calls for an immediate review.
    fn is_routine_report(
        &self,
        now: Time,
        leading: &Leading,
        worker: NodeId,
        report: &WorkerReport,
    ) -> bool {
        let Some(view) = self.workers.get(&worker) else { return false };
        let Some(previous) = &view.report else { return false };

        // A worker that was out of contact may bring cores for waiting load. `is_gone` means that
        // gossip has declared it dead, and it reports a `silent_leader` once its lease has expired.
        let was_in_contact = !view.is_gone
            && report.silent_leader.is_none()
            && view.last_granted.is_some()
            && now < view.last_heard + self.config.stale_after;
        let is_worker_unchanged = previous.cores == report.cores
            && previous.is_draining == report.is_draining
            && previous.health == report.health
            && previous.attempts.len() == report.attempts.len();
        if !was_in_contact || !is_worker_unchanged {
            return false;
        }

        previous.attempts.iter().zip(&report.attempts).all(|(previous, current)| {
            is_attempt_unchanged(previous, current) && self.is_in_progress(leading, current.attempt)
        })
    }
}

fn is_attempt_unchanged(previous: &AttemptReport, current: &AttemptReport) -> bool {
    // Only draws from work pools need a review. Other rows are leased in response to the report.
    let has_same_draws = current.draws.is_none()
        || (previous.draws == current.draws && previous.rows_wanted == current.rows_wanted);

    previous.attempt == current.attempt
        && previous.phase == current.phase
        && previous.cores == current.cores
        && previous.steering_version == current.steering_version
        && previous.hands_over_at == current.hands_over_at
        && has_same_draws
}
