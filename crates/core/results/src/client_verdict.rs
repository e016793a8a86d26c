//! What a client adds to the verdict of a job: that of a baseline, a locustfile, or a script.
//!
//! A client learns these after the gate has stored the run, so a summary keeps the job's own verdict
//! beside them. The final verdict follows from both, in whichever order the client's parts arrive.

use hyperscale_model::Verdict;
use serde::{Deserialize, Serialize};

use crate::format::shortened;

/// A verdict that a client gives. It can only lower that of the job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum ClientVerdict {
    /// The run is worse than its baseline.
    Worse {
        /// A sentence that names the baseline, and what got worse.
        reason: String,
    },
    /// The run had to be compared with a baseline, but could not be.
    NotCompared {
        /// A sentence that says why.
        reason: String,
        /// Whether that could hide a regression, so that the run must not become a baseline.
        #[serde(default)]
        is_alarming: bool,
    },
    /// A script has called `exec.test.fail()`.
    MarkedFailed,
    /// A locustfile has set an exit code other than 0.
    ExitCode {
        /// That code.
        code: u8,
    },
    /// In a release before 0.4.0, a locustfile without thresholds had failures.
    Failures {
        /// A sentence that counts them.
        reason: String,
    },
    /// The master of a locustfile was lost.
    MasterLost,
    /// The master of a locustfile has missed a part of the test, or of its planned load.
    Unproven {
        /// A sentence that says what is missing.
        reason: String,
    },
    /// A locustfile has seen the whole test, and has not failed it.
    Accepted,
}

impl ClientVerdict {
    /// The verdict that a run is worse than a baseline with this name.
    #[must_use]
    pub fn worse(baseline: &str, reason: &str) -> Self {
        Self::Worse { reason: format!("worse than {baseline}: {reason}") }
    }

    /// The sentence that reports show for it.
    #[must_use]
    pub fn reason(&self) -> String {
        match self {
            Self::Worse { reason }
            | Self::NotCompared { reason, .. }
            | Self::Failures { reason }
            | Self::Unproven { reason } => reason.clone(),
            Self::MarkedFailed => "the script marked the test as failed".to_owned(),
            Self::ExitCode { code } => format!("the locustfile ended with exit code {code}"),
            Self::MasterLost => "the locustfile's master was lost".to_owned(),
            Self::Accepted => "accepted by its locustfile".to_owned(),
        }
    }

    /// Its line in the run's events.
    #[must_use]
    pub fn event_text(&self) -> String {
        let effect = match self {
            Self::Worse { .. } => "failed by its baseline",
            Self::NotCompared { .. } => "inconclusive by its baseline",
            Self::MarkedFailed => "failed by its script",
            Self::ExitCode { .. } | Self::Failures { .. } => "failed by its locustfile",
            Self::MasterLost | Self::Unproven { .. } => "inconclusive by its locustfile",
            Self::Accepted => return self.reason(),
        };
        format!("{effect}: {}", self.reason())
    }

    /// Limits the length of its reason.
    pub fn shorten(&mut self, chars_max: usize) {
        match self {
            Self::Worse { reason }
            | Self::NotCompared { reason, .. }
            | Self::Failures { reason }
            | Self::Unproven { reason } => *reason = shortened(reason, chars_max),
            Self::MarkedFailed | Self::ExitCode { .. } | Self::MasterLost | Self::Accepted => {}
        }
    }

    pub(crate) const fn is_of_baseline(&self) -> bool {
        matches!(self, Self::Worse { .. } | Self::NotCompared { .. })
    }

    const fn is_of_locustfile(&self) -> bool {
        !self.is_of_baseline() && !matches!(self, Self::MarkedFailed)
    }
}

/// The verdict of the job itself, and what its client has added.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
pub struct ClientPart {
    /// The verdict without the client's part.
    pub job_verdict: Verdict,
    /// The reason, if that verdict is inconclusive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_inconclusive: Option<String>,
    /// True if the run cannot pass without the verdict of its locustfile.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_required: bool,
    /// The verdicts that the client has given, each a `ClientVerdict`.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Array"))]
    pub verdicts: Vec<ClientVerdict>,
}

/// Why a client's part makes a run inconclusive.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Doubt<'a> {
    /// The locustfile's verdict has not arrived.
    Awaited,
    Given(&'a ClientVerdict),
}

impl ClientPart {
    /// The verdict by which the test's own code fails the run, unless the job has failed anyway.
    pub(crate) fn failure_by_code(&self) -> Option<&ClientVerdict> {
        use ClientVerdict::{ExitCode, Failures, MarkedFailed};

        let is_failure = |verdict: &&ClientVerdict| {
            matches!(verdict, MarkedFailed | ExitCode { .. } | Failures { .. })
        };
        self.verdicts.iter().find(is_failure).filter(|_| self.job_verdict != Verdict::Failed)
    }

    /// The verdicts that fail the run. A regression is one of them even if the job has failed.
    pub(crate) fn failures(&self) -> impl Iterator<Item = &ClientVerdict> {
        let regressions =
            self.verdicts.iter().filter(|verdict| matches!(verdict, ClientVerdict::Worse { .. }));
        self.failure_by_code().into_iter().chain(regressions)
    }

    /// The doubt that counts. A job that is inconclusive keeps its own reason, unless it
    /// `is_cancelled`: the client cancels a job whose master is lost, so that loss is the cause.
    pub(crate) fn doubt(&self, is_cancelled: bool) -> Option<Doubt<'_>> {
        use ClientVerdict::{MasterLost, NotCompared, Unproven};

        if self.job_verdict == Verdict::Failed || self.failure_by_code().is_some() {
            return None;
        }

        let mut verdicts = self.verdicts.iter();
        let of_locustfile =
            verdicts.clone().find(|verdict| matches!(verdict, MasterLost | Unproven { .. }));
        if self.job_verdict == Verdict::Inconclusive {
            return of_locustfile.filter(|_| is_cancelled).map(Doubt::Given);
        }
        if self.is_required && !verdicts.clone().any(ClientVerdict::is_of_locustfile) {
            return Some(Doubt::Awaited);
        }
        of_locustfile
            .or_else(|| verdicts.find(|verdict| matches!(verdict, NotCompared { .. })))
            .map(Doubt::Given)
    }
}
