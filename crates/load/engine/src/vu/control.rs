//! The signals that an executor sends to a VU.
//!
//! The executor and the VU run on the same thread, and share a [`Control`]. Its `Leave` state tells
//! the VU when to exit:
//!
//! | State | Signal | Next state |
//! |---|---|---|
//! | `No` | `leave` | `AfterIteration` |
//! | `AfterIteration` | `cancel_leave` | `No` |
//! | any | `interrupt` | `Now`, which is final |
//!
//! An arrival rate also assigns iterations here. When it replays a recording, a VU is reserved for
//! one session, and is not *idle* (free for other starts) until that session is complete.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use hyperscale_metrics::VuWaits;
use hyperscale_net::{SlowLink, clock};
use hyperscale_plan::StepIndex;

use crate::vu::pacing::Pacing;

/// The start of an iteration.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Start {
    /// The scheduled time.
    pub(crate) due: Instant,
    /// Its number within the whole load.
    pub(crate) number: u64,
    /// Its draw of unique rows, if it needs one.
    pub(crate) draw: Option<u64>,
    /// Whether it has the cookies and variables of the VU's last iteration.
    pub(crate) continues_session: bool,
    /// Set if it has had to wait for the iteration before it. That wait is latency, not lag.
    pub(crate) queued_at: Option<Instant>,
}

/// The recorded session that a VU runs.
#[derive(Debug, Default)]
struct Session {
    /// Starts that were due while the VU was busy.
    queued: VecDeque<Start>,
    /// Set once the executor has no more starts for it.
    is_complete: bool,
    /// Set while the VU waits for the next one.
    is_waiting: bool,
}

/// What a VU and its helpers are waiting for.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    pub(super) declared_waits: Cell<u32>,
    pub(super) blocked_since: Cell<Option<Instant>>,
    pub(super) last_call_end: Cell<Option<Instant>>,
    pub(super) history: RefCell<VuWaits>,
    /// Set while the VU listens for a message outside of any request.
    pub(super) listens_since: Cell<Option<Instant>>,
    /// Set from a redirect to a login page until the VU submits something.
    pub(super) is_signed_out: Cell<bool>,
}

impl Activity {
    /// Notes that the VU's task is about to be suspended.
    #[inline]
    pub(crate) fn on_suspended(&self) {
        if self.declared_waits.get() == 0 && self.blocked_since.get().is_none() {
            self.blocked_since.set(Some(clock::now()));
        }
    }
}

/// The step and the due time of each request that has succeeded in the current tries of a VU's
/// groups, including those of its helpers.
#[derive(Debug, Default)]
pub(crate) struct GroupSuccesses(pub(super) Vec<(StepIndex, Instant)>);

/// The mailbox of a VU.
#[derive(Debug, Default)]
pub(crate) struct Control {
    leave: Cell<Leave>,
    start: Cell<Option<Start>>,
    session: RefCell<Option<Box<Session>>>,
    waker: RefCell<Option<Waker>>,
    /// The number of the VU's next iteration, which includes those in earlier attempts.
    pub(crate) next_iteration: Cell<u64>,
    /// The VU's helpers share this struct with it, so their failures delay it too.
    pub(super) pacing: RefCell<Option<Box<Pacing>>>,
    /// The start of the VU's first iteration, or of the one after its last failed connection.
    pub(super) healthy_since: Cell<Option<Instant>>,
    pub(super) activity: Activity,
    /// Set if the VU went on after a failed request in its setup. Its load is counted as missing
    /// up to this instant.
    pub(super) unprepared_until: Cell<Option<Instant>>,
    /// Present while the VU is in a group with `retry`.
    pub(super) group_successes: RefCell<Option<Box<GroupSuccesses>>>,
    /// Set if the VU is to start again as a new user after its iteration.
    pub(super) wants_restart: Cell<bool>,
    /// The bandwidth limit that the VU shares with its helpers.
    pub(super) link: RefCell<Option<SlowLink>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Leave {
    #[default]
    No,
    AfterIteration,
    Now,
}

impl Control {
    /// Lets the VU finish its iteration and start no other.
    pub(crate) fn leave(&self) {
        if self.leave.get() == Leave::No {
            self.leave.set(Leave::AfterIteration);
            self.wake();
        }
    }

    /// Undoes [`Self::leave`]. Returns false if the VU is already interrupted.
    pub(crate) fn cancel_leave(&self) -> bool {
        let is_interrupted = self.leave.get() == Leave::Now;
        if !is_interrupted {
            self.leave.set(Leave::No);
        }
        !is_interrupted
    }

    /// Interrupts the VU: the future that it is running is dropped.
    pub(crate) fn interrupt(&self) {
        self.leave.set(Leave::Now);
        self.wake();
    }

    /// The number of starts that were assigned to the VU, and that it has not begun.
    pub(crate) fn pending_starts(&self) -> u64 {
        let queued = self.session.borrow().as_ref().map_or(0, |session| session.queued.len());
        u64::from(self.start.get().is_some()) + queued as u64
    }

    pub(crate) fn assign(&self, start: Start) {
        self.start.set(Some(start));
        self.wake();
    }

    /// Takes back an assigned iteration that the VU has not begun.
    pub(crate) fn take_start(&self) -> Option<Start> {
        self.start.take().or_else(|| self.session.borrow_mut().as_mut()?.queued.pop_front())
    }

    /// Reserves the VU for the session of the iteration that is assigned to it.
    pub(crate) fn begin_session(&self) {
        self.session.replace(Some(Box::default()));
    }

    /// Assigns the next iteration of its session. Returns false if that has to wait for the VU.
    pub(crate) fn continue_session(&self, start: Start) -> bool {
        let mut session = self.session.borrow_mut();
        let session = session.get_or_insert_default();
        let is_free = std::mem::take(&mut session.is_waiting);
        if is_free {
            self.assign(start);
        } else {
            session.queued.push_back(Start { queued_at: Some(clock::now()), ..start });
        }
        is_free
    }

    /// Notes that its session has no more starts. Returns whether the VU is idle now.
    pub(crate) fn end_session(&self) -> bool {
        let mut slot = self.session.borrow_mut();
        let Some(session) = slot.as_mut() else { return false };
        session.is_complete = true;

        let is_idle = session.is_waiting;
        if is_idle {
            *slot = None;
        }
        is_idle
    }

    /// Moves on to the next queued start of its session, if it `may_start` one. Returns whether the
    /// VU is idle now.
    pub(crate) fn end_iteration(&self, may_start: impl FnOnce() -> bool) -> bool {
        let mut slot = self.session.borrow_mut();
        let Some(session) = slot.as_mut() else { return true };
        if !session.queued.is_empty() {
            self.start.set(session.queued.pop_front_if(|_| may_start()));
            return false;
        }

        session.is_waiting = true;
        let is_idle = session.is_complete;
        if is_idle {
            *slot = None;
        }
        is_idle
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leave.get() != Leave::No
    }

    /// Waits until `is_blocked` returns false, or the VU must exit.
    pub(crate) async fn wait_while(&self, is_blocked: impl Fn() -> bool) {
        poll_fn(|cx| {
            if self.is_leaving() || !is_blocked() {
                return Poll::Ready(());
            }
            self.register_waker(cx);
            Poll::Pending
        })
        .await;
    }

    pub(crate) fn wake(&self) {
        if let Some(waker) = &*self.waker.borrow() {
            waker.wake_by_ref();
        }
    }

    #[inline]
    fn register_waker(&self, cx: &Context<'_>) {
        let is_known =
            self.waker.borrow().as_ref().is_some_and(|known| known.will_wake(cx.waker()));
        if !is_known {
            self.waker.replace(Some(cx.waker().clone()));
        }
    }

    /// Waits for an assigned iteration. Returns `None` if the VU must exit instead.
    pub(crate) async fn next_start(&self) -> Option<Start> {
        poll_fn(|cx| {
            if let Some(start) = self.start.take() {
                return Poll::Ready(Some(start));
            }
            if self.is_leaving() {
                return Poll::Ready(None);
            }
            self.register_waker(cx);
            Poll::Pending
        })
        .await
    }

    /// Runs a future until the VU is interrupted. The caller pins it, or it would be stored twice.
    pub(crate) async fn until_interrupted<T>(
        &self,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> Option<T> {
        poll_fn(|cx| {
            if self.leave.get() == Leave::Now {
                return Poll::Ready(None);
            }
            self.register_waker(cx);

            let poll = work.as_mut().poll(cx);
            if poll.is_pending() {
                self.activity.on_suspended();
            }
            poll.map(Some)
        })
        .await
    }
}
