//! Timeouts of requests, without a timer for each.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use hyperscale_net::{SlowLink, clock};
use hyperscale_protocol::Trace;
use tokio::task::coop::has_budget_remaining;
use tokio::time::Sleep;

/// The timeout that currently applies: the first-byte timeout counts only until that byte arrives.
pub(crate) fn current_limit(
    whole: Duration,
    first_byte_limit: Option<Duration>,
    trace: &Trace,
) -> Duration {
    match first_byte_limit {
        Some(first_byte_limit) if trace.first_byte.get().is_none() => whole.min(first_byte_limit),
        Some(_) | None => whole,
    }
}

/// Enforces the timeouts of a VU's requests. Its timer is reset only when it fires too early or
/// would fire too late, so requests that finish in time cost it nothing.
#[derive(Debug, Default)]
pub(crate) struct Watchdog {
    sleep: Option<Pin<Box<Sleep>>>,
    extension: Option<Box<Extension>>,
}

/// A timeout of this length counts from the last moment at which the link was saturated.
#[derive(Debug)]
struct Extension {
    timeout: Duration,
    link: SlowLink,
}

impl Watchdog {
    /// Keeps timeouts of this length from expiring while the VU uses all of its bandwidth.
    pub(crate) fn extend_while_saturated(&mut self, timeout: Duration, link: SlowLink) {
        self.extension = Some(Box::new(Extension { timeout, link }));
    }

    /// Runs a future until `limit` after `start`, or until the first-byte timeout; returns `None`
    /// after a timeout. The caller pins the future, or it would be stored twice.
    pub(crate) async fn run_with_timeout<T>(
        &mut self,
        start: Instant,
        limit: Duration,
        first_byte_limit: Option<Duration>,
        trace: &Trace,
        mut work: Pin<&mut impl Future<Output = T>>,
    ) -> Option<T> {
        poll_fn(|cx| {
            if let Poll::Ready(result) = work.as_mut().poll(cx) {
                return Poll::Ready(Some(result));
            }

            // What the call has received so far does not end it.
            trace.arrived_at.set(None);

            let timeout = current_limit(limit, first_byte_limit, trace);
            let due = match &self.extension {
                Some(extension) if extension.timeout == timeout => {
                    extension.link.unsaturated_since(start) + timeout
                }
                Some(_) | None => start + timeout,
            };

            // A future that is always ready for more (an endless response) uses up the task's
            // cooperative budget, and Tokio's timers then stay pending too.
            if !has_budget_remaining() && clock::now() >= due {
                return Poll::Ready(None);
            }

            // A timer that an earlier request has armed stays as it is, unless it would be too late.
            let sleep =
                self.sleep.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(due.into())));
            if sleep.deadline().into_std() > due {
                sleep.as_mut().reset(due.into());
            }

            // If the timer has fired for an earlier deadline, it is armed again for this one.
            while sleep.as_mut().poll(cx).is_ready() {
                if sleep.deadline().into_std() >= due {
                    return Poll::Ready(None);
                }
                sleep.as_mut().reset(due.into());
            }
            Poll::Pending
        })
        .await
    }
}
