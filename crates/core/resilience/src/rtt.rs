//! Smoothed round-trip time to another node, with its error and age.
//!
//! An unknown round-trip time is absent, not zero, because zero would be the lowest of all.

use std::time::Duration;

use hyperscale_model::Time;

/// Round-trip time to one peer, smoothed as in RFC 6298, but half as fast: latencies between
/// datacenters jitter more than they change. The first samples have equal weight, so that an
/// outlier at the start fades quickly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rtt {
    mean: Duration,
    deviation: Duration,
    samples: u32,
    measured_at: Time,
}

/// After the first samples, each one moves the mean by a sixteenth of their difference.
const MEAN_DIVISOR: u32 = 16;
/// After the first samples, each one moves the deviation by a quarter, as in RFC 6298.
const DEVIATION_DIVISOR: u32 = 4;
/// Age from which the quality of an estimate declines, reaching 0 at twice this age.
const FRESH: Duration = Duration::from_secs(300);
/// Number of samples needed for full quality.
const SAMPLES_FULL: u32 = 10;
/// Maximum deviation for full quality.
const ERROR_FULL: Duration = Duration::from_millis(20);

impl Rtt {
    /// Starts with one sample, and assumes a deviation of half of it.
    #[must_use]
    pub fn first(now: Time, rtt: Duration) -> Self {
        Self { mean: rtt, deviation: rtt / 2, samples: 1, measured_at: now }
    }

    /// Adds a sample.
    pub fn measure(&mut self, now: Time, rtt: Duration) {
        self.samples = self.samples.saturating_add(1);
        let error = self.mean.abs_diff(rtt);
        self.deviation = towards(self.deviation, error, self.samples.min(DEVIATION_DIVISOR));
        self.mean = towards(self.mean, rtt, self.samples.min(MEAN_DIVISOR));
        self.measured_at = now;
    }

    /// The smoothed round-trip time.
    #[must_use]
    pub const fn mean(&self) -> Duration {
        self.mean
    }

    /// The mean deviation of samples from the estimate.
    #[must_use]
    pub const fn error(&self) -> Duration {
        self.deviation
    }

    /// Time since the last sample.
    #[must_use]
    pub const fn age(&self, now: Time) -> Duration {
        now.since(self.measured_at)
    }

    /// Upper bound of nearly all round trips: the mean plus two deviations.
    #[must_use]
    pub fn upper_bound(&self) -> Duration {
        self.mean + 2 * self.deviation
    }

    /// Confidence in the estimate, from 0 to 1, by number of samples, deviation, and age.
    #[must_use]
    pub fn quality(&self, now: Time) -> f64 {
        let by_samples = f64::from(self.samples.min(SAMPLES_FULL)) / f64::from(SAMPLES_FULL);
        let by_error = ERROR_FULL.div_duration_f64(self.deviation.max(ERROR_FULL));
        let over_age = self.age(now).saturating_sub(FRESH).div_duration_f64(FRESH);
        by_samples * by_error * (1.0 - over_age).max(0.0)
    }
}

/// Moves `from` by `1/divisor` of its distance to `to`.
fn towards(from: Duration, to: Duration, divisor: u32) -> Duration {
    if to >= from { from + (to - from) / divisor } else { from - (from - to) / divisor }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::SplitMix;

    use super::*;

    const JITTER: Duration = Duration::from_millis(100);

    #[test]
    fn fed_02_the_estimate_is_within_a_fifth_after_20_probes() {
        let is_near = |&seed: &u64| {
            let mut random = SplitMix::new(seed);
            let real = Duration::from_millis(200 + random.below(101));
            let mut sample = || real + Duration::from_millis(random.below(201)) - JITTER;
            let mut rtt = Rtt::first(Time::ZERO, sample());
            (1..20).for_each(|n| rtt.measure(Time::from_secs(2 * n), sample()));
            rtt.mean().abs_diff(real) * 5 <= real
        };

        let near = (0..1_000).filter(is_near).count();

        // The mean of 20 samples with this jitter is off by 40 ms once in 500 runs.
        assert!(near >= 990, "only {near} of 1000 estimates are near");
    }

    #[test]
    fn fed_02_one_slow_response_moves_the_estimate_little() {
        let usual = Duration::from_millis(100);
        let mut rtt = Rtt::first(Time::ZERO, usual);
        (0..20).for_each(|n| rtt.measure(Time::from_secs(n), usual));

        rtt.measure(Time::from_secs(20), Duration::from_millis(600));

        assert!(rtt.mean() < Duration::from_millis(170), "{:?}", rtt.mean());
    }

    #[test]
    fn dsp_05_quality_follows_samples_error_and_age() {
        let steady = Duration::from_millis(50);
        let mut rtt = Rtt::first(Time::ZERO, steady);
        let young = rtt.quality(Time::ZERO);
        (0..40).for_each(|_| rtt.measure(Time::ZERO, steady));
        let at = |secs| rtt.quality(Time::from_secs(secs));

        assert!(young < 0.1, "{young}: one sample is no estimate");
        assert!((at(300) - 1.0).abs() < 1e-9, "many, steady and fresh");
        assert!((at(450) - 0.5).abs() < 1e-9);
        assert!(at(600) < 1e-9 && at(6_000) < 1e-9);

        (0..40).for_each(|n| rtt.measure(Time::ZERO, steady * (n % 2 * 4)));
        assert!(rtt.quality(Time::ZERO) < 0.3, "an error of 100 ms is five times too much");
    }
}
