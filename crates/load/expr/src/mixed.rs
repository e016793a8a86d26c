//! Comparisons of text with a number. These are never equal, which is rarely what a test means:
//! CSV files, headers, and the 64-bit numbers of gRPC are all text.

use hyperscale_plan::expr::{BinaryOp, Expr, Value};
use hyperscale_plan::units::shorten;

use crate::{EvalError, Scope};

const WARNING: &str = "an expression compared a string with a number, which are never equal; \
                       convert one of them with `int()`, `double()` or `string()`";

/// One side of a comparison, with its value.
#[derive(Clone, Copy)]
pub(crate) struct Evaluated<'a> {
    pub(crate) expr: &'a Expr,
    pub(crate) value: &'a Value,
}

/// A string and a number that were compared with each other.
struct MixedPair<'v> {
    text: &'v str,
    number: &'v Value,
}

/// Examines an `==`, `!=` or `in` whose operands have turned out to differ. `"7" == 8` gets only a
/// warning, because a conversion would not change the result.
///
/// # Errors
///
/// If the operands differ only in their types, as in `"7" == 7`.
pub(crate) fn check_mismatch(
    op: BinaryOp,
    left: Evaluated<'_>,
    right: Evaluated<'_>,
    scope: &dyn Scope,
) -> Result<(), EvalError> {
    let candidates = match (op, right.value) {
        (BinaryOp::In, Value::List(items)) => &items[..],
        // With a map, `in` looks up a key and compares no values.
        (BinaryOp::In, _) => &[],
        _ => std::slice::from_ref(right.value),
    };

    // A list with both strings and numbers is meant to tell them apart.
    let has_string = candidates.iter().any(|candidate| matches!(candidate, Value::Text(_)));
    if has_string && candidates.iter().any(|candidate| candidate.as_f64().is_some()) {
        return Ok(());
    }

    let mut mixed = None;
    let is_equal_if_converted =
        candidates.iter().any(|candidate| loosely_equal(left.value, candidate, &mut mixed));
    let Some(MixedPair { text, number }) = mixed else { return Ok(()) };
    if is_equal_if_converted {
        return Err(EvalError(format!(
            "the string `\"{}\"` cannot be compared with the number {number}; convert it with \
             `int()` or `double()`",
            shorten(text)
        )));
    }

    // A non-numeric literal is deliberate: `id != ""` tests for the default value of a capture.
    let is_sentinel = parse_number(text).is_none()
        && [left.expr, right.expr].iter().any(|expr| matches!(expr, Expr::Literal(Value::Text(_))));
    if !is_sentinel {
        // The warning appears in the test's report, and does not fail the step.
        scope.warn(WARNING);
    }
    Ok(())
}

/// Returns whether two values are equal when strings are converted to numbers where needed. Stores
/// the last string and number that were compared in `mixed`.
fn loosely_equal<'v>(a: &'v Value, b: &'v Value, mixed: &mut Option<MixedPair<'v>>) -> bool {
    match (a, b) {
        (Value::Text(text), number @ (Value::Int(_) | Value::Float(_) | Value::Written(_)))
        | (number @ (Value::Int(_) | Value::Float(_) | Value::Written(_)), Value::Text(text))
            // A code such as `007` is compared with text by its digits.
            if !matches!(number, Value::Written(written) if written.is_code()) =>
        {
            *mixed = Some(MixedPair { text, number });
            parse_number(text).is_some_and(|parsed| parsed.equals(number))
        }
        (Value::List(a), Value::List(b)) => {
            a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| loosely_equal(a, b, mixed))
        }
        (Value::Map(a), Value::Map(b)) => {
            a.keys().eq(b.keys())
                && a.values().zip(b.values()).all(|(a, b)| loosely_equal(a, b, mixed))
        }
        _ => a.equals(b),
    }
}

/// Parses a string as a finite number, ignoring surrounding whitespace.
pub(crate) fn parse_number(text: &str) -> Option<Value> {
    let text = text.trim();
    text.parse::<f64>().is_ok_and(f64::is_finite).then(|| Value::number(text))
}
