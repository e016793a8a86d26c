//! Keeps the generator's own delays out of the latency of a call.

use std::time::Instant;

use hyperscale_net::clock;

use super::InFlight;

/// A larger exchange can fill a socket's buffer while the thread is busy, which stops its sender.
const BUFFERED_BYTES_MIN: u64 = 64 << 10;

impl InFlight {
    /// Returns the end of a try that began at `start`, and has just returned with a response. That is
    /// the arrival of its last bytes, or else the present.
    #[inline]
    pub(crate) fn end_of_response(&self, start: Instant) -> Instant {
        let trace = &self.trace;
        let arrived_at = trace.arrived_at.take();

        if !trace.is_one_way.get() {
            let is_exact = arrived_at.is_some()
                && !trace.depends_on_others.get()
                && trace.bytes_in.get().max(trace.bytes_out.get()) <= BUFFERED_BYTES_MIN;
            self.run.extras.responses.count(is_exact);
        }
        // These calls may have had several round trips. Only HTTP and gRPC name their peer.
        if trace.connect.get().is_some() || trace.redirected.get() || trace.peer.borrow().is_none()
        {
            self.run.note_urgent_response();
        }

        // A message can arrive before the call that reads it starts.
        arrived_at.unwrap_or_else(clock::now).max(start)
    }

    /// Moves the start of a try that has ended at `end` by the time that was the generator's.
    #[inline]
    pub(crate) fn exclude_own_time(&mut self, end: Instant) {
        if let Some(own_time) = self.trace.take_own_time() {
            self.exclude_time(own_time.min(end.saturating_duration_since(self.start)));
        }
        if self.trace.first_byte.get().is_some_and(|first_byte| first_byte < self.start) {
            self.trace.first_byte.set(Some(self.start));
        }
    }
}
