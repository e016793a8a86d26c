//! The planned amount of a load, in iterations, or in VU-microseconds if VUs loop for a duration.
//! Amounts add up exactly over slices and over consecutive intervals.
//!
//! A *slice* is a fixed part of the load, such as that of one core. VUs are numbered over the whole
//! workflow, and `slice.count(n)` is how many of the first `n` belong to the slice.

use std::ops::Range;
use std::time::Duration;

use crate::{Load, LoadKind, Rounding, Slice, Stage};

impl Load {
    /// A slice's iterations, if their number is fixed.
    #[must_use]
    pub fn iterations_of(&self, slice: &Slice) -> Option<u64> {
        match self {
            // Iterations belong to the slice of their VU.
            Self::PerVuIterations { vus, iterations, .. } => {
                Some(slice.count(u64::from(*vus)).saturating_mul(*iterations))
            }
            _ => self.iterations().map(|total| slice.count(total)),
        }
    }

    /// The total amount planned for a slice.
    #[must_use]
    pub fn total_due(&self, slice: &Slice) -> u64 {
        self.iterations_of(slice).unwrap_or_else(|| self.due_before(slice, self.duration()))
    }

    /// The amount planned for a slice before `at`, measured from the load's start.
    #[must_use]
    pub fn due_before(&self, slice: &Slice, at: Duration) -> u64 {
        self.due_between(slice, Duration::ZERO, at)
    }

    /// The amount planned for a slice in `from..to`, measured from the load's start. It is 0 for a
    /// fixed number of iterations, which have no schedule.
    #[must_use]
    pub fn due_between(&self, slice: &Slice, from: Duration, to: Duration) -> u64 {
        if let Some(arrivals) = self.arrivals() {
            let due = |at| slice.count(arrivals.due_before(at));
            return due(to).saturating_sub(due(from));
        }
        if self.kind() != LoadKind::Looping {
            return 0;
        }

        self.vu_time_between(from, to, |vus| slice.count(vus.into()))
    }

    /// The VU-microseconds of a looping load in `from..to`, if `own_vus` run in place of each
    /// scheduled number of VUs.
    pub(crate) fn vu_time_between(
        &self,
        from: Duration,
        to: Duration,
        own_vus: impl Fn(u32) -> u64,
    ) -> u64 {
        let interval = from.as_micros()..to.as_micros();
        let time = match self {
            Self::RampingVus { start_vus, stages, rounding, .. } => {
                vu_time(*start_vus, stages, *rounding, own_vus, interval)
            }
            _ => {
                let vus = self.vus_at(Duration::ZERO).unwrap_or(0);
                let flat_stage = Stage { to: vus, over: self.duration() };
                vu_time(vus, &[flat_stage], Rounding::Nearest, own_vus, interval)
            }
        };
        u64::try_from(time).unwrap_or(u64::MAX)
    }
}

/// Returns the VU-microseconds of `own_vus` within `interval`, which is in microseconds too.
///
/// The number of VUs is an integer, so each stage is a staircase. *Level* `n` is the period after
/// the stage has added or removed `n` VUs. The result is the area under all levels.
fn vu_time(
    start_vus: u32,
    stages: &[Stage<u32>],
    rounding: Rounding,
    own_vus: impl Fn(u32) -> u64,
    interval: Range<u128>,
) -> u128 {
    let mut area = 0;
    let mut stage_start = 0;
    let mut initial_vus = start_vus;

    for stage in stages {
        let length = stage.over.as_micros();
        let stage_end = stage_start + length;
        let changes = stage.to.abs_diff(initial_vus);
        // The changes are evenly spaced over the stage. If `rounding` is to the nearest number of
        // VUs, each happens half a step earlier.
        let level_start = |level: u32| match level {
            0 => stage_start,
            _ if level > changes => stage_end,
            _ => stage_start + rounding.time_of(level, changes, stage.over).as_micros(),
        };

        if interval.start < stage_end && stage_start < interval.end && length > 0 {
            // A stage can have millions of levels, so skip those before the interval.
            let skipped = interval.start.saturating_sub(stage_start) * u128::from(changes) / length;
            let levels = u32::try_from(skipped).unwrap_or(changes)..=changes;

            for level in levels.take_while(|level| level_start(*level) < interval.end) {
                let vus =
                    if stage.to > initial_vus { initial_vus + level } else { initial_vus - level };
                let from = level_start(level).max(interval.start);
                let to = level_start(level + 1).min(interval.end);
                area += u128::from(own_vus(vus)) * to.saturating_sub(from);
            }
        }

        stage_start = stage_end;
        initial_vus = stage.to;
    }
    area
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn ramp(start_vus: u32, stages: &[(u32, u64)], rounding: Rounding) -> Load {
        let stage = |&(to, ms): &(u32, u64)| Stage { to, over: Duration::from_millis(ms) };
        let stages = stages.iter().map(stage).collect();
        Load::RampingVus { start_vus, stages, graceful_ramp_down: Duration::ZERO, rounding }
    }

    proptest! {
        #[test]
        fn vu_time_adds_up_over_times_and_slices_and_follows_the_ramp(
            start in 0u32..40,
            stages in proptest::collection::vec((0u32..40, 0u64..900), 1..4),
            weights in proptest::collection::vec(1u32..4, 1..4),
            cut in 0u64..3_000_000,
            rounding in proptest::sample::select(&[Rounding::Nearest, Rounding::Reached][..]),
        ) {
            let (load, whole) = (ramp(start, &stages, rounding), Slice::whole());
            let (cut, end) = (Duration::from_micros(cut), Duration::from_secs(9));
            let all = load.total_due(&whole);

            let pieces = whole.split(&weights).into_iter().map(|slice| {
                load.due_before(&slice, cut) + load.due_between(&slice, cut, end)
            });
            prop_assert_eq!(pieces.sum::<u64>(), all);

            let samples = (0..27_000).map(|n| load.vus_at(Duration::from_micros(n * 100 + 50)));
            let sampled: u64 = samples.map(|vus| u64::from(vus.unwrap()) * 100).sum();
            prop_assert!(sampled.abs_diff(all) <= 120 * 100, "{} by samples, {}", sampled, all);
        }
    }

    #[test]
    fn a_ramp_of_k6_changes_when_it_has_reached_the_next_number() {
        let load = ramp(0, &[(2, 2_000), (0, 2_000)], Rounding::Reached);

        let vus = [999, 1_000, 1_999, 2_000, 2_999, 3_000, 3_999, 4_000]
            .map(|ms| load.vus_at(Duration::from_millis(ms)).unwrap());

        assert_eq!(vus, [0, 1, 1, 2, 2, 1, 1, 0]);
    }

    #[test]
    fn iterations_of_each_vu_belong_to_the_slice_of_that_vu() {
        let load = Load::PerVuIterations { vus: 3, iterations: 10, max_duration: Duration::MAX };

        let halves = Slice::whole().split_evenly(2);

        assert_eq!([load.total_due(&halves[0]), load.total_due(&halves[1])], [20, 10]);
    }
}
