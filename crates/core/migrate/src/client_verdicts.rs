//! Recognizes the verdicts of clients in the sentences with which releases up to commit
//! `c35b14ca` expressed them.
//!
//! Those releases sent a verdict as a note, and marked its effect on a summary only by its wording.
//! The texts here must never change.

use hyperscale_model::Verdict;
use hyperscale_results::{AnnotationContent, ClientPart, ClientVerdict, Summary};

const WORSE_THAN: &str = "worse than ";
const EXIT_CODE: &str = "the locustfile ended with exit code ";
const MARKED_FAILED: &str = "the script marked the test as failed";
const MASTER_LOST: &str = "the locustfile's master was lost";
const AWAITED: &str =
    "the locustfile sets its own exit code, but the command that submitted it has not reported one";
/// The advice in the reason of a comparison that could hide a regression.
const ALARMS: [&str; 2] =
    ["if that is intended, add --accept", "which may be chance; run the test longer"];

/// The verdict that replaces a stored note, if the note stands for one. Reports show both with the
/// same words. Never call this for a note of this release, whose text is only text.
#[must_use]
pub fn verdict_in_note(note: &AnnotationContent) -> Option<AnnotationContent> {
    let AnnotationContent::Note { at_ms, text } = note else { return None };
    let verdict = verdict_in_text(text).filter(|verdict| verdict.event_text() == *text)?;
    Some(AnnotationContent::Verdict { at_ms: *at_ms, verdict })
}

fn verdict_in_text(text: &str) -> Option<ClientVerdict> {
    if text == "accepted by its locustfile" {
        return Some(ClientVerdict::Accepted);
    }

    let (effect, reason) = text.split_once(": ")?;
    let reason = reason.to_owned();
    Some(match effect {
        "failed by its baseline" => ClientVerdict::Worse { reason },
        "inconclusive by its baseline" => not_compared(reason),
        "failed by its script" => ClientVerdict::MarkedFailed,
        "failed by its locustfile" => {
            exit_code(&reason).unwrap_or(ClientVerdict::Failures { reason })
        }
        "inconclusive by its locustfile" if reason == MASTER_LOST => ClientVerdict::MasterLost,
        "inconclusive by its locustfile" => ClientVerdict::Unproven { reason },
        _ => return None,
    })
}

/// Separates the client's part of a summary from the job's own verdict. What reports show stays as it is.
pub(crate) fn restore_client_part(summary: &mut Summary) {
    if summary.client_part.is_some() {
        return;
    }

    let mut verdicts = Vec::new();
    for threshold in summary.thresholds.iter_mut().filter(|threshold| threshold.is_about_load) {
        let failure = failure_in(&threshold.expression);
        threshold.is_from_client = failure.is_some();
        verdicts.extend(failure);
    }

    let mut job_inconclusive = summary.inconclusive.clone();
    let is_required = job_inconclusive.take_if(|reason| reason == AWAITED).is_some();
    if job_inconclusive.take_if(|reason| reason == MASTER_LOST).is_some() {
        verdicts.push(ClientVerdict::MasterLost);
    }
    let is_of_baseline = |reason: &mut String| summary.not_compared.as_ref() == Some(reason);
    verdicts.extend(job_inconclusive.take_if(is_of_baseline).map(not_compared));

    if is_required || !verdicts.is_empty() {
        let job_verdict = job_verdict(summary, job_inconclusive.is_some());
        summary.client_part =
            Some(ClientPart { job_verdict, job_inconclusive, is_required, verdicts });
    }
}

fn job_verdict(summary: &Summary, is_inconclusive: bool) -> Verdict {
    let mut own = summary.thresholds.iter().filter(|threshold| !threshold.is_from_client);
    if own.clone().any(|threshold| threshold.has_failed()) {
        Verdict::Failed
    } else if is_inconclusive {
        Verdict::Inconclusive
    } else if own.any(|threshold| !threshold.is_implicit) {
        Verdict::Passed
    } else {
        Verdict::NotEvaluated
    }
}

fn failure_in(sentence: &str) -> Option<ClientVerdict> {
    if sentence.starts_with(WORSE_THAN) {
        Some(ClientVerdict::Worse { reason: sentence.to_owned() })
    } else if sentence == MARKED_FAILED {
        Some(ClientVerdict::MarkedFailed)
    } else {
        exit_code(sentence)
    }
}

fn exit_code(sentence: &str) -> Option<ClientVerdict> {
    Some(ClientVerdict::ExitCode { code: sentence.strip_prefix(EXIT_CODE)?.parse().ok()? })
}

fn not_compared(reason: String) -> ClientVerdict {
    let is_alarming = ALARMS.iter().any(|advice| reason.contains(advice));
    ClientVerdict::NotCompared { reason, is_alarming }
}

#[cfg(test)]
mod tests {
    use hyperscale_results::{Conclusion, RunStatus, ThresholdView};

    use super::*;
    use crate::sample;

    fn verdict_in(text: &str) -> Option<ClientVerdict> {
        match verdict_in_note(&AnnotationContent::Note { at_ms: 0, text: text.to_owned() })? {
            AnnotationContent::Verdict { verdict, .. } => Some(verdict),
            other => panic!("{other:?}"),
        }
    }

    /// A run with one threshold that passed.
    fn passed() -> Summary {
        let mut summary = sample::result().summary;
        summary.thresholds.truncate(1);
        summary.thresholds[0].passed = true;
        summary.verdict = Verdict::Passed;
        summary
    }

    fn failed_with(sentence: &str) -> Summary {
        let mut summary = Summary { verdict: Verdict::Failed, ..passed() };
        summary.thresholds.push(ThresholdView::of_load(sentence.to_owned()));
        summary
    }

    fn inconclusive_with(reason: &str) -> Summary {
        Summary {
            verdict: Verdict::Inconclusive,
            inconclusive: Some(reason.to_owned()),
            ..passed()
        }
    }

    #[test]
    fn an_old_summary_and_its_note_give_the_same_conclusion() {
        let uncompared =
            Summary { not_compared: Some("no run".to_owned()), ..inconclusive_with("no run") };
        let lost = Summary {
            status: RunStatus::Cancelled,
            cause: Some(MASTER_LOST.to_owned()),
            ..inconclusive_with(MASTER_LOST)
        };

        for (stored, note, conclusion) in [
            (
                failed_with("worse than a: b"),
                "failed by its baseline: worse than a: b",
                Conclusion::Failed,
            ),
            (
                failed_with(MARKED_FAILED),
                "failed by its script: the script marked the test as failed",
                Conclusion::MarkedFailed,
            ),
            (
                failed_with("the locustfile ended with exit code 3"),
                "failed by its locustfile: the locustfile ended with exit code 3",
                Conclusion::MarkedFailed,
            ),
            (uncompared, "inconclusive by its baseline: no run", Conclusion::Inconclusive),
            (
                lost,
                "inconclusive by its locustfile: the locustfile's master was lost",
                Conclusion::Inconclusive,
            ),
        ] {
            let mut summary = stored.clone();

            restore_client_part(&mut summary);
            let is_new = summary.add_client_verdict(verdict_in(note).unwrap());

            assert_eq!((summary.conclusion(), is_new), (conclusion, false), "{note}");
            assert_eq!(
                (summary.verdict, &summary.inconclusive),
                (stored.verdict, &stored.inconclusive)
            );
        }
    }

    #[test]
    fn an_old_run_that_awaits_its_client_passes_with_an_old_note() {
        let mut summary = inconclusive_with(AWAITED);
        restore_client_part(&mut summary);
        assert!(summary.awaits_client());

        summary.add_client_verdict(verdict_in("accepted by its locustfile").unwrap());

        assert_eq!((summary.conclusion(), summary.inconclusive), (Conclusion::Passed, None));
    }

    #[test]
    fn an_old_regression_can_be_taken_back() {
        let mut summary = failed_with("worse than main.json: it is slower");
        restore_client_part(&mut summary);

        summary.forget_comparison();

        assert_eq!((summary.conclusion(), summary.thresholds.len()), (Conclusion::Passed, 1));
    }

    #[test]
    fn other_notes_have_no_verdict() {
        assert_eq!(verdict_in("cold cache: expect slow responses"), None);
        assert_eq!(verdict_in("failed by its script: I think"), None, "its words would be lost");
    }
}
