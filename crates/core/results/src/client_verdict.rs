//! The effect of a baseline, of a locustfile's master, or of a script on the verdict of a run.
//!
//! A client learns these after its gate has stored the run. It tells the gate in a note, which all
//! gates and backups get. A test with a verdict of its own is inconclusive until that note arrives.

use hyperscale_model::Verdict;
use hyperscale_plan::OwnVerdict;

use crate::annotations::{Annotation, AnnotationContent};
use crate::format::{count, pluralize};
use crate::result::JobResult;
use crate::summary::Summary;
use crate::threshold::ThresholdView;
use crate::totals::Totals;

// The prefixes of reasons, by which a summary recognizes the pseudo-thresholds that were added
// here.
const WORSE_THAN: &str = "worse than ";
const EXIT_CODE: &str = "the locustfile ended with exit code ";
const MARKED_FAILED: &str = "the script marked the test as failed";

pub(crate) const MASTER_LOST: &str = "the locustfile's master was lost";

// The reasons why a gate withholds a pass. Stored results are recognized by the first one.
const AWAITED: &str =
    "the locustfile sets its own exit code, but the command that submitted it has not reported one";
const UNAVAILABLE: &str =
    "the locustfile sets its own exit code, which needs a master; submit it with --watch";

// The prefixes of notes. Stored notes are parsed by them, so they must not change.
const WORSE: &str = "failed by its baseline: ";
const INCONCLUSIVE: &str = "inconclusive by its baseline: ";
const REJECTED: &str = "failed by its locustfile: ";
const ACCEPTED: &str = "accepted by its locustfile";
const MARKED: &str = "failed by its script: ";
const UNATTENDED: &str = "inconclusive by its locustfile: ";

/// A verdict that a client gives, with its reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientVerdict {
    /// Something got worse.
    Worse(String),
    /// The run could not be compared.
    Inconclusive(String),
    /// A locustfile has ended with an exit code other than 0.
    Rejected(String),
    /// A script has called `exec.test.fail()`.
    Marked(String),
    /// The master of a locustfile was lost, or has missed a part of the test.
    MasterLost(String),
    /// A locustfile has seen the whole test, and has not failed it.
    Accepted,
}

impl ClientVerdict {
    /// The verdict that a run is worse than a baseline with this name.
    #[must_use]
    pub fn worse(baseline: &str, reason: &str) -> Self {
        Self::Worse(format!("{WORSE_THAN}{baseline}: {reason}"))
    }

    /// The verdict of a locustfile's exit code, unless that is 0.
    #[must_use]
    pub fn of_exit_code(code: u8) -> Option<Self> {
        (code > 0).then(|| Self::Rejected(format!("{EXIT_CODE}{code}")))
    }

    /// The verdict of a locustfile without thresholds, for which Locust has counted failures.
    #[must_use]
    pub fn of_failures(totals: &Totals) -> Self {
        let what = match totals.failed {
            0 => "Locust's statistics have failures".to_owned(),
            failed => {
                format!("{} of {} failed", count(failed), pluralize(totals.ended(), "request"))
            }
        };
        Self::Rejected(format!("{what}; to allow failures, add --threshold 'failed < 1%'"))
    }

    /// The verdict of a script that has marked its test as failed.
    #[must_use]
    pub fn marked_failed() -> Self {
        Self::Marked(MARKED_FAILED.to_owned())
    }

    /// The verdict of a locustfile whose master was lost.
    #[must_use]
    pub fn master_lost() -> Self {
        Self::MasterLost(MASTER_LOST.to_owned())
    }

    /// Lowers the verdict of a summary, or ends its wait for a locustfile's verdict. Returns whether
    /// that has changed it.
    pub fn apply(&self, summary: &mut Summary) -> bool {
        let is_of_locustfile =
            matches!(self, Self::Accepted | Self::Rejected(_) | Self::MasterLost(_));
        let ends_wait = is_of_locustfile && summary.awaits_client();
        if ends_wait {
            summary.verdict = summary.verdict_without_wait();
            summary.inconclusive = None;
        }
        if self.is_redundant_for(summary) {
            return ends_wait;
        }

        match self {
            Self::Accepted => {}
            Self::Worse(reason) | Self::Rejected(reason) | Self::Marked(reason) => {
                summary.thresholds.push(ThresholdView::of_load(reason.clone()));
                summary.verdict = Verdict::Failed;
            }
            Self::Inconclusive(reason) => {
                summary.verdict = Verdict::Inconclusive;
                summary.inconclusive = Some(reason.clone());
                summary.not_compared = Some(reason.clone());
            }
            Self::MasterLost(reason) => {
                // The client cancels a job that has lost its master, so no user has stopped it.
                if summary.status == "cancelled" && reason == MASTER_LOST {
                    summary.cause = Some(reason.clone());
                }
                summary.verdict = Verdict::Inconclusive;
                summary.inconclusive = Some(reason.clone());
            }
        }
        true
    }

    fn is_redundant_for(&self, summary: &Summary) -> bool {
        match self {
            Self::Accepted => true,
            // A regression is listed even if the run has already failed, but only once.
            Self::Worse(reason) => {
                summary.thresholds.iter().any(|threshold| threshold.expression == *reason)
            }
            Self::MasterLost(_) if summary.status == "cancelled" => {
                summary.verdict == Verdict::Failed
            }
            Self::Rejected(_) | Self::Marked(_) => summary.verdict == Verdict::Failed,
            Self::Inconclusive(_) | Self::MasterLost(_) => {
                matches!(summary.verdict, Verdict::Failed | Verdict::Inconclusive)
            }
        }
    }

    /// The text of its note.
    #[must_use]
    pub fn note(&self) -> String {
        match self {
            Self::Worse(reason) => format!("{WORSE}{reason}"),
            Self::Inconclusive(reason) => format!("{INCONCLUSIVE}{reason}"),
            Self::Rejected(reason) => format!("{REJECTED}{reason}"),
            Self::Marked(reason) => format!("{MARKED}{reason}"),
            Self::MasterLost(reason) => format!("{UNATTENDED}{reason}"),
            Self::Accepted => ACCEPTED.to_owned(),
        }
    }

    /// The verdict in the text of a note, if it has one.
    #[must_use]
    pub fn of_note(text: &str) -> Option<Self> {
        let after = |start| text.strip_prefix(start).map(str::to_owned);
        (after(WORSE).map(Self::Worse))
            .or_else(|| after(INCONCLUSIVE).map(Self::Inconclusive))
            .or_else(|| after(REJECTED).map(Self::Rejected))
            .or_else(|| after(MARKED).map(Self::Marked))
            .or_else(|| after(UNATTENDED).map(Self::MasterLost))
            .or_else(|| (text == ACCEPTED).then_some(Self::Accepted))
    }

    /// The verdicts in the notes of a run. Only the client that submitted the run can give one.
    pub fn noted<'a>(
        result: &'a JobResult,
        notes: &'a [Annotation],
    ) -> impl Iterator<Item = Self> + 'a {
        let own = notes.iter().filter(|note| result.client.as_ref() == Some(&note.by));
        own.filter_map(|note| match &note.what {
            AnnotationContent::Note { text, .. } => Self::of_note(text),
            AnnotationContent::Baseline { .. } => None,
        })
    }
}

impl Summary {
    /// Makes a successful run inconclusive if the test's own code could still fail it.
    pub(crate) fn withhold_pass(&mut self, own_verdict: Option<OwnVerdict>) {
        let reason = match own_verdict {
            None => return,
            Some(OwnVerdict::Awaited) => AWAITED,
            Some(OwnVerdict::Unavailable) => UNAVAILABLE,
        };

        let is_success = matches!(self.verdict, Verdict::Passed | Verdict::NotEvaluated);
        if is_success && self.status == "completed" {
            self.verdict = Verdict::Inconclusive;
            self.inconclusive = Some(reason.to_owned());
        }
    }

    /// Whether the run cannot pass until the client that submitted it reports its verdict.
    #[must_use]
    pub fn awaits_client(&self) -> bool {
        self.inconclusive.as_deref() == Some(AWAITED)
    }

    /// The verdict that the run would have if it did not await its client.
    fn verdict_without_wait(&self) -> Verdict {
        if self.awaits_client() && self.verdict == Verdict::Inconclusive {
            return self.verdict_of_success();
        }
        self.verdict
    }

    /// Only the user's own thresholds can make a run pass.
    fn verdict_of_success(&self) -> Verdict {
        let has_own = self.thresholds.iter().any(|view| !view.is_implicit);
        if has_own { Verdict::Passed } else { Verdict::NotEvaluated }
    }

    /// Whether the run has failed, and only because its locustfile or its script has said so.
    #[must_use]
    pub fn has_failed_only_by_exit_code(&self) -> bool {
        let failed: Vec<_> = self.thresholds.iter().filter(|view| view.has_failed()).collect();
        let [view] = failed[..] else { return false };
        view.is_about_load
            && (view.expression.starts_with(EXIT_CODE) || view.expression == MARKED_FAILED)
    }

    /// Takes back the verdict of an earlier comparison, so that another one can give its own.
    pub fn forget_comparison(&mut self) {
        let count_before = self.thresholds.len();
        self.thresholds
            .retain(|view| !(view.is_about_load && view.expression.starts_with(WORSE_THAN)));
        let was_worse = self.thresholds.len() < count_before;

        let was_inconclusive =
            self.not_compared.take().is_some_and(|reason| self.inconclusive == Some(reason));
        if was_inconclusive {
            self.inconclusive = None;
        }

        // Restore the run's own verdict, if the comparison had lowered it.
        let has_failed = self.thresholds.iter().any(ThresholdView::has_failed);
        if was_inconclusive || (was_worse && !has_failed) {
            self.verdict = match self.inconclusive {
                Some(_) => Verdict::Inconclusive,
                None => self.verdict_of_success(),
            };
        }
        self.comparison = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn withheld_pass(own_verdict: OwnVerdict) -> Summary {
        let mut summary = crate::sample::result().summary;
        summary.thresholds.clear();
        summary.verdict = Verdict::NotEvaluated;
        summary.withhold_pass(Some(own_verdict));
        summary
    }

    #[test]
    fn only_the_note_of_the_locustfile_ends_the_wait_for_its_verdict() {
        for (given, verdict, reason) in [
            (ClientVerdict::Accepted, Verdict::NotEvaluated, None),
            (ClientVerdict::of_exit_code(3).unwrap(), Verdict::Failed, None),
            (ClientVerdict::master_lost(), Verdict::Inconclusive, Some(MASTER_LOST)),
            (
                ClientVerdict::Inconclusive("no baseline".to_owned()),
                Verdict::Inconclusive,
                Some(AWAITED),
            ),
        ] {
            let mut summary = withheld_pass(OwnVerdict::Awaited);

            ClientVerdict::of_note(&given.note()).unwrap().apply(&mut summary);

            assert_eq!(summary.verdict, verdict, "{given:?}");
            assert_eq!(summary.inconclusive.as_deref(), reason, "{given:?}");
        }
    }

    #[test]
    fn acceptance_does_not_remove_another_doubt() {
        let mut summary = withheld_pass(OwnVerdict::Unavailable);

        let has_changed = ClientVerdict::Accepted.apply(&mut summary);

        assert!(!has_changed);
        assert_eq!(summary.verdict, Verdict::Inconclusive);
    }
}
