//! Functions that compare, round, or convert numbers.

use hyperscale_plan::expr::{Function, Value};

use crate::EvalError;

/// Just below 2^53, beyond which an `f64` cannot represent every integer.
const EXACT_FLOAT_LIMIT: f64 = 9e15;

pub(crate) fn min_or_max(
    function: Function,
    first: Value,
    second: Value,
) -> Result<Value, EvalError> {
    // Strings have an order too, but only numbers are accepted.
    let Some(order) = first.as_f64().and(first.order(&second)) else {
        let message = format!("expected two numbers, found {} and {}", first.kind(), second.kind());
        return Err(EvalError(message));
    };

    let wants_smaller = function == Function::Min;
    Ok(if order.is_le() == wants_smaller { first } else { second })
}

/// Rounds to a number of decimal places. With none, the result is an integer.
pub(crate) fn round(number: &Value, digits: Value) -> Result<Value, EvalError> {
    let (Some(number), Value::Int(digits @ 0..=15)) = (number.as_f64(), digits.plain()) else {
        return Err(EvalError("round needs a number, and from 0 to 15 decimals".to_owned()));
    };

    let factor = (0..digits).fold(1.0, |factor, _| factor * 10.0);
    let rounded = (number * factor).round() / factor;
    // A number that overflows here is too large to have a fraction.
    let rounded = if rounded.is_finite() { rounded } else { number };

    // Adding zero removes the sign of `-0`.
    let rounded = Value::Float(rounded + 0.0);
    if digits == 0 { to_int(&rounded) } else { Ok(rounded) }
}

/// Evaluates `int(value)`, which drops a fraction. Integers beyond `i64` keep all their digits.
#[expect(clippy::cast_possible_truncation, reason = "the range is checked")]
pub(crate) fn to_int(value: &Value) -> Result<Value, EvalError> {
    let number = match value {
        Value::Int(number) => Some(*number),
        Value::Float(number) if number.abs() < EXACT_FLOAT_LIMIT => Some(number.trunc() as i64),
        Value::Written(number) => match number.whole() {
            Some(whole) => return Ok(Value::number(&whole.to_string())),
            None => return to_int(&value.clone().plain()),
        },
        Value::Text(text) => match text.trim().parse::<i128>() {
            Ok(whole) => return Ok(Value::number(&whole.to_string())),
            Err(_) => None,
        },
        Value::Bool(value) => Some(i64::from(*value)),
        _ => None,
    };
    number.map(Value::Int).ok_or_else(|| EvalError(format!("`{value}` is not an integer")))
}

/// Evaluates `double(value)`.
pub(crate) fn to_double(value: &Value) -> Result<Value, EvalError> {
    let number = match value {
        Value::Text(text) => text.trim().parse::<f64>().ok().filter(|number| number.is_finite()),
        other => other.as_f64(),
    };
    number.map(Value::from).ok_or_else(|| EvalError(format!("`{value}` is not a number")))
}
