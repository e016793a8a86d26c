//! Reads the plans and results that earlier releases have stored.
//!
//! [`plan`], [`result_from_json`], and [`result_from_blob`] return today's types for data of any
//! release, so that other crates need not know old formats. Format 1 is read as untyped JSON,
//! reshaped, and then deserialized; the modules whose names end in `_1` do that.
//!
//! Data of an earlier format is converted while it is read. The stored bytes stay as they are,
//! because ledgers name them by their hashes. `docs/internals/formats.md` lists the formats, and
//! `crates/cli/tests/golden` has data of each.

mod client_verdicts;
mod plan_1;
mod private_values;
mod result_1;
#[cfg(test)]
#[path = "../../results/src/sample.rs"]
mod sample;
mod stats_1;
mod untyped;

use hyperscale_model::NewerFormat;
use hyperscale_plan::{PLAN_BYTES_MAX, Plan};
use hyperscale_results::{JobResult, RESULT_FORMAT};
use hyperscale_wire::{DecodeError, decode_value};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use crate::client_verdicts::{restore_client_part, verdict_in_note};
pub use crate::private_values::{hide_in_summary, source_with_blanks};
use crate::untyped::Untyped;

/// Untyped JSON takes many times its size in memory. A plan of format 1 has up to 1 MiB, and
/// indentation can make it eight times as long.
const UNTYPED_BYTES_MAX: usize = PLAN_BYTES_MAX;

/// The fields that every later format keeps.
#[derive(Deserialize)]
struct Stamp {
    format: u32,
    written_by: Option<String>,
}

/// The reason that a plan or a result cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// A later release wrote it.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// It is not JSON, or does not have the shape of its format.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// It is not MessagePack, or does not have the shape of its format.
    #[error(transparent)]
    Packed(#[from] DecodeError),
    /// A plan of format 1 is far beyond the limit.
    #[error("the plan has more than {PLAN_BYTES_MAX} bytes")]
    TooLarge,
    /// Data of format 1 lacks a field, or has one of another type.
    #[error("invalid `{0}` in data of format 1")]
    Field(&'static str),
}

/// Reads a plan, and converts one of an earlier format. The caller validates it, and its format.
///
/// # Errors
///
/// If it does not have the shape of a known format.
pub fn plan(json: &str) -> Result<Plan, ReadError> {
    let Stamp { format, .. } = serde_json::from_slice(json.as_bytes())?;
    if format == 1 {
        if json.len() > UNTYPED_BYTES_MAX {
            return Err(ReadError::TooLarge);
        }
        return plan_1::read(serde_json::from_slice(json.as_bytes())?);
    }

    // If a plan of a later format cannot be read, its format is the more helpful error.
    serde_json::from_slice(json.as_bytes()).or_else(|error| {
        Plan::FORMAT.check(format, None)?;
        Err(error.into())
    })
}

/// Reads a result of any format from JSON, as histories and the API have it.
///
/// # Errors
///
/// If it is malformed, or of a later release.
pub fn result_from_json(json: &[u8]) -> Result<JobResult, ReadError> {
    let current = serde_json::from_slice(json).map_err(ReadError::from);
    migrate_result(current, || Ok(serde_json::from_slice(json)?))
}

/// Reads a result of any format from MessagePack, as gates store and exchange it.
///
/// # Errors
///
/// If it is malformed, or of a later release.
pub fn result_from_blob(blob: &[u8]) -> Result<JobResult, ReadError> {
    let current = decode_value(blob).map_err(ReadError::from);
    migrate_result(current, || Ok(decode_value::<Untyped>(blob)?.0))
}

/// Returns `current`, the attempt to read today's format, unless the data has another format.
/// Most results have the current format, so the slower untyped reading comes second.
fn migrate_result(
    current: Result<JobResult, ReadError>,
    untyped: impl FnOnce() -> Result<Value, ReadError>,
) -> Result<JobResult, ReadError> {
    let current = match current {
        Ok(mut result) if result.plan.format != 1 => {
            RESULT_FORMAT.check(result.format, result.written_by.as_deref())?;
            result.locate_ramp_limit();
            restore_client_part(&mut result.summary);
            private_values::hide_in_result(&mut result);
            return Ok(result);
        }
        other => other,
    };

    let json = untyped()?;
    if let Ok(Stamp { format, written_by }) = Stamp::deserialize(&json) {
        RESULT_FORMAT.check(format, written_by.as_deref())?;
    }

    // Results of format 1 have no version of their own.
    if json.pointer("/plan/format").and_then(Value::as_u64) == Some(1) {
        let mut result = result_1::read(json)?;
        private_values::hide_in_result(&mut result);
        return Ok(result);
    }
    current
}

/// Converts untyped JSON to `T` by way of its bytes.
///
/// Serde compiles a type's reader once for each kind of input, and plans and results have hundreds
/// of types. So all of their JSON goes through `from_slice`, never `from_value` or `from_str`.
fn typed<T: DeserializeOwned>(json: &Value) -> serde_json::Result<T> {
    serde_json::from_slice(&serde_json::to_vec(json)?)
}

/// Removes a field of an object.
fn take(object: &mut Value, name: &'static str) -> Result<Value, ReadError> {
    take_optional(object, name).ok_or(ReadError::Field(name))
}

fn take_optional(object: &mut Value, name: &str) -> Option<Value> {
    object.as_object_mut()?.shift_remove(name)
}

/// The items of a field that is a list; none if the field is missing.
fn items<'a>(object: &'a mut Value, name: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten()
}

/// Adds a field to an object.
fn put(object: &mut Value, name: &'static str, value: Value) -> Result<(), ReadError> {
    object.as_object_mut().ok_or(ReadError::Field(name))?.insert(name.to_owned(), value);
    Ok(())
}
