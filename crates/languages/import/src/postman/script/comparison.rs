//! Translates JavaScript's comparisons into conditions of a test file.
//!
//! The two languages differ in two ways. A test file has `null` for both `null` and `undefined`.
//! And comparing a string with a number is an error there, which fails a check.

use oxc::ast::ast::BinaryOperator;

use super::value::JsValue;
use crate::expression::negated;

/// Returns the condition for `left operator right`, or `None` if it is not a supported comparison.
pub(super) fn comparison(
    left: &JsValue,
    operator: BinaryOperator,
    right: &JsValue,
) -> Option<String> {
    match operator {
        BinaryOperator::StrictEquality => strictly_equal(left, right),
        BinaryOperator::StrictInequality => strictly_unequal(left, right),

        BinaryOperator::Equality if right.is_null_or_undefined() => left.nullish_condition(),
        BinaryOperator::Inequality if right.is_null_or_undefined() => {
            Some(negated(&left.nullish_condition()?))
        }
        // `==` converts its operands, so that `"7"` equals `7`.
        BinaryOperator::Equality | BinaryOperator::Inequality => {
            let left = left.string_expression()?;
            let right = right.string_expression()?;
            Some(format!("({left} {} {right})", operator.as_str()))
        }

        _ if operator.is_compare() => numeric_comparison(left, operator.as_str(), right),
        _ => None,
    }
}

/// Returns the condition for `left === right`.
pub(super) fn strictly_equal(left: &JsValue, right: &JsValue) -> Option<String> {
    match NullComparison::of(left, right) {
        Some(comparison) => comparison.condition(),
        None => plain_comparison(left, "==", right),
    }
}

fn strictly_unequal(left: &JsValue, right: &JsValue) -> Option<String> {
    if let Some(guard) = comparable_type_guard(left, right) {
        return Some(negated(&format!("({guard} && {})", strictly_equal(left, right)?)));
    }

    match NullComparison::of(left, right) {
        Some(comparison) => Some(negated(&comparison.condition()?)),
        None => plain_comparison(left, "!=", right),
    }
}

/// Compares two values with `==` or `!=`.
fn plain_comparison(left: &JsValue, operator: &str, right: &JsValue) -> Option<String> {
    let has_variable = left.is_variable() || right.is_variable();
    let left = left.expression()?;
    let right = right.expression()?;

    // A variable can have any type, but its JSON text can always be compared.
    if has_variable {
        Some(format!("(json_encode({left}) {operator} json_encode({right}))"))
    } else {
        Some(format!("({left} {operator} {right})"))
    }
}

/// Compares two values as numbers, with `<`, `<=`, `>`, or `>=`.
pub(super) fn numeric_comparison(
    left: &JsValue,
    operator: &str,
    right: &JsValue,
) -> Option<String> {
    Some(format!("({} {operator} {})", number_expression(left)?, number_expression(right)?))
}

fn number_expression(value: &JsValue) -> Option<String> {
    match value {
        JsValue::Number(expr) => Some(expr.clone()),
        other => Some(format!("double({})", other.expression()?)),
    }
}

/// Returns the condition that a JSON value is not a number where a string is expected, or the
/// reverse. A negated comparison needs it, because `"7" !== 7` must be true and not an error.
///
/// `expected` may also be a literal list of alternatives. Returns `None` if no guard applies.
pub(super) fn comparable_type_guard(actual: &JsValue, expected: &JsValue) -> Option<String> {
    let JsValue::Json(_) = actual else { return None };

    let incomparable_type = match expected {
        JsValue::String(_) => "number",
        JsValue::Number(_) => "string",
        JsValue::Untyped(list) => {
            let alternatives: Vec<serde_json::Value> = serde_json::from_str(list).ok()?;
            let has_string = alternatives.iter().any(serde_json::Value::is_string);
            let has_number = alternatives.iter().any(serde_json::Value::is_number);
            match (has_string, has_number) {
                (true, false) => "number",
                (false, true) => "string",
                _ => return None,
            }
        }
        _ => return None,
    };
    Some(format!("!{}", actual.type_condition(incomparable_type)?))
}

/// A strict comparison of a member of the response's JSON with `null` or `undefined`. The test can
/// tell the two apart only by whether the member exists.
struct NullComparison<'v> {
    member: &'v JsValue,
    /// The condition that the member exists.
    exists: String,
    expects_undefined: bool,
}

impl<'v> NullComparison<'v> {
    /// Recognizes such a comparison, with its operands in either order.
    fn of(left: &'v JsValue, right: &'v JsValue) -> Option<Self> {
        let (member, expected) =
            if right.is_null_or_undefined() { (left, right) } else { (right, left) };
        if !expected.is_null_or_undefined() {
            return None;
        }

        let exists = member.json_parent()?.has_child;
        Some(Self { member, exists, expects_undefined: *expected == JsValue::Undefined })
    }

    /// Returns the condition that the operands are equal.
    fn condition(&self) -> Option<String> {
        if self.expects_undefined {
            Some(negated(&self.exists))
        } else {
            Some(format!("({} && {} == null)", self.exists, self.member.expression()?))
        }
    }
}
