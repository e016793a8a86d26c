//! The type rules of binary operators.
//!
//! [`Ty::Duration`] and [`Ty::Bytes`] (a size) are numbers with a unit. Units exist only at compile
//! time, so these rules are what keeps `latency < 500` from meaning 500 seconds.

use hyperscale_plan::expr::functions::Ty;
use hyperscale_plan::expr::{BinaryOp, Expr, Value};

use super::typed::require_type;
use crate::expr_error::ExprError;
use crate::operators::Operand;

/// Returns the type of `left op right`, or an error if the operator does not accept the operands.
/// Operations such as `now + 7d` and the sum of two maps need no rule here, because
/// `operators::as_call` has already turned them into function calls.
pub(super) fn binary_type(
    op: BinaryOp,
    left: Operand<'_>,
    right: Operand<'_>,
) -> Result<Ty, ExprError> {
    match op {
        BinaryOp::And | BinaryOp::Or => {
            // This also accepts `Ty::Any`, a value whose type is known only at run time.
            require_type(&left.ast.at, left.ty, Ty::Bool)?;
            require_type(&right.ast.at, right.ty, Ty::Bool)?;
        }
        BinaryOp::In => require_collection(right)?,
        BinaryOp::Equal
        | BinaryOp::NotEqual
        | BinaryOp::Less
        | BinaryOp::LessEqual
        | BinaryOp::Greater
        | BinaryOp::GreaterEqual => check_comparison(op, left, right)?,

        // Only arithmetic has a result other than a boolean.
        BinaryOp::Add
        | BinaryOp::Subtract
        | BinaryOp::Multiply
        | BinaryOp::Divide
        | BinaryOp::Remainder => {
            return arithmetic_type(op, left.ty, right.ty)
                .ok_or_else(|| arithmetic_error(op, left, right));
        }
    }
    Ok(Ty::Bool)
}

fn require_collection(operand: Operand<'_>) -> Result<(), ExprError> {
    if matches!(operand.ty, Ty::Any | Ty::List | Ty::Map) {
        return Ok(());
    }
    let message =
        format!("`in` requires a list, a map or a range, found {}", operand.ty.description());
    Err(ExprError::new(operand.ast.at.clone(), message)
        .note("write `status in [200, 204]` or `status in 200..299`"))
}

fn check_comparison(op: BinaryOp, left: Operand<'_>, right: Operand<'_>) -> Result<(), ExprError> {
    require_unit(right, left.ty)?;
    require_unit(left, right.ty)?;

    if matches!(op, BinaryOp::Equal | BinaryOp::NotEqual) {
        if can_equal_other_type(left, right.ty) || can_equal_other_type(right, left.ty) {
            return Ok(());
        }
    } else {
        require_ordered(left)?;
        require_ordered(right)?;
    }

    if is_comparable(left, right.ty) || is_comparable(right, left.ty) {
        return Ok(());
    }
    Err(type_mismatch(left, "cannot be compared with", right))
}

/// Rejects a bare number that is compared with a duration or a size. Zero needs no unit.
fn require_unit(operand: Operand<'_>, other: Ty) -> Result<(), ExprError> {
    let is_bare_number = matches!(operand.ty, Ty::Int | Ty::Float) && !is_zero(operand);
    if !is_bare_number || !has_unit(other) {
        return Ok(());
    }

    let message = format!("the number needs a unit: it is compared with {}", other.description());
    let examples = if other == Ty::Duration { "`500ms` or `2s`" } else { "`512B` or `1KiB`" };
    Err(ExprError::new(operand.ast.at.clone(), message).note(format!("write {examples}")))
}

fn require_ordered(operand: Operand<'_>) -> Result<(), ExprError> {
    if matches!(operand.ty, Ty::Null | Ty::Bool | Ty::Binary | Ty::List | Ty::Map) {
        let message = format!("{} cannot be ordered", operand.ty.description());
        return Err(ExprError::new(operand.ast.at.clone(), message));
    }
    Ok(())
}

/// Any value can be tested for `null`, and a code such as `007` equals the string of its digits.
fn can_equal_other_type(operand: Operand<'_>, other: Ty) -> bool {
    let is_code = matches!(operand.expr, Expr::Literal(Value::Written(number)) if number.is_code());
    operand.ty == Ty::Null || (is_code && other == Ty::Text)
}

fn is_comparable(operand: Operand<'_>, other: Ty) -> bool {
    operand.ty == Ty::Any
        || operand.ty == other
        || (operand.ty.is_number() && other.is_number())
        || (is_zero(operand) && has_unit(other))
}

/// Returns the type of a calculation, or `None` if it is not defined for these types.
fn arithmetic_type(op: BinaryOp, left: Ty, right: Ty) -> Option<Ty> {
    use BinaryOp::{Add, Divide, Multiply, Remainder, Subtract};

    Some(match (left, op, right) {
        (Ty::Any, _, _) | (_, _, Ty::Any) => Ty::Any,
        (Ty::Int, _, Ty::Int) => Ty::Int,
        (Ty::Int | Ty::Float, _, Ty::Int | Ty::Float) => Ty::Float,
        (Ty::Text | Ty::List | Ty::Binary, Add, _) if left == right => left,
        (Ty::Duration | Ty::Bytes, Add | Subtract, _) if left == right => left,
        (Ty::Duration | Ty::Bytes, Divide, _) if left == right => Ty::Float,
        (Ty::Duration | Ty::Bytes, Multiply | Divide | Remainder, Ty::Int | Ty::Float) => left,
        (Ty::Int | Ty::Float, Multiply, Ty::Duration | Ty::Bytes) => right,
        _ => return None,
    })
}

fn arithmetic_error(op: BinaryOp, left: Operand<'_>, right: Operand<'_>) -> ExprError {
    let verb = if op == BinaryOp::Add { "cannot be added to" } else { "cannot be combined with" };
    let error = type_mismatch(left, verb, right);

    match (left.ty, op, right.ty) {
        (Ty::Int, BinaryOp::Add | BinaryOp::Subtract, Ty::Duration) => error.note(
            "for a timestamp, write `time_millis(x) + 1h`, or `(now + 1h) / 1000` for seconds",
        ),
        (Ty::Text, BinaryOp::Add, _) | (_, BinaryOp::Add, Ty::Text) => {
            error.note("convert values to strings with `string(x)`")
        }
        _ => error,
    }
}

fn type_mismatch(left: Operand<'_>, verb: &str, right: Operand<'_>) -> ExprError {
    let message = format!("{} {verb} {}", left.ty.description(), right.ty.description());
    ExprError::new(left.ast.at.start..right.ast.at.end, message)
}

const fn has_unit(ty: Ty) -> bool {
    matches!(ty, Ty::Duration | Ty::Bytes)
}

const fn is_zero(operand: Operand<'_>) -> bool {
    matches!(operand.expr, Expr::Literal(Value::Int(0)))
}
