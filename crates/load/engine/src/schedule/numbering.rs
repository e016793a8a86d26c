//! Iteration numbers that stay unique when a load moves.
//!
//! A replacement cannot know how far each VU has counted: the earlier attempt may be lost, or may
//! still run. So each attempt has its own range of numbers, which needs no message at all.

use std::time::Duration;

use hyperscale_plan::Load;

use crate::work::Work;

/// The size of an attempt's range for each VU. It lasts for a day at 10,000 iterations per second.
const ITERATIONS_PER_VU: u64 = 1_000_000_000;
/// The size of an attempt's range for the whole load.
const ITERATIONS_PER_LOAD: u64 = 1 << 40;

/// The ranges of an attempt's iteration numbers. By default, they begin at 0.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Numbering {
    /// The first number of each VU.
    pub(crate) vu_start: u64,
    /// The first number within the whole load, for a load that cannot compute where it continues.
    pub(crate) load_start: u64,
    /// The test sees 0 instead of `vu_start`.
    pub(crate) repeats_zero: bool,
}

impl Numbering {
    /// The ranges of an attempt that begins at the load time `position`, after `load_before` of
    /// its load. Returns `None` if no earlier attempt can have run an iteration, for example
    /// because its worker refused it.
    pub(crate) fn after_move(
        work: &Work,
        load: &Load,
        load_before: u64,
        position: Duration,
    ) -> Option<Self> {
        let has_begun = match load {
            Load::PerVuIterations { .. } => load_before > 0,
            _ => load_before > 0 || !position.is_zero(),
        };
        let earlier_attempts = work.earlier_attempts();
        if earlier_attempts == 0 || !has_begun {
            return None;
        }

        // A load that runs once does not continue. It repeats its only iteration.
        if matches!(load, Load::Once { .. }) {
            return Some(Self::default());
        }
        Some(Self {
            vu_start: earlier_attempts * ITERATIONS_PER_VU,
            load_start: earlier_attempts.saturating_mul(ITERATIONS_PER_LOAD),
            repeats_zero: false,
        })
    }

    /// The number that the test sees, once a VU has begun this many iterations in the attempt.
    pub(crate) const fn vu_iteration(self, begun: u64) -> u64 {
        if self.repeats_zero && begun == 0 { 0 } else { self.vu_start + begun }
    }
}
