//! Metrics, traces, and health of the process itself.

pub(crate) mod exposition;
pub(crate) mod observe;
pub(crate) mod otlp;
pub(crate) mod overload;
pub(crate) mod process;
pub(crate) mod readiness;
pub(crate) mod span;
pub(crate) mod traces;
