//! Functions on lists, and on text and bytes as sequences.

use hyperscale_plan::expr::TEXT_BYTES_MAX;

use crate::{EvalError, Value};

fn elements<'v>(function: &str, list: &'v Value) -> Result<&'v [Value], EvalError> {
    match list {
        Value::List(items) => Ok(items),
        other => Err(EvalError(format!("{function} needs a list, found {}", other.kind()))),
    }
}

pub(crate) fn join(list: &Value, separator: &str) -> Result<Value, EvalError> {
    let mut text = String::new();
    for (index, item) in elements("join", list)?.iter().enumerate() {
        text.extend([if index > 0 { separator } else { "" }, &item.to_string()]);
        if text.len() > TEXT_BYTES_MAX {
            return Err(EvalError::string_too_long());
        }
    }
    Ok(Value::text(&text))
}

/// Returns the first map in a list whose `field` equals `wanted`, or `null`. `on_mismatch` receives
/// the values of the field before it, and can end the search with an error.
pub(crate) fn find(
    list: &Value,
    field: &str,
    wanted: &Value,
    on_mismatch: impl Fn(&Value) -> Result<(), EvalError>,
) -> Result<Value, EvalError> {
    for item in elements("find", list)? {
        let Value::Map(fields) = item else { continue };
        match fields.get(field) {
            Some(value) if value.equals(wanted) => return Ok(item.clone()),
            Some(value) => on_mismatch(value)?,
            None => {}
        }
    }
    Ok(Value::Null)
}

/// Returns the elements from `from` up to, but not including, `to`. A negative index counts from
/// the end, and an index that is out of range is clamped.
pub(crate) fn slice(sequence: &Value, from: Value, to: Value) -> Result<Value, EvalError> {
    let (Value::Int(from), Value::Int(to)) = (from.plain(), to.plain()) else {
        return Err(EvalError("slice needs integers".to_owned()));
    };

    let range = |length: usize| {
        let [from, to] = [from, to].map(|index| {
            let distance = usize::try_from(index.unsigned_abs()).unwrap_or(length).min(length);
            if index < 0 { length - distance } else { distance }
        });
        from.min(to)..to
    };

    Ok(match sequence {
        Value::List(items) => Value::List(items[range(items.len())].to_vec().into()),
        Value::Binary(bytes) => Value::bytes(&bytes.0[range(bytes.0.len())]),
        Value::Text(text) => {
            let range = range(text.chars().count());
            Value::text(&text.chars().take(range.end).skip(range.start).collect::<String>())
        }
        other => return Err(EvalError(format!("{} cannot be sliced", other.kind()))),
    })
}
