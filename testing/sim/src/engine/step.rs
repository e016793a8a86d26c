//! One step of an attempt: the load since its last step, its metrics window, and its end.
//!
//! *Load time* is the position in the workflow's schedule. An iteration that needs a unique row or
//! a shared iteration number must get a *draw* from the attempt's lease. Only worlds with a modeled
//! target (`open_requests` is set) have their verdicts compared, so only these record exactly when
//! load was missing.

use std::ops::Range;
use std::time::Duration;

use hyperscale_metrics::{Leftover, LoadCause, vu_micros};
use hyperscale_model::{AttemptId, Time};
use hyperscale_plan::{Load, LoadKind, Supply, Workflow};
use hyperscale_wire::AttemptEnd;
use hyperscale_worker::EngineEvent;

use super::open_requests::OpenRequests;
use super::run::{Phase, Run};
use super::{Activity, Ending, Engine, IDLE_STEP, STEP, SentLoad};
use crate::mutation::Mutation;

/// As in the real engine, VUs count as paused once they have waited this long for a draw.
const STARVED_AFTER: Duration = Duration::from_secs(1);

/// The load that an attempt wants to send in one step.
struct Demand {
    /// The time in which the attempt could send, on the worker's clock.
    period: Range<Time>,
    /// The same in load time. It is empty during a pause or without a lease.
    load_time: Range<Duration>,
    /// The attempt is running, and its load time advances.
    is_active: bool,
    /// The planned load before scaling: starts of an arrival rate, or microseconds of looping VUs.
    due: u64,
    vus: u64,
    /// Iterations to start, after scaling.
    starts: u64,
    /// Those of the starts that find no free VU.
    dropped: u64,
}

impl Engine {
    /// Sends the load due since the last step, and emits window and end events.
    pub(super) fn step(&mut self, now: Time, id: AttemptId) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if run.is_stalled(now) {
            run.next_step = now + IDLE_STEP;
            return;
        }
        run.skip_freeze(now);
        if matches!(run.phase, Phase::Preparing { .. } | Phase::Waiting { .. } | Phase::Prepared) {
            return;
        }
        let Some(load) = run.workflow().map(|workflow| workflow.load.clone()) else { return };

        let left_before = run.iterations_left();
        let mut demand = run.advance_schedule(now, self.lease_until, &load);
        self.activity.push(Activity {
            attempt: id,
            due_at: run.due_at,
            job_time: run.job_time(now),
            is_sending: demand.is_active,
            is_skipping: run.arrivals.is_some()
                && run.load_done == run.preparation.assignment.load_sent,
        });

        let is_skipped = self.behavior.has(Mutation::SkipTeardown)
            && run.workflow().is_some_and(Workflow::is_teardown);
        if demand.is_active && !is_skipped {
            run.plan_starts(&mut demand, &load, self.behavior.pace);
        }
        // Now and then, a tenth of the arrivals finds no free VU.
        if run.arrivals.is_some() && run.open_requests.is_none() && self.random.chance(0.1) {
            demand.dropped = demand.starts / 10;
        }

        // The `finally` steps keep sending requests, which count as cancelled.
        let cleans_up = matches!(run.phase, Phase::CleaningUp { .. }) && !demand.period.is_empty();
        if cleans_up && run.arrivals.is_none() {
            self.sent.push(run.send_interrupted(&mut self.random, now, 1));
        }

        let iterations = self.send_load(now, id, &demand, load.kind());
        self.advance_window(now, id, demand.vus);
        self.end_if_due(now, id, load.duration(), left_before.map(|left| left - iterations));
    }

    /// Runs the demanded iterations that get a draw, and returns their number.
    fn send_load(&mut self, now: Time, id: AttemptId, demand: &Demand, kind: LoadKind) -> u64 {
        let Some(run) = self.runs.get_mut(&id) else { return 0 };
        let (iterations, draws) = run.draw(demand.starts - demand.dropped);
        run.count_load(demand, kind, iterations);

        let needs_draws = run.needs_draws(demand, iterations);
        if needs_draws {
            run.record_starvation(now, demand, iterations);
        }

        if run.open_requests.is_some() {
            run.send_to_target(iterations, demand.period.clone(), now);
        } else {
            run.send_instantly(&mut self.random, self.behavior.failures, iterations);
        }

        let requests = iterations * run.steps.len() as u64;
        if demand.vus > 0 || requests > 0 {
            self.sent.push(SentLoad {
                attempt: id,
                period: demand.period.clone(),
                load_time: demand.load_time.clone(),
                window: run.window,
                vus: demand.vus,
                requests,
                iterations,
                interrupted: 0,
                starts: if run.arrivals.is_some() { demand.starts } else { 0 },
                steering_version: run.steering.version,
                draws,
            });
        }
        if needs_draws {
            self.events.push(EngineEvent::RowsWanted { attempt: id, draws_made: run.draws_made() });
        }
        iterations
    }

    /// Schedules the next step, and reports the metrics window if it is over.
    fn advance_window(&mut self, now: Time, id: AttemptId, vus: u64) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        run.last_step = now;
        run.next_step = now + STEP;

        let current = run.window_at(now);
        if run.open_requests.is_some() {
            // Windows end on time. After a freeze, the last complete window is reported.
            let window = run.preparation.assignment.window;
            let end = window.saturating_mul(u32::try_from(current + 1).unwrap_or(u32::MAX));
            run.next_step = now + STEP.min(end.saturating_sub(run.job_time(now)));
            run.window = run.window.max(current.saturating_sub(1));
        }

        if self.behavior.has(Mutation::HoardWindows) {
            run.window = current;
        } else if current > run.window {
            let stats = run.take_stats(now, vus);
            self.events.push(run.window_event(stats));
            run.window = current;
        }
    }

    /// Ends an attempt, or lets it begin to stop, if it has a reason to or fails at random.
    /// `iterations_left` is `None` for a load that only its `duration` ends.
    fn end_if_due(
        &mut self,
        now: Time,
        id: AttemptId,
        duration: Duration,
        iterations_left: Option<u64>,
    ) {
        let Some(run) = self.runs.get_mut(&id) else { return };
        if let Phase::Stopping { until } | Phase::CleaningUp { until } = run.phase {
            if now >= until || run.open_requests.as_ref().is_some_and(OpenRequests::is_empty) {
                let end = if run.is_finishing { AttemptEnd::Finished } else { AttemptEnd::Stopped };
                self.end(now, id, end, Ending::Graceful);
            }
            return;
        }

        let has_rows = run.draws.as_ref().is_none_or(|draws| !draws.are_used_up());
        let is_done = iterations_left.is_some_and(|left| left == 0 || !has_rows)
            || run.load_time(now) >= duration;
        // A paused attempt would never reach the load time of its handover.
        let hands_over = run
            .hands_over_at
            .is_some_and(|at| run.load_done >= at.min(duration) || run.steering.pauses.is_open());

        if hands_over {
            run.phase = Phase::Stopping { until: run.drain_deadline(now).unwrap_or(now + STEP) };
        } else if is_done {
            let cause = if has_rows { LoadCause::MaxDuration } else { LoadCause::RowsUsedUp };
            run.count_unstarted_iterations(cause);
            if let Some(until) = run.drain_deadline(now) {
                run.phase = Phase::Stopping { until };
                run.is_finishing = true;
            } else {
                self.end(now, id, AttemptEnd::Finished, Ending::Graceful);
            }
        } else if self.random.chance(self.behavior.core_loss) {
            let message = "a core panicked".to_owned();
            self.end(now, id, AttemptEnd::CoreLost { message }, Ending::Abrupt);
        } else if self.random.chance(self.behavior.abort) {
            let message = "the test asks to stop".to_owned();
            self.end(now, id, AttemptEnd::Aborted { message, abort: None }, Ending::Graceful);
        }
    }
}

impl Run {
    /// If steps were missed, the node was frozen or the attempt stalled, so nothing was sent.
    fn skip_freeze(&mut self, now: Time) {
        if now - self.last_step > STEP * 2 {
            if self.open_requests.is_some() {
                self.counts.missing_since = Some(self.job_time(self.last_step));
                self.record_stall(LoadCause::GeneratorLate, now - self.last_step);
            }
            self.last_step = now;
        }
    }

    /// Advances a running attempt's load time to `now`, and counts the load that it was too late
    /// for or had no lease for. Returns the rest as a demand without VUs and starts.
    fn advance_schedule(&mut self, now: Time, lease_until: Time, load: &Load) -> Demand {
        let duration = load.duration();
        // Nothing is sent after the lease ends, even if the worker has not noticed the expiry.
        let sent_until = now.min(lease_until).max(self.last_step);
        // A pause that arrives late moves load time back; load sent since then is not repeated.
        let from = self.load_time(self.last_step).max(self.load_done);
        let end = self.hands_over_at.map_or(duration, |at| at.min(duration));
        let to = self.load_time(sent_until).min(end);

        let is_running = matches!(self.phase, Phase::Running);
        let mut due = 0;
        if is_running {
            self.skip_load(from.min(end), LoadCause::GeneratorLate);
            due = self.advance_load(to);
            self.skip_load(self.load_time(now).min(end), LoadCause::NoLeader);
            if self.open_requests.is_some() {
                self.counts.without_lease += now - sent_until;
                self.record_stall(LoadCause::NoLeader, now - sent_until);
            }
        } else if load.kind() == LoadKind::Looping {
            // The modeled VUs all leave at the start of a stop.
            let wanted_vus = load.scaled_vus_at(from, self.steering.amount).unwrap_or(0);
            let own_vus = self.preparation.assignment.slice.count(wanted_vus.into());
            self.counts.stopped_vu_time += vu_micros(own_vus, to.saturating_sub(from));
        }

        Demand {
            period: self.last_step..sent_until,
            load_time: from..to,
            is_active: is_running && to > from,
            due,
            vus: 0,
            starts: 0,
            dropped: 0,
        }
    }

    /// Sets the VUs and starts of a demand, for the attempt's slice of the scaled load. `pace` is
    /// in iterations per VU per second.
    fn plan_starts(&mut self, demand: &mut Demand, load: &Load, pace: f64) {
        let Range { start: from, end: to } = demand.load_time;
        let amount = self.steering.amount;
        let slice = &self.preparation.assignment.slice;

        if let Some(arrivals) = &self.arrivals {
            let due = |at| {
                let local = slice.count(arrivals.due_before(at));
                amount.map_or(local, |amount| amount.scale_iterations(slice, local))
            };
            demand.starts = due(to).saturating_sub(due(from));
            demand.vus = slice.count(u64::from(load.vus_max())).min(demand.starts);
            return;
        }

        // Once a pause is announced, VUs start no more iterations, even if it has yet to begin.
        let is_paused = self.steering.pauses.is_open();
        let planned_vus = if is_paused { 0 } else { load.scaled_vus_at(from, amount).unwrap_or(0) };
        demand.vus = slice.count(u64::from(planned_vus));

        let (wanted, carry) =
            whole_iterations(demand.vus, pace * (to - from).as_secs_f64(), self.carry);
        self.carry = carry;
        demand.starts = wanted.min(self.iterations_left().unwrap_or(u64::MAX));
    }

    /// Explains the difference between the planned load and the `iterations` that really start:
    /// as missing load with a cause, or as a surplus from scaling up.
    fn count_load(&mut self, demand: &Demand, kind: LoadKind, iterations: u64) {
        let Demand { due, vus, starts, dropped, .. } = *demand;
        // Without rows, arrivals are dropped and looping VUs wait.
        self.recorder.count_dropped(if self.arrivals.is_some() { starts - iterations } else { 0 });

        match kind {
            LoadKind::Arrivals => {
                self.counts.count_missing(LoadCause::ScaledDown, due.saturating_sub(starts));
                self.counts.surplus += starts.saturating_sub(due).cast_signed();
                self.counts.count_missing(LoadCause::NoFreeVu, dropped);
                let is_ample =
                    self.draws.as_ref().is_none_or(|draws| draws.lease.supply == Supply::Ample);
                let cause = if is_ample { LoadCause::RowsLate } else { LoadCause::RowsUsedUp };
                self.counts.count_missing(cause, starts - dropped - iterations);
            }
            LoadKind::Looping => {
                let Range { start: from, end: to } = demand.load_time;
                let active = if demand.is_active { to - from } else { Duration::ZERO };
                if let Some(directed) = self.directed_load(active) {
                    self.counts.vu_time += directed;
                    self.counts.surplus += directed.cast_signed() - due.cast_signed();
                    return;
                }

                let micros = u64::try_from(to.saturating_sub(from).as_micros()).unwrap_or(0);
                // Only a load that is scaled up can have more VU time than was planned.
                let time = match self.steering.amount {
                    Some(amount) if amount.share() > 1.0 => vus * micros,
                    Some(_) => due.min(vus * micros),
                    None => due,
                };
                self.counts.vu_time += time;
                self.counts.count_missing(LoadCause::ScaledDown, due.saturating_sub(time));
                self.counts.surplus += time.saturating_sub(due).cast_signed();
            }
            // These have no schedule to fall behind; what is left is counted at the end.
            LoadKind::Iterations => {}
        }
    }

    /// Whether the attempt asks for more draws. With a fixed share, it asks when its lease is
    /// spent. With work pools, it asks only when a VU finds no draw, as a real VU does.
    fn needs_draws(&self, demand: &Demand, iterations: u64) -> bool {
        let Some(draws) = &self.draws else { return false };
        let is_refused = demand.starts - demand.dropped > iterations;
        demand.is_active && draws.waits() && (is_refused || draws.pool_work.is_none())
    }

    fn record_starvation(&mut self, now: Time, demand: &Demand, iterations: u64) {
        let is_long = now - *self.starved_since.get_or_insert(now) >= STARVED_AFTER;
        let is_late = self.draws.as_ref().is_some_and(|draws| draws.lease.supply == Supply::Ample);
        if is_long && is_late && self.open_requests.is_some() && iterations == 0 {
            self.record_stall(LoadCause::RowsLate, demand.period.end - demand.period.start);
        }
    }

    /// Accounts for the iterations that are left at the end. Those of a work pool are not missing
    /// yet, because another attempt may run them.
    fn count_unstarted_iterations(&mut self, cause: LoadCause) {
        if self.has_drawn_iterations() {
            self.counts.leftover = Some(Box::new(Leftover { cause, counters: Vec::new() }));
        } else {
            let left = self.iterations_left().unwrap_or(0);
            self.counts.due += left;
            self.counts.count_missing(cause, left);
        }
    }
}

/// Returns the whole iterations that `vus` VUs complete, and the fraction to carry over.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "small and positive")]
#[expect(clippy::cast_precision_loss, reason = "VUs are few")]
fn whole_iterations(vus: u64, per_vu: f64, carry: f64) -> (u64, f64) {
    let wanted = vus as f64 * per_vu + carry;
    (wanted as u64, wanted.fract())
}
