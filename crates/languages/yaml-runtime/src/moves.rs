//! Finds out from the expressions of a workflow how a move of its VUs affects it.

use hyperscale_engine::MoveEffects;
use hyperscale_plan::expr::{BinaryOp, Expr, Value, Var};
use hyperscale_plan::{Load, LoadKind, Per, Pick, Plan, Workflow, walk};

pub(crate) fn move_effects(plan: &Plan, workflow: &Workflow) -> MoveEffects {
    let mut needs_iteration_zero = false;
    let mut reads_numbers = false;
    let mut reads_rows_in_order = false;
    walk::expressions(workflow, &mut |expr| match expr {
        Expr::Var(Var::VuIteration) => reads_numbers = true,
        Expr::Var(Var::Row(index)) => {
            reads_rows_in_order |= plan.data.get(index.get()).is_some_and(|source| {
                source.per == Per::Iteration
                    && matches!(source.pick, Pick::Sequential | Pick::Shuffle)
            });
        }
        _ => needs_iteration_zero |= is_test_for_iteration_zero(expr),
    });

    // The other loads know which row is next.
    let load = &workflow.load;
    let loses_position = load.kind() == LoadKind::Looping
        || load.is_poisson()
        || matches!(load, Load::PerVuIterations { .. });

    let mut warnings = Vec::new();
    let mut warnings_without_counts = Vec::new();
    if reads_rows_in_order && loses_position {
        warnings_without_counts
            .push("they may have repeated data rows; use `pick: unique` to prevent that");
    }
    if needs_iteration_zero {
        warnings.push("they repeated iteration 0, because the test checks for that number");
    }
    if reads_numbers {
        warnings_without_counts
            .push("they counted from 0 again, so they may have repeated iteration numbers");
    }
    MoveEffects { needs_iteration_zero, warnings_without_counts, warnings }
}

/// Whether an expression tells a VU's first iteration from all others.
fn is_test_for_iteration_zero(expr: &Expr) -> bool {
    use BinaryOp::{Equal, Greater, GreaterEqual, Less, LessEqual, NotEqual};

    let Expr::Binary(op, left, right) = expr else { return false };
    match (&**left, &**right) {
        (Expr::Var(Var::VuIteration), Expr::Literal(Value::Int(number))) => matches!(
            (op, number),
            (Equal | NotEqual | Greater | LessEqual, 0) | (Less | GreaterEqual, 1)
        ),
        (Expr::Literal(Value::Int(0)), Expr::Var(Var::VuIteration)) => {
            matches!(op, Equal | NotEqual | Less)
        }
        _ => false,
    }
}
