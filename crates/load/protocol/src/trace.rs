//! The times and byte counts of a call.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::Phases;
use hyperscale_model::Outcome;
use hyperscale_net::{ConnectTimings, Peer, clock};
use hyperscale_plan::StepIndex;

use crate::effect::{Binding, Effect};
use crate::pace::Pace;
use crate::watch::Watch;

/// The progress of an exchange. It outlives the exchange, so it shows how far a cancelled one got.
#[derive(Debug, Default)]
pub struct Trace {
    /// When the request was completely sent. Only measured where it can matter.
    pub sent_at: Cell<Option<Instant>>,
    /// Arrival of the first byte of the first response.
    pub first_byte: Cell<Option<Instant>>,
    /// The status of the last response.
    pub status: Cell<Option<u16>>,
    /// Bytes received, heads included.
    pub bytes_in: Cell<u64>,
    /// Bytes sent, heads included.
    pub bytes_out: Cell<u64>,
    /// Time to connect, if this exchange opened the connection.
    pub connect: Cell<Option<Duration>>,
    /// Duration of the TLS handshake, if this exchange made it.
    pub tls: Cell<Option<Duration>>,
    /// The server that received the last request.
    pub peer: RefCell<Option<Rc<Peer>>>,
    /// Requests that the protocol resent by itself, for example after an idle connection closed.
    pub resent: Cell<u32>,
    /// Whether a redirect was followed.
    pub redirected: Cell<bool>,
    /// What the current try has done, if its protocol knows that.
    pub effect: Cell<Option<Effect>>,
    /// What keeps the call from being repeated, should the current try end now.
    pub binding: Cell<Binding>,
    /// Whether the try can take effect only with a later commit.
    pub is_tentative: Cell<bool>,
    /// Whether the current try repeats the session's last call.
    pub is_retry: Cell<bool>,
    /// Whether the current try only sends, so that its duration says nothing about the target.
    pub is_one_way: Cell<bool>,
    step: u16,
    rare: OnceCell<Box<Rare>>,
}

/// Fields that most exchanges do not need. They are boxed, because each VU's task has a trace.
#[derive(Debug, Default)]
pub struct Rare {
    /// After a redirect: arrival of the first byte of the last response.
    later_byte: Cell<Option<Instant>>,
    awaits_later_byte: Cell<bool>,
    /// The `server-timing` headers of its responses, a line each.
    pub server_timing: RefCell<Vec<u8>>,
    pub id: Cell<Option<TraceId>>,
    pub screenshot: RefCell<Option<String>>,
    pub provisional: RefCell<Vec<Provisional>>,
    /// The server's code for the error of the current try, such as an SQLSTATE.
    pub error_code: RefCell<String>,
    /// The outcome of an earlier try that may have taken effect.
    pub doubt: Cell<Option<Outcome>>,
    /// The outcomes and statuses of the failed attempts that the protocol resent by itself.
    resent_after: RefCell<Vec<(Outcome, Option<u16>)>>,
    pub at_cut: RefCell<Option<AtCut>>,
    pace: OnceCell<Rc<Pace>>,
    pub(crate) watch: RefCell<Option<Watch>>,
}

/// Decides whether the samples of a call count if its VU is cut at this instant.
pub struct AtCut(pub Box<dyn FnOnce(Instant) -> bool>);

impl std::fmt::Debug for AtCut {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("AtCut")
    }
}

/// A sample that a later step of its iteration can replace: its key, metric index, and value.
pub type Provisional = (u64, usize, f64);

/// The ID of a distributed trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceId {
    /// The `trace-id` of W3C Trace Context.
    pub id: [u8; 16],
    /// Whether the target was asked to record it.
    pub is_sampled: bool,
}

impl std::fmt::Display for TraceId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.id))
    }
}

impl Trace {
    /// The trace of a call of this step.
    #[must_use]
    pub fn of(step: StepIndex) -> Self {
        Self { step: step.0, ..Self::default() }
    }

    /// The step of the call.
    pub const fn step(&self) -> StepIndex {
        StepIndex(self.step)
    }

    /// Whether the server has named this code for the error of the current try.
    pub fn has_error_code(&self, code: &str) -> bool {
        self.rare.get().is_some_and(|rare| *rare.error_code.borrow() == code)
    }

    /// Whether the server has named a code for the error of the current try.
    pub(crate) fn has_any_error_code(&self) -> bool {
        self.rare.get().is_some_and(|rare| !rare.error_code.borrow().is_empty())
    }

    /// The rarely used fields, which are allocated on first use.
    pub fn rare(&self) -> &Rare {
        self.rare.get_or_init(Box::default)
    }

    /// The event timing of a stream, created on first use.
    pub fn pace(&self) -> &Rc<Pace> {
        self.rare().pace.get_or_init(Rc::default)
    }

    /// The event timing, if the call is a stream.
    pub fn known_pace(&self) -> Option<&Rc<Pace>> {
        self.rare.get()?.pace.get()
    }

    /// Watches a stream that the call has opened.
    pub fn watch(&self) -> Watch {
        let watch = Watch::off();
        self.rare().watch.replace(Some(watch.clone()));
        watch
    }

    /// The watch of a stream that the call has opened and left open.
    pub fn take_watch(&self) -> Option<Watch> {
        self.rare.get()?.watch.take()
    }

    /// Whether the call is a stream that has delivered an event, and whose present silence is not
    /// unusual: at most twice its longest gap so far, plus 250 ms.
    pub fn is_flowing(&self, now: Instant) -> bool {
        self.known_pace().is_some_and(|pace| pace.is_flowing(now))
    }

    /// The `server-timing` headers of its responses, a line each.
    pub fn server_timing(&self) -> Option<Ref<'_, Vec<u8>>> {
        self.rare.get().map(|rare| rare.server_timing.borrow())
    }

    /// Takes the browser's screenshot of a failure, as a base64 JPEG.
    pub fn take_screenshot(&self) -> Option<String> {
        self.rare.get()?.screenshot.take()
    }

    /// Takes the samples that are recorded only when the iteration ends.
    pub fn take_provisional(&self) -> Vec<Provisional> {
        self.rare.get().map(|rare| rare.provisional.take()).unwrap_or_default()
    }

    /// The distributed trace that it has started.
    pub fn id(&self) -> Option<TraceId> {
        self.rare.get()?.id.get()
    }

    /// Counts received bytes, and records the time of the first.
    pub fn received(&self, bytes: usize) {
        if self.first_byte.get().is_none() {
            self.first_byte.set(Some(clock::now()));
        } else if let Some(rare) = self.rare.get().filter(|rare| rare.awaits_later_byte.take()) {
            rare.later_byte.set(Some(clock::now()));
        }
        self.bytes_in.set(self.bytes_in.get() + bytes as u64);
    }

    /// Clears the response before the request is resent.
    pub fn restart(&self) {
        self.set_first_byte(None);
        self.status.set(None);
        self.redirected.set(false);
        self.is_one_way.set(false);
        self.take_screenshot();
        self.known_pace().iter().for_each(|pace| pace.restart());
        self.effect.set(None);
        self.binding.set(Binding::Free);
        if let Some(rare) = self.rare.get() {
            rare.server_timing.borrow_mut().clear();
            rare.error_code.borrow_mut().clear();
        }
    }

    /// Overrides the time of the first byte, and discards that of a follow-up response.
    pub fn set_first_byte(&self, at: Option<Instant>) {
        self.first_byte.set(at);
        if let Some(rare) = self.rare.get() {
            rare.later_byte.set(None);
            rare.awaits_later_byte.set(false);
        }
    }

    /// Starts a follow-up request in the same exchange. The time until its response counts as
    /// waiting.
    pub fn follow_up(&self) {
        self.rare().later_byte.set(None);
        self.rare().awaits_later_byte.set(true);
    }

    /// Arrival of the first byte of the last response, ignoring redirects and challenges.
    #[inline]
    pub fn answered(&self) -> Option<Instant> {
        match self.rare.get() {
            None => self.first_byte.get(),
            Some(rare) if rare.awaits_later_byte.get() => None,
            Some(rare) => rare.later_byte.get().or(self.first_byte.get()),
        }
    }

    /// The phases of a request that was scheduled for `from`, and whose last try lasted from
    /// `start` to `end`.
    #[must_use]
    pub fn phases(&self, from: Instant, start: Instant, end: Instant) -> Phases<Duration> {
        let answered = self.answered();
        let mut left = end.saturating_duration_since(start);
        let mut take = |time: Duration| {
            let taken = time.min(left);
            left -= taken;
            taken
        };
        let receive = take(answered.map_or(Duration::ZERO, |at| end.saturating_duration_since(at)));
        let tls = take(self.tls.get().unwrap_or_default());
        let is_unconnected =
            answered.is_none() && self.status.get().is_none() && self.bytes_out.get() == 0;
        let connect = self.connect.get().unwrap_or(if is_unconnected {
            Duration::MAX
        } else {
            Duration::ZERO
        });
        let connect = take(connect);

        // Most requests start on time, and comparing instants is much cheaper than subtracting.
        let delay = if start > from { start - from } else { Duration::ZERO };
        Phases { delay, connect, tls, wait: left, receive }
    }

    /// Counts a request that the protocol sends again by itself.
    pub fn count_resend(&self) {
        self.resent.set(self.resent.get() + 1);
    }

    /// Counts a resend, together with the result of the failed attempt that caused it.
    pub fn count_resend_after(&self, outcome: Outcome, status: Option<u16>) {
        self.count_resend();
        self.rare().resent_after.borrow_mut().push((outcome, status));
    }

    /// Takes the results that were passed to [`Self::count_resend_after`].
    pub fn take_resent_failures(&self) -> Vec<(Outcome, Option<u16>)> {
        self.rare.get().map(|rare| rare.resent_after.take()).unwrap_or_default()
    }

    /// Counts sent bytes.
    pub fn sent(&self, bytes: usize) {
        self.bytes_out.set(self.bytes_out.get() + bytes as u64);
    }

    /// Counts the time since `start`, including greeting and login, as connect time.
    pub fn logged_in(&self, start: Instant) {
        let took = clock::now().saturating_duration_since(start);
        self.connect.set(Some(took.saturating_sub(self.tls.get().unwrap_or_default())));
        self.set_first_byte(None);
    }

    /// Records the timings of a new connection.
    pub fn opened(&self, opened: ConnectTimings) {
        self.connect.set(Some(opened.connect));
        self.tls.set(opened.tls);
    }
}
