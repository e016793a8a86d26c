//! Load schedules, as pure functions of time.
//!
//! Arrival schedules follow from the area under the rate: with N(t) iterations planned up to t,
//! iteration k (from 0) starts at the first t with N(t) ≥ k. For a ramp from rate a to rate b over
//! d seconds, N(t) = a·t + (b − a)·t²/2d, and its inverse is the root of a quadratic.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Slice;

/// Keeps a rounding error in an area from adding an iteration.
const AREA_TOLERANCE: f64 = 1e-6;

/// A workflow's load. Rates are iterations per second over the whole workflow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "executor", rename_all = "kebab-case")]
pub enum Load {
    /// A fixed number of VUs run as many iterations as possible.
    ConstantVus {
        /// Number of VUs.
        vus: u32,
        /// Duration of the load.
        duration: Duration,
    },
    /// The number of VUs ramps in stages.
    RampingVus {
        /// Initial number of VUs.
        start_vus: u32,
        /// Stages of the ramp.
        stages: Vec<Stage<u32>>,
        /// Time for a VU to finish its iteration when the ramp removes it.
        graceful_ramp_down: Duration,
        /// When a VU starts or stops.
        #[serde(default, skip_serializing_if = "Rounding::is_nearest")]
        rounding: Rounding,
    },
    /// Each VU runs a fixed number of iterations.
    PerVuIterations {
        /// Number of VUs.
        vus: u32,
        /// Iterations per VU.
        iterations: u64,
        /// Maximum duration of the load.
        max_duration: Duration,
    },
    /// The VUs share a fixed number of iterations.
    SharedIterations {
        /// Number of VUs.
        vus: u32,
        /// Total number of iterations.
        total: u64,
        /// Maximum duration of the load.
        max_duration: Duration,
    },
    /// Iterations start at a fixed rate, regardless of response times.
    ConstantArrivalRate {
        /// Iterations per second.
        rate: f64,
        /// Duration of the load.
        duration: Duration,
        /// Maximum number of concurrent VUs.
        max_vus: u32,
        /// Spacing of the starts.
        #[serde(default)]
        distribution: Distribution,
    },
    /// The arrival rate ramps in stages.
    RampingArrivalRate {
        /// Initial iterations per second.
        start_rate: f64,
        /// Stages of the ramp.
        stages: Vec<Stage<f64>>,
        /// Maximum number of concurrent VUs.
        max_vus: u32,
        /// Spacing of the starts.
        #[serde(default)]
        distribution: Distribution,
    },
    /// The number of VUs is set while the job runs.
    ExternallyControlled {
        /// Initial number of VUs.
        vus: u32,
        /// Maximum number of VUs.
        max_vus: u32,
        /// Duration of the load.
        duration: Duration,
    },
    /// One iteration in the whole job.
    Once {
        /// Maximum duration of the iteration.
        max_duration: Duration,
    },
}

/// One linear segment of a ramp.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Stage<T> {
    /// The value at its end.
    pub to: T,
    /// Its duration. Zero is a jump.
    pub over: Duration,
}

/// How a ramp becomes a whole number of VUs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rounding {
    /// To the nearest number.
    #[default]
    Nearest,
    /// To the last number that the ramp has reached, as in k6.
    Reached,
}

impl Rounding {
    fn is_nearest(&self) -> bool {
        *self == Self::Nearest
    }

    /// The time within a stage of `steps` changes at which change number `step`, from 1, happens.
    #[must_use]
    pub fn time_of(self, step: u32, steps: u32, over: Duration) -> Duration {
        // Rounding to the nearest number makes each change happen half a step earlier.
        let halves = 2 * u128::from(step) - u128::from(self.is_nearest());
        let micros = over.as_micros() * halves / (2 * u128::from(steps));
        Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX))
    }
}

/// The spacing of iteration starts under an arrival rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Distribution {
    /// At equal intervals.
    #[default]
    Even,
    /// At random, like independent visitors.
    Poisson,
    /// At the times of a file's rows.
    Recorded(crate::Recording),
}

/// The class of an executor, which determines how its load is divided and counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LoadKind {
    /// VUs loop for a duration: a lost shard resumes for the remaining time.
    Looping,
    /// A fixed number of iterations: a lost shard resumes with the remaining ones.
    Iterations,
    /// An arrival rate: a lost shard resumes with the iterations that are still due.
    Arrivals,
}

impl Load {
    /// Returns whether this is an arrival rate whose iterations start at random.
    #[must_use]
    pub const fn is_poisson(&self) -> bool {
        matches!(
            self,
            Self::ConstantArrivalRate { distribution: Distribution::Poisson, .. }
                | Self::RampingArrivalRate { distribution: Distribution::Poisson, .. }
        )
    }

    /// The class of its executor.
    #[must_use]
    pub const fn kind(&self) -> LoadKind {
        match self {
            Self::ConstantVus { .. }
            | Self::RampingVus { .. }
            | Self::ExternallyControlled { .. } => LoadKind::Looping,
            Self::PerVuIterations { .. } | Self::SharedIterations { .. } | Self::Once { .. } => {
                LoadKind::Iterations
            }
            Self::ConstantArrivalRate { .. } | Self::RampingArrivalRate { .. } => {
                LoadKind::Arrivals
            }
        }
    }

    /// The duration of the load; the maximum if it has a fixed number of iterations.
    #[must_use]
    pub fn duration(&self) -> Duration {
        match self {
            Self::ConstantVus { duration, .. }
            | Self::ConstantArrivalRate { duration, .. }
            | Self::ExternallyControlled { duration, .. } => *duration,
            Self::RampingVus { stages, .. } => stages.iter().map(|stage| stage.over).sum(),
            Self::RampingArrivalRate { stages, .. } => stages.iter().map(|stage| stage.over).sum(),
            Self::PerVuIterations { max_duration, .. }
            | Self::SharedIterations { max_duration, .. }
            | Self::Once { max_duration } => *max_duration,
        }
    }

    /// The most cores that a slice can use: each needs at least one VU and one iteration.
    #[must_use]
    pub fn cores_max(&self, slice: &Slice) -> u64 {
        let vus = u64::from(self.vus_max());
        slice.count(self.iterations().map_or(vus, |iterations| iterations.min(vus)))
    }

    /// Maximum number of VUs.
    #[must_use]
    pub fn vus_max(&self) -> u32 {
        match self {
            Self::ConstantVus { vus, .. }
            | Self::PerVuIterations { vus, .. }
            | Self::SharedIterations { vus, .. } => *vus,
            Self::RampingVus { start_vus, stages, .. } => {
                stages.iter().map(|stage| stage.to).fold(*start_vus, u32::max)
            }
            Self::ConstantArrivalRate { max_vus, .. }
            | Self::RampingArrivalRate { max_vus, .. }
            | Self::ExternallyControlled { max_vus, .. } => *max_vus,
            Self::Once { .. } => 1,
        }
    }

    /// Planned number of active VUs at `at` after the load's start; `None` for arrival rates.
    #[must_use]
    pub fn vus_at(&self, at: Duration) -> Option<u32> {
        match self {
            Self::ConstantVus { vus, duration }
            | Self::ExternallyControlled { vus, duration, .. } => {
                Some(if at < *duration { *vus } else { 0 })
            }
            Self::RampingVus { start_vus, stages, rounding, .. } => {
                Some(ramp_at(*start_vus, stages, *rounding, at))
            }
            Self::PerVuIterations { vus, max_duration, .. }
            | Self::SharedIterations { vus, max_duration, .. } => {
                Some(if at < *max_duration { *vus } else { 0 })
            }
            Self::Once { max_duration } => Some(u32::from(at < *max_duration)),
            Self::ConstantArrivalRate { .. } | Self::RampingArrivalRate { .. } => None,
        }
    }

    /// Total number of iterations, if it is fixed.
    #[must_use]
    pub fn iterations(&self) -> Option<u64> {
        match self {
            Self::PerVuIterations { vus, iterations, .. } => {
                Some(u64::from(*vus).saturating_mul(*iterations))
            }
            Self::SharedIterations { total, .. } => Some(*total),
            Self::Once { .. } => Some(1),
            Self::ConstantVus { .. }
            | Self::RampingVus { .. }
            | Self::ConstantArrivalRate { .. }
            | Self::RampingArrivalRate { .. }
            | Self::ExternallyControlled { .. } => None,
        }
    }

    /// The highest arrival rate; `None` for other executors.
    #[must_use]
    pub fn peak_rate(&self) -> Option<f64> {
        match self {
            Self::ConstantArrivalRate { rate, .. } => Some(*rate),
            Self::RampingArrivalRate { start_rate, stages, .. } => {
                Some(stages.iter().map(|stage| stage.to).fold(*start_rate, f64::max))
            }
            _ => None,
        }
    }

    /// The arrival schedule; `None` unless the load is an arrival rate.
    #[must_use]
    pub fn arrivals(&self) -> Option<Arrivals> {
        match self {
            Self::ConstantArrivalRate { rate, duration, .. } => {
                Some(Arrivals::new(*rate, &[Stage { to: *rate, over: *duration }]))
            }
            Self::RampingArrivalRate { start_rate, stages, .. } => {
                Some(Arrivals::new(*start_rate, stages))
            }
            Self::ConstantVus { .. }
            | Self::RampingVus { .. }
            | Self::PerVuIterations { .. }
            | Self::SharedIterations { .. }
            | Self::ExternallyControlled { .. }
            | Self::Once { .. } => None,
        }
    }
}

/// Interpolates the number of VUs of a ramp at `at`. After the last stage, there are none.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "a value between two u32 is one"
)]
fn ramp_at(start: u32, stages: &[Stage<u32>], rounding: Rounding, at: Duration) -> u32 {
    let mut from = f64::from(start);
    let mut begin = Duration::ZERO;
    for stage in stages {
        let end = begin + stage.over;
        let to = f64::from(stage.to);
        if at < end {
            let share = (at - begin).as_secs_f64() / stage.over.as_secs_f64();
            return match rounding {
                Rounding::Nearest => (from + (to - from) * share).round() as u32,
                Rounding::Reached => (from + ((to - from) * share).trunc()) as u32,
            };
        }
        from = to;
        begin = end;
    }
    0
}

/// The start times of iterations, derived from the area under a piecewise linear rate.
#[derive(Debug, Clone, PartialEq)]
pub struct Arrivals {
    segments: Vec<Segment>,
    /// Total number of planned iterations, unrounded.
    area: f64,
}

/// A stage of nonzero length, in which the rate changes linearly.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Segment {
    /// Seconds since the load's start.
    begin: f64,
    seconds: f64,
    /// Iterations per second at the segment's start.
    from: f64,
    /// Iterations per second at its end.
    to: f64,
    /// Area before this segment.
    before: f64,
}

impl Segment {
    /// Returns the area from the load's start until `t` seconds into this segment.
    fn area_until(&self, t: f64) -> f64 {
        let slope = (self.to - self.from) / self.seconds;
        self.before + self.from * t + slope * t * t / 2.0
    }

    /// Seconds from the segment's start until the area reaches `area`.
    fn time_of(&self, area: f64) -> f64 {
        let wanted = area - self.before;
        let slope = (self.to - self.from) / self.seconds;
        // The numerically stable root, 2c / (b + √(b² + 2ac)), which also covers a slope of zero.
        let root = (self.from * self.from + 2.0 * slope * wanted).max(0.0).sqrt();
        let t = 2.0 * wanted / (self.from + root);
        if t.is_finite() { t.clamp(0.0, self.seconds) } else { 0.0 }
    }
}

impl Arrivals {
    fn new(start_rate: f64, stages: &[Stage<f64>]) -> Self {
        let mut segments = Vec::with_capacity(stages.len());
        let mut begin = 0.0;
        let mut from = start_rate;
        let mut area = 0.0;

        for stage in stages {
            let seconds = stage.over.as_secs_f64();
            // A stage without a duration only makes the rate jump.
            if seconds > 0.0 {
                segments.push(Segment { begin, seconds, from, to: stage.to, before: area });
                area += (from + stage.to) / 2.0 * seconds;
                begin += seconds;
            }
            from = stage.to;
        }
        Self { segments, area }
    }

    /// Total number of planned iterations.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "areas are positive and far below 2^53"
    )]
    pub fn total(&self) -> u64 {
        // 10/s for 3 s gives 30 starts, at 0, 0.1, … 2.9.
        (self.area - AREA_TOLERANCE).ceil().max(0.0) as u64
    }

    /// The time at which iteration `k` (from 0) is due, after the load's start.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "start numbers are far below 2^53")]
    pub fn time_of(&self, k: u64) -> Option<Duration> {
        if k >= self.total() {
            return None;
        }
        self.time_of_area(k as f64)
    }

    /// The time at which the area under the rate reaches `area`; `None` from the total area on.
    #[must_use]
    pub fn time_of_area(&self, area: f64) -> Option<Duration> {
        if area >= self.area {
            return None;
        }
        let next = self.segments.partition_point(|segment| segment.before <= area);
        let segment = self.segments.get(next.checked_sub(1)?)?;
        Some(Duration::from_secs_f64(segment.begin + segment.time_of(area)))
    }

    /// Number of iterations that are due before `at`.
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "areas are positive and far below 2^53"
    )]
    pub fn due_before(&self, at: Duration) -> u64 {
        let area = self.area_at(at);
        ((area - AREA_TOLERANCE).ceil().max(0.0) as u64).min(self.total())
    }

    /// The area under the rate up to `at`.
    #[must_use]
    pub fn area_at(&self, at: Duration) -> f64 {
        let at = at.as_secs_f64();
        let next = self.segments.partition_point(|segment| segment.begin <= at);
        let Some(segment) = next.checked_sub(1).and_then(|index| self.segments.get(index)) else {
            return 0.0;
        };
        segment.area_until((at - segment.begin).min(segment.seconds))
    }

    /// Iterations per second at `at`.
    #[must_use]
    pub fn rate_at(&self, at: Duration) -> f64 {
        let at = at.as_secs_f64();
        let Some(segment) =
            self.segments.iter().find(|segment| at < segment.begin + segment.seconds)
        else {
            return 0.0;
        };

        let elapsed = (at - segment.begin).max(0.0);
        segment.from + (segment.to - segment.from) * elapsed / segment.seconds
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::Slice;

    fn constant(rate: f64, seconds: u64) -> Arrivals {
        let duration = Duration::from_secs(seconds);
        Load::ConstantArrivalRate { rate, duration, max_vus: 1, distribution: Distribution::Even }
            .arrivals()
            .unwrap()
    }

    fn ramp(start: f64, stages: &[(f64, u64)]) -> Arrivals {
        let stages: Vec<Stage<f64>> = stages
            .iter()
            .map(|&(to, seconds)| Stage { to, over: Duration::from_secs(seconds) })
            .collect();
        Arrivals::new(start, &stages)
    }

    #[test]
    fn a_constant_rate_starts_iterations_at_equal_intervals() {
        let arrivals = constant(10.0, 3);

        assert_eq!(arrivals.total(), 30);
        assert_eq!(arrivals.time_of(0), Some(Duration::ZERO));
        assert_eq!(arrivals.time_of(1), Some(Duration::from_millis(100)));
        assert_eq!(arrivals.time_of(29), Some(Duration::from_millis(2_900)));
        assert_eq!(arrivals.time_of(30), None);
    }

    #[test]
    fn a_ramp_puts_starts_where_the_area_says() {
        // From 0/s to 10/s over 10 s are 50 starts; the k-th is due when t²/2 = k.
        let arrivals = ramp(0.0, &[(10.0, 10)]);

        assert_eq!(arrivals.total(), 50);
        for k in [0u32, 1, 8, 32] {
            let due = arrivals.time_of(u64::from(k)).unwrap().as_secs_f64();
            assert!((due - f64::from(2 * k).sqrt()).abs() < 1e-9, "start {k} at {due}");
        }
    }

    #[test]
    fn ramping_vus_follow_the_stages_and_end_at_zero() {
        let load = Load::RampingVus {
            start_vus: 0,
            stages: vec![
                Stage { to: 100, over: Duration::from_secs(10) },
                Stage { to: 100, over: Duration::from_secs(5) },
                Stage { to: 0, over: Duration::ZERO },
            ],
            graceful_ramp_down: Duration::ZERO,
            rounding: Rounding::Nearest,
        };

        assert_eq!(load.vus_at(Duration::ZERO), Some(0));
        assert_eq!(load.vus_at(Duration::from_secs(5)), Some(50));
        assert_eq!(load.vus_at(Duration::from_secs(12)), Some(100));
        assert_eq!(load.vus_at(Duration::from_secs(15)), Some(0));
        assert_eq!(load.duration(), Duration::from_secs(15));
    }

    proptest! {
        #[test]
        fn starts_rise_and_agree_with_the_count(
            start in 0.0..500.0f64,
            stages in proptest::collection::vec((0.0..500.0f64, 0u64..20), 1..5),
        ) {
            let arrivals = ramp(start, &stages);

            let mut last = Duration::ZERO;
            for k in (0..arrivals.total()).step_by(7) {
                let due = arrivals.time_of(k).unwrap();
                prop_assert!(due >= last, "start {k} at {due:?}, after {last:?}");
                let before = arrivals.due_before(due);
                prop_assert!(before.abs_diff(k) <= 1, "{before} starts due before number {k}");
                last = due;
            }
        }

        #[test]
        fn slices_of_a_rate_sum_to_it_at_every_instant(
            rate in 0.1..5_000.0f64, n in 1usize..9, millis in 0u64..30_000,
        ) {
            let arrivals = constant(rate, 30);
            let at = Duration::from_millis(millis);

            let due = arrivals.due_before(at);
            let sum: u64 =
                Slice::whole().split_evenly(n).iter().map(|slice| slice.count(due)).sum();

            prop_assert_eq!(sum, due);
        }
    }
}
