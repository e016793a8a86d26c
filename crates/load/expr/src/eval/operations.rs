//! The operators, applied to values that are already evaluated.
//!
//! A [`Value::Written`] is a number that keeps its spelling, such as `1.50` or an ID of 20 digits.
//! Its `whole()` is the exact integer, if it is one, and `plain()` the nearest `Int` or `Float`.

use std::cmp::Ordering;
use std::sync::Arc;

use hyperscale_plan::expr::{BinaryOp, TEXT_BYTES_MAX, Value};

use super::failed;
use crate::{EvalError, dates, edit};

pub(super) fn negate(value: Value) -> Result<Value, EvalError> {
    match value {
        Value::Int(number) => number.checked_neg().map(Value::Int).ok_or_else(overflow),
        Value::Float(number) => Ok(Value::Float(-number)),
        // Only the sign changes, so that no digit is lost.
        Value::Written(number) => Ok(match (number.whole(), number.as_str()) {
            (Some(whole), _) => Value::number(&whole.saturating_neg().to_string()),
            (None, text) => match text.strip_prefix('-') {
                Some(positive) => Value::number(positive),
                None => Value::number(&format!("-{}", text.trim_start_matches('+'))),
            },
        }),
        other => failed(format!("`-` cannot be applied to {}", other.kind())),
    }
}

/// Evaluates `object.name`.
pub(super) fn member(object: Value, name: &str) -> Result<Value, EvalError> {
    match object {
        Value::Map(entries) => match entries.get(name) {
            Some(value) => Ok(value.clone()),
            None => failed(format!("there is no field `{name}`")),
        },
        other => {
            let kind = if other == Value::Null { "`null`" } else { other.kind() };
            let hint = if name == "length" { "; use `.size()`" } else { "" };
            failed(format!("{kind} has no `{name}`{hint}"))
        }
    }
}

/// Evaluates `container[index]`.
pub(super) fn element(container: &Value, index: &Value) -> Result<Value, EvalError> {
    let found = match (container, index) {
        (Value::List(items), Value::Int(at)) => {
            usize::try_from(*at).ok().and_then(|at| items.get(at))
        }
        (Value::Map(entries), Value::Text(key)) => entries.get(key),
        _ => {
            return failed(format!("{} cannot be indexed with {}", container.kind(), index.kind()));
        }
    };
    found.cloned().ok_or_else(|| EvalError(format!("there is no element `{index}`")))
}

/// Evaluates `left op right`. The caller handles `&&` and `||`, which can skip their right side.
pub(super) fn binary(op: BinaryOp, left: &Value, right: &Value) -> Result<Value, EvalError> {
    // Only two numbers or two strings have an order.
    let compare = |accepts: fn(Ordering) -> bool| match left.order(right) {
        Some(order) => Ok(Value::Bool(accepts(order))),
        None => failed(format!("{} cannot be compared with {}", left.kind(), right.kind())),
    };

    match op {
        // `equals` compares numbers by value, so `1 == 1.0`. A string never equals a number, except
        // for a code such as `007`, which equals the string of its digits.
        BinaryOp::Equal => Ok(Value::Bool(left.equals(right))),
        BinaryOp::NotEqual => Ok(Value::Bool(!left.equals(right))),
        BinaryOp::Less => compare(Ordering::is_lt),
        BinaryOp::LessEqual => compare(Ordering::is_le),
        BinaryOp::Greater => compare(Ordering::is_gt),
        BinaryOp::GreaterEqual => compare(Ordering::is_ge),
        BinaryOp::In => match right {
            Value::List(items) => Ok(Value::Bool(items.iter().any(|item| item.equals(left)))),
            Value::Map(entries) => match left {
                Value::Text(key) => Ok(Value::Bool(entries.contains_key(key))),
                _ => Ok(Value::Bool(false)),
            },
            _ => failed(format!("`in` needs a list or a map, not {}", right.kind())),
        },
        BinaryOp::And | BinaryOp::Or => {
            failed("`&&` and `||` must be evaluated with short-circuiting")
        }
        BinaryOp::Add
        | BinaryOp::Subtract
        | BinaryOp::Multiply
        | BinaryOp::Divide
        | BinaryOp::Remainder => arithmetic(op, left, right),
    }
}

/// Applies `+`, `-`, `*`, `/` or `%`. Two integers give an integer, even in a division.
fn arithmetic(op: BinaryOp, left: &Value, right: &Value) -> Result<Value, EvalError> {
    if matches!(left, Value::Written(_)) || matches!(right, Value::Written(_)) {
        return match wide_integer_arithmetic(op, left, right) {
            Some(exact) => Ok(exact),
            None => arithmetic(op, &left.clone().plain(), &right.clone().plain()),
        };
    }

    if let (Value::Int(left), Value::Int(right)) = (left, right) {
        return integer_arithmetic(op, *left, *right);
    }
    match (left.as_f64(), right.as_f64()) {
        (Some(left), Some(right)) => float_arithmetic(op, left, right),
        _ => combine_non_numbers(op, left, right),
    }
}

/// The exact sum, difference, or remainder of integers, also beyond the range of `i64`.
fn wide_integer_arithmetic(op: BinaryOp, left: &Value, right: &Value) -> Option<Value> {
    let whole = |value: &Value| match value {
        Value::Int(number) => Some(i128::from(*number)),
        Value::Written(number) => number.whole(),
        _ => None,
    };
    let left = whole(left)?;
    let right = whole(right)?;

    let result = match op {
        BinaryOp::Add => left.checked_add(right),
        BinaryOp::Subtract => left.checked_sub(right),
        BinaryOp::Remainder => left.checked_rem(right),
        _ => None,
    };
    Some(Value::number(&result?.to_string()))
}

fn integer_arithmetic(op: BinaryOp, left: i64, right: i64) -> Result<Value, EvalError> {
    let result = match op {
        BinaryOp::Add => left.checked_add(right),
        BinaryOp::Subtract => left.checked_sub(right),
        BinaryOp::Multiply => left.checked_mul(right),
        _ if right == 0 => return failed("division by zero"),
        BinaryOp::Divide => left.checked_div(right),
        _ => left.checked_rem(right),
    };
    result.map(Value::Int).ok_or_else(overflow)
}

fn float_arithmetic(op: BinaryOp, left: f64, right: f64) -> Result<Value, EvalError> {
    let result = match op {
        BinaryOp::Add => left + right,
        BinaryOp::Subtract => left - right,
        BinaryOp::Multiply => left * right,
        BinaryOp::Divide => left / right,
        _ => left % right,
    };
    if result.is_finite() { Ok(Value::Float(result)) } else { failed("the result is not a number") }
}

/// Concatenates strings, bytes or lists, merges maps or removes their keys, or shifts a date.
/// Results are limited in size, because a loop could double a value in each iteration.
fn combine_non_numbers(op: BinaryOp, left: &Value, right: &Value) -> Result<Value, EvalError> {
    match (op, left, right) {
        (BinaryOp::Add, Value::Text(left), Value::Text(right)) => {
            if left.len() + right.len() > TEXT_BYTES_MAX {
                return Err(EvalError::string_too_long());
            }
            Ok(Value::Text([&**left, &**right].concat().into()))
        }
        (BinaryOp::Add, Value::Binary(left), Value::Binary(right)) => {
            Value::bytes(&[&*left.0, &*right.0].concat())
                .bounded()
                .ok_or_else(EvalError::value_too_large)
        }
        (BinaryOp::Add, Value::List(left), Value::List(right)) => {
            Value::List(Arc::new(left.iter().chain(right.iter()).cloned().collect()))
                .bounded()
                .ok_or_else(EvalError::value_too_large)
        }

        // If both maps have a key, the right one wins. `-` takes one key or a list of keys.
        (BinaryOp::Add, Value::Map(_), Value::Map(_)) => edit::merge(left.clone(), right.clone()),
        // The type checker accepts this only if it does not know the type of an operand.
        (BinaryOp::Subtract, Value::Map(_), _) => edit::without(left.clone(), right),

        // At run time, a date is a string, and a duration is a floating-point number of seconds.
        // The result is a date in the same format. A string that is not a date is an error.
        (BinaryOp::Add, Value::Text(_), Value::Float(seconds)) => dates::time_add(left, *seconds),
        (BinaryOp::Subtract, Value::Text(_), Value::Float(seconds)) => {
            dates::time_add(left, -*seconds)
        }
        (_, Value::Text(date), _) if dates::is_date(date) => {
            failed("add a duration such as `7d` to a date, or convert it with `time_millis()`")
        }
        _ => {
            failed(format!("the operation is not defined for {} and {}", left.kind(), right.kind()))
        }
    }
}

fn overflow() -> EvalError {
    EvalError("the number is too large".to_owned())
}
