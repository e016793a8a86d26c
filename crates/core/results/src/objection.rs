//! The reasons for which a run does not pass, apart from its failed thresholds.

use hyperscale_metrics::{LoadCause, OwnLimit};
use serde::{Deserialize, Serialize};

/// A reason for which a run fails, or is inconclusive. A `workflow` is absent if the objection is
/// about the whole test, or if the test has only one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Objection {
    /// The test, or a workflow that ran to its end, has sent no request.
    NoRequests { workflow: Option<String> },
    /// No worker has sent a byte to the target.
    Unreachable,
    /// No request has ended before the load did.
    NoResponse,
    /// A threshold selects a `name` that no request of a locustfile has.
    UnknownRequestName { name: String },
    /// `rows` of a `file` exceed the limit of `save`.
    LostRows { file: String, rows: u64 },
    /// A worker was lost with some of the rows that a `workflow` has saved.
    UnreportedRows { workflow: String },
    /// More has failed than a default allows.
    Failures(Failures),
    /// All `failed` requests of a `step`, or of the whole load, have failed from the test time
    /// `since_ms` on.
    Outage { step: Option<String>, since_ms: u64, failed: u64, cause: Option<String> },

    /// This `fraction` of a workflow's load was not sent or not reported, mainly for a `cause` with
    /// this `description`. The test allows the fraction `allowed`.
    MissingLoad {
        workflow: Option<String>,
        fraction: f64,
        allowed: f64,
        cause: LoadCause,
        description: String,
        has_other_causes: bool,
    },
    /// This `fraction` of a workflow's iterations has reached a `limit` of Hyperscale.
    LimitedIterations { workflow: Option<String>, fraction: f64, limit: OwnLimit },
    /// The VUs of a workflow have spent all their time in their setup.
    StuckInSetup { workflow: Option<String> },
    /// A `datacenter` was `late_ms` behind the others, for this `fraction` of a workflow.
    LateDatacenter { workflow: String, datacenter: String, late_ms: u64, fraction: f64 },
    /// A ramp has `reached` fewer users than were `requested`.
    ShortRamp { requested: u32, reached: u32 },
    /// No request of the test, or of a workflow, is known, for a `cause` on the side of Hyperscale.
    UnknownRequests { workflow: Option<String>, cause: LoadCause },
    /// The load ended before any iteration got to this `step`, although it has no condition.
    NeverReached { step: String },
    /// The `unanswered` among all `requests` could raise the error rate above its default limit.
    Unanswered { unanswered: u64, requests: u64 },
    /// No request has been answered from the test time `since_ms` on.
    Silence { since_ms: u64 },
    /// The target has redirected all requests from about the test time `since_ms` on.
    Redirected { since_ms: u64 },
    /// The threshold with this `label` is inconclusive for a `reason`.
    Threshold { label: String, reason: String },
    /// A locustfile divides its data among its processes, and one of them had to start again.
    RepeatedData,
    /// The client that sets the number of VUs was lost, which has this `description`.
    DirectorLost { description: String },
    /// The gate was lost, and the metrics end at the test time `at_ms`.
    GateLost { at_ms: u64 },
    /// The run has met its thresholds, but did not get to its end for a `cause`.
    EndedEarly { cause: String },
}

/// Failures that no threshold allows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Failures {
    /// What has failed.
    pub subject: FailureSubject,
    /// The step, the check, or the workflow that has mostly failed. Absent if the whole test exceeds
    /// its limit.
    pub name: Option<String>,
    /// The number that failed.
    pub failed: u64,
    /// The number that ended.
    pub total: u64,
    /// The most frequent cause.
    pub cause: Option<String>,
    /// The metric on which a threshold would replace the default.
    pub metric: String,
}

/// What a default limit counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureSubject {
    /// Requests of any protocol.
    Requests,
    /// The checks of scripts. In a test file, a failed check is a failed request.
    Checks,
    /// Iterations that an exception, an assertion, or an invalid expression has ended.
    Iterations,
}

impl Objection {
    /// Whether it fails the run. Otherwise, it makes the run inconclusive.
    #[must_use]
    pub const fn is_failure(&self) -> bool {
        match self {
            Self::NoRequests { .. }
            | Self::Unreachable
            | Self::NoResponse
            | Self::UnknownRequestName { .. }
            | Self::LostRows { .. }
            | Self::UnreportedRows { .. }
            | Self::Failures(_)
            | Self::Outage { .. } => true,
            Self::MissingLoad { .. }
            | Self::LimitedIterations { .. }
            | Self::StuckInSetup { .. }
            | Self::LateDatacenter { .. }
            | Self::ShortRamp { .. }
            | Self::UnknownRequests { .. }
            | Self::NeverReached { .. }
            | Self::Unanswered { .. }
            | Self::Silence { .. }
            | Self::Redirected { .. }
            | Self::Threshold { .. }
            | Self::RepeatedData
            | Self::DirectorLost { .. }
            | Self::GateLost { .. }
            | Self::EndedEarly { .. } => false,
        }
    }

    /// Whether it only says that a user or the test has stopped the run.
    #[must_use]
    pub const fn is_about_stop(&self) -> bool {
        matches!(
            self,
            Self::EndedEarly { .. } | Self::MissingLoad { cause: LoadCause::Aborted, .. }
        )
    }
}
