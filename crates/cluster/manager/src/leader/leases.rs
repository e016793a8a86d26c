//! Renews execution leases, and processes the attempt reports in the renewal requests.
//!
//! A worker sends load only while it has a lease, so withholding one is the leader's last means of
//! stopping it. Each grant also repeats the commands that the worker's report does not reflect yet,
//! which makes up for lost messages.

use std::time::Duration;

use hyperscale_model::{AttemptId, DeltaSeq, Fence, JobClock, NodeId, Time};
use hyperscale_wire::{
    AttemptPhase, AttemptReport, ManagerToWorker, Orders, StopMode, WorkerReport,
};

use super::workflow_view::WorkflowView;
use super::{Leading, LiveAttempt};
use crate::state::{CloseReason, Closed, State};
use crate::{Event, Leadership, Manager};

/// Number of resend intervals that a worker gets to kill an attempt before it loses its lease.
const KILL_GRACE_RESENDS: u32 = 5;

/// The attempts in a worker's report, grouped by their state in the ledger.
#[derive(Default)]
struct ReportedAttempts {
    open: Vec<AttemptReport>,
    /// Not assigned to this worker, or part of a job that is forgotten.
    unknown: Vec<AttemptId>,
    /// Ended on the worker and in the ledger, so only the acknowledgment is missing.
    ended: Vec<AttemptId>,
    /// All other closed attempts, such as lost ones, each with its last delta that counts.
    given_up: Vec<(AttemptReport, DeltaSeq)>,
}

impl Manager {
    /// Handles a worker's request for a lease. `sent_at` is by the worker's clock, and is echoed.
    pub(crate) fn on_renewal(
        &mut self,
        now: Time,
        worker: NodeId,
        sent_at: Time,
        report: WorkerReport,
    ) {
        // A worker whose lease has expired names the leader that it still follows. If that leader
        // belongs to a ledger that the managers have lost, its fencing token may exceed ours. This
        // manager then commits a higher token, because the worker would reject its grants.
        self.replace_lost_ledger(now, report.silent_leader);

        let Some(view) = self.workers.get_mut(&worker) else { return };
        view.last_heard = now;
        // A message from the worker overrules gossip that has declared it dead.
        view.is_gone = false;
        let is_newest = view.report.as_ref().is_none_or(|stored| stored.version < report.version);
        if is_newest {
            self.store_report(now, worker, &report);
        }

        // Only a leader that a majority has recently confirmed grants leases, because another
        // manager may lead by now otherwise.
        let Some(fence) = self.leading_at(now) else {
            let leader = self.other_leader();
            self.send(worker, ManagerToWorker::NotLeader { leader });
            return;
        };
        if self.runs_closing_attempt(&report) {
            // The attempt must not get more time: its successor starts once the entry is committed.
            return;
        }
        if let Some(attempt) = self.ignored_stop(now, &report) {
            // The worker's engine ignores the stop. Letting the lease expire ends all load there.
            self.emit(Event::StopIgnored { worker, attempt });
            return;
        }

        // A report that arrived out of order must not cause commands, and a lease without them
        // would let closed attempts go on. The newer report was answered already.
        if !is_newest {
            return;
        }

        let attempts = self.group_attempts(worker, &report);
        self.grant_lease(now, worker, sent_at, fence, attempts);
    }

    /// Updates what this manager knows about a worker and its attempts from its newest report.
    fn store_report(&mut self, now: Time, worker: NodeId, report: &WorkerReport) {
        let Some(view) = self.workers.get_mut(&worker) else { return };
        let is_first = view.report.is_none();
        let incarnation = view.incarnation;
        view.report = Some(report.clone());
        view.no_cores_since = (report.cores == 0).then_some(view.no_cores_since.unwrap_or(now));
        self.on_worker_health(worker, incarnation, report.version, report.health);
        if is_first {
            self.dismiss_replaced_worker(&report.name);
        }
        if report.is_draining {
            self.cancel_spreads(worker);
        }

        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if is_first {
            leading.next_report = now; // A gate may be waiting for the worker's cores.
        }
        leading.note_reported_attempts(now, worker, report, &self.state);
        leading.note_absent_attempts(now, self.by_worker.on(worker), report, &self.state);
        self.note_steered(report);
    }

    /// Whether a worker still runs an attempt whose closing entry is pending.
    fn runs_closing_attempt(&self, report: &WorkerReport) -> bool {
        let Leadership::Leading(leading) = &self.leadership else { return false };
        report.attempts.iter().any(|reported| {
            reported.phase != AttemptPhase::Ended && leading.proposals.is_closing(reported.attempt)
        })
    }

    fn group_attempts(&self, worker: NodeId, report: &WorkerReport) -> ReportedAttempts {
        let mut attempts = ReportedAttempts::default();
        for reported in &report.attempts {
            let id = reported.attempt;
            let Some(committed) = self.state.attempt(id).filter(|attempt| attempt.worker == worker)
            else {
                attempts.unknown.push(id);
                continue;
            };

            match &committed.closed {
                None => attempts.open.push(*reported),
                Some(Closed { why: CloseReason::Ended(_), .. })
                    if reported.phase == AttemptPhase::Ended =>
                {
                    attempts.ended.push(id);
                }
                Some(closed) => attempts.given_up.push((*reported, closed.last_delta)),
            }
        }
        attempts
    }

    /// Sends a worker its lease, together with the commands for its attempts.
    fn grant_lease(
        &mut self,
        now: Time,
        worker: NodeId,
        sent_at: Time,
        fence: Fence,
        attempts: ReportedAttempts,
    ) {
        let ReportedAttempts { open, unknown, ended, given_up } = attempts;
        let Some(view) = self.workers.get_mut(&worker) else { return };
        view.last_granted = Some(now);
        // A draining worker is about to leave. It hands over the attempts whose replacement is
        // ready.
        let is_draining = view.report.as_ref().is_some_and(|report| report.is_draining);

        let hand_over = if is_draining { self.attempts_to_hand_over(&open) } else { Vec::new() };
        let orders = self.issue_orders(now, worker, &open);
        let mut stop = Vec::new();
        let mut steer = Vec::new();
        for reported in &open {
            let id = reported.attempt;
            let elapsed = self.elapsed(now, id.shard.part_id()).unwrap_or_default();
            if let Some(mode) = self.stop_mode_of(id, elapsed) {
                stop.push((id, mode));
            }
            // Repeat any pause, resumption, or scaling that the worker has not confirmed.
            if let Some(steering) = self.steering_after(id, reported.steering_version) {
                steer.push((id, steering));
            }
            // Leases of unique data rows are extended or repeated in separate messages.
            self.on_rows_reported(reported);
        }

        // The worker keeps the metrics of a closed attempt until the gate has counted them, because
        // this leader may fail before it has forwarded them.
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let mut forget = unknown;
        for (reported, last_delta) in given_up {
            if leading.is_counted_by_gate(reported.attempt, last_delta) {
                forget.push(reported.attempt);
            } else if reported.phase != AttemptPhase::Ended {
                // Even its `finally` steps would add to the load of its successor, uncounted.
                stop.push((reported.attempt, StopMode::Kill));
            }
        }

        for attempt in ended {
            self.send(worker, ManagerToWorker::AttemptEndedAck { attempt });
        }
        let lease = self.config.execution_lease;
        let grant = ManagerToWorker::LeaseGranted {
            sent_at,
            fence,
            lease,
            stop,
            forget,
            steer,
            hand_over,
            orders,
        };
        self.send(worker, grant);
    }

    /// Decides which open attempts of a worker move, are revoked, or send metrics less often.
    fn issue_orders(&mut self, now: Time, worker: NodeId, open: &[AttemptReport]) -> Orders {
        let ids = open.iter().map(|reported| reported.attempt);
        let orders = Orders {
            move_on: ids.clone().filter(|&id| self.move_of(id).is_some()).collect(),
            revoke: self.attempts_to_revoke(now, worker, open),
            pressure: self.pressure_on(now, ids),
        };

        for &attempt in &orders.revoke {
            self.emit(Event::AttemptSuspected { attempt, worker });
        }
        orders
    }

    /// An attempt that a worker still reports as running long after its stop deadline.
    fn ignored_stop(&self, now: Time, report: &WorkerReport) -> Option<AttemptId> {
        let grace = self.config.resend_interval * KILL_GRACE_RESENDS;
        let ignores = |reported: &&AttemptReport| {
            let elapsed = self.elapsed(now, reported.attempt.shard.part_id()).unwrap_or_default();
            let before_grace = elapsed.saturating_sub(grace);
            reported.phase != AttemptPhase::Ended
                && self.stop_mode_of(reported.attempt, before_grace) == Some(StopMode::Kill)
        };
        report.attempts.iter().find(ignores).map(|reported| reported.attempt)
    }

    /// The mode in which an open attempt must stop at the job time `elapsed`, if any.
    fn stop_mode_of(&self, attempt: AttemptId, elapsed: Duration) -> Option<StopMode> {
        let index = attempt.shard.workflow;
        let part = self.state.part_of(attempt)?;
        let plan = self.plans.get(&part.plan)?;

        let view = WorkflowView {
            part_id: attempt.shard.part_id(),
            part,
            plan,
            index,
            workflow: part.workflow(index)?,
            planned: plan.workflow(index)?,
            elapsed,
        };
        view.stop().map(|stop| stop.mode)
    }
}

impl Leading {
    /// Updates a worker's open attempts, and the clocks of their jobs, from its report.
    fn note_reported_attempts(
        &mut self,
        now: Time,
        worker: NodeId,
        report: &WorkerReport,
        state: &State,
    ) {
        for reported in &report.attempts {
            let Some(live) = self.live_attempts.get_mut(&reported.attempt) else { continue };
            let Some(committed) = state.attempt(reported.attempt) else { continue };
            if committed.worker != worker || committed.closed.is_some() {
                continue;
            }

            live.note_report(now, reported);
            if let Some(job_time) = reported.job_time {
                let part = reported.attempt.shard.part_id();
                let clock = self.job_clocks.entry(part).or_insert(JobClock::new(now, job_time));
                clock.apply_report(now, job_time);
            }
        }
    }

    /// Starts the timeout for each attempt that is `assigned` to a worker, but not in its report.
    fn note_absent_attempts(
        &mut self,
        now: Time,
        assigned: impl Iterator<Item = AttemptId>,
        report: &WorkerReport,
        state: &State,
    ) {
        for id in assigned {
            let Some(committed) = state.attempt(id) else { continue };
            let Some(live) = self.live_attempts.get_mut(&id) else { continue };

            // Until the worker has accepted an attempt, the offer may still be on its way.
            let is_expected = live.is_accepted || committed.started.is_some();
            if is_expected && report.attempts.iter().all(|reported| reported.attempt != id) {
                live.absent_since.get_or_insert(now);
            }
        }
    }
}

impl LiveAttempt {
    fn note_report(&mut self, now: Time, reported: &AttemptReport) {
        self.absent_since = None;
        self.reported_at = Some(now);
        self.hands_over_at = reported.hands_over_at;
        self.usage = reported.usage;
        self.draws.note(*reported);

        let is_starting = reported.phase == AttemptPhase::Running && !self.is_running;
        if is_starting || self.phase_since.is_none() {
            self.phase_since = Some(now);
        }

        // The phase also replaces an acceptance that was lost or went to an earlier leader.
        match reported.phase {
            AttemptPhase::Preparing => {}
            AttemptPhase::Prepared | AttemptPhase::Ended => self.is_accepted = true,
            AttemptPhase::Running | AttemptPhase::Paused => {
                self.is_accepted = true;
                self.is_running = true;
            }
        }
    }
}
