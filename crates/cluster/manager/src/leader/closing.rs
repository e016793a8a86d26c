//! Closes the attempts that have ended, were refused, or are lost.
//!
//! The closing entry fixes which metrics of an attempt count, and lets its shard continue
//! elsewhere. A silent worker may still be sending load, so its attempts stay open until its
//! process has certainly exited or its lease has expired.
//!
//! Metrics arrive in numbered *deltas*, which the attempt's *relay* forwards to the gate in order.
//! A *draw* takes one unit of leased work, such as a unique data row.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, PartId, Time};
use hyperscale_wire::{
    AttemptPhase, AttemptSummary, LoadCause, ManagerToGate, ManagerToWorker, Usage,
};

use super::{Leading, LiveAttempt};
use crate::state::{Attempt, CloseReason, Closed, Entry};
use crate::{Leadership, Manager};

/// The default time between two reports of a worker.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

impl Manager {
    /// Records a worker's summary of an attempt. The end is acknowledged once it is committed.
    pub(crate) fn on_attempt_ended(
        &mut self,
        now: Time,
        worker: NodeId,
        attempt: AttemptId,
        end: AttemptSummary,
    ) {
        // The worker repeats its summary until it is acknowledged.
        let is_live = self.live_attempt(worker, attempt).is_some();
        if is_live && !self.store_attachments(now, worker, &end.published) {
            return;
        }
        if let Some(live) = self.live_attempt(worker, attempt) {
            live.ended = Some(end);
            return;
        }
        if self.leading().is_none() {
            return;
        }

        // The worker may have missed the acknowledgment. If the attempt was closed for another
        // reason, or is unknown, a lease grant tells the worker to forget it instead.
        let closed = self.state.attempt(attempt).and_then(|committed| committed.closed.as_ref());
        if matches!(closed, Some(Closed { why: CloseReason::Ended(_), .. })) {
            self.send(worker, ManagerToWorker::AttemptEndedAck { attempt });
        }
    }

    /// Proposes the end of each open attempt that has ended, was refused or is lost.
    pub(super) fn close_attempts(&mut self, now: Time, part: PartId) {
        let Leadership::Leading(leading) = &self.leadership else { return };

        let mut entries = Vec::new();
        let mut last_active = Vec::new();
        for (id, attempt) in self.state.open_attempts_of(part) {
            // Every open attempt gets live state when it is placed or when this leadership begins.
            let Some(live) = leading.live_attempts.get(&id) else { continue };
            let Some(why) = self.close_reason(now, leading, attempt, live) else { continue };

            if matches!(why, CloseReason::Lost(_)) {
                let seen = self.last_seen_running(id, attempt).filter(|at| *at > live.relay.until);
                last_active.extend(seen.map(|at| (id, at)));
            }

            // An attempt that ends early reports its last window before that is over.
            let has_ended_early = matches!(why, CloseReason::Ended(_)) && why.gap_cause().is_some();
            let until = match self.job_time(now, part) {
                Some(job_time) if has_ended_early => live.relay.until.min(job_time),
                Some(_) | None => live.relay.until,
            };

            // `published` holds the values for dependent workflows, such as the result of
            // `setup()`. An attempt can be lost after its summary has arrived, and then publishes
            // nothing.
            let summary = live.ended.as_ref();
            let published = match summary {
                Some(summary) if matches!(why, CloseReason::Ended(_)) => summary.published.clone(),
                Some(_) | None => BTreeMap::new(),
            };
            let is_lost = matches!(why, CloseReason::Lost(_));
            let closed = Closed {
                why,
                // The deltas that arrived without a gap count. The relay has the number of the last
                // one, the job time up to which they reach, and their iterations.
                last_delta: live.relay.through,
                until,
                iterations: live.relay.iterations,
                // A worker that learned of a pause late may have run ahead to this position in the
                // load. The next attempt skips that load.
                load_sent: self.load_sent(now, id, live),
                // Without this count, all draws that a started attempt holds count as used.
                draws_made: summary.and_then(|summary| summary.draws_made),
                published,
                // The last range of draws that the worker returned unused. It may not be committed
                // yet, so closing frees it too.
                gave_back: summary.and_then(|summary| summary.gave_back),
                vanished: if is_lost { self.vanished_workers(now, id, live) } else { Vec::new() },
            };
            entries.push(Entry::AttemptClosed { attempt: id, closed });
        }

        for (attempt, at) in last_active {
            self.report_last_active(attempt, at);
        }

        // This skips attempts whose closing entry is already pending.
        self.propose_all(entries);
    }

    /// Tells the gates that an attempt was still sending load at the job time `at`. All of them get
    /// the notice, because a manager with a new ledger does not know the job's owner.
    pub(crate) fn report_last_active(&mut self, attempt: AttemptId, at: Duration) {
        let gates: Vec<NodeId> = self.gates.keys().copied().collect();
        for gate in gates {
            self.send(gate, ManagerToGate::LastActive { attempt, at });
        }
    }

    /// The job time of the last sign that an attempt was running. Its metrics end much earlier if
    /// windows are long, or are merged under backpressure.
    fn last_seen_running(&self, id: AttemptId, attempt: &Attempt) -> Option<Duration> {
        let worker = self.workers.get(&attempt.worker)?;
        let mut reports = worker.report.as_ref()?.attempts.iter();
        let report = reports.find(|report| report.attempt == id)?;
        let reported_at = report.job_time.filter(|_| report.phase == AttemptPhase::Running)?;

        // A worker keeps reporting an attempt as running while that attempt hangs.
        let stalled_for = Duration::from_millis(report.usage.stalled_ms.into());
        if stalled_for > self.state.part_of(id)?.window + Usage::WINDOW_DELAY_MAX {
            return Some(reported_at.saturating_sub(stalled_for));
        }

        // The end of the link dates the worker's death, unless the worker had already missed a
        // report. In that case, it stopped at some time before that report was due.
        let silence = worker.unlinked_at.since(worker.last_heard);
        let ran_for = if silence <= REPORT_INTERVAL { silence } else { REPORT_INTERVAL / 2 };
        Some(reported_at.saturating_add(ran_for))
    }

    /// The reason to close an attempt now; `None` if it stays open.
    fn close_reason(
        &self,
        now: Time,
        leading: &Leading,
        attempt: &Attempt,
        live: &LiveAttempt,
    ) -> Option<CloseReason> {
        if let Some(why) = &live.refusal {
            return Some(CloseReason::Refused(why.clone()));
        }

        // Metrics that arrive after the closing entry do not count, so wait for the last ones.
        if let Some(summary) = &live.ended
            && live.relay.has_all(summary.last_delta)
        {
            return Some(CloseReason::Ended(summary.end.clone()));
        }

        // After a takeover, the gate must first tell this leader which metrics it has counted.
        if !live.relay.is_certain() {
            return None;
        }
        self.loss_cause(now, leading, attempt, live).map(CloseReason::Lost)
    }

    /// Why an attempt is lost; `None` while it may still be sending load.
    fn loss_cause(
        &self,
        now: Time,
        leading: &Leading,
        attempt: &Attempt,
        live: &LiveAttempt,
    ) -> Option<LoadCause> {
        let worker = self.workers.get(&attempt.worker);
        if worker.is_some_and(|worker| worker.incarnation > attempt.incarnation) {
            return Some(LoadCause::WorkerRestarted);
        }

        let has_exited = worker
            .is_some_and(|worker| worker.has_ended && worker.incarnation == attempt.incarnation);
        // Only a confirmed leader knows that no other manager has renewed the lease.
        let is_expired =
            now < leading.confirmed_until && now >= self.lease_expired_at(leading, attempt);
        let is_unreported =
            live.absent_since.is_some_and(|since| now >= since + self.config.absent_after);

        (has_exited || is_expired || is_unreported).then_some(LoadCause::WorkerLost)
    }

    /// The time by which an attempt has certainly stopped sending load, unless its lease is
    /// renewed.
    pub(super) fn lease_expired_at(&self, leading: &Leading, attempt: &Attempt) -> Time {
        let lease = self.config.execution_lease;
        let last_granted = self.workers.get(&attempt.worker).and_then(|view| view.last_granted);
        let own_lease_end = last_granted.unwrap_or(leading.since) + lease;

        // The previous leader may have granted a lease until shortly after this one took over, and
        // the worker may not have received any grant since.
        let inherited_lease_end =
            leading.since + self.config.leader_lease + lease.max(self.state.lease_max);

        own_lease_end.max(inherited_lease_end) + self.config.lease_margin
    }
}
