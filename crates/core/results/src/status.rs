//! The final status of a run.

use hyperscale_model::EndStatus;
use serde::{Deserialize, Serialize};

/// The final status of a job, without its cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "snake_case")]
pub enum RunStatus {
    /// The job ran to its end.
    Completed,
    /// It could not run, or had to stop.
    Failed,
    /// A client cancelled it.
    Cancelled,
    /// It exceeded its deadline.
    TimedOut,
}

impl RunStatus {
    /// The name, as it is serialized.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Completed => "completed",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
            Self::TimedOut => "timed_out",
        }
    }
}

impl From<&EndStatus> for RunStatus {
    fn from(status: &EndStatus) -> Self {
        match status {
            // Only a workflow can be skipped.
            EndStatus::Completed | EndStatus::Skipped { .. } => Self::Completed,
            EndStatus::Failed { .. } => Self::Failed,
            EndStatus::Cancelled { .. } => Self::Cancelled,
            EndStatus::TimedOut => Self::TimedOut,
        }
    }
}
