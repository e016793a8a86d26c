//! Converts the times that scripts pass to durations.

use std::time::Duration;

/// Longer durations, such as `Infinity`, are clamped so that deadlines cannot overflow.
const TIME_MAX: Duration = Duration::from_secs(365 * 86_400);

pub(crate) fn seconds(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds.max(0.0)).map_or(TIME_MAX, |time| time.min(TIME_MAX))
}
