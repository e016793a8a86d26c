//! Finds the value to show for a failed check: for `status == 200`, that is the actual status.

use hyperscale_plan::expr::{BinaryOp, Expr, Function, Value, Var};
use hyperscale_plan::units::shorten;

use crate::{Evaluate as _, Scope, mixed};

/// The longest error message from a server that a failed check shows.
const MESSAGE_BYTES_MAX: usize = 300;

/// Evaluates the tested side of a condition that was false, and returns it in backticks. Returns
/// `None` if the condition is not a comparison, or the evaluation fails.
pub(super) fn describe(condition: &Expr, scope: &mut dyn Scope) -> Option<String> {
    let tested: &Expr = match condition {
        Expr::Binary(BinaryOp::And, left, right) => {
            let failed_side = if left.is_true(scope) == Ok(true) { right } else { left };
            return describe(failed_side, scope);
        }
        Expr::Binary(BinaryOp::Or | BinaryOp::In, ..) => return None,
        // The expected value can come first, as in `200 == status`.
        Expr::Binary(_, left, right) if matches!(**left, Expr::Literal(_)) => right,
        Expr::Binary(_, left, _) | Expr::InRange(left, ..) => left,
        _ => return None,
    };

    Some(format_value(tested, tested.eval(scope).ok()?))
}

/// Formats the value of `expr`, with a unit if it has one.
fn format_value(expr: &Expr, value: Value) -> String {
    let text = match (expr, value) {
        (Expr::Var(Var::Latency | Var::FirstByte), Value::Float(seconds)) => {
            format!("{:.2}ms", seconds * 1e3)
        }
        (Expr::Var(Var::Size), bytes) => format!("{bytes}B"),
        (Expr::Call(Function::GraphqlError, _), Value::Text(message)) => {
            let end = message.floor_char_boundary(MESSAGE_BYTES_MAX);
            return format!("`{}`", &message[..end]);
        }
        (_, Value::Text(text)) if needs_quotes(&text) => format!("\"{text}\""),
        (_, Value::Null) => "null".to_owned(),
        (_, other) => other.to_string(),
    };
    format!("`{}`", shorten(&text))
}

/// Returns whether a string would look like another type without quotes.
fn needs_quotes(text: &str) -> bool {
    mixed::parse_number(text).is_some() || ["", "null", "true", "false"].contains(&text)
}
