//! Estimates the number of cores that a load needs.
//!
//! The plan determines it only for a test file with a stated pace. The cost of a script, and the
//! response time for VUs that never pause, are unknown until the load runs, so the estimate is a
//! range.

use crate::{Pass, Slice, Workflow};

/// Assumed rate of one core: small requests with checks and captures over a reused connection.
pub const CORE_RATE: f64 = 10_000.0;
/// Assumed number of VUs that one core can run.
pub const CORE_VUS: f64 = 20_000.0;

/// Minimum and maximum cost of a script call, in requests of a test file.
const SCRIPT_COST: (f64, f64) = (2.0, 20.0);
/// The same for a task of a locustfile.
const TASK_COST: (f64, f64) = (4.0, 40.0);
/// The time of a request in seconds, with a slow and with a fast target.
const LATENCY: (f64, f64) = (0.02, 0.001);
/// A core is planned half full, so that bursts do not queue.
const HEADROOM: f64 = 2.0;

/// The cores that a slice of a load needs, in thousandths of a core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Need {
    /// Lower bound.
    pub least: u32,
    /// Upper bound, with headroom.
    pub most: u32,
    /// Set if the plan states the pace and all requests.
    pub is_known: bool,
}

impl Need {
    /// The estimate for a slice of a workflow's load, at its peak.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it saturates")]
    pub fn of(workflow: &Workflow, slice: &Slice) -> Self {
        let (load, pass) = (&workflow.load, Pass::of(&workflow.steps));
        let vus = f64::from(load.vus_max());
        let cores = |latency: f64, script_cost: f64| {
            let seconds = (pass.pause_s + pass.requests() * latency).max(latency);
            let iterations = load.peak_rate().unwrap_or(vus / seconds);
            let cost = (pass.requests() + pass.scripted * (script_cost - 1.0)).max(1.0);
            // An arrival rate has only the VUs that it needs.
            let held = vus.min(iterations * seconds);
            (iterations * cost / CORE_RATE).max(held / CORE_VUS)
        };
        let cost = if workflow.locust().is_some() { TASK_COST } else { SCRIPT_COST };
        let thousandths = |cores: f64| (cores * slice.share() * 1e3).ceil() as u32;
        let is_paced = load.peak_rate().is_some() || pass.pause_s > 0.0;
        Self {
            least: thousandths(cores(LATENCY.0, cost.0)),
            most: thousandths(cores(LATENCY.1, cost.1) * HEADROOM),
            is_known: is_paced && pass.scripted <= 0.0,
        }
    }
}
