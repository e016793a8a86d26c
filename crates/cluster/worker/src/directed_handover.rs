//! The load that a directed workflow misses if its job ends during a handover.
//!
//! During a handover, looping VUs leave one by one, and the engine reports their absence as
//! *stopped VU time*. The gate adds that time to the gap that follows the attempt. A director plans
//! no load after it has ended the job, so only the time before the leader's stop is missing.

use std::ops::Range;
use std::time::Duration;

/// A drain or a move of a directed workflow that began before the leader stopped the attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DirectedHandover {
    /// The job time at which the VUs began to leave.
    pub(crate) began_at: Duration,
    /// The job time at which the leader's stop arrived.
    pub(crate) stopped_at: Option<Duration>,
}

impl DirectedHandover {
    /// The part of a window's stopped VU time that precedes the leader's stop. `window` is the
    /// job time that the metrics cover. This assumes an even spread within that window.
    pub(crate) fn missing_vu_time(&self, stopped_vu_time: u64, window: Range<Duration>) -> u64 {
        let Some(stopped_at) = self.stopped_at.filter(|at| *at < window.end) else {
            return stopped_vu_time;
        };

        let from = window.start.max(self.began_at);
        let before_stop = stopped_at.saturating_sub(from).as_micros();
        let whole = window.end.saturating_sub(from).as_micros().max(1);
        let missing = u128::from(stopped_vu_time).saturating_mul(before_stop) / whole;
        u64::try_from(missing).unwrap_or(stopped_vu_time)
    }
}
