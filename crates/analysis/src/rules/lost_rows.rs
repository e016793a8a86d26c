//! A job fails if rows of its `save` steps are lost, because they may be the only record of what it
//! has created on its target.

use std::collections::BTreeSet;

use hyperscale_metrics::{RowBatch, RowBudget, RowDestination};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::Plan;
use hyperscale_results::{AccountView, ThresholdView, pluralize};

use super::cause_of_lost_metrics;

/// Returns a failed rule for each loss. Rows travel with metrics, so the workflows whose metrics are
/// `unreported`, or missing by their account, have lost their rows too.
pub(crate) fn failures(
    plan: &Plan,
    rows: &[RowBatch],
    accounts: &[AccountView],
    unreported: &BTreeSet<WorkflowIndex>,
) -> Vec<ThresholdView> {
    let mut reasons = Vec::new();
    for batch in rows {
        if let RowDestination::Values(file) = &batch.destination
            && batch.left_out > 0
        {
            reasons.push(format!(
                "{file} lacks {}, because a test saves up to {} MiB, and up to {} KiB in a row",
                pluralize(batch.left_out, "row"),
                RowBudget::VALUE_BYTES_MAX >> 20,
                RowBatch::BYTES_MAX >> 10,
            ));
        }
    }

    for (workflow, index) in plan.workflows.iter().zip((0..).map(WorkflowIndex)) {
        let name = &workflow.name;
        let account = accounts.iter().find(|account| account.workflow == *name);
        let has_lost_metrics =
            unreported.contains(&index) || account.and_then(cause_of_lost_metrics).is_some();
        if has_lost_metrics && workflow.saves_rows() {
            reasons
                .push(format!("a worker was lost before it reported all rows that {name} saved"));
        }
    }
    reasons.into_iter().map(ThresholdView::of_load).collect()
}
