//! The lengths at which a wait begins to matter to a test.

use std::time::Duration;

use crate::{BuiltIn, StepName, Threshold};

/// A wait of this length is reported whatever the thresholds are.
pub const LONG_WAIT: Duration = Duration::from_secs(1);
/// Shorter waits are never reported, which limits their cost to 100 entries per VU and second.
pub const WAIT_MIN: Duration = Duration::from_millis(10);

/// The time limits of a test's thresholds, together with [`LONG_WAIT`]. Each is a *rung*.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WaitLadder {
    /// Ascending, in milliseconds.
    rungs_ms: Vec<u64>,
}

impl WaitLadder {
    /// The ladder of a test.
    #[must_use]
    pub fn of(thresholds: &[Threshold]) -> Self {
        let limits = thresholds.iter().filter_map(Threshold::time_limit);
        let mut rungs_ms: Vec<u64> = limits.chain([LONG_WAIT]).map(Self::rung_ms).collect();
        rungs_ms.sort_unstable();
        rungs_ms.dedup();
        Self { rungs_ms }
    }

    /// The rung of a time limit.
    #[must_use]
    pub fn rung_ms(limit: Duration) -> u64 {
        u64::try_from(limit.max(WAIT_MIN).as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
    }

    /// The shortest wait for a successful request of a step that has to be reported. The tags of a
    /// script's metrics are known only at run time, so its thresholds may cover any step.
    #[must_use]
    pub fn shortest_wait(thresholds: &[Threshold], step: &StepName) -> Duration {
        let covering = thresholds.iter().filter(|threshold| {
            BuiltIn::named(&threshold.metric).is_none() || threshold.filter.matches_step(step)
        });
        let lowest = covering.filter_map(Threshold::time_limit).fold(LONG_WAIT, Duration::min);
        Duration::from_millis(Self::rung_ms(lowest))
    }

    /// The number of rungs that a wait has reached.
    #[must_use]
    pub fn height(&self, length_ms: u64) -> u16 {
        let reached = self.rungs_ms.partition_point(|rung| *rung <= length_ms);
        u16::try_from(reached).unwrap_or(u16::MAX)
    }

    /// Rounds a length down to a power of two, but never below a rung that it has reached.
    #[must_use]
    pub fn rounded_ms(&self, length_ms: u64) -> u64 {
        let power_of_two = length_ms.checked_ilog2().map_or(0, |exponent| 1 << exponent);
        let rung = self.rungs_ms.iter().rfind(|rung| **rung <= length_ms);
        rung.map_or(power_of_two, |rung| power_of_two.max(*rung))
    }
}
