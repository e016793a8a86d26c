//! The effect of a comparison with a baseline on the verdict of a run.
//!
//! A client compares a run after its gate has stored it. It tells the gate in a note, which all gates
//! and backups get.

use hyperscale_model::Verdict;

use crate::annotations::{Mark, Remark};
use crate::live::ThresholdView;
use crate::result::JobResult;
use crate::summary::Summary;

const WORSE_THAN: &str = "worse than ";
/// The beginnings of notes.
const WORSE: &str = "failed by its baseline: ";
const INCONCLUSIVE: &str = "inconclusive by its baseline: ";

/// A verdict that a comparison gives, with its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BaselineVerdict {
    /// Something got worse.
    Worse(String),
    /// The run could not be compared.
    Inconclusive(String),
}

impl BaselineVerdict {
    /// The verdict that a run is worse than a baseline with this name.
    #[must_use]
    pub fn worse(baseline: &str, reason: &str) -> Self {
        Self::Worse(format!("{WORSE_THAN}{baseline}: {reason}"))
    }

    /// Lowers the verdict of a summary. Returns whether that has changed it.
    pub fn apply(&self, summary: &mut Summary) -> bool {
        match self {
            Self::Worse(reason) if summary.thresholds.iter().any(|it| it.expression == *reason) => {
                return false;
            }
            Self::Worse(reason) => {
                summary.thresholds.push(ThresholdView::of_load(reason.clone()));
                summary.verdict = Verdict::Broken;
            }
            Self::Inconclusive(_)
                if matches!(summary.verdict, Verdict::Broken | Verdict::Inconclusive) =>
            {
                return false;
            }
            Self::Inconclusive(reason) => {
                summary.verdict = Verdict::Inconclusive;
                summary.inconclusive = Some(reason.clone());
                summary.not_compared = Some(reason.clone());
            }
        }
        true
    }

    /// The text of its note.
    #[must_use]
    pub fn note(&self) -> String {
        match self {
            Self::Worse(reason) => format!("{WORSE}{reason}"),
            Self::Inconclusive(reason) => format!("{INCONCLUSIVE}{reason}"),
        }
    }

    /// The verdict in the text of a note, if it has one.
    #[must_use]
    pub fn of_note(text: &str) -> Option<Self> {
        let worse = text.strip_prefix(WORSE).map(|it| Self::Worse(it.to_owned()));
        worse
            .or_else(|| text.strip_prefix(INCONCLUSIVE).map(|it| Self::Inconclusive(it.to_owned())))
    }

    /// The verdicts that the client of a run has noted. Those of others are only notes.
    pub fn noted<'a>(result: &'a JobResult, notes: &'a [Mark]) -> impl Iterator<Item = Self> + 'a {
        let own = notes.iter().filter(|note| result.client.as_ref() == Some(&note.by));
        own.filter_map(|note| match &note.what {
            Remark::Note { text, .. } => Self::of_note(text),
            Remark::Baseline { .. } => None,
        })
    }
}

impl Summary {
    /// Takes back the verdict of an earlier comparison, so that another one can give its own.
    pub fn forget_comparison(&mut self) {
        let before = self.thresholds.len();
        self.thresholds.retain(|it| !(it.is_about_load && it.expression.starts_with(WORSE_THAN)));
        let was_open = self.not_compared.take().is_some_and(|it| self.inconclusive == Some(it));
        if was_open {
            self.inconclusive = None;
        }
        let has_failed = self.thresholds.iter().any(ThresholdView::has_failed);
        if was_open || (self.thresholds.len() < before && !has_failed) {
            self.verdict = match self.inconclusive {
                Some(_) => Verdict::Inconclusive,
                None if self.thresholds.is_empty() => Verdict::NotJudged,
                None => Verdict::Passed,
            };
        }
        self.comparison = None;
    }
}
