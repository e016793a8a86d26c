//! Saves wake-ups under an arrival rate.
//!
//! After a sleep, a core's caches are cold, and its first request costs several times as much as the
//! next one. An arrival rate would wake it twice for each request: to send it, and to read its
//! response. There are two remedies:
//!
//! - The kernel records when a response arrives. So the thread can *nap*: sleep until its next start
//!   without watching its sockets. That delays what a VU does after its response.
//! - A start can wait for the next ones. The target then gets a small burst.
//!
//! Each load decides by its last window whether it can afford these without changing its results.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_net::clock;

use crate::record::responses::WindowResponses;

const NAP_MAX: Duration = Duration::from_millis(2);
/// Linux ends a sleep up to 50 µs late, or with another timer in that time. A nap that is this much
/// shorter therefore ends with the timer of the next start.
const TIMER_SLACK: Duration = Duration::from_micros(25);
/// One response in this many may be urgent, or depend on the thread's clock.
const RESPONSES_PER_EXCEPTION: u64 = 200;

/// With the time to wake up, a start stays within a millisecond of its plan.
const START_DELAY_MAX: Duration = Duration::from_micros(750);
/// A burst may queue at the target for this time, or for one part in [`LATENCY_PARTS`] of the latency.
const QUEUE_MAX: Duration = Duration::from_micros(100);
const LATENCY_PARTS: u32 = 50;

thread_local! {
    static LOADS: RefCell<Vec<Rc<Patience>>> = const { RefCell::new(Vec::new()) };
}

/// What one load on a core allows.
#[derive(Debug, Default)]
pub(crate) struct Patience {
    /// How long a start may wait for later ones. `None` rules out naps too.
    start_delay: Cell<Option<Duration>>,
    next_wake_up: Cell<Option<Instant>>,
}

/// The last window of an arrival rate on one core.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PacedWindow {
    pub(crate) length: Duration,
    pub(crate) responses: WindowResponses,
    /// The mean latency.
    pub(crate) latency: Duration,
    /// The VUs that were never needed.
    pub(crate) spare_vus: u64,
}

impl Patience {
    /// Decides about the next window by the one that has just ended.
    pub(crate) fn update(&self, window: PacedWindow) {
        self.start_delay.set(start_delay_after(window));
    }

    /// Returns when to wake up for a start that is due at `due_at`.
    #[inline]
    pub(crate) fn plan_wake_up(&self, due_at: Instant) -> Instant {
        let wake_at = self.start_delay.get().map_or(due_at, |delay| due_at + delay);
        self.next_wake_up.set(Some(wake_at));
        wake_at
    }
}

fn start_delay_after(window: PacedWindow) -> Option<Duration> {
    let PacedWindow { length, responses, latency, spare_vus } = window;
    let count = responses.timed.by_kernel;
    let exceptions = responses.timed.by_thread + u64::from(responses.urgent);
    if count == 0 || exceptions * RESPONSES_PER_EXCEPTION > count {
        return None;
    }

    // With less than one response for each nap, naps would only add wake-ups. A VU stays busy until
    // its response is read.
    let interval = length / u32::try_from(count).unwrap_or(u32::MAX);
    let per_nap = times_within(NAP_MAX, interval);
    if per_nap == 0 || spare_vus < 2 * u64::from(per_nap) {
        return None;
    }

    // At worst, the target serves one request at a time. It keeps up with the rate, so a request
    // takes it neither longer than the interval, nor longer than the latency.
    let queue_max = QUEUE_MAX.max(latency / LATENCY_PARTS);
    let extra_starts = times_within(queue_max, latency.min(interval));
    Some(interval * extra_starts.min(times_within(START_DELAY_MAX, interval)))
}

fn times_within(whole: Duration, part: Duration) -> u32 {
    u32::try_from(whole.as_nanos() / part.as_nanos().max(1)).unwrap_or(u32::MAX)
}

/// Makes the core respect a load until this is dropped.
#[derive(Debug)]
pub(crate) struct RunningLoad(Rc<Patience>);

impl RunningLoad {
    pub(crate) fn new(patience: &Rc<Patience>) -> Self {
        LOADS.with_borrow_mut(|loads| loads.push(Rc::clone(patience)));
        Self(Rc::clone(patience))
    }
}

impl Drop for RunningLoad {
    fn drop(&mut self) {
        LOADS.with_borrow_mut(|loads| loads.retain(|load| !Rc::ptr_eq(load, &self.0)));
    }
}

/// Naps if all loads of this thread allow it. Its runtime calls this when no task is ready.
pub(crate) fn before_waiting() {
    if let Some(length) = LOADS.with_borrow(|loads| nap_length(loads, clock::now)) {
        #[expect(clippy::disallowed_methods, reason = "the runtime must not watch its sockets")]
        std::thread::sleep(length);
    }
}

fn nap_length(loads: &[Rc<Patience>], now: impl FnOnce() -> Instant) -> Option<Duration> {
    if loads.iter().any(|load| load.start_delay.get().is_none()) {
        return None;
    }

    let wake_at = loads.iter().filter_map(|load| load.next_wake_up.get()).min()?;
    wake_at.checked_duration_since(now())?.min(NAP_MAX).checked_sub(TIMER_SLACK)
}

#[cfg(test)]
mod tests {
    use hyperscale_metrics::TimedResponses;

    use super::*;

    fn window(rate: u64, latency_us: u64) -> PacedWindow {
        let timed = TimedResponses { by_kernel: rate, by_thread: 0 };
        PacedWindow {
            length: Duration::from_secs(1),
            responses: WindowResponses { timed, urgent: 0 },
            latency: Duration::from_micros(latency_us),
            spare_vus: 1_000,
        }
    }

    #[test]
    fn only_a_load_that_a_late_response_cannot_change_allows_naps() {
        let usual = window(2_000, 5_000);
        let with = |by_thread, urgent| {
            let timed = TimedResponses { by_thread, ..usual.responses.timed };
            PacedWindow { responses: WindowResponses { timed, urgent }, ..usual }
        };

        for (window, is_allowed, case) in [
            (with(1, 1), true, "a new connection"),
            (with(0, 1_000), false, "two requests in a row"),
            (with(50, 0), false, "responses without stamps"),
            (PacedWindow { spare_vus: 2, ..usual }, false, "few VUs"),
            (window(100, 5_000), false, "a low rate"),
            (window(0, 0), false, "no responses"),
        ] {
            assert_eq!(start_delay_after(window).is_some(), is_allowed, "{case}");
        }
    }

    #[test]
    fn starts_share_a_wake_up_only_if_their_queue_cannot_show_in_the_latency() {
        for (rate, latency_us, delay_us) in [
            (2_000, 60, 500),
            (2_000, 400, 0),
            (2_000, 5_000, 0),
            (2_000, 50_000, 500),
            (1_000, 50_000, 0),
            (20_000, 400, 100),
            (20_000, 50_000, 750),
        ] {
            let delay = start_delay_after(window(rate, latency_us)).unwrap();

            assert_eq!(delay.as_micros(), delay_us, "{rate}/s at {latency_us} µs");
        }
    }

    #[test]
    fn a_nap_ends_before_the_next_start_of_any_load() {
        let now = clock::now();
        let load = |allows_naps: bool, start_us: u64| {
            let patience = Patience::default();
            patience.start_delay.set(allows_naps.then_some(Duration::ZERO));
            patience.plan_wake_up(now + Duration::from_micros(start_us));
            Rc::new(patience)
        };
        let length_us = |loads: &[_]| nap_length(loads, || now).map(|nap| nap.as_micros());

        assert_eq!(length_us(&[load(true, 9_000)]), Some(1_975));
        assert_eq!(length_us(&[load(true, 9_000), load(true, 500)]), Some(475));
        assert_eq!(length_us(&[load(true, 10)]), None);
        assert_eq!(length_us(&[load(true, 500), load(false, 500)]), None);
    }
}
