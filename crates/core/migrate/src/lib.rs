//! Reads the data that earlier releases have stored, so that no other crate knows an old form.
//!
//! Each public function returns today's type for data of any release. The stored bytes stay as
//! they are, because ledgers name them by their hashes, and voters must agree on them.
//!
//! - Plans, results, and summaries of format 2 are read with today's types, and then completed.
//! - Those of format 1 are reshaped as untyped JSON first, by the modules whose names end in `_1`.
//! - The records of a gate are reshaped as untyped MessagePack, because their types are its own.
//!
//! A field that a later release has added needs no code here, if its default means "not recorded".
//! The tables of a history and the files of a data directory are rewritten by their owners.
//! `docs/internals/formats.md` lists the formats, and `crates/cli/tests/golden` has data of each.

mod checkpoints;
mod client_verdicts;
mod gaps;
mod gate_ledger;
mod packed;
mod plan_1;
mod plan_2;
mod private_values;
mod result_1;
#[cfg(test)]
#[path = "../../results/src/sample.rs"]
mod sample;
mod stats_1;
mod summaries;
mod untyped;

use hyperscale_model::NewerFormat;
use hyperscale_plan::{PLAN_BYTES_MAX, Plan};
use hyperscale_results::{JobResult, RESULT_FORMAT, Summary};
use hyperscale_wire::{DecodeError, decode_value};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

pub use crate::client_verdicts::verdict_in_note;
pub use crate::gate_ledger::GATE_ENTRY_FORMAT;
pub use crate::private_values::source_with_blanks;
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

/// The reason that stored data cannot be read.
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
    /// Data of an earlier release lacks a field, or has one of another type.
    #[error("invalid `{0}` in the data of an earlier release")]
    Field(&'static str),
    /// A record cannot be converted between its typed and its untyped form.
    #[error("cannot convert the data of an earlier release")]
    Conversion(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Reads a plan of any format. A converted plan describes its test, but no worker runs it.
///
/// # Errors
///
/// If it is malformed, or of a later release.
pub fn plan(json: &[u8]) -> Result<Plan, ReadError> {
    let Stamp { format, .. } = serde_json::from_slice(json)?;
    Plan::FORMAT.check(format, None)?;

    let mut plan = match format {
        1 if json.len() > UNTYPED_BYTES_MAX => return Err(ReadError::TooLarge),
        1 => plan_1::read(serde_json::from_slice(json)?)?,
        _ => serde_json::from_slice(json)?,
    };
    plan_2::convert(&mut plan)?;
    Ok(plan)
}

/// Reads an entry of the gates' ledger.
///
/// # Errors
///
/// If it is malformed, or of a later release.
pub fn gate_entry<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ReadError> {
    packed::read(bytes, gate_ledger::convert_entry)
}

/// Reads a snapshot of the gates' ledger.
///
/// # Errors
///
/// If it is malformed, or of a later release.
pub fn gate_snapshot<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ReadError> {
    packed::read(bytes, gate_ledger::convert_snapshot)
}

/// Reads the checkpoint of a running job.
///
/// # Errors
///
/// If it is malformed, or of a later release.
pub fn checkpoint<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ReadError> {
    packed::read(bytes, checkpoints::convert_checkpoint)
}

/// Reads a list of changes to a checkpoint.
///
/// # Errors
///
/// If it is malformed, or of a later release.
pub fn checkpoint_changes<T: DeserializeOwned>(bytes: &[u8]) -> Result<Vec<T>, ReadError> {
    packed::read(bytes, checkpoints::convert_changes)
}

/// Reads a summary that `--out json` has written.
///
/// # Errors
///
/// If it is malformed.
pub fn summary_from_json(json: &[u8]) -> serde_json::Result<Summary> {
    let mut summary = serde_json::from_slice(json)?;
    summaries::complete(&mut summary);
    private_values::hide_in_summary(&mut summary);
    Ok(summary)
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
        Ok(result) if result.plan.format != 1 => {
            RESULT_FORMAT.check(result.format, result.written_by.as_deref())?;
            return complete_result(result);
        }
        other => other,
    };

    let json = untyped()?;
    if let Ok(Stamp { format, written_by }) = Stamp::deserialize(&json) {
        RESULT_FORMAT.check(format, written_by.as_deref())?;
    }

    // Results of format 1 have no version of their own.
    if json.pointer("/plan/format").and_then(Value::as_u64) == Some(1) {
        return complete_result(result_1::read(json)?);
    }
    current
}

/// Gives a result all that this release would have stored, and no more.
fn complete_result(mut result: JobResult) -> Result<JobResult, ReadError> {
    if result.plan.format == 2 {
        plan_2::convert(&mut result.plan)?;
        summaries::complete(&mut result.summary);
        result.locate_ramp_limit();
    }

    // The plan of a job that an upgrade has interrupted is converted, but has its values.
    private_values::hide_in_result(&mut result);
    Ok(result)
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
