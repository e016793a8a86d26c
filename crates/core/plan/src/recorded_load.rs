//! Turns recorded starts into the stages of an arrival rate.

use std::time::Duration;

use crate::limits::STAGES_MAX;
use crate::load::{Distribution, Load, Stage};
use crate::recording::{RecordedStart, Recording};

impl Load {
    /// The load of a recording. Its rate is the mean of each second, or of longer periods if there
    /// would be too many stages.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub fn recorded(recording: Recording, starts: &[RecordedStart], max_vus: u32) -> Self {
        let seconds = starts.last().map_or(0, |last| last.after.as_secs()) + 1;
        // Each period takes two stages: one jumps to its rate, and the other keeps that rate.
        let period = seconds.div_ceil(STAGES_MAX as u64 / 2);

        let mut stages = Vec::new();
        let mut starts_before = 0;
        for begin in (0..seconds.div_ceil(period)).map(|number| number * period) {
            let end = (begin + period).min(seconds);
            let starts_until_end = starts.partition_point(|start| start.after.as_secs() < end);
            let rate = (starts_until_end - starts_before) as f64 / (end - begin) as f64;

            stages.push(Stage { to: rate, over: Duration::ZERO });
            stages.push(Stage { to: rate, over: Duration::from_secs(end - begin) });
            starts_before = starts_until_end;
        }

        let distribution = Distribution::Recorded(recording);
        Self::RampingArrivalRate { start_rate: 0.0, stages, max_vus, distribution }
    }

    /// The source of its starts, if they are recorded.
    #[must_use]
    pub const fn recording(&self) -> Option<Recording> {
        match self {
            Self::RampingArrivalRate {
                distribution: Distribution::Recorded(recording), ..
            } => Some(*recording),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::BlobHash;
    use proptest::prelude::*;

    use super::*;
    use crate::index::DataIndex;

    proptest! {
        #[test]
        fn the_stages_plan_each_start_within_its_period(
            mut micros in proptest::collection::vec(0u64..10_000, 1..300),
            scale in proptest::sample::select(&[1u64, 999, 1_000_000, 77_777_777][..]),
            row: u32, session: u32, has_more: bool,
        ) {
            micros.sort_unstable();
            let start = |it: &u64| RecordedStart { after: Duration::from_micros(it * scale), row, session, has_more };
            let starts: Vec<_> = micros.iter().map(start).collect();
            let recording = Recording { data: DataIndex(0), starts: BlobHash([0; 32]) };

            let load = Load::recorded(recording, &starts, 1);

            let arrivals = load.arrivals().unwrap();
            let period = Duration::from_secs(load.duration().as_secs().div_ceil(500));
            prop_assert_eq!(arrivals.total(), starts.len() as u64);
            for (start, number) in starts.iter().zip(1..) {
                prop_assert_eq!(RecordedStart::from_bytes(start.to_bytes()), *start);
                prop_assert!(start.after < load.duration());
                prop_assert!(arrivals.due_before(start.after + period) >= number);
                prop_assert!(arrivals.due_before(start.after.saturating_sub(period)) < number);
            }
        }
    }
}
