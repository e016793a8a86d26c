//! Estimates the number of cores that a load needs.
//!
//! The plan determines it only for a test file with a stated pace. The cost of a script, and the
//! response time for VUs that never pause, are unknown until the load runs, so the estimate is a
//! range.

use crate::{IterationEstimate, Slice, Workflow};

/// Assumed rate of one core: small requests with checks and captures over a reused connection.
pub const CORE_RATE: f64 = 10_000.0;
/// Assumed number of VUs that one core can run.
pub const CORE_VUS: f64 = 20_000.0;

/// The cheapest case: light code, and a slow target that keeps looping VUs waiting.
const LOWER_BOUND: Assumptions = Assumptions { latency_s: 0.02, script_cost: 2.0, task_cost: 4.0 };
/// The most expensive case: heavy code and a fast target.
const UPPER_BOUND: Assumptions =
    Assumptions { latency_s: 0.001, script_cost: 20.0, task_cost: 40.0 };
/// A core is planned half full, so that bursts do not queue.
const HEADROOM: f64 = 2.0;

/// The cores that a slice of a load needs, in thousandths of a core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CoreEstimate {
    /// Lower bound.
    pub least: u32,
    /// Upper bound, with headroom.
    pub most: u32,
    /// Set if the plan states the pace and all requests.
    pub is_known: bool,
}

impl CoreEstimate {
    /// The estimate for a slice of a workflow's load, at its peak.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    pub fn of(workflow: &Workflow, slice: &Slice) -> Self {
        let iteration = IterationEstimate::of(&workflow.steps);
        let is_paced = workflow.load.peak_rate().is_some() || iteration.pause_s > 0.0;
        let thousandths = |cores: f64| (cores * slice.share() * 1e3).ceil() as u32;

        Self {
            least: thousandths(LOWER_BOUND.cores_for(workflow, &iteration)),
            most: thousandths(UPPER_BOUND.cores_for(workflow, &iteration) * HEADROOM),
            is_known: is_paced && iteration.scripted <= 0.0,
        }
    }
}

/// Guesses for the values that a plan does not state.
struct Assumptions {
    /// The duration of a request, in seconds.
    latency_s: f64,
    /// The CPU cost of a script call, in requests of a YAML test.
    script_cost: f64,
    /// The same for a task of a locustfile.
    task_cost: f64,
}

impl Assumptions {
    /// Returns the cores that a whole workflow needs for its requests or its VUs, whichever is more.
    fn cores_for(&self, workflow: &Workflow, iteration: &IterationEstimate) -> f64 {
        let vus = f64::from(workflow.load.vus_max());
        let iteration_s =
            (iteration.pause_s + iteration.requests() * self.latency_s).max(self.latency_s);
        let iteration_rate = workflow.load.peak_rate().unwrap_or(vus / iteration_s);

        // `requests` already counts each script call once.
        let call_cost = if workflow.locust().is_some() { self.task_cost } else { self.script_cost };
        let iteration_cost =
            (iteration.requests() + iteration.scripted * (call_cost - 1.0)).max(1.0);

        // An arrival rate has only the VUs that it needs.
        let active_vus = vus.min(iteration_rate * iteration_s);
        (iteration_rate * iteration_cost / CORE_RATE).max(active_vus / CORE_VUS)
    }
}
