//! Comparisons of text with a number. These are never equal, which is rarely what a test means:
//! CSV files, headers, and the 64-bit numbers of gRPC are all text.

use hyperscale_plan::units::shorten;

use crate::{BinaryOp, EvalError, Expr, Scope, Value};

const WARNING: &str = "an expression compared text with a number, which are never equal; \
                       convert one of them with `int()`, `double()` or `string()`";

/// Reviews an `==`, `!=` or `in` whose operands have turned out to differ.
///
/// # Errors
///
/// If they differ only because a number is text in one of them.
pub(crate) fn review(
    op: BinaryOp,
    (left, a): (&Expr, &Value),
    (right, b): (&Expr, &Value),
    scope: &dyn Scope,
) -> Result<(), EvalError> {
    let candidates = match (op, b) {
        (BinaryOp::In, Value::List(items)) => &items[..],
        (BinaryOp::In, _) => &[],
        _ => std::slice::from_ref(b),
    };
    // A list with both text and numbers is meant to tell them apart.
    let has = |is_it: fn(&Value) -> bool| candidates.iter().any(is_it);
    if has(|it| matches!(it, Value::Text(_))) && has(|it| it.as_f64().is_some()) {
        return Ok(());
    }
    let mut mixed = None;
    let is_same = candidates.iter().any(|b| are_alike(a, b, &mut mixed));
    let Some((text, number)) = mixed else { return Ok(()) };
    if is_same {
        return Err(EvalError(format!(
            "the text `\"{}\"` cannot be compared with the number {number}; convert it with \
             `int()` or `double()`",
            shorten(text)
        )));
    }
    // `id != ""` looks for the default of a capture.
    let is_marker = number_in(text).is_none()
        && [left, right].iter().any(|it| matches!(it, Expr::Literal(Value::Text(_))));
    if !is_marker {
        scope.warn(WARNING);
    }
    Ok(())
}

/// Whether two values are equal if text may stand for a number. Notes the last such pair.
fn are_alike<'v>(a: &'v Value, b: &'v Value, mixed: &mut Option<(&'v str, &'v Value)>) -> bool {
    match (a, b) {
        (Value::Text(text), number @ (Value::Int(_) | Value::Float(_) | Value::Written(_)))
        | (number @ (Value::Int(_) | Value::Float(_) | Value::Written(_)), Value::Text(text))
            // A code such as `007` is compared with text by its digits.
            if !matches!(number, Value::Written(it) if it.is_code()) =>
        {
            *mixed = Some((text, number));
            number_in(text).is_some_and(|own| own.equals(number))
        }
        (Value::List(a), Value::List(b)) => {
            a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| are_alike(a, b, mixed))
        }
        (Value::Map(a), Value::Map(b)) => {
            a.keys().eq(b.keys()) && a.values().zip(b.values()).all(|(a, b)| are_alike(a, b, mixed))
        }
        _ => a.equals(b),
    }
}

/// The number that a text spells, if it does.
pub(crate) fn number_in(text: &str) -> Option<Value> {
    let text = text.trim();
    text.parse::<f64>().is_ok_and(f64::is_finite).then(|| Value::number(text))
}
