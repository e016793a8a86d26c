//! The warm-up: the start of the load, which is reported, but which thresholds leave out.

use std::time::Duration;

use crate::{Aggregate, BuiltIn, Comparison, Load, Plan, Threshold, units};

/// The warm-up lasts at least as long as the load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "a warm-up of {} leaves nothing to judge: the load takes {}",
    units::show_duration(self.warmup),
    units::show_duration(self.planned)
)]
pub struct WarmupTooLong {
    warmup: Duration,
    planned: Duration,
}

impl Plan {
    /// The start and the end of the warm-up in test time, once it has begun. It begins with the
    /// first workflow that does not run just once; `started` gives the start of a workflow.
    #[must_use]
    pub fn warmup(
        &self,
        started: impl Fn(usize) -> Option<Duration>,
    ) -> Option<(Duration, Duration)> {
        let loads = self.workflows.iter().enumerate();
        let loads = loads.filter(|(_, workflow)| !matches!(workflow.load, Load::Once { .. }));
        let from = loads.filter_map(|(index, _)| started(index)).min()?;
        (!self.run.warmup.is_zero()).then(|| (from, from.saturating_add(self.run.warmup)))
    }

    /// Whether a threshold leaves out the warm-up. It does not if it has a time of its own, or asks
    /// for a total that the whole test must reach.
    #[must_use]
    pub fn skips_warmup(&self, threshold: &Threshold) -> bool {
        let is_total = threshold.aggregate == Aggregate::Count
            && !matches!(threshold.op, Comparison::Less | Comparison::LessEqual)
            && (threshold.op != Comparison::Equal || threshold.value > 0.0);
        !self.run.warmup.is_zero()
            && threshold.during.is_none()
            && !is_total
            && threshold.metric != BuiltIn::Vus.definition().name
    }

    /// Checks that some load is left after the warm-up.
    ///
    /// # Errors
    ///
    /// If the warm-up covers the whole load.
    pub fn check_warmup(&self) -> Result<(), WarmupTooLong> {
        // Workflows that run once, such as a setup, are not load, so their time does not count.
        let mut only_loads = self.clone();
        for workflow in &mut only_loads.workflows {
            if let Load::Once { max_duration } = &mut workflow.load {
                *max_duration = Duration::ZERO;
            }
        }

        let warmup = self.run.warmup;
        let planned = only_loads.planned_duration();
        if warmup.is_zero() || warmup < planned {
            return Ok(());
        }
        Err(WarmupTooLong { warmup, planned })
    }
}
