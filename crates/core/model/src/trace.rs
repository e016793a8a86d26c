//! The ID of a job in tracing systems.

use std::fmt;

use crate::id::JobId;

/// The ID of a job's trace: the 128 bits of the job's ID, as 32 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceId(u128);

impl From<JobId> for TraceId {
    fn from(job: JobId) -> Self {
        Self(job.as_u128())
    }
}

impl fmt::Display for TraceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}
