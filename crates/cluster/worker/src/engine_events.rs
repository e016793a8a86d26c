//! Handles what the load engine reports: prepared attempts, windows of metrics, and ends.
//!
//! The engine runs on other threads, so an event can arrive after its attempt has moved on. Such an
//! event is ignored.
//!
//! A *window* holds the metrics of one interval. Windows wait in the attempt's *outbox*, and are
//! sent to the leader as *deltas* of one or more windows. A *draw* takes one unit of the work that
//! the leader leases to the attempt, such as a unique data row.

use std::time::Duration;

use hyperscale_metrics::WindowStats;
use hyperscale_model::{AttemptId, Pressure, Time};
use hyperscale_wire::WorkerToManager;

use super::{Worker, bad_plan};
use crate::attempt::{Attempt, Phase};
use crate::io::{EngineEvent, Event, Output};

impl Worker {
    pub(super) fn on_engine_event(&mut self, now: Time, event: EngineEvent) {
        match event {
            EngineEvent::CoreLost { core } => {
                // The core's thread has ended or hangs. Its attempts end with separate events.
                self.lost_cores.insert(core);
                self.outputs.push(Output::Event(Event::CoreLost { core }));
                self.next_renewal = now; // Inform the leader immediately.
            }
            EngineEvent::CoreRestored { core } => {
                self.lost_cores.remove(&core);
                self.outputs.push(Output::Event(Event::CoreRestored { core }));
                self.next_renewal = now;
            }

            EngineEvent::Prepared { attempt } => self.on_prepared(attempt),
            EngineEvent::PreparationFailed { attempt, message } => {
                if self.preparing_attempt(attempt).is_none() {
                    return self.log_unexpected_event(attempt, "unprepared");
                }
                self.remove_and_refuse(attempt, bad_plan(message));
            }

            EngineEvent::Window { attempt, window, figures, draws_made } => {
                self.on_window(now, attempt, window, *figures, draws_made);
            }
            // A rising `steps` counter shows that a preparation has not stalled. `setup_extensions`
            // counts how often the time limit of `setup()` was extended.
            EngineEvent::Progress { attempt, steps, setup_extensions } => {
                if let Some(state) = self.attempts.get_mut(&attempt) {
                    state.monitor.on_steps(steps, setup_extensions);
                }
            }
            // The engine has given up unused draws that the leader recalled for other attempts.
            EngineEvent::TakenBack { attempt, draws } => self.on_taken_back(now, attempt, draws),
            EngineEvent::RowsWanted { attempt, draws_made } => {
                let Some(state) = self.attempts.get_mut(&attempt) else { return };
                // VUs are waiting for draws. Only a new request is urgent, because each lease
                // renewal repeats a pending one.
                let is_urgent = state.on_rows_wanted(draws_made);
                state.time_pending_request(now);
                if is_urgent {
                    self.report_to_leader(now);
                }
            }

            EngineEvent::IterationsCounted { attempt, counts } => {
                let Some(state) = self.attempts.get_mut(&attempt) else { return };
                state.iteration_counts = Some(counts);
                if state.hands_over_at.is_some() {
                    self.report_to_leader(now);
                }
            }
            EngineEvent::Ended { attempt, end, published, draws_made } => {
                if !self.attempts.get(&attempt).is_some_and(Attempt::is_known_to_engine) {
                    return self.log_unexpected_event(attempt, "the end of the attempt");
                }
                // `published` holds the values for dependent workflows.
                self.end(attempt, end, published, draws_made);
                self.send_due_results(now, attempt);
            }
        }
    }

    /// Accepts the offer of an attempt, now that it can start.
    fn on_prepared(&mut self, id: AttemptId) {
        let leader = self.link_to_leader();
        let Some(attempt) = self.preparing_attempt(id) else {
            return self.log_unexpected_event(id, "prepared");
        };
        attempt.phase = Phase::Prepared;

        let manager = leader.unwrap_or(attempt.offered_by);
        if attempt.is_standby() {
            return self.send(manager, WorkerToManager::StandbyPrepared { attempt: id });
        }
        let fence = attempt.assignment.fence;
        self.send(manager, WorkerToManager::AttemptAccepted { attempt: id, fence });
    }

    /// Queues a window of metrics for the leader, and requests more draws if few are left.
    fn on_window(
        &mut self,
        now: Time,
        id: AttemptId,
        window: u64,
        mut stats: WindowStats,
        draws_made: u64,
    ) {
        // No window may follow the end, whose summary names the last delta.
        if !self.attempts.get(&id).is_some_and(Attempt::is_running) {
            return self.log_unexpected_event(id, "a window");
        }

        // Merging windows saves memory and traffic. It loses time resolution, but no requests.
        let is_outbox_full = self.outbox_bytes() > self.config.outbox_bytes;
        let Some(attempt) = self.attempts.get_mut(&id) else { return };
        let length = attempt.assignment.window;
        // Both the gate (`pressure`) and the leader can ask for fewer deltas. `span_max` is the
        // number of windows that one delta may cover, and `u32::MAX` means no limit.
        let pressure = attempt.pressure.max(attempt.leaders_pressure);
        let span_max = if is_outbox_full { u32::MAX } else { windows_per_delta(pressure, length) };

        attempt.trim_stopped_vu_time(now, window, &mut stats);
        attempt.monitor.on_window(now, &stats, length);
        attempt.outbox.push(id, window, stats, span_max);
        let needs_draws = attempt.on_drawn(draws_made);
        attempt.time_pending_request(now);

        self.send_due_results(now, id);
        if needs_draws {
            self.report_to_leader(now);
        }
    }

    fn preparing_attempt(&mut self, id: AttemptId) -> Option<&mut Attempt> {
        self.attempts.get_mut(&id).filter(|attempt| attempt.phase == Phase::Preparing)
    }

    fn log_unexpected_event(&mut self, attempt: AttemptId, what: &'static str) {
        self.outputs.push(Output::Event(Event::UnexpectedEngineEvent { attempt, what }));
    }
}

/// Number of windows per delta at a backpressure level.
fn windows_per_delta(pressure: Pressure, window: Duration) -> u32 {
    let spanned = match pressure {
        Pressure::None => return 1,
        Pressure::Throttle => Duration::from_secs(2),
        Pressure::Batch => Duration::from_secs(5),
        Pressure::Reject => return u32::MAX,
    };
    u32::try_from(spanned.as_nanos() / window.as_nanos().max(1)).unwrap_or(u32::MAX).max(1)
}
