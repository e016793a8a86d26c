//! The arrival-rate executor: assigns each iteration to a VU, or counts why it is dropped.
//!
//! Iterations start on a schedule, however long earlier ones take. A start that cannot happen near
//! its time is dropped instead of postponed, so that the target gets no catch-up burst. A plan
//! can ask for that burst after a short pause, to behave as k6 does.
//!
//! The *load time* is the position in the load, and stops during pauses. In a *handover*, another
//! attempt starts all iterations from an agreed load time on. A *session* is a sequence of starts
//! in replayed traffic that one VU must run in order.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;

use crate::error::ExecutionError;
use crate::old_build::Stagger;
use crate::policy::tolerated_pause;
use crate::schedule::alarm::Alarm;
use crate::schedule::draws::NoRows;
use crate::schedule::pool::{StartPoint, VuPool};
use crate::schedule::starts::{DueStart, ON_TIME, Schedule};
use crate::vu::control::{Control, Start};
use crate::vu::lifecycle::Quota;
use crate::work::Stop;

/// Minimum interval between wake-ups. Iterations that fall due in between start together, so that
/// high rates cost few wake-ups and low ones are on time.
const START_STEP: Duration = Duration::from_micros(50);

/// The executor yields after this many starts, so that responses are not delayed.
const STARTS_AT_ONCE: u64 = 64;

/// Iterations are dropped while they would wait longer than this for the process of their VUs.
const BACKLOG_MAX: Duration = Duration::from_millis(250);

impl VuPool {
    /// Starts iterations on schedule, until the load ends, is stopped, or is handed over.
    pub(crate) async fn run_arrivals(&mut self, begin: StartPoint) -> Result<(), ExecutionError> {
        let Some(arrivals) = self.load.arrivals() else { return Ok(()) };
        let run = Rc::clone(&self.run);
        let mut schedule = Schedule::new(&run, arrivals, begin.position)?;
        let mut alarm = Alarm::new(run.core_time()).map_err(ExecutionError::Timer)?;

        self.spread_load();

        let stagger = Stagger::of(run.plan(), &self.load);
        let mut last_due_at = None;
        let mut last_wake_up = None;
        let mut starts = 0u64;
        let mut has_reported_bound = false;
        // `amount` is the user's current scaling of the load, and `due.after` is a load time.
        let mut next = schedule.next(run.clock.amount());
        while let Some(due) = next {
            if let Some(handover) = run.handover.get() {
                if !schedule.precedes(&due, handover.at) {
                    break;
                }
                if !has_reported_bound {
                    has_reported_bound = true;
                    let later_starts = schedule.fix_starts_before(handover.at, run.clock.amount());
                    self.note_next_start(&schedule);
                    self.report_bound_of_counts(1 + later_starts).await;
                }
            }

            let now = clock::now();
            if self.is_stopped() {
                self.note_next_start(&schedule);
                return Ok(());
            }

            // After each wait, the loop starts over, because a command may have changed the load.
            let Some(due_at) = run.clock.instant_of(due.after) else {
                // The load is paused, perhaps for longer than a handover may take.
                match run.handover.get() {
                    Some(handover) => run.set_stopping(Stop::Graceful, handover.deadline),
                    None => self.wait(None).await,
                }
                continue;
            };
            // When a build stops going second, its next start must not seem to be late.
            let due_at = stagger.map_or(due_at, |stagger| {
                (due_at + stagger.delay_at(due.after)).max(last_due_at.unwrap_or(due_at))
            });
            if due_at > now {
                let wake_at = last_wake_up.map_or(due_at, |last| due_at.max(last + START_STEP));
                let wake_at = run.patience.plan_wake_up(wake_at);
                tokio::select! {
                    biased; // The alarm nearly always wins, and the others need not be polled then.
                    () = alarm.at(wake_at) => {}
                    () = run.changed.notified() => {}
                    Some(exit) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                        self.on_exit(exit);
                    }
                }
                last_wake_up = Some(clock::now());
                starts = 0;
                continue;
            }

            // An extra start of a scaled-up load is void if the user has scaled back meanwhile.
            if due.is_withdrawn(run.clock.amount()) {
                next = schedule.next(run.clock.amount());
                continue;
            }
            self.start_or_drop(&mut schedule, &due, due_at, now, &begin);
            self.end_session_after(&due);
            last_due_at = Some(due_at);

            next = schedule.next(run.clock.amount());
            starts += 1;
            if starts.is_multiple_of(STARTS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
        }

        self.note_next_start(&schedule);
        self.finish_schedule(&mut schedule, next).await;
        if run.handover.get().is_some() && !has_reported_bound {
            self.report_bound_of_counts(0).await;
        }
        Ok(())
    }

    /// Makes VUs or connections take turns. Otherwise, one connection could carry the whole load, and
    /// a load balancer would send it to one replica.
    fn spread_load(&mut self) {
        let run = &self.run;
        self.vus_in_turn = self.program.vus_in_turn(run);
        let needs_turns = self.vus_in_turn.is_none() || run.protocols.has_min_connections();

        // A connection is throttled by the link of the VU that has opened it, so it must stay there.
        if needs_turns && run.bandwidth().is_none() {
            run.protocols.spread_iterations(&run.slice, self.load.vus_max());
        }
    }

    fn note_next_start(&mut self, schedule: &Schedule) {
        self.next_start_number = schedule.next_number().unwrap_or(0);
    }

    /// Counts the rest of this attempt's planned load, and waits for the end of the load or for a
    /// handover. `handed_over` is the first start that was left to another attempt.
    async fn finish_schedule(&mut self, schedule: &mut Schedule, handed_over: Option<DueStart>) {
        let end = match self.run.handover.get() {
            Some(handover) if handed_over.is_some() => handover.at,
            Some(_) | None => self.load.duration(),
        };
        schedule.count_until(end, &mut self.run.tally.borrow_mut().counts);

        while handed_over.is_some() || (!self.is_over() && !self.is_stopped()) {
            if let Some(handover) = self.run.handover.get() {
                self.run.set_stopping(Stop::Graceful, handover.deadline);
                return;
            }
            self.wait(self.end()).await;
        }
    }

    /// Counts a start as due, and either starts its iteration or counts why it is missing.
    fn start_or_drop(
        &mut self,
        schedule: &mut Schedule,
        due: &DueStart,
        due_at: Instant,
        now: Instant,
        begin: &StartPoint,
    ) {
        schedule.count(due, &mut self.run.tally.borrow_mut().counts);

        let lag = now - due_at;
        if !schedule.survives_scaling(due, self.run.clock.amount()) {
            self.run.tally.borrow_mut().counts.count_missing(LoadCause::ScaledDown, 1);
        } else if !self.run.lease.is_valid_at(now) {
            self.drop_start(LoadCause::NoLeader, lag);
        } else if !schedule.tolerates_lag(due, lag)
            && let Some(cause) = self.cause_of_late_drop(due_at, lag, begin)
        {
            self.drop_start(cause, lag);
        } else if let Err(cause) = self.start_iteration(due, due_at, now) {
            self.drop_start(cause, lag);
        }
    }

    /// Returns why a late start is dropped, or `None` if the test catches up on it.
    #[cold]
    fn cause_of_late_drop(
        &self,
        due_at: Instant,
        lag: Duration,
        begin: &StartPoint,
    ) -> Option<LoadCause> {
        if begin.received_at.is_some_and(|received| due_at < received) {
            return Some(LoadCause::LateStart);
        }
        (lag > tolerated_pause(self.run.plan())).then_some(LoadCause::GeneratorLate)
    }

    /// Assigns an iteration to the VU of its session, to an idle VU, or to a new one.
    /// `at` is the time at which it was due. The error is the cause for dropping it.
    fn start_iteration(
        &mut self,
        due: &DueStart,
        at: Instant,
        now: Instant,
    ) -> Result<(), LoadCause> {
        let backlog =
            self.program.external_process().map_or(Duration::ZERO, |process| process.backlog());
        if backlog > BACKLOG_MAX {
            return Err(LoadCause::GeneratorLate);
        }

        let session_vu =
            due.session.and_then(|session| self.sessions.get(&session.number).cloned());
        if session_vu.is_none() && !self.has_free_vu() {
            return Err(self.cause_of_no_free_vu(backlog));
        }

        let draw = self.draw_rows()?;
        let start = Start {
            due: at,
            number: due.number,
            draw,
            continues_session: session_vu.is_some(),
            queued_at: None,
        };

        if let Some(control) = session_vu {
            // If the VU is still busy, this queues the start and returns false.
            if !control.continue_session(start) {
                // The VU records no lag for a queued start, so the executor records its own.
                self.run.recorder.borrow_mut().lag(now - at);
            }
            return Ok(());
        }

        let idle = self.take_idle_vu();
        // VUs stay in `vus` after they exit, so its length is the next unused number.
        let control = idle.unwrap_or_else(|| self.spawn_vu(self.vus.len() as u64, Quota::Assigned));
        control.assign(start);
        if let Some(session) = due.session
            && session.has_more
        {
            control.begin_session();
            self.sessions.insert(session.number, control);
        }
        Ok(())
    }

    /// Returns the idle VU for the next iteration, or `None` if that needs a new VU.
    fn take_idle_vu(&self) -> Option<Rc<Control>> {
        let mut idle = self.run.idle.borrow_mut();
        match self.vus_in_turn {
            // A VU that has not had its first turn has waited longest of all.
            Some(count) if (self.vus.len() as u64) < count => None,
            Some(_) => idle.pop_front(),
            None => idle.pop_back(),
        }
    }

    /// Returns whether a VU is idle, or another one may be created.
    fn has_free_vu(&self) -> bool {
        if !self.run.idle.borrow().is_empty() {
            return true;
        }
        let vus_max = self.run.slice.count(u64::from(self.load.vus_max())).max(1);
        (self.vus.len() as u64) < vus_max
    }

    /// Explains why no VU is free. If one cause has taken out more than half of the VUs, that cause
    /// is reported instead of the lack of VUs.
    fn cause_of_no_free_vu(&self, backlog: Duration) -> LoadCause {
        let failing = self.run.tally.borrow().failing_vus();
        for &(cause, vus) in self.ended.iter().chain([&failing]) {
            if vus * 2 > self.vus.len() as u64 {
                return cause;
            }
        }

        if backlog > ON_TIME { LoadCause::GeneratorLate } else { LoadCause::NoFreeVu }
    }

    /// Draws the unique rows of an iteration. Without rows, it is dropped, not postponed.
    fn draw_rows(&self) -> Result<Option<u64>, LoadCause> {
        let draw = self.run.draw();
        self.run.request_rows();
        draw.map_err(|no_rows| match no_rows {
            NoRows::NotLeased => self.run.rows.cause_of_shortage(),
            NoRows::UsedUp => LoadCause::RowsUsedUp,
        })
    }

    /// Frees the VU of a recorded session after the session's last start.
    fn end_session_after(&mut self, due: &DueStart) {
        if let Some(session) = due.session
            && !session.has_more
            && let Some(control) = self.sessions.remove(&session.number)
            && control.end_session()
        {
            self.run.idle.borrow_mut().push_back(control);
        }
    }
}
