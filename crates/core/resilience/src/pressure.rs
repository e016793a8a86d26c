//! Backpressure: the fill level of a buffer, to which senders adapt.
//!
//! The level rises immediately and falls slowly, one step at a time and with a delay, so that it
//! does not oscillate with the senders.
//!
//! ```text
//! None ⇄ Throttle ⇄ Batch ⇄ Reject        (a rise can skip levels)
//! ```

use std::time::Duration;

use hyperscale_model::{Pressure, Time};

/// Settings of a gauge.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct PressureConfig {
    /// Fill ratios at which throttling, batching, and rejecting begin.
    pub rises_at: [f64; 3],
    /// Hysteresis: a level is left only this far below its threshold.
    pub slack: f64,
    /// Minimum time from a rise to the next fall.
    pub hold: Duration,
    /// Minimum time between two falls.
    pub step: Duration,
}

impl PressureConfig {
    /// Rises at 70, 85, and 95 %, and holds a level for at least 10 s.
    pub const DEFAULT: Self = Self {
        rises_at: [0.70, 0.85, 0.95],
        slack: 0.10,
        hold: Duration::from_secs(10),
        step: Duration::from_secs(1),
    };

    /// The level at a fill ratio, with all thresholds reduced by `slack`.
    fn level(&self, fill: f64, slack: f64) -> Pressure {
        let [throttle, batch, reject] = self.rises_at.map(|threshold| threshold - slack);
        if fill >= reject {
            Pressure::Reject
        } else if fill >= batch {
            Pressure::Batch
        } else if fill >= throttle {
            Pressure::Throttle
        } else {
            Pressure::None
        }
    }
}

/// Tracks the backpressure level of one buffer.
#[derive(Debug, Clone)]
pub struct PressureGauge {
    config: PressureConfig,
    level: Pressure,
    earliest_fall: Time,
}

impl PressureGauge {
    /// Creates the gauge of an empty buffer.
    #[must_use]
    pub const fn new(config: PressureConfig) -> Self {
        Self { config, level: Pressure::None, earliest_fall: Time::ZERO }
    }

    /// Updates the level for a buffer that holds `used` of `capacity`. A capacity of 0 is full.
    #[expect(clippy::cast_precision_loss, reason = "a ratio needs no more than an f64's 53 bits")]
    pub fn update(&mut self, now: Time, used: u64, capacity: u64) -> Pressure {
        let fill = if capacity == 0 { 1.0 } else { used as f64 / capacity as f64 };
        let measured = self.config.level(fill, 0.0);

        if measured > self.level {
            self.level = measured;
            self.earliest_fall = now + self.config.hold;
        } else if now >= self.earliest_fall
            && self.config.level(fill, self.config.slack) < self.level
        {
            self.level = self.level.eased();
            self.earliest_fall = now + self.config.step;
        }
        self.level
    }

    /// The result of the last [`Self::update`].
    #[must_use]
    pub const fn level(&self) -> Pressure {
        self.level
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn gauge() -> PressureGauge {
        PressureGauge::new(PressureConfig::DEFAULT)
    }

    #[test]
    fn bpr_06_levels_rise_at_once_at_70_85_and_95_percent() {
        let rows = [
            (0, Pressure::None),
            (69, Pressure::None),
            (70, Pressure::Throttle),
            (84, Pressure::Throttle),
            (85, Pressure::Batch),
            (94, Pressure::Batch),
            (95, Pressure::Reject),
            (100, Pressure::Reject),
        ];
        for (used, level) in rows {
            assert_eq!(gauge().update(Time::ZERO, used, 100), level, "at {used} %");
        }
        assert_eq!(gauge().update(Time::ZERO, 0, 0), Pressure::Reject, "there is no room");
    }

    #[test]
    fn bpr_06_levels_fall_late_and_step_by_step() {
        let mut gauge = gauge();
        gauge.update(Time::ZERO, 99, 100);

        let levels: Vec<Pressure> =
            (9..14).map(|second| gauge.update(Time::from_secs(second), 10, 100)).collect();

        let [none, throttle, batch, reject] =
            [Pressure::None, Pressure::Throttle, Pressure::Batch, Pressure::Reject];
        assert_eq!(levels, [reject, batch, throttle, none, none]);
    }

    #[test]
    fn bpr_06_a_buffer_at_a_threshold_does_not_swing() {
        let mut gauge = gauge();
        gauge.update(Time::ZERO, 86, 100);

        for second in 1..100 {
            let level = gauge.update(Time::from_secs(second), 80 + second % 7, 100);
            assert_eq!(level, Pressure::Batch, "after {second} s");
        }
    }

    proptest! {
        #[test]
        fn bpr_06_no_fall_within_10_s_of_a_rise(
            reads in proptest::collection::vec((0u64..3_000, 0u64..=100), 1..300),
        ) {
            let (mut gauge, mut now_ms, mut rose_ms) = (gauge(), 0, None::<u64>);
            for (gap_ms, used) in reads {
                now_ms += gap_ms;
                let before = gauge.level();
                let after = gauge.update(Time::from_millis(now_ms), used, 100);
                if after > before {
                    rose_ms = Some(now_ms);
                }
                if after < before {
                    let held = rose_ms.map(|rose| now_ms - rose);
                    prop_assert!(held >= Some(10_000), "fell {held:?} ms after it rose");
                    prop_assert_eq!(after, before.eased(), "more than a step");
                }
                prop_assert!(after >= PressureConfig::DEFAULT.level(used as f64 / 100.0, 0.0));
            }
        }
    }
}
