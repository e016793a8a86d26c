//! The reasons that [`Plan::validate`](crate::Plan::validate) rejects a plan.
//!
//! A nested reason is part of its parent's message instead of being its `source`, so that each
//! error reads as one sentence, and a printed chain of sources repeats nothing.

#![expect(missing_docs, reason = "the messages describe the variants")]

use crate::expr::Value;
use crate::limits::{
    COLLECT_MAX, LOCALS_MAX, REPEAT_MAX, RETRIES_MAX, SAMPLES_MAX, STAGES_MAX, VUS_MAX, WEIGHT_MAX,
    WHILE_MAX,
};
use crate::observe::ObserveError;

/// A rule that a plan violates. The message completes "the plan is invalid: …".
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum InvalidPlan {
    #[error("it has no workflow")]
    NoWorkflow,
    #[error("it has more than {max} {what}")]
    TooMany { what: &'static str, max: usize },
    #[error("it contains a name that cannot be printed")]
    UnprintableName,
    #[error("it keeps more than {SAMPLES_MAX} examples of a failure")]
    TooManySamples,
    #[error("its share of load that may be missing is not from 0 to 1")]
    MaxMissingOutOfRange,
    #[error("a duration in its settings is longer than 365 days")]
    DurationTooLong,
    #[error(transparent)]
    Observe(#[from] ObserveError),
    #[error("its search for capacity has an invalid rate or time")]
    ImplausibleSearch,
    #[error(transparent)]
    Pairing(#[from] crate::PairingError),
    #[error("it asks for no core or worker")]
    NoCoreOrWorker,
    #[error("its {cores} cores are too few for {workers} workers")]
    TooFewCores { cores: u32, workers: u32 },
    #[error("a client cannot direct its load: {0}")]
    Undirectable(&'static str),
    #[error("workflow `{workflow}`: {problem}")]
    Ceiling { workflow: String, problem: &'static str },
    #[error("workflow `{workflow}` {problem}")]
    Workflow { workflow: String, problem: WorkflowProblem },
    #[error(
        "its thresholds look at {cost} series in all, at most {max} are allowed: \
         use fewer thresholds, patterns or named requests"
    )]
    ThresholdCost { cost: usize, max: usize },
    #[error("its workflows depend on each other in a cycle")]
    DependencyCycle,
}

impl InvalidPlan {
    /// Checks that a plan has at most `max` of the things that `what` names.
    pub(crate) const fn check_count(
        what: &'static str,
        count: usize,
        max: usize,
    ) -> Result<(), Self> {
        if count > max { Err(Self::TooMany { what, max }) } else { Ok(()) }
    }
}

/// A rule that a workflow violates. The message follows the workflow's name.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum WorkflowProblem {
    #[error("has a duration longer than 365 days")]
    DurationTooLong,
    #[error("waits for workflow number {0}, which does not exist")]
    UnknownDependency(hyperscale_model::WorkflowIndex),
    #[error("must have 1 to {VUS_MAX} VUs")]
    VusOutOfRange,
    #[error("has an invalid rate")]
    InvalidRate,
    #[error("has more than {STAGES_MAX} stages")]
    TooManyStages,
    #[error("has more than {LOCALS_MAX} variables")]
    TooManyVariables,
    #[error("collects more than {COLLECT_MAX} values")]
    TooManyCollectedValues,
    #[error("contains an invalid reference")]
    InvalidReference,
    #[error("contains a name that cannot be printed")]
    UnprintableName,
    #[error("retries a request more than {RETRIES_MAX} times")]
    TooManyRequestRetries,
    #[error("retries a group more than {RETRIES_MAX} times")]
    TooManyGroupRetries,
    #[error("repeats steps {0} times, not 0 to {REPEAT_MAX}")]
    InvalidRepeatCount(Value),
    #[error("has a `while` loop whose maximum is not 1 to {WHILE_MAX}")]
    InvalidLoopMaximum,
    #[error("has a choice without weights from 1 to {WEIGHT_MAX}")]
    InvalidWeights,
}
