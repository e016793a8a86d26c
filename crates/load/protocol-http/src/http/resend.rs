//! HTTP/2 and HTTP/3 requests that a server did not process have not failed (RFC 9113, section
//! 8.7): they are resent until their step times out.

use std::time::Duration;

use hyperscale_net::{Failure, FailureKind};
use hyperscale_protocol::Trace;

/// The longest pause is `2^DOUBLINGS_MAX - 1` ms.
const DOUBLINGS_MAX: u8 = 8;

/// The retry state of one request.
#[derive(Debug, Default)]
pub(crate) struct Resend {
    /// The number of times that the server has declined the request, up to [`DOUBLINGS_MAX`].
    declined: u8,
    /// Whether the request was resent after the server closed its connection. That is tried once.
    was_stale: bool,
}

impl Resend {
    /// Counts a resend and returns the pause before it; `None` if the failure is final.
    pub(crate) fn after(&mut self, failure: &Failure, trace: &Trace) -> Option<Duration> {
        let pause = match failure.kind {
            FailureKind::Unprocessed => Duration::ZERO,
            // The first refusal is normal: a new connection does not know the server's limits yet.
            // Further refusals back off, to avoid a retry storm.
            FailureKind::Declined => {
                let before = self.declined;
                self.declined = (before + 1).min(DOUBLINGS_MAX);
                Duration::from_millis((1 << before) - 1)
            }
            _ if failure.is_stale && !self.was_stale => {
                self.was_stale = true;
                Duration::ZERO
            }
            _ => return None,
        };
        trace.count_resend_after_failure(failure);
        Some(pause)
    }

    pub(crate) async fn wait(pause: Duration) {
        if !pause.is_zero() {
            // On the heap: it must not make every VU's task larger.
            Box::pin(tokio::time::sleep(pause)).await;
        }
    }
}
