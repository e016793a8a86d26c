//! How runs end, and what people say of them.

use hyperscale_model::{ClientId, JobId, Verdict, WallTime};
use serde::{Deserialize, Serialize};

use crate::EventRecord;

use crate::Summary;

/// How a run ended, in one word.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunOutcome {
    /// All thresholds passed.
    Passed,
    /// A threshold or the run itself failed.
    Failed,
    /// It completed, and has no thresholds.
    Finished,
    /// Somebody stopped it.
    Stopped,
    /// No threshold failed, but the test did not take place as written.
    Inconclusive,
}

impl RunOutcome {
    /// All of them.
    pub const ALL: [Self; 5] =
        [Self::Passed, Self::Failed, Self::Finished, Self::Stopped, Self::Inconclusive];

    /// That of a summary.
    #[must_use]
    pub fn of(summary: &Summary) -> Self {
        match (summary.status.as_str(), summary.verdict) {
            ("completed", Verdict::Passed) => Self::Passed,
            ("completed", Verdict::NotJudged) => Self::Finished,
            ("completed", Verdict::Inconclusive) => Self::Inconclusive,
            ("cancelled", _) => Self::Stopped,
            _ => Self::Failed,
        }
    }

    /// Its name.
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

    /// The one with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|outcome| outcome.as_str() == name)
    }
}

/// What somebody says of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The run.
    pub job: JobId,
    /// Who says it.
    pub by: ClientId,
    /// When.
    pub at: WallTime,
    /// What.
    pub what: Remark,
}

/// What can be said of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Remark {
    /// Others of its test are compared with it.
    Baseline {
        /// Name of the test.
        name: String,
    },
    /// Something worth knowing.
    Note {
        /// Time of the job that it is about.
        at_ms: u64,
        /// What, in words.
        text: String,
    },
}

/// Notes as events. Those that came while the job ran are events already.
pub fn notes_as_events<'a>(
    notes: &'a [Mark],
    events: &'a [EventRecord],
) -> impl Iterator<Item = EventRecord> + 'a {
    let last = events.last().map_or(0, |event| event.id);
    notes.iter().zip(last + 1..).filter_map(|(note, id)| {
        let Remark::Note { at_ms, text } = &note.what else { return None };
        let (at_ms, text) = (*at_ms, format!("{text} ({})", note.by));
        let is_known = events.iter().any(|event| event.at_ms == at_ms && event.text == text);
        (!is_known).then(|| EventRecord { id, at_ms, kind: "note".to_owned(), text })
    })
}
