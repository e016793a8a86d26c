//! Loads whose starts come from a file.
//!
//! Only workers read the starts, from a blob. The plan has their rate over time as the stages of an
//! arrival rate, which is all that placement, charts, and the account of load need.

use std::time::Duration;

use hyperscale_model::BlobHash;
use serde::{Deserialize, Serialize};

use crate::limits::STAGES_MAX;
use crate::{DataIndex, Distribution, Load, Stage};

/// The source of a load's starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// The data source that has a row for each start.
    pub data: DataIndex,
    /// The blob of [`RecordedStart`]s, in the order of their times.
    pub starts: BlobHash,
}

/// One start of a recording.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordedStart {
    /// Its time after the start of the load, in whole microseconds.
    pub after: Duration,
    /// The number of its row.
    pub row: u32,
    /// Sessions are numbered in the order in which they begin. A slice owns whole sessions.
    pub session: u32,
    /// Whether its session has a later start.
    pub has_more: bool,
}

impl RecordedStart {
    /// Its size in a blob: the time, whose top bit is `has_more`, the row, and the session, each
    /// little-endian.
    pub const BYTES: usize = 16;
    const HAS_MORE: u64 = 1 << 63;

    /// Its form in a blob.
    #[must_use]
    pub fn to_bytes(self) -> [u8; Self::BYTES] {
        let micros = u64::try_from(self.after.as_micros()).unwrap_or(u64::MAX) & !Self::HAS_MORE;
        let time = micros | if self.has_more { Self::HAS_MORE } else { 0 };
        (u128::from(time) | u128::from(self.row) << 64 | u128::from(self.session) << 96)
            .to_le_bytes()
    }

    /// Reads what [`Self::to_bytes`] wrote.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "each cast selects one field")]
    pub const fn from_bytes(bytes: [u8; Self::BYTES]) -> Self {
        let all = u128::from_le_bytes(bytes);
        Self {
            after: Duration::from_micros(all as u64 & !Self::HAS_MORE),
            row: (all >> 64) as u32,
            session: (all >> 96) as u32,
            has_more: all as u64 & Self::HAS_MORE != 0,
        }
    }
}

impl Load {
    /// The load of a recording. Its rate is the mean of each second, or of longer periods if there
    /// would be too many stages.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    pub fn recorded(recording: Recording, starts: &[RecordedStart], max_vus: u32) -> Self {
        let seconds = starts.last().map_or(0, |last| last.after.as_secs()) + 1;
        let period = seconds.div_ceil(STAGES_MAX as u64 / 2);
        let (mut stages, mut before) = (Vec::new(), 0);
        for begin in (0..seconds.div_ceil(period)).map(|number| number * period) {
            let end = (begin + period).min(seconds);
            let until = starts.partition_point(|start| start.after.as_secs() < end);
            let to = (until - before) as f64 / (end - begin) as f64;
            stages
                .extend([0, end - begin].map(|over| Stage { to, over: Duration::from_secs(over) }));
            before = until;
        }
        let distribution = Distribution::Recorded(recording);
        Self::RampingArrivalRate { start_rate: 0.0, stages, max_vus, distribution }
    }

    /// The source of its starts, if they are recorded.
    #[must_use]
    pub const fn recording(&self) -> Option<Recording> {
        match self {
            Self::RampingArrivalRate { distribution: Distribution::Recorded(it), .. } => Some(*it),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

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
