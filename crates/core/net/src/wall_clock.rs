//! Converts the kernel's stamps, which use the wall clock, to the monotonic clock.
//!
//! Both clocks advance at the same rate, but the wall clock can be set. A packet that was stamped
//! before a step forward would seem to have arrived early. So each conversion compares the clocks,
//! and a stamp from before a step counts as unknown.

use std::cell::Cell;
use std::time::{Duration, Instant};

use hyperscale_system::socket::stamps::{WallNanos, monotonic_nanos, wall_nanos};

use crate::clock;

/// Two readings of the clocks differ by less than this, unless the thread was interrupted.
const STEP_MIN_NANOS: u64 = 20_000;

thread_local! {
    static SINCE_STEP: Cell<Option<Origin>> = const { Cell::new(None) };
}

/// Both clocks at one moment, as integers, which are much cheaper than instants.
#[derive(Debug, Clone, Copy)]
struct Reading {
    wall: WallNanos,
    monotonic: i64,
}

impl Reading {
    #[inline]
    fn take() -> Self {
        Self { wall: wall_nanos(), monotonic: monotonic_nanos() }
    }

    #[inline]
    const fn agrees_with(self, other: Self) -> bool {
        (self.wall - self.monotonic).abs_diff(other.wall - other.monotonic) < STEP_MIN_NANOS
    }
}

/// The first reading since the wall clock was last set.
#[derive(Debug, Clone, Copy)]
struct Origin {
    reading: Reading,
    instant: Instant,
}

impl Origin {
    /// In this order, an interruption can only make arrivals seem later, and the next reading
    /// disagrees with it.
    #[cold]
    fn take() -> Self {
        let wall = wall_nanos();
        let instant = clock::now();
        Self { reading: Reading { wall, monotonic: monotonic_nanos() }, instant }
    }
}

/// When a packet has arrived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Arrival {
    pub(crate) at: Instant,
    /// The time since then.
    pub(crate) age_nanos: u64,
}

/// Lets this thread convert the stamps of all packets that arrive from now on.
pub(crate) fn watch() {
    SINCE_STEP.set(SINCE_STEP.get().or_else(|| Some(Origin::take())));
}

/// Returns `None` if the wall clock may have been set since the stamp.
#[inline]
pub(crate) fn arrival_of(stamp: WallNanos) -> Option<Arrival> {
    SINCE_STEP.with(|since_step| convert(stamp, since_step, Reading::take, Origin::take))
}

#[inline]
fn convert(
    stamp: WallNanos,
    since_step: &Cell<Option<Origin>>,
    mut read_clocks: impl FnMut() -> Reading,
    new_origin: impl FnOnce() -> Origin,
) -> Option<Arrival> {
    // The second reading rules out that the first one was only interrupted.
    for _ in 0..2 {
        let now = read_clocks();
        if let Some(origin) = since_step.get().filter(|origin| now.agrees_with(origin.reading)) {
            let since_origin = u64::try_from(stamp - origin.reading.wall).ok()?;
            let age_nanos = u64::try_from(now.wall - stamp).ok()?;
            return Some(Arrival {
                at: origin.instant + Duration::from_nanos(since_origin),
                age_nanos,
            });
        }
    }

    since_step.set(Some(new_origin()));
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    const MILLI: i64 = 1_000_000;
    const HOUR_MS: i64 = 3_600_000;

    struct Clocks {
        zero: Instant,
        since_step: Cell<Option<Origin>>,
    }

    impl Clocks {
        fn new() -> Self {
            let origin =
                Origin { reading: Reading { wall: 0, monotonic: 0 }, instant: clock::now() };
            Self { zero: origin.instant, since_step: Cell::new(Some(origin)) }
        }

        /// Each reading is a pair of the wall clock and the monotonic clock. The last one repeats.
        fn arrival_ms(&self, stamp_ms: i64, readings: &[(i64, i64)]) -> Option<u128> {
            let reading = |&(wall, monotonic): &(i64, i64)| Reading {
                wall: wall * MILLI,
                monotonic: monotonic * MILLI,
            };
            let last = reading(readings.last().unwrap());
            let mut readings = readings.iter().map(reading);
            let instant = self.zero + Duration::from_nanos(last.monotonic.cast_unsigned());

            let arrival = convert(
                stamp_ms * MILLI,
                &self.since_step,
                || readings.next().unwrap_or(last),
                || Origin { reading: last, instant },
            );
            Some((arrival?.at - self.zero).as_millis())
        }
    }

    #[test]
    fn a_step_of_the_wall_clock_never_makes_an_arrival_earlier() {
        for step in [1, 15, HOUR_MS, -1, -15, -HOUR_MS] {
            let clocks = Clocks::new();
            assert_eq!(clocks.arrival_ms(70, &[(100, 100)]), Some(70));

            // Two packets arrive at 110 and 120, the step follows, and the thread reads them at 150.
            let first = clocks.arrival_ms(110, &[(150 + step, 150)]);
            let second = clocks.arrival_ms(120, &[(151 + step, 151)]);
            let after_step = clocks.arrival_ms(160 + step, &[(200 + step, 200)]);

            assert_eq!((first, second, after_step), (None, None, Some(160)), "a step of {step} ms");
        }
    }

    #[test]
    fn an_interruption_between_the_two_clocks_is_not_a_step() {
        let clocks = Clocks::new();

        let interrupted = clocks.arrival_ms(70, &[(100, 104), (105, 105)]);
        let next = clocks.arrival_ms(80, &[(106, 106)]);

        assert_eq!((interrupted, next), (Some(70), Some(80)));
    }
}
