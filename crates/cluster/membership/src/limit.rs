//! Limits the number of events within a time span.

use std::collections::VecDeque;
use std::time::Duration;

use hyperscale_model::Time;

/// A sliding-window rate limiter.
#[derive(Debug, Clone, Default)]
pub(crate) struct RateLimiter {
    recent: VecDeque<Time>,
}

impl RateLimiter {
    /// Takes one of the `permits` per `window`, or returns the time at which the next one is free.
    pub(crate) fn take(&mut self, now: Time, permits: usize, window: Duration) -> Result<(), Time> {
        while self.recent.front().is_some_and(|&at| at + window <= now) {
            self.recent.pop_front();
        }

        if self.recent.len() >= permits
            && let Some(&oldest) = self.recent.front()
        {
            return Err(oldest + window);
        }
        self.recent.push_back(now);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sixth_in_the_window_waits_for_the_first_to_leave_it() {
        let mut limit = RateLimiter::default();
        let window = Duration::from_secs(10);
        for second in 0..5 {
            assert_eq!(limit.take(Time::from_secs(second), 5, window), Ok(()));
        }

        assert_eq!(limit.take(Time::from_secs(6), 5, window), Err(Time::from_secs(10)));
        assert_eq!(limit.take(Time::from_secs(10), 5, window), Ok(()));
        assert_eq!(limit.take(Time::from_secs(10), 5, window), Err(Time::from_secs(11)));
    }
}
