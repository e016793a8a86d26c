//! How a run has ended, in one value.
//!
//! A job has a [`RunStatus`] and a verdict, which its client can lower with a [`ClientVerdict`].
//! [`Summary::conclusion`] combines them, and the exit code and the history's outcome follow from it.

#[cfg(test)]
mod tests;

use hyperscale_model::{Abort, FailureKind, Verdict};
use hyperscale_plan::OwnVerdict;

use crate::client_verdict::{ClientPart, ClientVerdict, Doubt};
use crate::status::RunStatus;
use crate::summary::Summary;
use crate::threshold::ThresholdView;

const AWAITED: &str =
    "the locustfile sets its own exit code, but the command that submitted it has not reported one";
const UNAVAILABLE: &str =
    "the locustfile sets its own exit code, which needs a master; submit it with --watch";

/// How a run has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conclusion {
    /// The job completed, and its thresholds passed.
    Passed,
    /// The job completed, and has no thresholds.
    Finished,
    /// Nothing failed, but the run does not prove that the target can handle the load.
    Inconclusive,
    /// A threshold, a built-in rule, or the baseline failed the run, even if it also ended early.
    Failed,
    /// Only the test's own code failed the run.
    MarkedFailed,
    /// A user cancelled the job.
    Cancelled,
    /// The job exceeded its deadline.
    TimedOut,
    /// The test stopped itself. Results of earlier releases do not say how.
    Aborted(Option<Abort>),
    /// The job could not finish, for example because no worker could run it.
    Error,
}

impl Summary {
    /// How the run has ended.
    #[must_use]
    pub fn conclusion(&self) -> Conclusion {
        // As in k6, a script that ends its test takes precedence over thresholds.
        if let Some(abort) = self.abort.filter(|abort| *abort != Abort::Step) {
            return Conclusion::Aborted(Some(abort));
        }

        match (self.status, self.verdict) {
            (RunStatus::Completed, Verdict::Failed) if self.is_only_marked_failed() => {
                Conclusion::MarkedFailed
            }
            (_, Verdict::Failed) => Conclusion::Failed,
            (RunStatus::Completed, Verdict::Passed) => Conclusion::Passed,
            (RunStatus::Completed, Verdict::NotEvaluated) => Conclusion::Finished,
            (RunStatus::Completed, Verdict::Inconclusive) => Conclusion::Inconclusive,
            (RunStatus::Cancelled, _) if self.was_cancelled_for_lost_master() => {
                Conclusion::Inconclusive
            }
            (RunStatus::Cancelled, _) => Conclusion::Cancelled,
            (RunStatus::TimedOut, _) => Conclusion::TimedOut,
            (RunStatus::Failed, _) if self.cause_kind == Some(FailureKind::Test) => {
                Conclusion::Aborted(self.abort)
            }
            (RunStatus::Failed, _) => Conclusion::Error,
        }
    }

    /// Adds a verdict of the run's client. Returns `false` if the run has it already.
    pub fn add_client_verdict(&mut self, verdict: ClientVerdict) -> bool {
        if self.client_verdicts().contains(&verdict) {
            return false;
        }

        if let ClientVerdict::NotCompared { reason, .. } = &verdict {
            self.not_compared = Some(reason.clone());
        }
        self.change_client_part(|part| part.verdicts.push(verdict));
        true
    }

    /// The verdicts that the run's client has given.
    #[must_use]
    pub fn client_verdicts(&self) -> &[ClientVerdict] {
        self.client_part.as_ref().map_or(&[], |part| &part.verdicts)
    }

    /// Takes back an earlier comparison, so that another one can give its own verdict.
    pub fn forget_comparison(&mut self) {
        self.comparison = None;
        self.not_compared = None;
        if self.client_verdicts().iter().any(ClientVerdict::is_of_baseline) {
            self.change_client_part(|part| part.verdicts.retain(|given| !given.is_of_baseline()));
        }
    }

    /// Whether the run cannot pass until the client that submitted it reports its verdict.
    #[must_use]
    pub fn awaits_client(&self) -> bool {
        matches!(self.client_doubt(), Some(Doubt::Awaited))
    }

    /// Whether the reason in `inconclusive` is that the run could not be compared with its baseline.
    #[must_use]
    pub fn is_inconclusive_by_baseline(&self) -> bool {
        matches!(self.client_doubt(), Some(Doubt::Given(ClientVerdict::NotCompared { .. })))
    }

    /// Makes a successful run inconclusive if the test's own code could still fail it.
    pub fn withhold_pass(&mut self, own_verdict: Option<OwnVerdict>) {
        let is_success = matches!(self.conclusion(), Conclusion::Passed | Conclusion::Finished);
        match own_verdict.filter(|_| is_success) {
            None => {}
            Some(OwnVerdict::Awaited) => self.change_client_part(|part| part.is_required = true),
            Some(OwnVerdict::Unavailable) => {
                self.verdict = Verdict::Inconclusive;
                self.inconclusive = Some(UNAVAILABLE.to_owned());
            }
        }
    }

    /// Whether the client, and no user, has cancelled the job.
    pub(crate) fn was_cancelled_for_lost_master(&self) -> bool {
        self.status == RunStatus::Cancelled
            && matches!(self.client_doubt(), Some(Doubt::Given(ClientVerdict::MasterLost)))
    }

    fn client_doubt(&self) -> Option<Doubt<'_>> {
        self.client_part.as_ref()?.doubt(self.status == RunStatus::Cancelled)
    }

    fn is_only_marked_failed(&self) -> bool {
        let failures: Vec<_> = self.client_part.iter().flat_map(ClientPart::failures).collect();
        matches!(failures[..], [ClientVerdict::MarkedFailed | ClientVerdict::ExitCode { .. }])
    }

    /// Changes the client's part, and derives the verdict and its reasons from it again.
    fn change_client_part(&mut self, change: impl FnOnce(&mut ClientPart)) {
        let mut part = self.client_part.take().unwrap_or_else(|| ClientPart {
            job_verdict: self.verdict,
            job_inconclusive: self.inconclusive.clone(),
            is_required: false,
            verdicts: Vec::new(),
        });
        change(&mut part);

        // Reports list each failure among the thresholds.
        self.thresholds.retain(|threshold| !threshold.is_from_client);
        self.thresholds.extend(part.failures().map(|failure| ThresholdView {
            is_from_client: true,
            ..ThresholdView::of_load(failure.reason())
        }));

        let doubt = part.doubt(self.status == RunStatus::Cancelled);
        self.inconclusive = match doubt {
            Some(Doubt::Awaited) => Some(AWAITED.to_owned()),
            Some(Doubt::Given(verdict)) => Some(verdict.reason()),
            None => part.job_inconclusive.clone(),
        };
        self.verdict = match (part.failures().next(), doubt) {
            (Some(_), _) => Verdict::Failed,
            (None, Some(_)) => Verdict::Inconclusive,
            (None, None) => part.job_verdict,
        };

        self.client_part = Some(part);
        if self.was_cancelled_for_lost_master() {
            self.cause.clone_from(&self.inconclusive);
        }
    }
}
