//! Examples of failed requests: the first few of each step and outcome.

use std::collections::BTreeMap;

use hyperscale_metrics::Exchange;
use hyperscale_model::Outcome;
use hyperscale_plan::StepIndex;

#[derive(Debug, Default)]
pub(crate) struct Examples {
    /// Maximum number of examples per step and outcome.
    limit: u32,
    counts: BTreeMap<(StepIndex, Outcome), u32>,
    unreported: Vec<Exchange>,
    with_screenshot: Vec<(StepIndex, Outcome)>,
}

impl Examples {
    pub(crate) fn new(limit: u32) -> Self {
        Self { limit, ..Self::default() }
    }

    pub(crate) fn wants(&self, step: StepIndex, outcome: Outcome) -> bool {
        outcome != Outcome::Ok
            && self.unreported.len() < Exchange::PER_DELTA_MAX
            && self.counts.get(&(step, outcome)).copied().unwrap_or(0) < self.limit
    }

    /// Taking a screenshot delays a failure, so later failures may have reached the limit.
    pub(crate) fn wants_screenshot(&self, step: StepIndex, outcome: Outcome) -> bool {
        self.limit > 0 && !self.with_screenshot.contains(&(step, outcome))
    }

    pub(crate) fn keep(&mut self, example: Exchange) {
        *self.counts.entry((example.step, example.outcome)).or_default() += 1;
        if !example.screenshot.is_empty() {
            self.with_screenshot.push((example.step, example.outcome));
        }
        self.unreported.push(example);
        Exchange::trim_to_limits(&mut self.unreported);
    }

    pub(crate) fn take(&mut self) -> Vec<Exchange> {
        std::mem::take(&mut self.unreported)
    }
}
