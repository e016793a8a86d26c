//! Scheduling of VUs and iterations.

pub(crate) mod alarm;
pub(crate) mod arrivals;
pub(crate) mod draws;
pub(crate) mod executor;
pub(crate) mod iterations;
pub(crate) mod lease;
mod looping;
pub(crate) mod pool;
mod recorded;
pub(crate) mod starts;
