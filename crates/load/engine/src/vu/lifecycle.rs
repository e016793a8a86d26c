//! The task of a VU: its setup, the iterations that its load assigns, and its teardown.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;
use hyperscale_protocol::contract::Ending;
use hyperscale_protocol_http::Sessions;
use tokio::task::JoinSet;

use crate::run::Run;
use crate::schedule::draws::NoRows;
use crate::vu::behavior::{Behavior, SavedVu};
use crate::vu::{Flow, Vu};

/// The delay before a failed setup is retried, and the maximum number of tries in a load with a
/// fixed number of iterations.
const SETUP_PAUSE: Duration = Duration::from_secs(1);
const SETUPS_MAX: u32 = 5;

/// A setup that fails or is cut after this long counts as missing load.
const SETUP_LONG: Duration = Duration::from_secs(1);

/// Size limit of a VU's task: a worker may have millions.
const TASK_BYTES_MAX: usize = 2_600;

/// Time for connections to close gracefully.
const CLOSE_MAX: Duration = Duration::from_secs(1);

/// The iterations that a VU runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Quota {
    /// One after another until the executor ends the VU.
    Unlimited,
    /// A fixed number.
    Each(u64),
    /// Those that it takes from a pool that all VUs share.
    Shared,
    /// Those that an arrival rate assigns to it.
    Assigned,
}

/// The result of a VU's task.
pub(crate) struct VuExit {
    /// Its number within the slice.
    pub(crate) number: u64,
    /// Iterations that it has begun.
    pub(crate) begun: u64,
    /// The cause, if it ended early: neither on request nor after its last iteration.
    pub(crate) cause: Option<LoadCause>,
    /// State for its return, with `Policy::keeps_removed_vus`.
    pub(crate) saved: Option<(SavedVu, Box<Sessions>)>,
}

impl VuExit {
    /// Lets a new VU continue where this one stopped when a ramp went down.
    pub(crate) fn resume(self, vu: &mut Vu) -> Option<SavedVu> {
        vu.begun = self.begun;
        let (saved, sessions) = self.saved?;
        vu.net.sessions = *sessions;
        Some(saved)
    }
}

/// Starts the task of one VU.
pub struct Spawner<'a> {
    pub(crate) tasks: &'a mut JoinSet<VuExit>,
    pub(crate) quota: Quota,
}

impl Spawner<'_> {
    /// Runs the VU until its load has no more iterations for it.
    pub fn spawn(self, vu: impl Behavior) {
        self.tasks.spawn_local(checked_size(run_vu(vu, self.quota)));
    }
}

/// Fails a development build if the task of a runtime has grown. A release builds with any compiler.
const fn checked_size<Task>(task: Task) -> Task {
    const { assert!(size_of::<Task>() <= TASK_BYTES_MAX || !cfg!(debug_assertions)) };
    task
}

#[expect(clippy::manual_async_fn, reason = "an async function would store the VU twice")]
fn run_vu(mut vu: impl Behavior, quota: Quota) -> impl Future<Output = VuExit> {
    async move {
        let (run, control) = (Rc::clone(&vu.run), Rc::clone(&vu.control));
        let mut cause = None;
        if run.lifecycle.has_start {
            // Boxed because it runs once, and must not make every VU's task larger.
            if let Err(failed) = Box::pin(set_up(&mut vu, quota)).await {
                cause = failed;
                control.leave();
            }
            vu.net.sessions.keep_cookies();
        }
        while cause.is_none() && vu.next_iteration(quota).await {
            vu.begun += 1;
            run.begin_iteration(vu.number);
            let ended = control.until_interrupted(pin!(timed_iteration(&mut vu))).await;
            vu.count_iteration(ended.is_none());
            if ended.is_some() && !vu.iteration.has_requested && run.lifecycle.has_requests {
                run.recorder.borrow_mut().idle_iteration();
            }
            if ended == Some(Flow::Next) {
                run.publish(&vu.locals);
            } else if run.lifecycle.has_clean_up {
                // It was cut or failed; the executor limits how long this may take.
                vu.iteration.intended = None;
                vu.net.sessions.others.abandon_transactions(Ending::Unfinished);
                vu.clean_up().await;
            }
            vu.end_iteration(ended == Some(Flow::Next));
            let Some(flow) = ended else { return exit_of(&mut vu, quota, None) };
            if flow == Flow::EndVu {
                cause = Some(vu.end_cause());
            } else if quota == Quota::Assigned
                // The next attempt begins after these starts, so a handover must not drop them.
                && control.end_iteration(|| !run.is_stopping() || run.handover.get().is_some())
            {
                run.idle.borrow_mut().push(Rc::clone(&control));
            }
        }
        if cause.is_none()
            && !control.is_leaving()
            && run.rows.are_needed()
            && run.rows.are_used_up()
        {
            cause = Some(LoadCause::RowsUsedUp);
        }
        if run.lifecycle.has_stop {
            vu.iteration.intended = None;
            vu.leave_iteration();
            control.until_interrupted(pin!(vu.stop())).await;
            vu.interrupt_timers();
            vu.end_iteration(true);
        }
        if let Some(close) = vu.net.sessions.others.close() {
            let close = Box::pin(tokio::time::timeout(CLOSE_MAX, close));
            // Connections that do not close in time are dropped.
            let _ended = control.until_interrupted(pin!(close)).await;
        }
        exit_of(&mut vu, quota, cause)
    }
}

fn exit_of(vu: &mut impl Behavior, quota: Quota, cause: Option<LoadCause>) -> VuExit {
    let can_return = quota == Quota::Unlimited && vu.run.policy.keeps_removed_vus;
    let saved = vu.save().filter(|_| can_return);
    let saved = saved.map(|saved| (saved, Box::new(std::mem::take(&mut vu.net.sessions))));
    // A VU that has lost its state starts over, and so does its count of iterations.
    let begun = if can_return && saved.is_none() { 0 } else { vu.begun };
    VuExit { number: vu.number, begun, cause, saved }
}

#[expect(clippy::manual_async_fn, reason = "an async function would store its argument twice")]
fn timed_iteration(vu: &mut impl Behavior) -> impl Future<Output = Flow> {
    async move {
        let duration = vu.run.series.duration;
        vu.start_timer(duration);
        let flow = vu.iterate().await;
        vu.stop_timer(duration);
        if vu.run.plan().net.renews_connections {
            vu.drop_connections();
        }
        flow
    }
}

/// Runs the VU's setup until it succeeds, because iterations depend on its results. In a load with
/// a fixed number of iterations, the VU ends after `SETUPS_MAX` tries. The error has no cause if
/// the first try was cut.
async fn set_up(vu: &mut impl Behavior, quota: Quota) -> Result<(), Option<LoadCause>> {
    let (run, control) = (Rc::clone(&vu.run), Rc::clone(&vu.control));
    let has_time = matches!(quota, Quota::Unlimited | Quota::Assigned);
    let (mut tries, start) = (0, clock::now());
    let result = loop {
        vu.leave_iteration();
        let ended = control.until_interrupted(pin!(vu.start())).await;
        tries += 1;
        vu.interrupt_timers();
        vu.net.sessions.others.end_setup(ended == Some(Flow::Next));
        let is_unfinished = ended != Some(Flow::Next) && !vu.has_stopped;
        if tries == 1
            && is_unfinished
            && quota == Quota::Unlimited
            && clock::now() - start >= SETUP_LONG
        {
            run.count_as_missing(LoadCause::SetupUnfinished, start);
        }
        let is_over = control.is_leaving() || (!has_time && tries == SETUPS_MAX);
        match ended {
            Some(Flow::EndIteration) if !is_over => {
                if tries == 1 {
                    run.update_tally(|tally| {
                        tally.failing += 1;
                        tally.failure_cause = vu.iteration.unsent;
                    });
                }
                let pause = pin!(clock::sleep_until(clock::now() + SETUP_PAUSE));
                control.until_interrupted(pause).await;
            }
            Some(Flow::Next) => break Ok(()),
            None if tries == 1 => break Err(None),
            Some(Flow::EndIteration | Flow::EndVu) | None => break Err(Some(vu.end_cause())),
        }
    };
    if tries > 1 {
        run.update_tally(|tally| tally.failing -= 1);
    }
    vu.iteration.limit = None;
    result
}

impl Vu {
    /// Prepares for the setup or the teardown.
    const fn leave_iteration(&mut self) {
        (self.position.is_in_iteration, self.iteration.failed_by, self.iteration.unsent) =
            (false, None, None);
    }

    fn end_cause(&self) -> LoadCause {
        if self.has_stopped {
            LoadCause::VuStopped
        } else {
            self.iteration.unsent.unwrap_or(LoadCause::VuFailed)
        }
    }

    /// Waits for the next iteration, and returns false if there is none. The iteration's number
    /// determines its rows and random choices, and its draw determines its unique rows.
    async fn next_iteration(&mut self, quota: Quota) -> bool {
        let run = Rc::clone(&self.run);
        let (row, draw) = match quota {
            Quota::Assigned => {
                let Some(start) = self.control.next_start().await else { return false };
                let now = clock::now();
                if !start.was_queued {
                    run.recorder.borrow_mut().lag(now.saturating_duration_since(start.due));
                }
                self.position.continues_session = start.continues_session;
                // The time that a new VU needs for its setup is lag, not latency.
                let is_new = self.begun == 0 && run.lifecycle.has_start;
                self.iteration.intended = Some(if is_new { now } else { start.intended });
                (start.number, start.draw)
            }
            Quota::Unlimited | Quota::Each(_) | Quota::Shared => {
                let Some(draw) = self.next_turn(&run, quota).await else { return false };
                let Some(number) = self.take_number(&run, quota, draw) else { return false };
                (number, draw)
            }
        };
        self.prepare_iteration(row, draw);
        true
    }

    /// Waits until the load is not paused and rows are available. Returns the draw, if one is
    /// needed, or `None` if there is no further iteration.
    async fn next_turn(&self, run: &Run, quota: Quota) -> Option<Option<u64>> {
        let mut waits_since = None;
        loop {
            self.control.wait_while(|| run.clock.is_paused.get()).await;
            let has_more = match quota {
                Quota::Each(times) => self.begun < times,
                Quota::Shared => run.rows.has_iterations() || run.iterations.has_more(),
                Quota::Unlimited | Quota::Assigned => true,
            };
            if self.control.is_leaving() || !has_more {
                return None;
            }
            if let Some(start) = self.take_delayed_start() {
                Box::pin(self.delay_iteration(start)).await;
                continue;
            }
            match run.draw() {
                Ok(draw) => {
                    if run.rows.are_needed() {
                        // The iteration was due when the wait for rows began.
                        let waited =
                            waits_since.map_or(Duration::ZERO, |since| clock::now() - since);
                        run.recorder.borrow_mut().lag(waited);
                    }
                    return Some(draw);
                }
                Err(NoRows::UsedUp) => return None,
                Err(NoRows::NotLeased) => {
                    waits_since.get_or_insert_with(clock::now);
                    run.rows.waiting.update(|vus| vus + 1);
                    self.control.wait_while(|| run.rows.are_awaited()).await;
                    run.rows.waiting.update(|vus| vus - 1);
                }
            }
        }
    }

    /// The number, within the whole load, of the iteration that begins; `None` if another core took
    /// the last one.
    fn take_number(&self, run: &Run, quota: Quota, draw: Option<u64>) -> Option<u64> {
        match quota {
            Quota::Shared if run.rows.has_iterations() => run.rows.iteration(draw?),
            Quota::Shared => run.iterations.take(),
            Quota::Each(_) | Quota::Unlimited | Quota::Assigned => {
                // VUs interleave their numbers, so that each number belongs to one iteration of one
                // VU.
                let vus = u64::from(run.workflow().vus_at_ceiling().max(1));
                Some(self.begun.saturating_mul(vus).saturating_add(self.position.vu))
            }
        }
    }
}
