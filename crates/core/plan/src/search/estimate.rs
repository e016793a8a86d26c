//! Estimates how long a search takes.

use super::next::recovery_at;
use super::{Order, Search, TrialKind};

/// The typical numbers of trials after the ramp-up, including repetitions.
const SHORT_TRIALS: f64 = 5.0;
const RECOVERY_TRIALS: f64 = 5.0;
const CONFIRMATION_RUNS: f64 = 3.0;
/// The default time limit is this multiple of the estimate, within these bounds in seconds. The
/// upper bound ends a search whose iterations never finish, so that its warm-up keeps growing.
const LIMIT_FACTOR: f64 = 2.0;
const LIMIT_MIN: f64 = 15.0 * 60.0;
const LIMIT_MAX: f64 = 8.0 * 3_600.0;

/// The expected duration of a search, which depends on where the capacity lies.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct SearchTime {
    /// Seconds with the most favorable capacity.
    pub shortest_s: f64,
    /// Seconds with the least favorable capacity.
    pub longest_s: f64,
}

impl SearchTime {
    /// Returns the time limit in seconds, for a user who has set none. It is in whole minutes.
    #[must_use]
    pub fn default_limit_s(self) -> f64 {
        let minutes = (self.longest_s * LIMIT_FACTOR / 60.0).ceil();
        (minutes * 60.0).clamp(LIMIT_MIN, LIMIT_MAX)
    }
}

impl Search {
    /// Estimates the duration of the whole search, if the capacity is near or above the lowest rate
    /// so far. The estimate grows if trials reveal a lower capacity or longer iterations.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "a number of steps")]
    pub fn estimated_time(&self) -> SearchTime {
        let lowest = self.upper_bound().map_or(self.start_rate, |upper| upper.rate() / 2.0);
        let mut rate = lowest.min(self.start_rate).max(Self::RATE_MIN);
        let mut time = SearchTime { shortest_s: f64::INFINITY, longest_s: 0.0 };
        let mut ramp_up_s = 0.0;

        loop {
            // After its load, a trial waits for its last iterations, about as long as it warms up.
            let short = self.trial_at(TrialKind::Short, rate);
            let seconds = |order: Order| order.total_s() + short.warm_up_s;
            let confirmation_s = seconds(self.confirmation_at(rate));
            let long_s = seconds(self.trial_at(TrialKind::Long, rate));
            let recovery_s = seconds(recovery_at(rate / 2.0, 0.0));
            ramp_up_s += seconds(short);

            let total_s = ramp_up_s
                + SHORT_TRIALS * seconds(short)
                + RECOVERY_TRIALS * recovery_s
                + CONFIRMATION_RUNS * confirmation_s
                + self.expected_experiments() as f64 * (long_s + recovery_s)
                + long_s;
            time.shortest_s = time.shortest_s.min(total_s);
            time.longest_s = time.longest_s.max(total_s);

            if rate >= self.max_rate {
                // If the highest rate passes, only its confirmation follows.
                time.shortest_s = time.shortest_s.min(ramp_up_s + confirmation_s);
                return time;
            }
            rate = self.raised_rate(rate);
        }
    }
}
