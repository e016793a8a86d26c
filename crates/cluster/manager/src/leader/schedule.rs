//! Schedules reviews, and recognizes inputs that need none.

use std::time::Duration;

use hyperscale_model::{AttemptId, PartId, Time, WorkflowIndex};
use hyperscale_wire::{AttemptReport, Message, WorkerToManager};

use super::Leading;
use crate::{Input, Leadership, Manager};

/// Minimum pause between reviews, per worker and attempt, because the cost of a review grows with
/// both. Inputs during the pause are reviewed together. A pause below `REVIEW_GAP_MIN` is not worth
/// a timer.
const REVIEW_GAP_EACH: Duration = Duration::from_micros(10);
const REVIEW_GAP_MIN: Duration = Duration::from_millis(2);

impl Manager {
    pub(crate) fn next_leader_deadline(&self) -> Option<Time> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        let next = leading.next_review.min(leading.next_report);
        Some(next.max(leading.reviewed + self.review_gap(leading)))
    }

    pub(super) fn review_gap(&self, leading: &Leading) -> Duration {
        let size =
            u32::try_from(self.workers.len() + leading.live_attempts.len()).unwrap_or(u32::MAX);
        let gap = (REVIEW_GAP_EACH * size).min(self.config.report / 2);
        if gap < REVIEW_GAP_MIN { Duration::ZERO } else { gap }
    }

    /// The earliest deadline. Deadlines that routine inputs add meanwhile fall after the next
    /// report.
    pub(super) fn next_due(&self, leading: &Leading) -> Time {
        let resend = self.config.resend;
        let mut next = leading.reviewed + self.config.report;
        let mut consider = |at: Option<Time>| {
            next = next.min(at.filter(|&at| at > leading.reviewed).unwrap_or(next));
        };
        for (&attempt, live) in &leading.live_attempts {
            consider(live.relay.next_resend(resend * 2));
            let Some(known) = self.state.attempt(attempt).filter(|a| a.closed.is_none()) else {
                continue;
            };
            let resends = [
                live.offered_at.filter(|_| !live.is_accepted),
                live.start_sent_at.filter(|_| !live.is_running),
            ];
            resends.into_iter().flatten().for_each(|sent| consider(Some(sent + resend)));
            consider(self.lease_expired_at(leading, known));
        }
        self.state.parts.keys().for_each(|id| consider(self.next_start(leading.reviewed, *id)));
        consider(self.next_inquiry());
        leading.end_sends.values().for_each(|(at, _)| consider(Some(*at)));
        if self.silent_workers(leading).next().is_some() {
            consider(Some(leading.next_announcement));
        }
        next
    }

    /// The end of the next start delay among a part's workflows, while its test clock runs.
    fn next_start(&self, now: Time, id: PartId) -> Option<Time> {
        let part = self.state.parts.get(&id).filter(|part| part.ended.is_none())?;
        let (plan, elapsed) = (self.plans.get(&part.plan)?, self.elapsed(now, id)?);
        let clock = Some(part.clock(plan)).filter(|clock| !clock.stands(elapsed))?;
        let all = (0..).map(WorkflowIndex).take(part.workflows.len());
        let left = all.filter_map(|index| clock.due_in(index, elapsed));
        Some(now + self.until_start(now, id) + left.filter(|left| !left.is_zero()).min()?)
    }

    /// Whether an input needs only a response and no review: an unchanged worker report, or a delta
    /// of a running attempt, or its acknowledgment. A thousand workers send thousands of these per
    /// second, and a review after each would take more than a core. Deadlines still trigger
    /// reviews.
    pub(crate) fn is_routine(&self, now: Time, input: &Input) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        let Input::Message { from, message } = input else { return false };
        let runs = |attempt: &AttemptId| {
            let is_open = self.state.attempt(*attempt).is_some_and(|known| known.closed.is_none());
            let live = leading.live_attempts.get(attempt);
            is_open && live.is_some_and(|live| live.ended.is_none() && live.refusal.is_none())
        };
        if let Message::Delta(delta) = message {
            return runs(&delta.attempt);
        }
        if let Message::DeltaAck { attempt, .. } = message {
            return runs(attempt);
        }
        let Message::WorkerToManager(WorkerToManager::RenewLease { report, .. }) = message else {
            return false;
        };
        let Some(view) = self.workers.get(from) else { return false };
        let Some(known) = &view.report else { return false };
        let is_healthy = !view.is_gone
            && report.silent_leader.is_none()
            && view.last_granted.is_some()
            && now < view.last_heard + self.config.stale_after;
        let goes_on = |(was, is): (&AttemptReport, &AttemptReport)| {
            (was.attempt, was.phase, was.cores, was.steered, was.hands_over_at)
                == (is.attempt, is.phase, is.cores, is.steered, is.hands_over_at)
                && (is.draws.is_none()
                    || (was.draws, was.rows_wanted) == (is.draws, is.rows_wanted))
                && runs(&is.attempt)
        };
        is_healthy
            && (known.cores, known.is_draining, known.health)
                == (report.cores, report.is_draining, report.health)
            && known.attempts.len() == report.attempts.len()
            && known.attempts.iter().zip(&report.attempts).all(goes_on)
    }
}
