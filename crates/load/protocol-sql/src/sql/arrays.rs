//! Converts a JSON list to a PostgreSQL array literal.

use serde_json::value::RawValue;

use crate::sql::query::{Param, SqlError};

/// PostgreSQL's limit. A list that is nested more deeply becomes an element, as JSON.
const DIMENSIONS_MAX: usize = 6;

/// Whether a common built-in type is an array. For other type IDs, the server must be asked.
pub(super) const fn is_array(type_id: u32) -> Option<bool> {
    match type_id {
        // `text`, `json`, `varchar`, and `jsonb`.
        25 | 114 | 1_043 | 3_802 => Some(false),
        // Arrays of JSON, of the basic scalar types, of dates, of `numeric`, and of `uuid`.
        199 | 1_000..=1_028 | 1_115 | 1_182 | 1_185 | 1_231 | 2_951 | 3_807 => Some(true),
        _ => None,
    }
}

/// Converts the lists at those positions for which `is_array` is true, and copies the other values.
pub(super) fn convert_params(params: &[Param], is_array: &[bool]) -> Result<Vec<Param>, SqlError> {
    let converted = params.iter().enumerate().map(|(index, param)| match param {
        Param::List(json) if is_array.get(index) == Some(&true) => {
            literal(json).map(Param::Text).map_err(|error| SqlError::client_side(error.to_string()))
        }
        _ => Ok(param.clone()),
    });
    converted.collect()
}

/// Converts `[1, "a"]` to `{1,"a"}`. Numbers keep their digits, and objects become quoted JSON.
fn literal(json: &str) -> serde_json::Result<String> {
    let mut out = String::new();
    write(json, DIMENSIONS_MAX, &mut out).map(|()| out)
}

fn write(json: &str, dimensions: usize, out: &mut String) -> serde_json::Result<()> {
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', r"\\").replace('"', "\\\""));
    match json.as_bytes().first() {
        Some(b'[') if dimensions > 0 => {
            out.push('{');
            for (index, element) in serde_json::from_str::<Vec<&RawValue>>(json)?.iter().enumerate()
            {
                out.push_str(if index > 0 { "," } else { "" });
                write(element.get(), dimensions - 1, out)?;
            }
            out.push('}');
        }
        Some(b'"') => out.push_str(&quoted(&serde_json::from_str::<String>(json)?)),
        Some(b'[' | b'{') => out.push_str(&quoted(json)),
        // Numbers, booleans, and `null` are spelled in the same way in both formats.
        _ => out.push_str(json),
    }
    Ok(())
}
