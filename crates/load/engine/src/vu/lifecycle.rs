//! The task of a VU: its setup, the iterations that its load assigns, and its teardown.
//!
//! ```text
//! setup -> wait for an iteration -> iterate -> clean up, unless it has completed
//!            |       ^                            |           |
//!            |       '----------------------------'           | interrupted
//!            v no further iteration                           v
//!          teardown ---------------------------------> close connections -> exit
//! ```
//!
//! A VU also continues with its teardown if its setup fails, or if an iteration ends the VU. Setup,
//! cleanup, and teardown run only if the program's [`Lifecycle`](crate::Lifecycle) has them.

mod next_iteration;
mod restart;
mod setup;

use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use hyperscale_metrics::LoadCause;
use hyperscale_protocol::cold_future;
use hyperscale_protocol::contract::Ending;
use hyperscale_protocol_http::Sessions;
use tokio::task::JoinSet;

use crate::vu::behavior::{Behavior, SavedVu};
use crate::vu::{Flow, Vu};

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
    /// Its idle connections, with the same policy. They stay even if it has lost its state.
    pub(crate) connections: Option<Box<Sessions>>,
}

impl VuExit {
    /// Lets a new VU continue where this one stopped when a ramp went down.
    pub(crate) fn resume(self, vu: &mut Vu) -> Option<SavedVu> {
        vu.begun = self.begun;
        if let Some(connections) = self.connections {
            vu.net.sessions.adopt_connections(&connections);
        }

        let (saved, sessions) = self.saved?;
        vu.net.sessions = *sessions;
        vu.limit_bandwidth();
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

/// Returns the task of a VU. Its phases are not separate async functions, because each of those
/// would add its own state to the task.
#[expect(clippy::manual_async_fn, reason = "an async function would store the VU twice")]
fn run_vu(mut vu: impl Behavior, quota: Quota) -> impl Future<Output = VuExit> {
    async move {
        let run = Rc::clone(&vu.run);
        let control = Rc::clone(&vu.control);

        // This is set if the VU ends early, and explains the load that is then missing.
        let mut cause = None;
        if run.lifecycle.has_start {
            // Boxed because it runs once, and must not make every VU's task larger.
            if let Err(failed) = cold_future(|| setup::set_up(&mut vu, quota)).await {
                // There is no cause if the first try was interrupted, so `leave` ends the VU.
                cause = failed;
                control.leave();
            }
            // Iterations that get a new cookie jar begin with the cookies of the setup.
            vu.net.sessions.save_initial_cookies();
        }

        while cause.is_none() && vu.next_iteration(quota).await {
            vu.begun += 1;
            run.begin_iteration(vu.number);
            // The result is `None` if the VU is interrupted.
            let ended = control.until_interrupted(pin!(timed_iteration(&mut vu))).await;
            vu.count_iteration(ended.is_none());
            if ended.is_some() && !vu.iteration.has_requested && run.lifecycle.has_requests {
                run.recorder.borrow_mut().idle_iteration();
            }

            if ended != Some(Flow::Next) {
                vu.end_unfinished_prerequisite(ended.is_none());
            }
            if ended == Some(Flow::Next) {
                // Only a completed iteration passes its variables on to other workflows.
                vu.publish();
            } else if run.lifecycle.has_clean_up {
                // The iteration failed or was interrupted. The executor limits the cleanup's time.
                // The latency of the cleanup's first request must not include the iteration's wait.
                vu.iteration.intended = None;
                // `others` has the sessions of all protocols but HTTP.
                vu.net.sessions.others.abandon_transactions(Ending::Unfinished);
                vu.clean_up().await;
            }
            vu.end_iteration(ended == Some(Flow::Next));

            if control.wants_restart.get()
                && ended.is_some_and(|flow| flow != Flow::EndVu)
                && let Err(failed) = cold_future(|| restart::restart(&mut vu, quota)).await
            {
                cause = failed;
                control.leave();
                break;
            }

            let Some(flow) = ended else {
                cold_future(|| vu.close_sessions()).await;
                return exit_of(&mut vu, quota, None);
            };
            if flow == Flow::EndVu {
                cause = Some(vu.end_cause());
            } else if quota == Quota::Assigned
                // A stop drops the queued starts of a recorded session, except in a handover: the
                // next attempt begins after them.
                && control.end_iteration(|| !run.is_stopping() || run.handover.get().is_some())
            {
                // No recorded session reserves the VU, so the arrival rate may assign it any start.
                run.idle.borrow_mut().push_back(Rc::clone(&control));
                vu.net.sessions.end_turn();
            }
        }

        // A VU that was not asked to leave may have ended for lack of unique data rows.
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
            // Timers are still open if the teardown was interrupted.
            vu.interrupt_timers();
            vu.end_iteration(true);
        }

        cold_future(|| vu.close_sessions()).await;
        exit_of(&mut vu, quota, cause)
    }
}

/// Returns the result of a VU's task, with its state if a ramp may add the VU again.
fn exit_of(vu: &mut impl Behavior, quota: Quota, cause: Option<LoadCause>) -> VuExit {
    let can_return = quota == Quota::Unlimited && vu.run.policy.keeps_removed_vus;
    let connections = vu.run.policy.keeps_removed_vus.then(|| vu.net.sessions.keep_connections());
    let saved = match vu.save() {
        Some(state) if can_return => Some((state, Box::new(std::mem::take(&mut vu.net.sessions)))),
        Some(_) | None => None,
    };

    // A VU that has lost its state starts over, and so does its count of iterations.
    let begun = if can_return && saved.is_none() { 0 } else { vu.begun };
    VuExit { number: vu.number, begun, cause, saved, connections }
}

#[expect(clippy::manual_async_fn, reason = "an async function would store its argument twice")]
fn timed_iteration(vu: &mut impl Behavior) -> impl Future<Output = Flow> {
    async move {
        let duration = vu.run.series.duration;
        vu.start_timer(duration);
        let flow = vu.iterate().await;
        vu.stop_timer(duration);
        if vu.run.plan().net.renews_connections {
            vu.net.sessions.close_connections();
        }
        flow
    }
}

impl Vu {
    /// Prepares for the setup or the teardown.
    fn leave_iteration(&mut self) {
        self.begin_turn();
        self.position.is_in_iteration = false;
        self.iteration.failed_by = None;
        self.iteration.unsent = None;
    }

    /// Takes the connections whose turn it is, if the load has turns.
    fn begin_turn(&mut self) {
        // The requests of an external process take their own turns.
        if !self.run.policy.has_external_vus {
            self.net.sessions.begin_turn(&self.run.protocols);
        }
    }

    /// Ends the sessions of all protocols but HTTP gracefully. Those that take too long are dropped
    /// later. An interrupted VU sends only the goodbyes that need no waiting.
    async fn close_sessions(&mut self) {
        let control = Rc::clone(&self.control);
        let mut closing = pin!(tokio::time::timeout(CLOSE_MAX, self.close_sessions_with_helpers()));

        let has_closed = poll_fn(|cx| Poll::Ready(closing.as_mut().poll(cx).is_ready())).await;
        if !has_closed {
            let _ended = control.until_interrupted(closing).await;
        }
    }

    async fn close_sessions_with_helpers(&mut self) {
        self.net.sessions.others.close().await;
        for helper in &mut self.helpers {
            Box::pin(helper.close_sessions_with_helpers()).await;
        }
    }

    /// Returns why a VU ends before its load does.
    fn end_cause(&self) -> LoadCause {
        if self.has_stopped {
            LoadCause::VuStopped
        } else {
            self.iteration.unsent.unwrap_or(LoadCause::VuFailed)
        }
    }
}
