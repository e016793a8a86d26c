//! The life of a VU: its setup, its iterations as its load hands them out, and its teardown.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;
use hyperscale_protocols::Sessions;

use crate::draws::NoRows;
use crate::run::Run;
use crate::script::{ScriptVu, is_scenario};
use crate::user::{Flow, User};

/// Until a VU runs its setup again after it failed, and how often if its load counts iterations.
const SETUP_PAUSE: Duration = Duration::from_secs(1);
const SETUPS_MAX: u32 = 5;

/// A setup that ends badly, or not at all, after this long has kept its VU from its load.
const SETUP_LONG: Duration = Duration::from_secs(1);

/// Time for connections to end politely.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// Which iterations a user runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quota {
    /// One after the other until it is told to leave.
    Unlimited,
    /// So many.
    Each(u64),
    /// As long as there are some among those that the users of the core share.
    Shared,
    /// Those that it is given.
    Assigned,
}

/// What remains of a VU that has left.
pub(crate) struct Left {
    /// Its number within the slice.
    pub(crate) number: u64,
    /// Iterations that it has begun.
    pub(crate) begun: u64,
    /// Why it ended, unless it was told to or had done its part.
    pub(crate) cause: Option<LoadCause>,
    /// As in k6, a script keeps its variables and its cookies.
    script: Option<(Box<ScriptVu>, Box<Sessions>)>,
}

impl User {
    /// Runs iterations until there are none left for it.
    #[expect(clippy::manual_async_fn, reason = "an async function would store the VU twice")]
    pub(crate) fn work(mut self, quota: Quota) -> impl Future<Output = Left> {
        async move {
            let cause = self.iterate(quota).await;
            let can_return = matches!(quota, Quota::Unlimited) && is_scenario(self.run.workflow());
            let script = self.script.take().filter(|_| can_return);
            let script =
                script.map(|script| (script, Box::new(std::mem::take(&mut self.net.sessions))));
            // A script that was cut starts over, and must see `__ITER` do the same.
            let begun = if can_return && script.is_none() { 0 } else { self.begun };
            Left { number: self.number, begun, cause, script }
        }
    }

    /// Continues where it stopped when a ramp went down.
    pub(crate) fn resume(&mut self, left: Left) {
        self.begun = left.begun;
        if let Some((script, sessions)) = left.script {
            (self.script, self.net.sessions) = (Some(script), *sessions);
        }
    }

    /// Returns the cause if the VU ends by itself.
    #[expect(clippy::manual_async_fn, reason = "an async function would store its arguments twice")]
    fn iterate(&mut self, quota: Quota) -> impl Future<Output = Option<LoadCause>> {
        async move {
            let (run, control) = (Rc::clone(&self.run), Rc::clone(&self.control));
            let mut cause = None;
            if !run.program.setup.is_empty() {
                // Done once: it must not make every user's task larger.
                if let Err(failed) = Box::pin(self.set_up(quota)).await {
                    cause = failed;
                    control.leave();
                }
                self.net.sessions.keep_cookies();
            }
            while cause.is_none() && self.next_iteration(quota).await {
                self.begun += 1;
                run.begin_iteration(self.number);
                let ended = control.until_cut(pin!(self.iteration(&run))).await;
                self.count_iteration(ended.is_none());
                if ended.is_some() && !self.has_requested && run.program.has_requests {
                    run.recorder.borrow_mut().idle_iteration();
                }
                if ended == Some(Flow::Next) {
                    run.publish(&self.locals);
                } else if !run.program.finally.is_empty() {
                    // It was cut or failed; the executor limits how long this may take.
                    self.intended = None;
                    self.steps(&run.program.finally).await;
                }
                self.end_iteration(ended == Some(Flow::Next));
                if ended? == Flow::EndVu {
                    cause = Some(self.end_cause());
                } else if quota == Quota::Assigned {
                    run.idle.borrow_mut().push(Rc::clone(&control));
                }
            }
            if cause.is_none() && !control.is_leaving() && run.draws_rows() && run.lacks_rows() {
                cause = Some(LoadCause::RowsUsedUp);
            }
            if !run.program.teardown.is_empty() {
                self.intended = None;
                control.until_cut(pin!(self.teardown(&run))).await;
                self.cut_timers();
                self.end_iteration(true);
            }
            if let Some(close) = self.net.sessions.close() {
                let close = Box::pin(tokio::time::timeout(CLOSE_MAX, close));
                // Whatever does not end in time is cut.
                let _ended = control.until_cut(pin!(close)).await;
            }
            cause
        }
    }

    fn end_cause(&self) -> LoadCause {
        if self.has_stopped {
            LoadCause::VuStopped
        } else {
            self.unsent.unwrap_or(LoadCause::VuFailed)
        }
    }

    /// Runs the VU's setup until it succeeds: without what it gives, no iteration could do its work. If the
    /// load counts iterations instead of time, the VU ends after some tries. The error has no cause if the
    /// first try was cut.
    async fn set_up(&mut self, quota: Quota) -> Result<(), Option<LoadCause>> {
        let (run, control) = (Rc::clone(&self.run), Rc::clone(&self.control));
        let has_time = matches!(quota, Quota::Unlimited | Quota::Assigned);
        let (mut tries, start) = (0, clock::now());
        let result = loop {
            let ended = control.until_cut(pin!(self.setup(&run))).await;
            tries += 1;
            self.cut_timers();
            let is_unfinished = ended != Some(Flow::Next) && !self.has_stopped;
            if tries == 1
                && is_unfinished
                && quota == Quota::Unlimited
                && clock::now() - start >= SETUP_LONG
            {
                run.take_back(LoadCause::SetupUnfinished, start);
            }
            let is_over = control.is_leaving() || (!has_time && tries == SETUPS_MAX);
            match ended {
                Some(Flow::EndIteration) if !is_over => {
                    if tries == 1 {
                        run.count_time(|tally| {
                            tally.failing += 1;
                            tally.failing_for = self.unsent;
                        });
                    }
                    let pause = pin!(clock::sleep_until(clock::now() + SETUP_PAUSE));
                    control.until_cut(pause).await;
                }
                Some(Flow::Next) => break Ok(()),
                None if tries == 1 => break Err(None),
                Some(Flow::EndIteration | Flow::EndVu) | None => break Err(Some(self.end_cause())),
            }
        };
        if tries > 1 {
            run.count_time(|tally| tally.failing -= 1);
        }
        self.limit = None;
        result
    }

    /// Waits for the next iteration; false if there is none. Its number decides its rows and all
    /// choices that are made in it; unique rows follow from its draw.
    async fn next_iteration(&mut self, quota: Quota) -> bool {
        let run = Rc::clone(&self.run);
        let (row, draw) = match quota {
            Quota::Assigned => {
                let Some(start) = self.control.next_start().await else { return false };
                let now = clock::now();
                run.recorder.borrow_mut().lag(now.saturating_duration_since(start.due));
                // The time that a new VU needs for its setup is lag, not latency.
                let is_new = self.begun == 0 && !run.program.setup.is_empty();
                self.intended = Some(if is_new { now } else { start.intended });
                (start.number, start.draw)
            }
            Quota::Unlimited | Quota::Each(_) | Quota::Shared => {
                let Some(draw) = self.next_turn(&run, quota).await else { return false };
                let Some(number) = self.take_number(&run, quota) else { return false };
                (number, draw)
            }
        };
        self.prepare_iteration(row, draw);
        true
    }

    /// Waits until the load goes on and there are rows; gives the draw, if one is needed. `None` if
    /// there is no other iteration.
    async fn next_turn(&self, run: &Run, quota: Quota) -> Option<Option<u64>> {
        let mut waits_since = None;
        loop {
            self.control.until_free(|| run.is_paused.get()).await;
            let has_more = match quota {
                Quota::Each(times) => self.begun < times,
                Quota::Shared => run.iterations.has_more(),
                Quota::Unlimited | Quota::Assigned => true,
            };
            if self.control.is_leaving() || !has_more {
                return None;
            }
            match run.draw() {
                Ok(draw) => {
                    if run.draws_rows() {
                        // It might have started when it began to wait for its rows.
                        let waited =
                            waits_since.map_or(Duration::ZERO, |since| clock::now() - since);
                        run.recorder.borrow_mut().lag(waited);
                    }
                    return Some(draw);
                }
                Err(NoRows::Left) => return None,
                Err(NoRows::Yet) => {
                    waits_since.get_or_insert_with(clock::now);
                    self.control.until_free(|| run.waits_for_rows()).await;
                }
            }
        }
    }

    /// The number over the whole load of an iteration that begins now; `None` if another core took the last.
    fn take_number(&self, run: &Run, quota: Quota) -> Option<u64> {
        match quota {
            Quota::Shared => run.iterations.take(),
            Quota::Each(_) | Quota::Unlimited | Quota::Assigned => {
                // Users take turns: each number belongs to one iteration of one user.
                let users = u64::from(run.workflow().vus_at_ceiling().max(1));
                Some(self.begun.saturating_mul(users).saturating_add(self.place.user))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size<F: Future>(_: impl FnOnce(User, Quota) -> F) -> usize {
        std::mem::size_of::<F>()
    }

    #[test]
    fn a_vus_task_stays_small() {
        // Millions of VUs wait in memory.
        let bytes = size(User::work);

        assert!(bytes <= 2_550, "{bytes} bytes");
    }
}
