//! JSON as values of expressions, and paths into it.

mod cost;
mod path;
mod ranks;
mod search;
mod syntax;
#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use hyperscale_document::json::{Json, JsonError, JsonErrorKind, JsonIndex};
use hyperscale_plan::expr::{Members, Value};

pub use path::JsonPath;
pub(crate) use path::{describe_dead_end, list_of, value_of};

/// Parses a JSON text into a value.
///
/// # Errors
///
/// If the text is not JSON.
pub fn parse_json(text: &str) -> Result<Value, JsonError> {
    Ok(json_value(JsonIndex::of(text)?.root(text)))
}

/// Converts JSON to a value of expressions.
fn json_value(json: Json<'_>) -> Value {
    let mut unlimited = usize::MAX;
    value_within(json, &mut unlimited).unwrap_or_default()
}

/// Like [`json_value`]; `None` if it has more than `values_left` values, counting nested ones.
fn value_within(json: Json<'_>, values_left: &mut usize) -> Option<Value> {
    *values_left = values_left.checked_sub(1)?;
    Some(match json.text().as_bytes().first()? {
        b'[' => {
            let items = json.children().map(|(_, item)| value_within(item, values_left));
            Value::List(Arc::new(items.collect::<Option<_>>()?))
        }
        b'{' => {
            let mut members = Members::default();
            for (key, value) in json.children() {
                members.insert(key.text().into_owned(), value_within(value, values_left)?);
            }
            Value::Map(Arc::new(members))
        }
        b'"' => Value::text(&json.string()?),
        b't' => Value::Bool(true),
        b'f' => Value::Bool(false),
        b'n' => Value::Null,
        _ => Value::number(json.text()),
    })
}
