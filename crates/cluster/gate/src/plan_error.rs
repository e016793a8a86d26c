//! The error with which a job fails if its owner has no usable plan.

use hyperscale_plan::DecodePlanError;

/// The reason that an owner cannot run a job.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlanUnavailable {
    #[error("its plan was lost: no reachable gate or manager has it")]
    Lost,
    #[error(
        "the job was still running when the gate was upgraded, and cannot continue; submit the \
         test again"
    )]
    EarlierRelease,
    #[error(transparent)]
    Unconverted(hyperscale_migrate::ReadError),
    #[error(transparent)]
    Unreadable(DecodePlanError),
}
