//! Renews execution leases, and processes the attempt reports in the renewal requests.

use std::time::Duration;

use hyperscale_model::{AttemptId, JobClock, NodeId, Time};
use hyperscale_wire::{
    AttemptPhase, AttemptReport, ManagerToWorker, Orders, StopMode, WorkerReport,
};

use super::Leading;
use super::workflow_view::WorkflowView;
use crate::roster::AttemptsByWorker;
use crate::state::{CloseReason, Closed, State};
use crate::{Event, Leadership, Manager};

impl Manager {
    pub(crate) fn on_renewal(
        &mut self,
        now: Time,
        worker: NodeId,
        sent_at: Time,
        report: WorkerReport,
    ) {
        self.replace_lost_ledger(now, report.silent_leader);
        let leader = self.other_leader();
        let Some(view) = self.workers.get_mut(&worker) else { return };
        (view.last_heard, view.is_gone) = (now, false);
        let is_new = view.report.is_none();
        let is_newer = view.report.as_ref().is_none_or(|known| known.version < report.version);
        if is_newer {
            view.report = Some(report.clone());
            let said = (view.incarnation, report.version);
            self.on_health(worker, said, report.health);
        }
        if is_new {
            self.dismiss_replaced_worker(&report.name);
        }
        let Leadership::Leading(leading) = &mut self.leadership else {
            self.send(worker, ManagerToWorker::NotLeader { leader });
            return;
        };
        if is_newer {
            leading.note_report(now, worker, &report, (&self.state, &self.by_worker));
            self.note_steered(now, &report);
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        if is_new {
            leading.next_report = now; // A gate may be waiting for its cores.
        }
        if now >= leading.confirmed_until {
            // Another manager may be the leader by now, so grant nothing.
            self.send(worker, ManagerToWorker::NotLeader { leader: None });
            return;
        }
        let is_given_up =
            |it: &AttemptReport| it.phase != AttemptPhase::Ended && leading.is_closing(it.attempt);
        if report.attempts.iter().any(is_given_up) {
            return; // The next attempt starts as soon as the entry is committed.
        }
        let fence = leading.fence;
        if let Some(attempt) = self.ignored_stop(now, &report) {
            // The worker's engine ignores the stop. Letting the lease expire ends all load there.
            return self.emit(Event::StopIgnored { worker, attempt });
        }
        let Some(view) = self.workers.get_mut(&worker) else { return };
        view.last_granted = Some(now);
        let mut stop = Vec::new();
        let mut forget = Vec::new();
        let mut acknowledge = Vec::new();
        let mut steer = Vec::new();
        let mut closed_ones = Vec::new();
        let mut open = Vec::new();
        // A report that arrived out of order must not cause commands.
        let current = report.attempts.iter().filter(|_| is_newer);
        for reported in current {
            let attempt = reported.attempt;
            let Some(known) = self.state.attempt(attempt).filter(|known| known.worker == worker)
            else {
                forget.push(attempt);
                continue;
            };
            match &known.closed {
                None => {
                    open.push(*reported);
                    let elapsed = self.elapsed(now, attempt.shard.part_id()).unwrap_or_default();
                    if let Some(mode) = self.stop_mode_of(attempt, elapsed) {
                        stop.push((attempt, mode));
                    }
                    steer.extend(self.steering_after(attempt, reported.steered));
                }
                Some(Closed { why: CloseReason::Ended(_), .. })
                    if reported.phase == AttemptPhase::Ended =>
                {
                    acknowledge.push(attempt);
                }
                Some(closed) => closed_ones.push((attempt, closed.last_delta, reported.phase)),
            }
        }
        let hand_over =
            if report.is_draining { self.attempts_to_hand_over(now, &open) } else { Vec::new() };
        let ids = || open.iter().map(|reported| reported.attempt);
        let orders = Orders {
            move_on: ids().filter(|id| self.move_of(*id).is_some()).collect(),
            revoke: self.attempts_to_revoke(now, worker, &open),
            pressure: self.pressure_on(now, ids()),
        };
        for &attempt in &orders.revoke {
            self.emit(Event::AttemptSuspected { attempt, worker });
        }
        for reported in &open {
            self.on_rows_reported(reported);
        }
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        for (attempt, last, phase) in closed_ones {
            // The worker keeps its metrics until the gate has counted them, because this leader may
            // fail before it has forwarded them.
            if leading.is_counted_by_gate(attempt, last) {
                forget.push(attempt);
            } else if phase != AttemptPhase::Ended {
                stop.push((attempt, StopMode::Now));
            }
        }
        for attempt in acknowledge {
            self.send(worker, ManagerToWorker::AttemptEndedAck { attempt });
        }
        let lease = self.config.execution_lease;
        self.send(
            worker,
            ManagerToWorker::LeaseGranted {
                sent_at,
                fence,
                lease,
                stop,
                forget,
                steer,
                hand_over,
                orders,
            },
        );
    }

    /// An attempt that a worker still reports as running long after its stop deadline.
    fn ignored_stop(&self, now: Time, report: &WorkerReport) -> Option<AttemptId> {
        let grace = self.config.resend * 5;
        let ignores = |reported: &&AttemptReport| {
            let elapsed = self.elapsed(now, reported.attempt.shard.part_id()).unwrap_or_default();
            let before = elapsed.saturating_sub(grace);
            reported.phase != AttemptPhase::Ended
                && self.stop_mode_of(reported.attempt, before) == Some(StopMode::Kill)
        };
        report.attempts.iter().find(ignores).map(|reported| reported.attempt)
    }

    /// The mode in which an open attempt must stop at the job time `elapsed`, if any.
    fn stop_mode_of(&self, attempt: AttemptId, elapsed: Duration) -> Option<StopMode> {
        let id = attempt.shard;
        let part = self.state.parts.get(&id.part_id())?;
        let workflow = part.workflows.get(usize::from(id.workflow.0))?;
        let plan = self.plans.get(&part.plan)?;
        let planned = plan.workflow(id.workflow)?;
        let (part_id, index) = (id.part_id(), id.workflow);
        let subject = WorkflowView { part_id, part, index, workflow, planned, elapsed };
        subject.stop().map(|(_, mode)| mode)
    }
}

impl Leading {
    /// Updates the state of a worker's attempts from its report.
    fn note_report(
        &mut self,
        now: Time,
        worker: NodeId,
        report: &WorkerReport,
        (state, by_worker): (&State, &AttemptsByWorker),
    ) {
        for reported in &report.attempts {
            let Some(live) = self.live_attempts.get_mut(&reported.attempt) else { continue };
            let runs_there = state
                .attempt(reported.attempt)
                .is_some_and(|known| known.worker == worker && known.closed.is_none());
            if !runs_there {
                continue;
            }
            (live.absent_since, live.hands_over_at) = (None, reported.hands_over_at);
            let is_starting = reported.phase == AttemptPhase::Running && !live.is_running;
            if is_starting || live.slow_since.is_none() {
                live.slow_since = Some(now);
            }
            live.usage = reported.usage;
            live.draws.note(*reported);
            if let Some(job) = reported.job_time {
                let part = reported.attempt.shard.part_id();
                self.job_clocks.entry(part).or_insert(JobClock::new(now, job)).hear(now, job);
            }
            match reported.phase {
                AttemptPhase::Preparing => {}
                AttemptPhase::Prepared => live.is_accepted = true,
                AttemptPhase::Running | AttemptPhase::Paused => {
                    (live.is_accepted, live.is_running) = (true, true);
                }
                AttemptPhase::Ended => live.is_accepted = true,
            }
        }
        for (attempt, known) in by_worker.on(worker).filter_map(|id| Some((id, state.attempt(id)?)))
        {
            let is_reported = report.attempts.iter().any(|reported| reported.attempt == attempt);
            if let Some(live) = self.live_attempts.get_mut(&attempt)
                && !is_reported
                && (live.is_accepted || known.started.is_some())
            {
                live.absent_since.get_or_insert(now);
            }
        }
    }
}
