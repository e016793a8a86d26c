//! Local health: how far a node trusts its own timers.
//!
//! If its own probes fail, its timers are late, or others suspect it, the node itself may be slow,
//! so it waits longer before it suspects others (Dadgar, Phillips, Currey: "Lifeguard", 2017). In
//! contrast to the paper, each step adds a quarter, so that one dead member does not double all
//! timeouts.

use std::time::Duration;

/// Lifeguard's local health multiplier: a count of recent problems, 0 when healthy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LocalHealth(u32);

impl LocalHealth {
    const WORST: u32 = 8;

    pub(crate) fn worsen(&mut self, by: u32) {
        self.0 = (self.0 + by).min(Self::WORST);
    }

    pub(crate) const fn improve(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }

    /// Scales a timeout by a factor from 1 to 3.
    pub(crate) fn stretch(self, duration: Duration) -> Duration {
        duration * (4 + self.0) / 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn troubles_stretch_timers_to_three_times_and_successes_restore_them() {
        let second = Duration::from_secs(1);
        let mut health = LocalHealth::default();
        assert_eq!(health.stretch(second), second);

        health.worsen(100);
        assert_eq!(health.stretch(second), second * 3);

        (0..8).for_each(|_| health.improve());
        assert_eq!(health.stretch(second), second);
    }
}
