//! Attempts from their start to their end: steering, stops, handovers, and the final report.
//!
//! *Job time* counts from the start of the job. *Load time* is the position in the schedule of one
//! workflow, which does not advance during a pause.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use hyperscale_model::{AttemptId, DeltaSeq, NodeId, Time};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Attachment, Context, LoadSteering};
use hyperscale_wire::{
    AttemptEnd, AttemptSummary, Message, StopMode, WorkerToManager, check_published,
};

use super::Worker;
use crate::attempt::{Attempt, Phase, Start, Stopping};
use crate::directed_handover::DirectedHandover;
use crate::io::{EngineCommand, Event, Output};

/// Time that the engine gets to report its final metrics after a kill.
const FINAL_METRICS_TIMEOUT: Duration = Duration::from_secs(3);
/// Time for which an arrival rate continues after its handover has begun, so that the next attempt
/// is ready.
const HANDOVER_LEAD: Duration = Duration::from_secs(1);
/// Replaces `HANDOVER_LEAD` when the leader moves load, because the next attempts may have to
/// prepare on the same busy cores.
const MOVE_LEAD: Duration = Duration::from_secs(2);
/// Number of finished attempt IDs that are remembered, to ignore late offers.
const FINISHED_MAX: usize = 1_000;

impl Worker {
    /// Starts a prepared attempt after the delay `start_in`. At that instant, the job has run for
    /// `job_elapsed`, and the workflow for `load_elapsed`, including pauses. `late` is the delay
    /// compared to the committed start; iterations that were due in it count as dropped.
    pub(super) fn start(
        &mut self,
        now: Time,
        id: AttemptId,
        start_in: Duration,
        job_elapsed: Duration,
        load_elapsed: Duration,
        late: Duration,
    ) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        if attempt.phase != Phase::Prepared {
            return; // Repeated, or too late.
        }

        attempt.phase = Phase::Running { stopping: None };
        attempt.start = Some(Start { at: now + start_in, job_time: job_elapsed });
        attempt.load_started = job_elapsed.saturating_sub(load_elapsed);

        self.outputs.push(Output::Event(Event::AttemptStarted { attempt: id, start_in }));
        self.outputs.push(Output::Engine(EngineCommand::Start {
            attempt: id,
            start_in,
            job_elapsed,
            load_elapsed,
            late,
        }));
    }

    /// Pauses, resumes, or scales an attempt. Only a newer version is applied, because changes can
    /// arrive twice and out of order.
    pub(super) fn steer(&mut self, now: Time, id: AttemptId, mut steering: LoadSteering) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        if steering.version <= attempt.assignment.steering.version {
            return;
        }

        // The new setting may date a pause back to before load that was already sent. Remember how
        // far the load has come, so that the next attempt does not repeat it after a handover.
        if let Some(job_time) = attempt.job_time(now) {
            let sent = attempt.assignment.steering.pauses.load_time(attempt.load_started, job_time);
            attempt.load_sent = attempt.load_sent.max(sent);
        }

        // A pause may begin a little later. More load that was ordered during it waits for its end.
        let is_scaled_up = load_factor(&steering) > load_factor(&attempt.assignment.steering);
        if steering.pauses.is_open() && is_scaled_up {
            steering.amount = attempt.assignment.steering.amount;
        }
        attempt.assignment.steering = steering.clone();

        // A large command could use up the memory before its next measurement.
        if let Some(directed) = steering.amount.and_then(|level| level.directed_vus()) {
            let vus = attempt.assignment.slice.count(directed.into());
            let added = vus.saturating_sub(std::mem::replace(&mut attempt.vus, vus));
            if added > 0 && attempt.is_known_to_engine() && self.memory.is_filled_by(added) {
                return self.kill_for_memory(now, id);
            }
        }

        // Otherwise the preparation will include the setting, or it is too late.
        if attempt.is_known_to_engine() {
            self.outputs.push(Output::Engine(EngineCommand::Steer { attempt: id, steering }));
        }
    }

    pub(super) fn on_stop(&mut self, now: Time, from: NodeId, attempt: AttemptId, mode: StopMode) {
        if self.attempts.contains_key(&attempt) {
            self.stop_for_leader(now, attempt, mode);
            return;
        }

        // Its offer was lost, or its end is committed. Report an end so that the leader stops
        // waiting.
        let end = AttemptSummary {
            end: AttemptEnd::Stopped,
            last_delta: DeltaSeq::NONE,
            published: BTreeMap::new(),
            draws_made: None,
            gave_back: None,
        };
        self.send(from, WorkerToManager::AttemptEnded { attempt, end });
    }

    /// Stops an attempt on the leader's order, so that its end is not reported as a handover.
    /// The exception is a [`DirectedHandover`], whose gap must account for the VUs that have left.
    pub(super) fn stop_for_leader(&mut self, now: Time, id: AttemptId, mode: StopMode) {
        if let Some(attempt) = self.attempts.get_mut(&id) {
            attempt.was_stopped_by_leader = true;
            let job_time = attempt.job_time(now);
            if let Some(handover) = &mut attempt.directed_handover {
                handover.stopped_at = handover.stopped_at.or(job_time);
            }

            // A pending handover has not stopped the engine, so the stop must still be sent.
            if attempt.hands_over_at.take().is_some() && attempt.is_running() {
                attempt.phase = Phase::Running { stopping: None };
            }
        }
        self.stop(now, id, mode);
    }

    /// Stops an attempt. One that has not started ends at once. A running one ends when the engine
    /// reports that, or at its stop deadline.
    pub(super) fn stop(&mut self, now: Time, id: AttemptId, mode: StopMode) {
        // From mildest to harshest: `Graceful` lets iterations finish, `Now` interrupts requests,
        // and `Kill` drops everything, so that only the final metrics need time.
        let limit = match mode {
            StopMode::Graceful | StopMode::Now => self.config.stop_limit,
            StopMode::Kill => FINAL_METRICS_TIMEOUT.min(self.config.stop_limit),
        };
        let requested = Stopping { mode, deadline: self.deadline_after(now, limit) };

        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        match &mut attempt.phase {
            Phase::Fetching | Phase::Preparing | Phase::Prepared => {
                // The engine learns of an attempt only after its files have been fetched.
                if attempt.is_known_to_engine() {
                    self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
                }
                // The attempt has published no values. `Some(0)` tells the leader that it has used
                // none of its leased rows, whereas `None` would mean an unknown number.
                self.end(id, AttemptEnd::Stopped, BTreeMap::new(), Some(0));
            }
            Phase::Running { stopping } => {
                // A second stop can only be harsher than the first, and gives no more time.
                let strictest = stopping.map_or(requested, |earlier| Stopping {
                    mode: earlier.mode.max(requested.mode),
                    deadline: earlier.deadline.min(requested.deadline),
                });
                if *stopping == Some(strictest) {
                    return;
                }
                *stopping = Some(strictest);

                let within = match strictest.mode {
                    StopMode::Graceful | StopMode::Now => time_to_finish(now, strictest.deadline),
                    StopMode::Kill => Duration::ZERO,
                };
                let stop = EngineCommand::Stop { attempt: id, mode: strictest.mode, within };
                self.outputs.push(Output::Engine(stop));
            }
            Phase::Ended { .. } => {}
        }
    }

    /// Discards attempts that the engine has not ended by their stop deadline.
    pub(super) fn discard_overdue(&mut self, now: Time) {
        let is_overdue =
            |attempt: &Attempt| attempt.stop_deadline().is_some_and(|deadline| now >= deadline);

        for id in self.attempts_where(is_overdue) {
            self.outputs.push(Output::Event(Event::StopIgnored { attempt: id }));
            self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
            let message = "the load did not stop within the limit (`--stop-limit`)".to_owned();
            self.end(id, AttemptEnd::CoreLost { message }, BTreeMap::new(), None);
        }
    }

    /// The time after `limit`, or the time at which the worker leaves if that is sooner.
    fn deadline_after(&self, now: Time, limit: Duration) -> Time {
        let deadline = now + limit;
        self.leave_deadline().map_or(deadline, |leave_by| leave_by.min(deadline))
    }

    /// Ends an attempt so that another worker continues its load, and lets running iterations
    /// finish.
    ///
    /// A running arrival rate continues up to a load time in the near future, and reports that
    /// time, so that the next attempt can take over without a gap. Other attempts simply stop.
    pub(super) fn hand_over(&mut self, now: Time, id: AttemptId) {
        let deadline = self.deadline_after(now, self.config.stop_limit);
        let lead = if self.leave_deadline().is_some() { HANDOVER_LEAD } else { MOVE_LEAD };

        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        if attempt.is_directed
            && attempt.runs_normally()
            && let Some(began_at) = attempt.job_time(now)
        {
            attempt.directed_handover = Some(DirectedHandover { began_at, stopped_at: None });
        }

        let start = match attempt.start {
            Some(start) if attempt.has_arrivals && attempt.runs_normally() => start,
            Some(_) | None => return self.stop(now, id, StopMode::Graceful),
        };

        // Most of the time until the deadline must remain for the last iterations to finish.
        let handover_time = now + lead.min(deadline.since(now) / 4);
        let job_time = start.job_time + handover_time.since(start.at);
        let pauses = &attempt.assignment.steering.pauses;
        let load_time = pauses.load_time(attempt.load_started, job_time).max(attempt.load_sent);
        attempt.hands_over_at = Some(load_time);
        attempt.phase =
            Phase::Running { stopping: Some(Stopping { mode: StopMode::Graceful, deadline }) };

        let within = time_to_finish(now, deadline);
        let command = EngineCommand::HandOver { attempt: id, at: load_time, within };
        self.outputs.push(Output::Engine(command));
    }

    /// Discards an attempt that the leader has closed. Its remaining metrics do not count.
    pub(super) fn forget(&mut self, id: AttemptId) {
        self.note_last_activity(id);

        let Some(attempt) = self.attempts.remove(&id) else { return };
        self.remember_finished(id);

        if attempt.is_known_to_engine() {
            self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
        }
        let uncounted_requests = attempt.outbox.requests();
        self.outputs
            .push(Output::Event(Event::AttemptForgotten { attempt: id, uncounted_requests }));
    }

    /// Remembers a removed attempt, so that a late offer does not bring it back.
    fn remember_finished(&mut self, id: AttemptId) {
        self.finished.insert(id);
        if self.finished.len() > FINISHED_MAX {
            self.finished.pop_first(); // IDs increase with time, so this is of the oldest job.
        }
    }

    pub(super) fn on_end_acknowledged(&mut self, id: AttemptId) {
        if let Some(end) = self.attempts.get_mut(&id).and_then(Attempt::on_end_acknowledged) {
            self.outputs.push(Output::Event(Event::AttemptEndAcknowledged { attempt: id, end }));
        }
        self.remove_acknowledged();
    }

    /// Removes the attempts that have nothing left to report. An idle worker keeps no blobs.
    pub(super) fn remove_acknowledged(&mut self) {
        for id in self.attempts_where(Attempt::is_fully_acknowledged) {
            self.attempts.remove(&id);
            self.remember_finished(id);
        }
        if self.attempts.is_empty() {
            self.blobs.retain(|_| false);
        }
    }

    /// Ends an attempt, and keeps its summary until the leader has acknowledged it. If its
    /// published values are invalid, the attempt counts as aborted.
    pub(super) fn end(
        &mut self,
        id: AttemptId,
        end: AttemptEnd,
        mut published: BTreeMap<String, Value>,
        draws_made: Option<u64>,
    ) {
        if self.is_standby(id) {
            return self.drop_standby(id); // The ledger has no attempt that could end.
        }
        let Some(attempt) = self.attempts.get_mut(&id) else { return };

        // An attempt that hung has stopped sending at some unknown time before its end.
        if !matches!(end, AttemptEnd::CoreLost { .. } | AttemptEnd::Stalled) {
            attempt.active_until = Some(self.activity.active_at());
        }

        // The leader fetches these blobs before it acknowledges the end.
        Attachment::detach(&mut published, |bytes| self.blobs.insert(Bytes::from_owner(bytes)));

        let end = end_with_cause(attempt, end);
        let (end, published) = match check_published(&Context::default(), &published) {
            Ok(()) => (end, published),
            Err(error) => {
                (AttemptEnd::Aborted { message: error.to_string(), abort: None }, BTreeMap::new())
            }
        };
        self.outputs.push(Output::Event(Event::AttemptEnded { attempt: id, end: end.clone() }));

        attempt.outbox.seal();
        let last_delta = attempt.outbox.last();
        let gave_back = attempt.draws.pool_report.and_then(|report| report.gave_back);
        let summary = AttemptSummary { end, last_delta, published, draws_made, gave_back };
        attempt.phase = Phase::Ended { summary, sent_at: None, is_acknowledged: false };
    }

    /// Sends the deltas and the end of an attempt that are new, or whose acknowledgment is overdue.
    pub(super) fn send_due_results(&mut self, now: Time, id: AttemptId) {
        let Some(leader) = self.link_to_leader() else { return };
        let Some(attempt) = self.attempts.get_mut(&id) else { return };

        for delta in attempt.outbox.due(now, self.config.resend) {
            let message = Message::Delta(Box::new(delta));
            self.outputs.push(Output::Send { to: leader, message });
        }

        if let Phase::Ended { summary, sent_at, is_acknowledged: false } = &mut attempt.phase
            && sent_at.is_none_or(|sent_at| now >= sent_at + self.config.resend)
        {
            *sent_at = Some(now);
            let may_continue = matches!(
                summary.end,
                AttemptEnd::Drained | AttemptEnd::Moved | AttemptEnd::OutOfMemory
            );
            if may_continue && let Some(counts) = attempt.iteration_counts.clone() {
                let message = WorkerToManager::IterationsCounted { attempt: id, counts }.into();
                self.outputs.push(Output::Send { to: leader, message });
            }

            let message = Message::WorkerToManager(WorkerToManager::AttemptEnded {
                attempt: id,
                end: summary.clone(),
            });
            self.outputs.push(Output::Send { to: leader, message });
        }
    }
}

/// The end to report for an attempt. The engine does not know why it was stopped. If the worker
/// itself stopped it, the leader needs the cause, to run the rest of the load elsewhere.
fn end_with_cause(attempt: &Attempt, end: AttemptEnd) -> AttemptEnd {
    let is_plain_stop = attempt.was_stopped_by_leader && attempt.directed_handover.is_none();

    match end {
        AttemptEnd::Stopped | AttemptEnd::CoreLost { .. } if attempt.was_killed_for_memory => {
            AttemptEnd::OutOfMemory
        }
        AttemptEnd::Stopped if is_plain_stop => AttemptEnd::Stopped,
        AttemptEnd::Stopped if attempt.is_moving => AttemptEnd::Moved,
        AttemptEnd::Stopped => AttemptEnd::Drained,
        AttemptEnd::CoreLost { .. }
        | AttemptEnd::Finished
        | AttemptEnd::Aborted { .. }
        | AttemptEnd::OutOfMemory
        | AttemptEnd::Drained
        | AttemptEnd::Moved
        | AttemptEnd::Stalled => end,
    }
}

/// Time that running iterations get to finish. The last tenth is for the engine's final metrics.
fn time_to_finish(now: Time, deadline: Time) -> Duration {
    deadline.since(now) * 9 / 10
}

/// The ordered load, as a multiple of the planned load.
fn load_factor(steering: &LoadSteering) -> f64 {
    steering.amount.map_or(1.0, |amount| amount.share())
}
