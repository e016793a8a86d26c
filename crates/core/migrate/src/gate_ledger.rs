//! Entries and snapshots of the gates' ledger, as releases before 0.4.0 stored them.

use hyperscale_model::Verdict;
use hyperscale_results::Annotation;
use rmpv::Value;

use crate::packed::{Parts as _, typed, untyped};
use crate::{ReadError, client_verdicts, gaps};

/// The version that an entry of the gates' ledger has in its field `format`.
pub const GATE_ENTRY_FORMAT: u32 = 2;

/// Converts an entry without a `format`, which has version 1.
pub(crate) fn convert_entry(proposed: &mut Value) -> Result<(), ReadError> {
    if proposed.field("format").is_some() {
        return Ok(());
    }
    proposed.put("format", GATE_ENTRY_FORMAT.into());

    let entry = proposed.required("entry")?;
    // Both the end of a part and its move to another datacenter have this field.
    for content in entry.members() {
        content.field("end").map(gaps::convert).transpose()?;
    }
    if let Some(ended) = entry.field("JobEnded")
        && ended.take("is_inconclusive") == Some(true.into())
    {
        ended.put("verdict", untyped(&Verdict::Inconclusive)?);
    }
    entry.field("Marked").map(convert_annotation).transpose()?;
    Ok(())
}

/// Converts a snapshot without `annotations`.
pub(crate) fn convert_snapshot(state: &mut Value) -> Result<(), ReadError> {
    if state.field("annotations").is_some() {
        return Ok(());
    }

    let mut annotations = state.take("marks").unwrap_or(Value::Array(Vec::new()));
    annotations.members().into_iter().try_for_each(convert_annotation)?;
    state.put("annotations", annotations);

    // Each part is a pair of its datacenter and its end.
    let parts = state.members_of("jobs").into_iter().flat_map(|job| job.members_of("parts"));
    parts.flat_map(Value::members).try_for_each(gaps::convert)
}

fn convert_annotation(stored: &mut Value) -> Result<(), ReadError> {
    let mut annotation: Annotation = typed(stored)?;
    if let Some(verdict) = client_verdicts::verdict_in_note(&annotation.what) {
        annotation.what = verdict;
        *stored = untyped(&annotation)?;
    }
    Ok(())
}
