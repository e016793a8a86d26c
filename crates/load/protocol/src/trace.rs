//! The times and byte counts of a call.

use std::cell::{Cell, OnceCell, Ref, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_metrics::{AttemptResult, Phases};
use hyperscale_model::Outcome;
use hyperscale_net::{ConnectTimings, Failure, Peer, clock};
use hyperscale_plan::StepIndex;

use crate::effect::{Effect, StateDependency};
use crate::pace::Pace;
use crate::watch::Watch;

/// No server closes a connection for a shorter time without requests.
const IDLE_TIME_MIN: Duration = Duration::from_millis(100);
/// A request that meets a closed connection fails within a round trip. After a longer time, the
/// server has probably failed while it worked on the request.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// A shorter lookup has found the name in the cache, and is not worth an allocation.
const LOOKUP_MIN: Duration = Duration::from_micros(20);

/// The progress of an exchange. It outlives the exchange, so it shows how far a cancelled one got.
#[derive(Debug, Default)]
pub struct Trace {
    /// When the request began to leave, if it may have waited for a connection.
    pub sending_at: Cell<Option<Instant>>,
    /// When the request was completely sent. Only measured where it can matter.
    pub sent_at: Cell<Option<Instant>>,
    /// Arrival of the first byte of the first response.
    pub first_byte: Cell<Option<Instant>>,
    /// The kernel's time for the last received bytes, unless the call has had to wait since. If the
    /// call ends now, this is its end.
    pub arrived_at: Cell<Option<Instant>>,
    /// Whether that time also depends on other calls, which share its reads or its pool.
    pub depends_on_others: Cell<bool>,
    /// The time in which the target has waited for the generator, in nanoseconds.
    own_nanos: Cell<u64>,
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
    /// The side effects of the current attempt, or `None` if the protocol does not track them.
    pub effect: Cell<Option<Effect>>,
    /// The lost state that would prevent a retry if the current attempt ended now.
    pub binding: Cell<StateDependency>,
    /// Whether the current attempt takes effect only if a later call commits it.
    pub is_tentative: Cell<bool>,
    /// Whether the current attempt repeats the session's last call.
    pub is_retry: Cell<bool>,
    /// Whether the current attempt only sends, so its duration says nothing about the target.
    pub is_one_way: Cell<bool>,
    step: u16,
    rare: OnceCell<Box<Rare>>,
}

/// Fields that most exchanges do not need. They are boxed, because each VU's task has a trace.
#[derive(Debug, Default)]
pub struct Rare {
    /// After a redirect: arrival of the first byte of the last response.
    follow_up_first_byte: Cell<Option<Instant>>,
    /// Whether a follow-up request has started, and no byte of its response has arrived.
    awaits_follow_up: Cell<bool>,
    /// The `server-timing` headers of its responses, a line each.
    pub server_timing: RefCell<Vec<u8>>,
    /// The distributed trace that the call has started.
    pub id: Cell<Option<TraceId>>,
    /// The browser's screenshot of a failure, as a base64 JPEG.
    pub screenshot: RefCell<Option<String>>,
    /// Samples that are recorded only when the iteration ends.
    pub provisional: RefCell<Vec<Provisional>>,
    /// The server's code for the error of the current attempt, such as an SQLSTATE.
    pub error_code: RefCell<String>,
    /// The outcome of an earlier attempt that may have taken effect.
    pub uncertain_outcome: Cell<Option<Outcome>>,
    /// The time to resolve the name for a new connection.
    lookup: Cell<Duration>,
    /// The results of the failed attempts that the protocol resent by itself.
    resent_after: RefCell<Vec<AttemptResult>>,
    /// The end of the connection's previous exchange, if the connection was lost before any response.
    pub lost_after_idling_since: Cell<Option<Instant>>,
    pub interrupt_policy: RefCell<Option<InterruptPolicy>>,
    pace: OnceCell<Rc<Pace>>,
    pub(crate) watch: RefCell<Option<Watch>>,
}

/// Returns whether the samples of a call are kept if the call is interrupted at the given instant.
pub struct InterruptPolicy(pub Box<dyn FnOnce(Instant) -> bool>);

impl std::fmt::Debug for InterruptPolicy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("InterruptPolicy")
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
    #[inline]
    pub fn of(step: StepIndex) -> Self {
        Self { step: step.0, ..Self::default() }
    }

    /// The step of the call.
    pub const fn step(&self) -> StepIndex {
        StepIndex(self.step)
    }

    /// Whether the server has named this code for the error of the current attempt.
    pub fn has_error_code(&self, code: &str) -> bool {
        self.rare.get().is_some_and(|rare| *rare.error_code.borrow() == code)
    }

    /// Whether the server has named a code for the error of the current attempt.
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
    #[inline]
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

    /// Counts bytes that have arrived just now, as far as anything is known.
    #[inline]
    pub fn received(&self, bytes: usize) {
        self.received_at(bytes, None);
    }

    /// Counts received bytes, with the kernel's time of their arrival if there is one.
    #[inline]
    pub fn received_at(&self, bytes: usize, arrived_at: Option<Instant>) {
        // A call may read from several connections.
        self.arrived_at.update(|earlier| arrived_at.map(|at| earlier.map_or(at, |it| it.max(at))));
        if self.first_byte.get().is_none() {
            self.first_byte.set(Some(arrived_at.unwrap_or_else(clock::now)));
        } else if let Some(rare) = self.rare.get()
            && rare.awaits_follow_up.take()
        {
            rare.follow_up_first_byte.set(Some(arrived_at.unwrap_or_else(clock::now)));
        }
        self.bytes_in.set(self.bytes_in.get() + bytes as u64);
    }

    /// Records the arrival of the awaited message, on a connection that other messages use too.
    pub fn received_message_at(&self, arrived_at: Option<Instant>) {
        self.arrived_at.set(arrived_at);
        self.depends_on_others.set(true);
    }

    /// Notes that the call has its connection, and sends its first request at this time.
    #[inline]
    pub fn begin_sending(&self, at: impl FnOnce() -> Instant) {
        let is_first = self.first_byte.get().is_none() && self.resent.get() == 0;
        if is_first && self.sending_at.get().is_none() {
            self.sending_at.set(Some(at()));
        }
    }

    /// Notes that the call is about to send again. The time since the last response is the
    /// generator's.
    #[inline]
    pub fn begin_round_trip(&self) {
        if let Some(arrived_at) = self.arrived_at.take() {
            self.exclude_after_response(clock::now().saturating_duration_since(arrived_at));
        }
    }

    /// The engine excludes time by moving the start of the call, so earlier events must move too.
    fn exclude_after_response(&self, time: Duration) {
        for event in [&self.sending_at, &self.sent_at, &self.first_byte] {
            event.update(|at| at.map(|at| at + time));
        }
        self.exclude(time);
    }

    /// Excludes the generator's own work or delay from the latency.
    #[inline]
    pub fn exclude(&self, time: Duration) {
        let nanos = u64::try_from(time.as_nanos()).unwrap_or(0);
        self.own_nanos.update(|earlier| earlier + nanos);
    }

    /// Takes the time that was excluded since the last call of this method, if there is any.
    #[inline]
    pub fn take_own_time(&self) -> Option<Duration> {
        (self.own_nanos.get() > 0).then(|| Duration::from_nanos(self.own_nanos.take()))
    }

    /// Clears the response before the request is resent.
    pub fn restart(&self) {
        self.set_first_byte(None);
        self.arrived_at.set(None);
        self.status.set(None);
        self.redirected.set(false);
        self.is_one_way.set(false);
        self.take_screenshot();
        if let Some(pace) = self.known_pace() {
            pace.restart();
        }
        self.effect.set(None);
        self.binding.set(StateDependency::Free);
        if let Some(rare) = self.rare.get() {
            rare.server_timing.borrow_mut().clear();
            rare.error_code.borrow_mut().clear();
            rare.lost_after_idling_since.set(None);
        }
    }

    /// Overrides the time of the first byte, and discards that of a follow-up response.
    pub fn set_first_byte(&self, at: Option<Instant>) {
        self.first_byte.set(at);
        if let Some(rare) = self.rare.get() {
            rare.follow_up_first_byte.set(None);
            rare.awaits_follow_up.set(false);
        }
    }

    /// Starts a follow-up request in the same exchange. The time until its response counts as
    /// waiting.
    pub fn follow_up(&self) {
        self.begin_round_trip();
        self.rare().follow_up_first_byte.set(None);
        self.rare().awaits_follow_up.set(true);
    }

    /// Arrival of the first byte of the last response, ignoring redirects and challenges.
    #[inline]
    pub fn final_response_at(&self) -> Option<Instant> {
        match self.rare.get() {
            None => self.first_byte.get(),
            Some(rare) if rare.awaits_follow_up.get() => None,
            Some(rare) => rare.follow_up_first_byte.get().or(self.first_byte.get()),
        }
    }

    /// Splits the duration of a request into phases. The request was due at `scheduled`, and its
    /// last attempt lasted from `start` to `end`. The `delay` consists of earlier attempts, the
    /// pauses before retries, and waits for a token or a free connection. `connect` includes the
    /// lookup of the name, and `wait` includes sending the request.
    #[must_use]
    pub fn phases(&self, scheduled: Instant, start: Instant, end: Instant) -> Phases<Duration> {
        let response_at = self.final_response_at();

        // Each phase is capped by the time that remains, and waiting gets the rest. The phases
        // after the delay therefore add up to exactly the duration of the attempt.
        let mut remaining = end.saturating_duration_since(start);
        let mut take = |time: Duration| {
            let taken = time.min(remaining);
            remaining -= taken;
            taken
        };
        let receive =
            take(response_at.map_or(Duration::ZERO, |at| end.saturating_duration_since(at)));
        let tls = take(self.tls.get().unwrap_or_default());

        let is_unconnected =
            response_at.is_none() && self.status.get().is_none() && self.bytes_out.get() == 0;
        let connect = take(match self.connect.get() {
            Some(measured) => {
                measured + self.rare.get().map_or(Duration::ZERO, |it| it.lookup.get())
            }
            // The attempt spent all of its time trying to connect.
            None if is_unconnected => Duration::MAX,
            // The attempt reused a connection.
            None => Duration::ZERO,
        });

        // Most requests start on time, and comparing instants is much cheaper than subtracting.
        let mut delay = if start > scheduled { start - scheduled } else { Duration::ZERO };
        if let Some(sending_at) = self.sending_at.get().filter(|at| *at > start) {
            delay += take((sending_at - start).saturating_sub(connect + tls));
        }
        Phases { delay, connect, tls, wait: remaining, receive }
    }

    /// Counts a request that the protocol sends again by itself.
    pub fn count_resend(&self) {
        self.resent.set(self.resent.get() + 1);
    }

    /// Counts a resend, together with the result of the failed attempt that caused it.
    pub fn count_resend_after(&self, outcome: Outcome, status: Option<u16>) {
        self.count_resend_of(AttemptResult { outcome, status, refusal: None });
    }

    /// Counts a resend after an attempt without a response.
    pub fn count_resend_after_failure(&self, Failure { outcome, refusal, .. }: &Failure) {
        self.count_resend_of(AttemptResult { outcome: *outcome, status: None, refusal: *refusal });
    }

    fn count_resend_of(&self, result: AttemptResult) {
        self.count_resend();
        self.rare().resent_after.borrow_mut().push(result);
        self.rare().lost_after_idling_since.set(None);
    }

    /// Takes the results of the attempts that were resent.
    pub fn take_resent_failures(&self) -> Vec<AttemptResult> {
        self.rare.get().map(|rare| rare.resent_after.take()).unwrap_or_default()
    }

    /// The time for which a connection had been idle, if that may be why an attempt has lost it. The
    /// attempt has lasted from `start` to `end`.
    pub fn idle_time_before(&self, start: Instant, end: Instant) -> Option<Duration> {
        let since = self.rare.get()?.lost_after_idling_since.get()?;
        let idle = start.saturating_duration_since(since);
        (idle >= IDLE_TIME_MIN && end - start <= ROUND_TRIP_MAX).then_some(idle)
    }

    /// Counts sent bytes.
    #[inline]
    pub fn sent(&self, bytes: usize) {
        self.bytes_out.set(self.bytes_out.get() + bytes as u64);
    }

    /// Counts the time since `start`, including greeting and login, as connect time.
    pub fn logged_in(&self, start: Instant) {
        self.begin_round_trip();
        let took = clock::now().saturating_duration_since(start);
        let lookup = self.rare.get().map_or(Duration::ZERO, |rare| rare.lookup.get());
        let own_time = Duration::from_nanos(self.own_nanos.get());
        let others = lookup + self.tls.get().unwrap_or_default() + own_time;
        self.connect.set(Some(took.saturating_sub(others)));
        self.set_first_byte(None);
    }

    /// Records the timings of a new connection.
    pub fn opened(&self, opened: ConnectTimings) {
        self.connect.set(Some(opened.connect));
        self.tls.set(opened.tls);
        self.exclude(opened.own_time);
        if opened.lookup >= LOOKUP_MIN {
            self.rare().lookup.set(opened.lookup);
        }
    }
}
