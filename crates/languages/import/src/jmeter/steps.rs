//! Constructors and queries for the steps that many kinds of elements need.

use crate::expression::reads_variable;
use crate::step::{Step, each_step};
use crate::yaml::Yaml;

/// Returns a step that sets a variable to the value of an expression.
pub(super) fn assign(variable: &str, expr: &str) -> Step {
    Step::Set { variable: variable.to_owned(), value: expr.to_owned() }
}

/// Returns a step that ends the `vu` or the `iteration`.
pub(super) fn stop(what: &str) -> Step {
    Step::Plain { action: "stop", value: Yaml::plain(what) }
}

/// Keeps steps from running, but leaves them in the test file for the user to enable.
pub(super) fn disabled(steps: Vec<Step>) -> Step {
    Step::If { condition: "false".to_owned(), steps }
}

/// Whether the steps set a variable that an expression reads. The steps are not modified.
pub(super) fn may_change(steps: &mut [Step], expr: &str) -> bool {
    let mut may_change = false;
    each_step(steps, &mut |step| {
        step.visit_assigned_variables(&mut |name| may_change |= reads_variable(expr, name));
    });
    may_change
}
