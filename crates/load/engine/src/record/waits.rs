//! Collects the long waits of a core's VUs, from which the gate finds stalls.

use std::ops::Range;
use std::time::{Duration, Instant};

use hyperscale_metrics::{LongWaits, WaitEnd, WaitSource};
use hyperscale_net::clock;

use crate::run::load_clock::LoadClock;

/// Shorter waits are not reported.
const LONG_WAIT: Duration = Duration::from_secs(1);
/// The same limit for calls without an answer. A short timeout divides a hang into many of those.
const LONG_UNANSWERED_WAIT: Duration = Duration::from_millis(90);
/// A core that wakes up this late has kept its VUs waiting itself.
const LATE_WAKE_UP: Duration = Duration::from_millis(400);

#[derive(Debug)]
struct Wait {
    time: Range<Instant>,
    end: WaitEnd,
    source: WaitSource,
}

/// The long waits that have ended since the last window.
#[derive(Debug, Default)]
pub(crate) struct EndedWaits {
    /// Only the next wake-up of the reporter shows whether the core itself was at fault for these.
    unconfirmed: Vec<Wait>,
    confirmed: LongWaits,
    /// The latest period in which the core may not have run.
    standstill: Option<Range<Instant>>,
}

impl EndedWaits {
    pub(crate) fn add(&mut self, time: Range<Instant>, end: WaitEnd, source: WaitSource) {
        self.unconfirmed.push(Wait { time, end, source });
    }

    /// Keeps the waits that were long even without a standstill of the core. The caller has just
    /// woken up from a sleep of up to one `window`, which should have ended at `due`.
    pub(crate) fn confirm(&mut self, due: Instant, window: Duration, load_clock: &LoadClock) {
        let Self { unconfirmed, confirmed, standstill } = self;
        let now = clock::now();
        if now.saturating_duration_since(due) > LATE_WAKE_UP {
            *standstill = Some(due.checked_sub(window).unwrap_or(due)..now);
        }

        for Wait { time, end, source } in unconfirmed.drain(..) {
            let own_fault = standstill.as_ref().map_or(Duration::ZERO, |standstill| {
                let overlap_start = standstill.start.max(time.start);
                standstill.end.min(time.end).saturating_duration_since(overlap_start)
            });
            if is_long((time.end - time.start).saturating_sub(own_fault), end)
                && let Some(from) = load_clock.job_time(time.start)
                && let Some(to) = load_clock.job_time(time.end)
            {
                confirmed.record(source, end, from, to);
            }
        }
    }

    /// Takes the waits for the window that closes.
    pub(crate) fn take(&mut self) -> LongWaits {
        let mut bounded = LongWaits::default();
        bounded.merge(&std::mem::take(&mut self.confirmed));
        bounded
    }
}

/// Whether a wait is long enough to be reported.
#[inline]
pub(crate) fn is_long(length: Duration, end: WaitEnd) -> bool {
    match end {
        WaitEnd::Unanswered => length >= LONG_UNANSWERED_WAIT,
        WaitEnd::Answered | WaitEnd::Interrupted => length >= LONG_WAIT,
    }
}
