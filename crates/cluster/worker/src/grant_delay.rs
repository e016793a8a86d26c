//! Measures how long the leader takes to grant an attempt's requests for draws.
//!
//! The leader commits each lease first, so a slow disk or a distant majority delays its grants.

use std::time::Duration;

use hyperscale_model::Time;

/// A longer delay means an outage, which a larger lease would not bridge.
const DELAY_MAX: Duration = Duration::from_millis(2_500);

/// The recent delay between a request for draws and its grant.
#[derive(Debug, Default)]
pub(crate) struct GrantDelay {
    /// Present while a request is pending.
    requested_at: Option<Time>,
    estimate: Duration,
}

impl GrantDelay {
    pub(crate) const fn estimate(&self) -> Duration {
        self.estimate
    }

    /// Starts to measure, unless an earlier request is still pending.
    pub(crate) fn on_request(&mut self, now: Time) {
        self.requested_at.get_or_insert(now);
    }

    pub(crate) const fn on_request_withdrawn(&mut self) {
        self.requested_at = None;
    }

    /// Ends a measurement. The estimate rises at once, but each grant can only halve it, because a
    /// busy leader alternates between quick and slow grants.
    pub(crate) fn on_grant(&mut self, now: Time) {
        let Some(requested_at) = self.requested_at.take() else { return };
        let delay = now.since(requested_at).min(DELAY_MAX);
        self.estimate = delay.max(self.estimate / 2);
    }
}
