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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use hyperscale_model::{JobId, WallTime};
    use hyperscale_results::{AnnotationContent, ClientVerdict};

    use super::*;
    use crate::packed::record;

    fn annotation(what: AnnotationContent) -> Value {
        let job = JobId::from_parts(1, 1);
        untyped(&Annotation { job, by: "ann".into(), at: WallTime(1), what }).unwrap()
    }

    fn note_and_verdict() -> [Value; 2] {
        let verdict = ClientVerdict::worse("main.json", "it is slower");
        let note = AnnotationContent::Note { at_ms: 7, text: verdict.event_text() };
        [note, AnnotationContent::Verdict { at_ms: 7, verdict }].map(annotation)
    }

    fn entry(variant: &str, content: Value) -> Value {
        record([("entry", record([(variant, content)]))])
    }

    #[test]
    fn only_a_note_in_an_entry_without_a_format_becomes_a_verdict() {
        let [note, verdict] = note_and_verdict();
        let mut old = entry("Marked", note.clone());
        let mut new = old.clone();
        new.put("format", GATE_ENTRY_FORMAT.into());

        convert_entry(&mut old).unwrap();
        convert_entry(&mut new).unwrap();

        assert_eq!(old["entry"]["Marked"], verdict);
        assert_eq!(new["entry"]["Marked"], note);
    }

    #[test]
    fn the_flag_for_an_inconclusive_job_replaces_its_verdict() {
        for (flag, expected) in [(true, Verdict::Inconclusive), (false, Verdict::Passed)] {
            let verdict = untyped(&Verdict::Passed).unwrap();
            let ended = record([("verdict", verdict), ("is_inconclusive", flag.into())]);
            let mut stored = entry("JobEnded", ended);

            convert_entry(&mut stored).unwrap();

            assert_eq!(
                typed::<Verdict>(&stored["entry"]["JobEnded"]["verdict"]).unwrap(),
                expected
            );
        }
    }

    #[test]
    fn a_snapshot_gets_its_verdicts_and_the_histories_of_its_parts() {
        let [note, verdict] = note_and_verdict();
        let end = record([("gaps", Value::Array(Vec::new()))]);
        let parts = [Value::Nil, end].map(|end| Value::Array(vec![record([]), end]));
        let job = record([("parts", parts.to_vec().into())]);
        let mut state = record([("jobs", record([("a", job)])), ("marks", vec![note].into())]);

        convert_snapshot(&mut state).unwrap();

        let end: BTreeMap<String, Vec<u8>> = typed(&state["jobs"]["a"]["parts"][1][1]).unwrap();
        assert_eq!(Vec::from_iter(end.keys()), ["interrupted"]);
        assert_eq!(state["annotations"], vec![verdict].into());
    }
}
