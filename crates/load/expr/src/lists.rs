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
    for (at, item) in elements("join", list)?.iter().enumerate() {
        text.extend([if at > 0 { separator } else { "" }, &item.to_string()]);
        if text.len() > TEXT_BYTES_MAX {
            return Err(EvalError("the text is too long".to_owned()));
        }
    }
    Ok(Value::text(&text))
}

/// `review` gets each value of the field that is not the wanted one.
pub(crate) fn find(
    list: &Value,
    (field, wanted): (&str, &Value),
    review: impl Fn(&Value) -> Result<(), EvalError>,
) -> Result<Value, EvalError> {
    for item in elements("find", list)? {
        let Value::Map(fields) = item else { continue };
        match fields.get(field) {
            Some(value) if value.equals(wanted) => return Ok(item.clone()),
            other => other.map_or(Ok(()), &review)?,
        }
    }
    Ok(Value::Null)
}

pub(crate) fn slice(of: &Value, from: Value, to: Value) -> Result<Value, EvalError> {
    let (Value::Int(from), Value::Int(to)) = (from.plain(), to.plain()) else {
        return Err(EvalError("slice needs whole numbers".to_owned()));
    };
    let range = |length: usize| {
        let [from, to] = [from, to].map(|at| {
            let distance = usize::try_from(at.unsigned_abs()).unwrap_or(length).min(length);
            if at < 0 { length - distance } else { distance }
        });
        from.min(to)..to
    };
    Ok(match of {
        Value::List(items) => Value::List(items[range(items.len())].to_vec().into()),
        Value::Binary(bytes) => Value::bytes(&bytes.0[range(bytes.0.len())]),
        Value::Text(text) => {
            let range = range(text.chars().count());
            Value::text(&text.chars().take(range.end).skip(range.start).collect::<String>())
        }
        other => return Err(EvalError(format!("{} has no slices", other.kind()))),
    })
}
