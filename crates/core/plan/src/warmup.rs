//! The warm-up: the start of the load, which is reported but not judged.

use std::time::Duration;

use crate::{Aggregate, BuiltIn, Comparison, Load, Plan, Threshold, units};

impl Plan {
    /// The start and the end of the warm-up in test time, once it has begun. It begins with the
    /// first workflow that does not run just once; `started` gives the start of a workflow.
    #[must_use]
    pub fn warmup(
        &self,
        started: impl Fn(usize) -> Option<Duration>,
    ) -> Option<(Duration, Duration)> {
        let loads = self.workflows.iter().enumerate();
        let loads = loads.filter(|(_, it)| !matches!(it.load, Load::Once { .. }));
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
    /// A sentence, if none is.
    pub fn check_warmup(&self) -> Result<(), String> {
        let once = |load: &Load| matches!(load, Load::Once { .. });
        let mut loads = self.clone();
        for workflow in loads.workflows.iter_mut().filter(|it| once(&it.load)) {
            workflow.load = Load::Once { max_duration: Duration::ZERO };
        }
        let (warmup, planned) = (self.run.warmup, loads.planned_duration());
        if warmup.is_zero() || warmup < planned {
            return Ok(());
        }
        let [warmup, planned] = [warmup, planned].map(units::show_duration);
        Err(format!("a warm-up of {warmup} leaves nothing to judge: the load takes {planned}"))
    }
}
