//! Attempts from their start to their end.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, DeltaSeq, NodeId, Time};
use hyperscale_plan::expr::Value;
use hyperscale_plan::{Context, LoadSteering};
use hyperscale_wire::{
    AttemptEnd, AttemptSummary, Message, StopMode, WorkerToManager, check_published,
};

use super::{
    Drain, FINAL_METRICS_TIMEOUT, FINISHED_MAX, HANDOVER_LEAD, MOVE_LEAD, Worker, bad_plan,
    windows_at,
};
use crate::attempt::{Attempt, Phase, Stopping};
use crate::io::{EngineCommand, EngineEvent, Event, Output};

impl Worker {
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
        attempt.start = Some((now + start_in, job_elapsed));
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

    /// Applies only newer versions, because changes can arrive twice and out of order.
    pub(super) fn steer(&mut self, now: Time, id: AttemptId, mut steering: LoadSteering) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        if steering.version <= attempt.assignment.steering.version {
            return;
        }
        if let Some(job_time) = attempt.job_time(now) {
            let sent = attempt.assignment.steering.pauses.load_time(attempt.load_started, job_time);
            attempt.load_sent = attempt.load_sent.max(sent);
        }
        // A pause may begin a little later. More load that was ordered during it waits for its end.
        let share = |it: &LoadSteering| it.amount.map_or(1.0, |amount| amount.share());
        if steering.pauses.is_open() && share(&steering) > share(&attempt.assignment.steering) {
            steering.amount = attempt.assignment.steering.amount;
        }
        attempt.assignment.steering = steering.clone();
        match attempt.phase {
            Phase::Preparing | Phase::Prepared | Phase::Running { .. } => {
                let command = EngineCommand::Steer { attempt: id, steering };
                self.outputs.push(Output::Engine(command));
            }
            // The preparation will include it, or it is too late.
            Phase::Fetching | Phase::Ended { .. } => {}
        }
    }

    pub(super) fn on_stop(&mut self, now: Time, from: NodeId, attempt: AttemptId, mode: StopMode) {
        if self.attempts.contains_key(&attempt) {
            self.stop_for_leader(now, attempt, mode);
            return;
        }
        // Its offer was lost, or its end is committed. Report an end so that the leader stops
        // waiting.
        let (end, published) = (AttemptEnd::Stopped, BTreeMap::new());
        let (last_delta, draws_made) = (DeltaSeq::NONE, None);
        let end = AttemptSummary { end, last_delta, published, draws_made, gave_back: None };
        self.send(from, WorkerToManager::AttemptEnded { attempt, end });
    }

    pub(super) fn stop_for_leader(&mut self, now: Time, id: AttemptId, mode: StopMode) {
        if let Some(attempt) = self.attempts.get_mut(&id) {
            attempt.was_stopped_by_leader = true;
            // A pending handover has not stopped the engine, so the stop must still be sent.
            if attempt.hands_over_at.take().is_some() && attempt.is_running() {
                attempt.phase = Phase::Running { stopping: None };
            }
        }
        self.stop(now, id, mode);
    }

    pub(super) fn stop(&mut self, now: Time, id: AttemptId, mode: StopMode) {
        let limit = match mode {
            StopMode::Graceful | StopMode::Now => self.config.stop_limit,
            StopMode::Kill => FINAL_METRICS_TIMEOUT.min(self.config.stop_limit),
        };
        let latest = match self.drain {
            Some(Drain::Waiting { leave_by, .. } | Drain::Stopping { leave_by }) => {
                leave_by.min(now + limit)
            }
            Some(Drain::Done) | None => now + limit,
        };
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        match &mut attempt.phase {
            Phase::Fetching | Phase::Preparing | Phase::Prepared => {
                let is_known_to_engine = attempt.phase != Phase::Fetching;
                if is_known_to_engine {
                    self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
                }
                self.end(id, AttemptEnd::Stopped, BTreeMap::new(), Some(0));
            }
            Phase::Running { stopping } => {
                if stopping.is_none_or(|known| known.mode < mode || known.by > latest) {
                    // A second stop gives no more time than the first.
                    let by = stopping.map_or(latest, |known| known.by.min(latest));
                    let mode = stopping.map_or(mode, |known| known.mode.max(mode));
                    *stopping = Some(Stopping { mode, by });
                    // The remaining time is for the engine's final metrics.
                    let within = match mode {
                        StopMode::Graceful | StopMode::Now => by.since(now) * 9 / 10,
                        StopMode::Kill => Duration::ZERO,
                    };
                    let stop = EngineCommand::Stop { attempt: id, mode, within };
                    self.outputs.push(Output::Engine(stop));
                }
            }
            Phase::Ended { .. } => {}
        }
    }

    /// Ends an attempt so that another worker continues its load, and lets running iterations
    /// finish.
    pub(super) fn hand_over(&mut self, now: Time, id: AttemptId) {
        let latest = now + self.config.stop_limit;
        let (by, lead) = match self.drain {
            Some(Drain::Waiting { leave_by, .. } | Drain::Stopping { leave_by }) => {
                (leave_by.min(latest), HANDOVER_LEAD)
            }
            Some(Drain::Done) | None => (latest, MOVE_LEAD),
        };
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let (Some((start, job_time)), true) =
            (attempt.start, attempt.has_arrivals && attempt.runs_normally())
        else {
            return self.stop(now, id, StopMode::Graceful);
        };
        let from = job_time + (now + lead.min(by.since(now) / 4)).since(start);
        let at = attempt.assignment.steering.pauses.load_time(attempt.load_started, from);
        let at = at.max(attempt.load_sent);
        attempt.hands_over_at = Some(at);
        attempt.phase =
            Phase::Running { stopping: Some(Stopping { mode: StopMode::Graceful, by }) };
        // The remaining time is for the engine's final metrics.
        let within = by.since(now) * 9 / 10;
        self.outputs.push(Output::Engine(EngineCommand::HandOver { attempt: id, at, within }));
        self.renew_soon(now, true);
    }

    /// Discards an attempt that the leader has closed. Its remaining metrics do not count.
    pub(super) fn forget(&mut self, id: AttemptId) {
        let Some(attempt) = self.attempts.remove(&id) else { return };
        self.finish(id);
        if !matches!(attempt.phase, Phase::Ended { .. } | Phase::Fetching) {
            self.outputs.push(Output::Engine(EngineCommand::Discard { attempt: id }));
        }
        let uncounted_requests = attempt.outbox.requests();
        self.outputs
            .push(Output::Event(Event::AttemptForgotten { attempt: id, uncounted_requests }));
    }

    pub(super) fn finish(&mut self, id: AttemptId) {
        self.finished.insert(id);
        if self.finished.len() > FINISHED_MAX {
            self.finished.pop_first(); // IDs increase with time, so this is of the oldest job.
        }
    }

    pub(super) fn remove_acknowledged(&mut self) {
        let done = self.attempts.iter().filter(|(_, attempt)| attempt.is_fully_acknowledged());
        let done: Vec<AttemptId> = done.map(|(&id, _)| id).collect();
        for id in done {
            self.attempts.remove(&id);
            self.finish(id);
        }
        if self.attempts.is_empty() {
            self.blobs.retain(|_| false);
        }
    }

    pub(super) fn on_engine(&mut self, now: Time, event: EngineEvent) {
        match event {
            EngineEvent::CoreLost { core } => {
                self.lost_cores.insert(core);
                self.outputs.push(Output::Event(Event::CoreLost { core }));
                self.next_renewal = now; // Inform the leader immediately.
            }
            EngineEvent::Prepared { attempt } => {
                let Some(state) = self.preparing(attempt) else {
                    return self.out_of_turn(attempt, "prepared");
                };
                state.phase = Phase::Prepared;
                let (to, fence) = (state.offered_by, state.assignment.fence);
                let to = self.link_to_leader().unwrap_or(to);
                self.send(to, WorkerToManager::AttemptAccepted { attempt, fence });
            }
            EngineEvent::Unprepared { attempt, message } => {
                if self.preparing(attempt).is_none() {
                    return self.out_of_turn(attempt, "unprepared");
                }
                self.give_up(attempt, bad_plan(message));
            }
            EngineEvent::Window { attempt, window, figures, draws_made } => {
                // No window may follow the end, whose summary names the last delta.
                if !self.is(attempt, |phase| matches!(phase, Phase::Running { .. })) {
                    return self.out_of_turn(attempt, "a window");
                }
                let limit = self.config.outbox_bytes;
                let bytes = self.outbox_bytes();
                let Some(state) = self.attempts.get_mut(&attempt) else { return };
                let span = if bytes > limit {
                    u32::MAX
                } else {
                    windows_at(state.pressure.max(state.leaders_pressure), state.assignment.window)
                };
                state.monitor.on_window(now, &figures, state.assignment.window);
                state.outbox.push(attempt, window, *figures, span);
                let is_urgent = state.on_drawn(draws_made);
                self.send_deltas(now, attempt);
                self.renew_soon(now, is_urgent);
            }
            EngineEvent::Progress { attempt, steps, setup_extensions } => {
                if let Some(state) = self.attempts.get_mut(&attempt) {
                    state.monitor.on_steps(steps, setup_extensions);
                }
            }
            EngineEvent::TakenBack { attempt, draws } => self.on_taken_back(now, attempt, draws),
            EngineEvent::RowsWanted { attempt, draws_made } => {
                let Some(state) = self.attempts.get_mut(&attempt) else { return };
                let is_urgent = state.on_rows_wanted(draws_made);
                self.renew_soon(now, is_urgent);
            }
            EngineEvent::Ended { attempt, end, published, draws_made } => {
                let may_end =
                    |phase: &Phase| !matches!(phase, Phase::Fetching | Phase::Ended { .. });
                if !self.is(attempt, may_end) {
                    return self.out_of_turn(attempt, "the end of the attempt");
                }
                self.end(attempt, end, published, draws_made);
                self.send_deltas(now, attempt);
            }
        }
    }

    pub(super) fn is(&self, id: AttemptId, phase: impl Fn(&Phase) -> bool) -> bool {
        self.attempts.get(&id).is_some_and(|attempt| phase(&attempt.phase))
    }

    pub(super) fn preparing(&mut self, id: AttemptId) -> Option<&mut Attempt> {
        self.attempts.get_mut(&id).filter(|attempt| attempt.phase == Phase::Preparing)
    }

    pub(super) fn out_of_turn(&mut self, attempt: AttemptId, what: &'static str) {
        self.outputs.push(Output::Event(Event::UnexpectedEngineEvent { attempt, what }));
    }

    pub(super) fn end(
        &mut self,
        id: AttemptId,
        end: AttemptEnd,
        published: BTreeMap<String, Value>,
        draws_made: Option<u64>,
    ) {
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        // Stopped by the worker itself: the rest of the load runs elsewhere.
        let end = match end {
            AttemptEnd::Stopped | AttemptEnd::CoreLost { .. } if attempt.is_too_large => {
                AttemptEnd::OutOfMemory
            }
            AttemptEnd::Stopped if !attempt.was_stopped_by_leader => match attempt.is_moving {
                true => AttemptEnd::Moved,
                false => AttemptEnd::Drained,
            },
            AttemptEnd::Stopped
            | AttemptEnd::CoreLost { .. }
            | AttemptEnd::Finished
            | AttemptEnd::Aborted { .. }
            | AttemptEnd::OutOfMemory
            | AttemptEnd::Drained
            | AttemptEnd::Moved
            | AttemptEnd::Stalled => end,
        };
        let (end, published) = match check_published(&Context::default(), &published) {
            Ok(()) => (end, published),
            Err(message) => (AttemptEnd::Aborted { message, abort: None }, BTreeMap::new()),
        };
        self.outputs.push(Output::Event(Event::AttemptEnded { attempt: id, end: end.clone() }));
        attempt.outbox.seal();
        let last_delta = attempt.outbox.last();
        let gave_back = attempt.draws.stocked.and_then(|report| report.gave_back);
        let summary = AttemptSummary { end, last_delta, published, draws_made, gave_back };
        attempt.phase = Phase::Ended { summary, sent_at: None, is_acknowledged: false };
    }

    pub(super) fn send_deltas(&mut self, now: Time, id: AttemptId) {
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
            let message = Message::WorkerToManager(WorkerToManager::AttemptEnded {
                attempt: id,
                end: summary.clone(),
            });
            self.outputs.push(Output::Send { to: leader, message });
        }
    }
}
