//! Classifies all of a VU's time, so that no wait can go unnoticed.
//!
//! | The VU's task | The VU is |
//! |---|---|
//! | is running | computing |
//! | is suspended during a request, or listens for a message | waiting for a call |
//! | is suspended during a pause that the test asked for | pausing |
//! | is suspended for any other reason, such as a shared token | blocked |
//!
//! Requests and pauses hold a [`DeclaredWait`]. A feature that declares nothing leaves the VU
//! blocked, and that time counts against the test.

use std::cell::{Cell, RefMut};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{VuWaits, WaitEnd, WaitSource};
use hyperscale_net::{SlowLink, clock};
use hyperscale_plan::LoadKind;

use crate::vu::Vu;
use crate::vu::control::Control;

/// A VU that is blocked for less than this may only have yielded to the other tasks of its core.
const BLOCKED_MIN: Duration = Duration::from_millis(50);

/// Keeps a VU from counting as blocked until it is dropped.
#[must_use]
pub struct DeclaredWait(Rc<Control>);

impl DeclaredWait {
    #[inline]
    fn new(control: &Rc<Control>) -> Self {
        control.activity.declared_waits.update(|count| count + 1);
        Self(Rc::clone(control))
    }

    /// Returns the VU's bandwidth limit, if it has one.
    pub(crate) fn link(&self) -> Option<SlowLink> {
        self.0.link.borrow().clone()
    }

    /// What the VU remembers of its latest requests.
    #[inline]
    pub(crate) fn history(&self) -> RefMut<'_, VuWaits> {
        self.0.activity.history.borrow_mut()
    }

    /// Whether the VU has seen a login page, and has submitted nothing since.
    #[inline]
    pub(crate) fn is_signed_out(&self) -> &Cell<bool> {
        &self.0.activity.is_signed_out
    }

    /// Notes the end of a call, and returns the end of the VU's previous one.
    #[inline]
    pub(crate) fn replace_last_call_end(&self, end: Instant) -> Option<Instant> {
        self.0.activity.last_call_end.replace(Some(end))
    }
}

impl Clone for DeclaredWait {
    fn clone(&self) -> Self {
        Self::new(&self.0)
    }
}

impl Drop for DeclaredWait {
    #[inline]
    fn drop(&mut self) {
        self.0.activity.declared_waits.update(|count| count - 1);
    }
}

impl Vu {
    /// Declares that the VU waits as its test asks, or for something that is measured elsewhere.
    /// Its requests are still watched meanwhile.
    #[inline]
    pub fn declare_wait(&self) -> DeclaredWait {
        self.end_blocked_time(WaitEnd::Answered);
        DeclaredWait::new(&self.control)
    }

    /// Records the time for which the VU has been blocked, if any.
    #[inline]
    pub(crate) fn end_blocked_time(&self, end: WaitEnd) {
        if let Some(since) = self.control.activity.blocked_since.take() {
            self.run.note_wait(since..clock::now(), end, WaitSource::default());
        }
    }

    /// Notes that the VU waits for a message on a connection that it holds open. The wait goes on
    /// across its timers and its own messages.
    pub fn begin_listening(&self) {
        self.control.activity.listens_since.update(|since| since.or_else(|| Some(clock::now())));
    }

    /// Records the time for which the VU has listened in vain, if any.
    #[inline]
    pub fn end_listening(&self, end: WaitEnd) {
        let activity = &self.control.activity;
        let Some(since) = activity.listens_since.take() else { return };

        // A VU that sends requests meanwhile is not stuck.
        let now = clock::now();
        let from = activity.last_call_end.replace(Some(now)).map_or(since, |last| last.max(since));
        // Nor is a VU that receives a large message as fast as its bandwidth allows.
        let from =
            self.control.link.borrow().as_ref().map_or(from, |link| link.unsaturated_since(from));
        self.run.note_wait(
            from..now,
            end,
            WaitSource { is_session: true, ..WaitSource::default() },
        );
    }

    /// Returns when a request that starts now was due. Under an arrival rate, its latency includes
    /// the time for which the VU was blocked before it.
    #[inline]
    pub(crate) fn due_time(&self, now: Instant) -> Instant {
        match self.control.activity.blocked_since.get() {
            Some(since)
                if now.saturating_duration_since(since) >= BLOCKED_MIN
                    && self.run.workflow().load.kind() == LoadKind::Arrivals =>
            {
                since
            }
            Some(_) | None => now,
        }
    }
}
