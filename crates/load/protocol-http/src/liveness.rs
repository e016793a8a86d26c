//! Tells a slow server from a connection that has died without a FIN or an RST.
//!
//! After a timeout, the client sends a probe: a control frame that the server must acknowledge,
//! however slow its application is. Any input then proves that the connection is alive.

use std::time::{Duration, Instant};

use hyperscale_net::clock;

/// This covers a long round trip with a retransmission. It is also the least time between probes,
/// because servers close connections that send many control frames.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Liveness {
    /// The time by which the last probe must be acknowledged.
    deadline: Option<Instant>,
    is_awaiting_input: bool,
}

impl Liveness {
    /// Returns whether the caller must send a probe now.
    pub(crate) fn start_probe(&mut self) -> bool {
        let now = clock::now();
        if self.is_awaiting_input || self.deadline.is_some_and(|deadline| now < deadline) {
            return false;
        }

        *self = Self { deadline: Some(now + PROBE_TIMEOUT), is_awaiting_input: true };
        true
    }

    pub(crate) const fn note_input(&mut self) {
        self.is_awaiting_input = false;
    }

    /// Whether new calls need another connection. Running calls may still complete on this one.
    #[inline]
    pub(crate) fn is_unresponsive(&self) -> bool {
        self.is_awaiting_input && self.deadline.is_some_and(|deadline| clock::now() >= deadline)
    }
}
