//! Scheduling of VUs and iterations.
//!
//! `executor` is the entry point. It picks the executor for the kind of load, which starts and ends
//! VUs through the `pool`. The other modules supply start times, iteration numbers, unique rows, and
//! the execution lease.

pub(crate) mod alarm;
pub(crate) mod arrivals;
pub(crate) mod draws;
pub(crate) mod executor;
pub(crate) mod iterations;
pub(crate) mod lease;
mod looping;
pub(crate) mod numbering;
pub(crate) mod pool;
mod recorded;
pub(crate) mod running_cores;
pub(crate) mod starts;
mod succession;
pub(crate) mod wake_ups;
