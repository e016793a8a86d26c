//! What a run offers to a runtime whose VUs live in another process.

use std::time::{Duration, Instant};

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;

use super::Run;
use crate::messages::CoreMessage;
use crate::work::Stop;

impl Run {
    /// The time until the execution lease ends, and the core's total time without one.
    pub fn lease_times(&self, now: Instant) -> (Duration, Duration) {
        (self.lease.left(now), self.lease.lapsed(now))
    }

    /// The time by which everything must have ended, if a stop was requested.
    pub fn stop_deadline(&self) -> Option<Instant> {
        let request = self.stop.get()?;
        Some(if request.stop == Stop::Graceful { request.by } else { clock::now() })
    }

    /// Ends the attempt, so that another one continues its load. With a reason, the core has failed.
    pub fn release_load(&self, failure: Option<String>) {
        self.stop.lost.replace(failure);
        self.set_stopping(Stop::Now, clock::now());
    }

    /// Reports that the preparation is still making progress.
    pub fn note_progress(&self) {
        self.progress().step();
    }

    /// Counts time in which no VU could run as missing load.
    pub fn count_frozen(&self, time: Duration, cause: LoadCause) {
        self.tally.borrow_mut().add_frozen(time, cause);
        self.miss_since(clock::now());
    }

    /// Sends a message to the coordinator of the test. The sender repeats one that is lost.
    pub fn send_to_coordinator(&self, bytes: Vec<u8>) {
        if self.core_state.events.try_send(self.event(CoreMessage::ToCoordinator(bytes))).is_err() {
            tracing::debug!("letter dropped, worker busy");
        }
    }
}
