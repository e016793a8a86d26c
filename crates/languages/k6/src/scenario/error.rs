//! The errors in the load that a script's options define.

use serde_json::Value;

use crate::duration::{InvalidDuration, InvalidDurationOption};

/// Why the options do not give a list of scenarios.
#[derive(Debug, thiserror::Error)]
pub enum ScenariosError {
    #[error("using `{first}` and `{last}` options simultaneously is not allowed; use either")]
    Conflict { first: &'static str, last: &'static str },
    #[error("scenario {name}: {cause}")]
    Invalid { name: String, cause: ScenarioError },
}

/// What is wrong with one scenario.
#[derive(Debug, thiserror::Error)]
pub enum ScenarioError {
    #[error("expected an object")]
    NotAnObject,
    #[error("names have letters, digits, `_` and `-` only")]
    InvalidName,
    #[error("unknown key `{key}`; expected one of: {}", .known.join(", "))]
    UnknownKey { key: String, known: Vec<&'static str> },
    #[error("it has no executor")]
    NoExecutor,
    #[error(
        "unknown executor {0:?}; there are constant-vus, ramping-vus, per-vu-iterations, \
         shared-iterations, constant-arrival-rate, ramping-arrival-rate"
    )]
    UnknownExecutor(String),

    #[error("{key} must be a non-negative integer, not {value}")]
    NotAnInteger { key: &'static str, value: Value },
    #[error("{key} must be a number, not {value}")]
    NotANumber { key: &'static str, value: Value },
    #[error("{key} must be {expected}")]
    Type { key: &'static str, expected: &'static str },
    #[error("{key} is too large")]
    TooLarge { key: &'static str },
    #[error(transparent)]
    Duration(#[from] InvalidDurationOption),

    #[error("{executor} needs duration")]
    NoDuration { executor: String },
    #[error("constant-arrival-rate needs a rate")]
    NoRate,
    #[error("an arrival rate needs preAllocatedVUs")]
    NoPreallocatedVus,
    #[error("{vus} VUs cannot share {total} iterations: raise `iterations` or lower `vus`")]
    TooFewIterations { vus: u32, total: u64 },

    #[error("it needs stages")]
    NoStages,
    #[error("a stage is {{ duration, target }}")]
    InvalidStage,
    #[error(transparent)]
    StageDuration(InvalidDuration),
    #[error("a stage needs a target")]
    NoTarget,
    #[error("a target is too large")]
    TargetTooLarge,
}
