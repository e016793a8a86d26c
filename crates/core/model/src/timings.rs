//! The phases of a request, as k6 divides them.

use std::time::Duration;

/// Durations of a request.
#[derive(Debug, Clone, Copy, Default)]
pub struct Timings {
    /// Time waiting for a connection.
    pub blocked: Duration,
    /// Time to connect.
    pub connecting: Duration,
    /// Time for the TLS handshake.
    pub tls: Duration,
    /// Time to send the request.
    pub sending: Duration,
    /// Time from the end of sending to the first byte of the response.
    pub waiting: Duration,
    /// Time from the first to the last byte of the response.
    pub receiving: Duration,
}

impl Timings {
    /// Sending, waiting and receiving.
    #[inline]
    #[must_use]
    pub fn duration(&self) -> Duration {
        self.sending + self.waiting + self.receiving
    }
}
