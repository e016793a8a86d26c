//! Searches the steps and expressions of a workflow for a feature that old workers lack.

use hyperscale_plan::expr::Expr;
use hyperscale_plan::{Step, Workflow, walk};

/// Returns the first name that `in_step` gives for a step, or else `in_expr` for an expression.
pub(crate) fn first_match(
    workflow: &Workflow,
    in_step: fn(&Step) -> Option<String>,
    in_expr: fn(&Expr) -> Option<String>,
) -> Option<String> {
    let mut found = None;
    walk::steps(workflow, &mut |step| {
        if found.is_none() {
            found = in_step(step);
        }
    });
    walk::expressions(workflow, &mut |expr| {
        if found.is_none() {
            found = in_expr(expr);
        }
    });
    found
}
