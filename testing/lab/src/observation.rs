//! The evidence of one run.

use hyperscale_results::JobResult;
use serde_json::Value;

use crate::error::LabError;
use crate::log::Log;

/// The target's log, and what Hyperscale has reported.
#[derive(Debug, Clone, PartialEq)]
pub struct Observation {
    pub log: Log,
    pub outputs: Outputs,
}

/// The outputs of a run, as a user gets them.
#[derive(Debug, Clone, PartialEq)]
pub struct Outputs {
    pub summary: Value,
    /// The time series.
    pub csv: String,
    pub junit: String,
    /// Only a process has one.
    pub exit_code: Option<i32>,
}

impl Outputs {
    pub(crate) fn of(result: &JobResult) -> Result<Self, LabError> {
        Ok(Self {
            summary: serde_json::to_value(&result.summary)?,
            csv: hyperscale_report::csv(result),
            junit: hyperscale_report::junit(result),
            exit_code: None,
        })
    }
}
