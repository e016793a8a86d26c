//! Outcomes of runs, and users' annotations on them.

use hyperscale_model::{ClientId, EventRecord, JobId, WallTime};
use serde::{Deserialize, Serialize};

use crate::client_verdict::ClientVerdict;
use crate::conclusion::Conclusion;
use crate::status::RunStatus;
use crate::summary::Summary;

/// A one-word outcome of a run, combining its status and verdict.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum RunOutcome {
    /// All thresholds passed.
    Passed,
    /// A threshold or the run itself failed.
    Failed,
    /// The run completed, and has no thresholds.
    Finished,
    /// A user stopped the run.
    Stopped,
    /// No threshold failed, but the test did not run as written.
    Inconclusive,
}

impl RunOutcome {
    /// Every outcome.
    pub const ALL: [Self; 5] =
        [Self::Passed, Self::Failed, Self::Finished, Self::Stopped, Self::Inconclusive];

    /// The outcome of a run. A user who has cancelled it looks for it as stopped, even if it has failed.
    #[must_use]
    pub fn of(summary: &Summary) -> Self {
        match summary.conclusion() {
            Conclusion::Passed => Self::Passed,
            Conclusion::Finished => Self::Finished,
            Conclusion::Inconclusive => Self::Inconclusive,
            _ if summary.status == RunStatus::Cancelled => Self::Stopped,
            _ => Self::Failed,
        }
    }

    /// The name, as it is serialized.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Finished => "finished",
            Self::Stopped => "stopped",
            Self::Inconclusive => "inconclusive",
        }
    }

    /// The inverse of [`Self::as_str`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|outcome| outcome.as_str() == name)
    }
}

/// A user's annotation on a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Mark")]
pub struct Annotation {
    /// ID of the annotated job.
    pub job: JobId,
    /// The client that added the annotation.
    pub by: ClientId,
    /// The time at which it was added.
    pub at: WallTime,
    /// Its content.
    pub what: AnnotationContent,
}

/// The content of an annotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Remark", rename_all = "snake_case")]
pub enum AnnotationContent {
    /// Makes the run the baseline for other runs of its test.
    Baseline {
        /// Name of the test.
        name: String,
    },
    /// A free-text note.
    Note {
        /// The job time that the note refers to.
        at_ms: u64,
        /// Text of the note.
        text: String,
    },
    /// A part of the run's verdict. It counts only if it is from the client that submitted the run.
    Verdict {
        /// The job time at which it is shown.
        at_ms: u64,
        /// The verdict.
        verdict: ClientVerdict,
    },
    /// Removes the run with its other annotations, and keeps any copy from bringing it back.
    Deletion,
}

/// Converts notes and verdicts to events, except those added while the job ran, which are events already.
pub fn notes_as_events<'a>(
    notes: &'a [Annotation],
    events: &'a [EventRecord],
) -> impl Iterator<Item = EventRecord> + 'a {
    let last_id = events.last().map_or(0, |event| event.id);
    notes.iter().zip(last_id + 1..).filter_map(|(note, id)| {
        let (at_ms, text) = match &note.what {
            AnnotationContent::Note { at_ms, text } => (*at_ms, text.clone()),
            AnnotationContent::Verdict { at_ms, verdict } => (*at_ms, verdict.event_text()),
            AnnotationContent::Baseline { .. } | AnnotationContent::Deletion => return None,
        };
        let text = format!("{text} ({})", note.by);

        let is_known = events.iter().any(|event| event.at_ms == at_ms && event.text == text);
        (!is_known).then(|| EventRecord::new(id, at_ms, "note", text))
    })
}
