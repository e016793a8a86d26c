//! The error with which a job fails if its owner has no usable plan.

use hyperscale_plan::DecodePlanError;

/// The reason that an owner cannot run a job.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlanUnavailable {
    #[error("its plan was lost: no reachable gate or manager has it")]
    Lost,
    #[error(
        "the job was still running when the gate was upgraded from data format {found}, and \
         cannot continue; submit the test again"
    )]
    OlderFormat { found: u32 },
    #[error(transparent)]
    Unreadable(DecodePlanError),
}
