//! The arrival-rate executor: assigns each iteration to a VU, or counts why it is dropped.

use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;

use crate::schedule::alarm::Alarm;
use crate::schedule::draws::NoRows;
use crate::schedule::pool::{StartPoint, VuPool};
use crate::schedule::starts::{DueStart, ON_TIME, Schedule};
use crate::vu::control::Start;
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
    pub(crate) async fn arrive(&mut self, begin: StartPoint) {
        let Some(arrivals) = self.load.arrivals() else { return };
        let run = Rc::clone(&self.run);
        let mut schedule = match Schedule::new(&run, arrivals, begin.position) {
            Ok(schedule) => schedule,
            Err(why) => return self.failure = Some(why),
        };
        let mut alarm = match Alarm::new() {
            Ok(alarm) => alarm,
            Err(error) => {
                self.failure = Some(format!("cannot create a timer: {error}"));
                return;
            }
        };
        let (mut handed_out, mut starts) = (None, 0u64);
        let mut next = schedule.next(run.clock.amount());
        let is_own = |schedule: &Schedule, due: &DueStart| {
            run.handover.get().is_none_or(|(at, _)| schedule.precedes(due, at))
        };
        while let Some(due) = next.filter(|due| is_own(&schedule, due)) {
            let now = clock::now();
            if self.is_stopped() {
                return;
            }
            let Some(intended) = run.clock.instant_of(due.after) else {
                // The load is paused, perhaps for longer than a handover may take.
                match run.handover.get() {
                    Some((_, by)) => run.set_stopping(Stop::Graceful, by),
                    None => self.wait(None).await,
                }
                continue;
            };
            if intended > now {
                let at = handed_out.map_or(intended, |last| intended.max(last + START_STEP));
                tokio::select! {
                    () = alarm.at(at) => {}
                    () = run.changed.notified() => {}
                    Some(exit) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                        self.on_exit(exit);
                    }
                }
                handed_out = Some(clock::now());
                continue;
            }
            if due.is_withdrawn(run.clock.amount()) {
                next = schedule.next(run.clock.amount());
                continue;
            }
            schedule.count(&due, &mut run.tally.borrow_mut().counts);
            let lag = now - intended;
            if !schedule.is_sent(&due, run.clock.amount()) {
                run.tally.borrow_mut().counts.miss(LoadCause::ScaledDown, 1);
            } else if !run.lease.is_valid_at(now) {
                self.drop_start(LoadCause::NoLeader, lag);
            } else if !schedule.allows(&due, lag) {
                let was_due_before_start =
                    begin.received_at.is_some_and(|received| intended < received);
                let cause = if was_due_before_start {
                    LoadCause::LateStart
                } else {
                    LoadCause::GeneratorLate
                };
                self.drop_start(cause, lag);
            } else if let Err(cause) = self.start(&due, intended, now) {
                self.drop_start(cause, lag);
            }
            if let Some((session, false)) = due.session {
                let ended = self.sessions.remove(&session);
                run.idle.borrow_mut().extend(ended.filter(|control| control.end_session()));
            }
            next = schedule.next(run.clock.amount());
            starts += 1;
            if starts.is_multiple_of(STARTS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
        }
        let end = run.handover.get().filter(|_| next.is_some());
        let end = end.map_or(self.load.duration(), |(at, _)| at);
        schedule.count_until(end, &mut run.tally.borrow_mut().counts);
        while next.is_some() || (!self.is_over() && !self.is_stopped()) {
            match run.handover.get() {
                Some((_, by)) => return run.set_stopping(Stop::Graceful, by),
                None => self.wait(self.end()).await,
            }
        }
    }

    /// Assigns an iteration to the VU of its session, to an idle VU, or to a new one.
    fn start(&mut self, due: &DueStart, at: Instant, now: Instant) -> Result<(), LoadCause> {
        let run = Rc::clone(&self.run);
        let vus = self.vus.len() as u64;
        let backlog = self.program.outpost().map_or(Duration::ZERO, |it| it.backlog());
        if backlog > BACKLOG_MAX {
            return Err(LoadCause::GeneratorLate);
        }
        let of_session = due.session.and_then(|(session, _)| self.sessions.get(&session).cloned());
        if of_session.is_none()
            && run.idle.borrow().is_empty()
            && vus >= run.slice.count(u64::from(self.load.vus_max())).max(1)
        {
            let failing = [run.tally.borrow().failing_vus()];
            let most = self.ended.iter().chain(&failing).find(|(_, gone)| gone * 2 > vus);
            let busy =
                if backlog > ON_TIME { LoadCause::GeneratorLate } else { LoadCause::NoFreeVu };
            return Err(most.map_or(busy, |(cause, _)| *cause));
        }
        let draw = run.draw();
        run.request_rows();
        // An iteration without a row is dropped, not postponed.
        let draw = draw.map_err(|no_rows| match no_rows {
            NoRows::NotLeased => run.rows.cause_of_shortage(),
            NoRows::UsedUp => LoadCause::RowsUsedUp,
        })?;
        // A long delay counts only as generator lag, not as latency.
        let intended = if now - at > ON_TIME { now } else { at };
        let (number, continues_session) = (due.number, of_session.is_some());
        let start = Start { due: at, intended, number, draw, continues_session, was_queued: false };
        if let Some(control) = of_session {
            if !control.continue_session(start) {
                run.recorder.borrow_mut().lag(now - at);
            }
            return Ok(());
        }
        let idle = run.idle.borrow_mut().pop();
        let control = idle.unwrap_or_else(|| self.spawn_vu(vus, Quota::Assigned));
        control.assign(start);
        if let Some((session, true)) = due.session {
            control.begin_session();
            self.sessions.insert(session, control);
        }
        Ok(())
    }
}
