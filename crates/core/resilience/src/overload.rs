//! Overload state of a node: the worst of its latency and resource usage.
//!
//! Single outliers are ignored: the latency is the median of three values, and the state only
//! changes after three equal results in a row, by one step. To improve, a value must be clearly
//! below the limit, so that the state does not oscillate.
//!
//! ```text
//! Healthy ⇄ Busy ⇄ Stressed ⇄ Overloaded
//! ```

use std::time::Duration;

use hyperscale_model::{OverloadState, Time};

/// Settings of a detector.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct OverloadConfig {
    /// Ratios of smoothed latency to its baseline from which a node is busy, stressed, and
    /// overloaded.
    pub over_baseline: [f64; 3],
    /// Thresholds of the smoothed latency itself, for the same three states.
    pub latency: [Duration; 3],
    /// Thresholds of CPU and memory utilization, for the same three states.
    pub resources: [f64; 3],
    /// Lower limit of the baseline, because doubling a tiny latency does not indicate load.
    pub baseline_min: Duration,
    /// Hysteresis: the factor on all thresholds for moving to a better state; at most 1.
    pub easing: f64,
    /// Number of consecutive samples needed to change the state.
    pub samples: u32,
    /// Minimum time between two changes of the state.
    pub debounce: Duration,
}

impl OverloadConfig {
    /// The default thresholds, with at most one change per second.
    pub const DEFAULT: Self = Self {
        over_baseline: [1.2, 1.5, 2.0],
        latency: [Duration::from_millis(200), Duration::from_millis(500), Duration::from_secs(2)],
        resources: [0.70, 0.85, 0.95],
        baseline_min: Duration::from_millis(10),
        easing: 0.9,
        samples: 3,
        debounce: Duration::from_secs(1),
    };
}

/// One measurement of a node's own load.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct OverloadSample {
    /// Latency of its requests, if there were any.
    pub latency: Option<Duration>,
    /// CPU utilization, from 0 to 1.
    pub cpu: f64,
    /// Memory utilization, from 0 to 1.
    pub memory: f64,
}

/// Weight of a new sample in the smoothed latency.
const SMOOTHED_WEIGHT: f64 = 0.3;
/// Weight of a new sample in the baseline, which is the node's usual latency.
const BASELINE_WEIGHT: f64 = 0.01;

/// A fast and a slow moving average of the latency, in seconds.
#[derive(Debug, Clone, Copy)]
struct Latency {
    smoothed: f64,
    baseline: f64,
}

/// The number of consecutive samples that were worse or better than the current state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Trend {
    Steady,
    Worse(u32),
    Better(u32),
}

impl Trend {
    const fn after_worse_sample(self) -> Self {
        match self {
            Self::Worse(samples) => Self::Worse(samples.saturating_add(1)),
            Self::Steady | Self::Better(_) => Self::Worse(1),
        }
    }

    const fn after_better_sample(self) -> Self {
        match self {
            Self::Better(samples) => Self::Better(samples.saturating_add(1)),
            Self::Steady | Self::Worse(_) => Self::Better(1),
        }
    }
}

/// Derives the overload state of one node from its samples.
#[derive(Debug, Clone)]
pub struct OverloadDetector {
    config: OverloadConfig,
    /// The last three latencies, oldest first. Their median ignores one outlier.
    recent: [Option<Duration>; 3],
    latency: Option<Latency>,
    state: OverloadState,
    trend: Trend,
    earliest_change: Time,
}

impl OverloadDetector {
    /// Creates a detector in the healthy state.
    #[must_use]
    pub const fn new(config: OverloadConfig) -> Self {
        Self {
            config,
            recent: [None; 3],
            latency: None,
            state: OverloadState::Healthy,
            trend: Trend::Steady,
            earliest_change: Time::ZERO,
        }
    }

    /// Records a sample. Returns the new state if it has changed.
    pub fn sample(&mut self, now: Time, sample: OverloadSample) -> Option<OverloadState> {
        if let Some(latency) = sample.latency {
            self.smooth(latency);
        }

        // The state worsens at the full limits (a factor of 1), but improves only below the limits
        // that `easing` has lowered.
        self.trend = if self.indicated_state(&sample, 1.0) > self.state {
            self.trend.after_worse_sample()
        } else if self.indicated_state(&sample, self.config.easing) < self.state {
            self.trend.after_better_sample()
        } else {
            Trend::Steady
        };

        let next_state = match self.trend {
            Trend::Worse(samples) if samples >= self.config.samples => self.state.worsened(),
            Trend::Better(samples) if samples >= self.config.samples => self.state.eased(),
            Trend::Steady | Trend::Worse(_) | Trend::Better(_) => return None,
        };
        if now < self.earliest_change {
            return None;
        }

        self.state = next_state;
        self.earliest_change = now + self.config.debounce;
        Some(next_state)
    }

    /// The state after the last sample.
    #[must_use]
    pub const fn state(&self) -> OverloadState {
        self.state
    }

    /// Adds the median of the last three latencies to both moving averages.
    fn smooth(&mut self, latency: Duration) {
        self.recent.rotate_left(1);
        self.recent[2] = Some(latency);
        let [Some(a), Some(b), Some(c)] = self.recent else { return };
        let median = a.max(b).min(a.min(b).max(c)).as_secs_f64();

        let latency = self.latency.get_or_insert(Latency { smoothed: median, baseline: median });
        latency.smoothed += SMOOTHED_WEIGHT * (median - latency.smoothed);
        latency.baseline += BASELINE_WEIGHT * (median - latency.baseline);
    }

    /// The worst state that any signal indicates, with all thresholds multiplied by `easing`.
    fn indicated_state(&self, sample: &OverloadSample, easing: f64) -> OverloadState {
        let by_cpu = state_at(sample.cpu, self.config.resources, easing);
        let by_memory = state_at(sample.memory, self.config.resources, easing);
        let by_resources = by_cpu.max(by_memory);
        let Some(latency) = self.latency else { return by_resources };

        let baseline = latency.baseline.max(self.config.baseline_min.as_secs_f64());
        let by_slowdown = state_at(latency.smoothed / baseline, self.config.over_baseline, easing);

        let thresholds = self.config.latency.map(|threshold| threshold.as_secs_f64());
        let by_latency = state_at(latency.smoothed, thresholds, easing);

        by_resources.max(by_slowdown).max(by_latency)
    }
}

/// The state that one signal indicates: a step worse for each threshold that it reaches.
fn state_at(value: f64, thresholds: [f64; 3], easing: f64) -> OverloadState {
    let reached = thresholds.iter().filter(|&&threshold| value >= threshold * easing).count();
    OverloadState::ALL[reached]
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const IDLE: OverloadSample = OverloadSample { latency: None, cpu: 0.1, memory: 0.1 };

    fn took(ms: u64) -> OverloadSample {
        OverloadSample { latency: Some(Duration::from_millis(ms)), ..IDLE }
    }

    fn busy(cpu: f64) -> OverloadSample {
        OverloadSample { cpu, ..IDLE }
    }

    /// A detector that gets one sample per second.
    #[derive(Debug)]
    struct Bench {
        detector: OverloadDetector,
        second: u64,
    }

    impl Bench {
        fn new() -> Self {
            Self { detector: OverloadDetector::new(OverloadConfig::DEFAULT), second: 0 }
        }

        fn feed(&mut self, count: usize, sample: OverloadSample) -> Vec<OverloadState> {
            (0..count)
                .filter_map(|_| {
                    self.second += 1;
                    self.detector.sample(Time::from_secs(self.second), sample)
                })
                .collect()
        }
    }

    #[test]
    fn bpr_01_resources_are_graded_at_70_85_and_95_percent() {
        let rows = [
            (0.69, OverloadState::Healthy),
            (0.70, OverloadState::Busy),
            (0.85, OverloadState::Stressed),
            (0.95, OverloadState::Overloaded),
        ];
        for (share, state) in rows {
            let mut by_cpu = Bench::new();
            by_cpu.feed(20, busy(share));
            assert_eq!(by_cpu.detector.state(), state, "processors at {share}");

            let mut by_memory = Bench::new();
            by_memory.feed(20, OverloadSample { memory: share, ..IDLE });
            assert_eq!(by_memory.detector.state(), state, "memory at {share}");
        }
    }

    #[test]
    fn bpr_01_latency_is_graded_by_itself_and_over_its_baseline() {
        // A constant latency equals its baseline, but can exceed the absolute thresholds.
        for (ms, state) in [
            (199, OverloadState::Healthy),
            (200, OverloadState::Busy),
            (500, OverloadState::Stressed),
            (2_000, OverloadState::Overloaded),
        ] {
            let mut bench = Bench::new();
            bench.feed(20, took(ms));
            assert_eq!(bench.detector.state(), state, "always {ms} ms");
        }
        // Above the baseline, but below the absolute thresholds. The baseline has begun to follow.
        for (ms, state) in [
            (115, OverloadState::Healthy),
            (130, OverloadState::Busy),
            (165, OverloadState::Stressed),
            (198, OverloadState::Stressed),
        ] {
            let mut bench = Bench::new();
            bench.feed(100, took(100));
            bench.feed(14, took(ms));
            assert_eq!(bench.detector.state(), state, "{ms} ms in place of 100 ms");
        }
        let mut bench = Bench::new();
        bench.feed(100, took(50));
        bench.feed(14, took(120));
        assert_eq!(bench.detector.state(), OverloadState::Overloaded, "120 ms in place of 50 ms");
    }

    #[test]
    fn bpr_01_doubling_a_tiny_latency_is_not_overload() {
        let mut bench = Bench::new();
        bench.feed(100, took(1));

        assert_eq!(bench.feed(20, took(9)), []);
    }

    #[test]
    fn bpr_01_the_worst_grade_counts() {
        let mut bench = Bench::new();

        bench.feed(20, OverloadSample { cpu: 0.9, memory: 0.75, ..took(1) });

        assert_eq!(bench.detector.state(), OverloadState::Stressed);
    }

    #[test]
    fn mem_08_one_bad_sample_changes_nothing() {
        let mut bench = Bench::new();
        bench.feed(50, took(20));

        for odd in [took(60_000), busy(1.0), OverloadSample { memory: 1.0, ..took(20) }] {
            assert_eq!(bench.feed(1, odd), [], "{odd:?}");
            assert_eq!(bench.feed(20, took(20)), [], "after {odd:?}");
        }
    }

    #[test]
    fn mem_08_states_move_one_step_at_a_time_both_ways() {
        let mut bench = Bench::new();
        let [healthy, up, high, top] = OverloadState::ALL;

        assert_eq!(bench.feed(2, busy(1.0)), [], "two samples are too few");
        assert_eq!(bench.feed(3, busy(1.0)), [up, high, top]);
        assert_eq!(bench.feed(2, busy(0.0)), []);
        assert_eq!(bench.feed(10, busy(0.0)), [high, up, healthy]);
    }

    #[test]
    fn mem_08_a_value_at_a_threshold_does_not_swing_the_state() {
        let mut bench = Bench::new();
        bench.feed(10, busy(0.71));

        for n in 0..100 {
            let share = if n % 7 < 4 { 0.66 } else { 0.72 };
            assert_eq!(bench.feed(1, busy(share)), [], "sample {n}");
        }
        assert_eq!(bench.feed(3, busy(0.6)), [OverloadState::Healthy]);
    }

    proptest! {
        #[test]
        fn mem_08_changes_are_adjacent_and_apart(
            samples in proptest::collection::vec(
                (0u64..1_500, 0.0..1.0f64, 0.0..1.0f64, proptest::option::of(0u64..5_000)), 1..300,
            ),
        ) {
            let mut detector = OverloadDetector::new(OverloadConfig::DEFAULT);
            let (mut now_ms, mut changed_ms) = (0, None::<u64>);
            for (gap_ms, cpu, memory, latency) in samples {
                now_ms += gap_ms;
                let before = detector.state();
                let latency = latency.map(Duration::from_millis);
                let sample = OverloadSample { latency, cpu, memory };
                if let Some(after) = detector.sample(Time::from_millis(now_ms), sample) {
                    prop_assert!(after == before.worsened() || after == before.eased());
                    prop_assert_ne!(after, before);
                    let apart = changed_ms.map(|changed| now_ms - changed);
                    prop_assert!(apart.is_none_or(|ms| ms >= 1_000), "changes {apart:?} ms apart");
                    changed_ms = Some(now_ms);
                }
            }
        }
    }
}
