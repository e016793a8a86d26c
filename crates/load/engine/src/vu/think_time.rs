//! Lets the long pauses of different VUs share the wake-ups of their core.
//!
//! After a sleep, a core's caches are cold, and the first request costs several times as much as the
//! next one. Timers already share a wake-up if they end in the same millisecond. Long pauses end only
//! in every second millisecond, which makes them half a millisecond longer on average.

use std::time::Duration;

const WAKE_UP_INTERVAL_NANOS: u32 = 2_000_000;
/// From this length on, the delay adds at most 0.1% to the mean of a pause.
const LONG_PAUSE: Duration = Duration::from_millis(500);
/// If more pauses than this end in a millisecond, they already share their wake-ups. Joining them
/// would only send larger bursts to the target.
const ENDS_PER_MILLI_MAX: u128 = 2;

/// Returns the delay with which a pause ends at a shared wake-up. `end` is the job time at which it
/// would end otherwise, and `vus` is the number of VUs on the core.
pub(super) fn delay_to_shared_wake_up(pause: Duration, end: Duration, vus: u64) -> Duration {
    if pause < LONG_PAUSE || u128::from(vus) > ENDS_PER_MILLI_MAX * pause.as_millis() {
        return Duration::ZERO;
    }

    let nanos = end.subsec_nanos();
    Duration::new(0, nanos.next_multiple_of(WAKE_UP_INTERVAL_NANOS) - nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn long_pauses_end_in_the_next_even_millisecond() {
        let ends_us = [3_000_000, 3_000_001, 3_001_400, 3_002_000, 3_999_000];

        let shared_ms = ends_us.map(|micros| {
            let end = Duration::from_micros(micros);
            (end + delay_to_shared_wake_up(SECOND, end, 1_000)).as_nanos() / 1_000_000
        });

        assert_eq!(shared_ms, [3_000, 3_002, 3_002, 3_002, 4_000]);
    }

    #[test]
    fn short_pauses_and_those_of_a_crowded_core_are_not_delayed() {
        let end = Duration::from_millis(3_001);

        assert_eq!(delay_to_shared_wake_up(SECOND / 10, end, 10), Duration::ZERO);
        assert_eq!(delay_to_shared_wake_up(SECOND, end, 10_000), Duration::ZERO);
    }
}
