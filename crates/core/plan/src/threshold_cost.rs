//! Limits the work that the thresholds of a plan cause on a gate.

use hyperscale_metrics::{BuiltIn, Filter, SERIES_MAX, Source, Threshold};

use crate::invalid::InvalidPlan;
use crate::ir::Plan;
use crate::limits::THRESHOLDS_MAX;

/// Cost of one evaluation of all thresholds: 500 thresholds over 500 steps, each with one pattern.
/// That blocks a gate for about 200 ms.
const THRESHOLD_COST_MAX: usize = 500_000;

/// Checks the number of thresholds and the cost of evaluating them.
pub(crate) fn check_thresholds(plan: &Plan) -> Result<(), InvalidPlan> {
    InvalidPlan::check_count("thresholds", plan.thresholds.len(), THRESHOLDS_MAX)?;

    let cost: usize = plan.thresholds.iter().map(|threshold| cost(threshold, plan)).sum();
    if cost > THRESHOLD_COST_MAX {
        return Err(InvalidPlan::ThresholdCost { cost, max: THRESHOLD_COST_MAX });
    }
    Ok(())
}

/// Each series is compared with each pattern, and those that match are merged.
fn cost(threshold: &Threshold, plan: &Plan) -> usize {
    let series = match BuiltIn::named(&threshold.metric).map(|metric| metric.definition().source) {
        Some(Source::Check) => plan.checks.len(),
        Some(Source::Request) => plan.steps.len(),
        Some(Source::Load) => 1,
        None => SERIES_MAX,
    };

    let Filter { workflow, step, check, status, tags, datacenter: _, server } = &threshold.filter;
    let tags: usize = tags.values().map(Vec::len).sum();
    let servers = server.as_ref().map_or(0, Vec::len);
    let patterns = servers + workflow.len() + step.len() + check.len() + status.len() + tags;
    series * (1 + patterns.max(1))
}
