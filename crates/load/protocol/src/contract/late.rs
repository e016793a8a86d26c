//! Results that become known only after their call has returned.

use std::cell::RefCell;
use std::rc::Rc;

use hyperscale_net::Failure;
use hyperscale_plan::StepIndex;

use crate::delivery::Deliveries;
use crate::spec::MetricSpec;

/// A failure or samples that belong to a call that has already returned.
#[derive(Debug)]
pub struct LateResult {
    /// The step of the call.
    pub step: StepIndex,
    /// Counts as a further, failed request of that step.
    pub failure: Option<Failure>,
    /// Samples of the protocol's metrics.
    pub values: Vec<(&'static MetricSpec, f64)>,
}

/// Queues the late results of a core until the engine counts them. Clones share the queue.
#[derive(Debug, Clone, Default)]
pub struct LateResults {
    results: Rc<RefCell<Vec<LateResult>>>,
    /// The stamped messages, whose outcome only the gate can determine.
    pub deliveries: Deliveries,
}

impl LateResults {
    /// Queues a result.
    pub fn push(&self, late: LateResult) {
        self.results.borrow_mut().push(late);
    }

    /// Removes and returns all queued results.
    #[must_use]
    pub fn take(&self) -> Vec<LateResult> {
        self.results.take()
    }
}
