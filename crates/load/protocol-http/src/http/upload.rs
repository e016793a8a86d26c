//! The part of a request that the kernel did not accept at once. It is sent while the response is
//! read, because a server may respond before it has read the body (RFC 9112, section 9.5).

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyperscale_net::{Stream, clock};
use hyperscale_protocol::Trace;
use tokio::time::Sleep;

/// Maximum wait for `100 Continue`, as in curl.
const CONTINUE_WAIT: Duration = Duration::from_secs(1);

/// A request body that is written separately from the head, because it is large or must wait for
/// `100 Continue`. It is empty for all other requests.
#[derive(Debug, Clone, Copy, Default)]
pub struct DeferredBody<'a> {
    pub(crate) parts: &'a [Bytes],
    /// Whether it waits for `100 Continue`.
    pub(crate) waits_for_continue: bool,
}

#[derive(Debug)]
pub(super) struct Upload<'a> {
    /// The unsent bytes: the rest of the first write, which has the head, and then the parts of the
    /// deferred body. Each slice shrinks as it is sent.
    parts: Vec<&'a [u8]>,
    state: State,
}

#[derive(Debug)]
enum State {
    /// The body waits for `100 Continue` or a timeout (RFC 9110, section 10.1.1).
    AwaitingContinue(Pin<Box<Sleep>>),
    Sending,
    Sent,
    /// The server has refused the body or closed the connection.
    Stopped,
}

impl<'a> Upload<'a> {
    pub(super) fn new(unsent: &'a [u8], body: DeferredBody<'a>) -> Self {
        let state = if body.waits_for_continue {
            State::AwaitingContinue(Box::pin(tokio::time::sleep(CONTINUE_WAIT)))
        } else {
            State::Sending
        };
        Self {
            parts: [unsent].into_iter().chain(body.parts.iter().map(|part| &part[..])).collect(),
            state,
        }
    }

    /// Stops waiting for `100 Continue`, so that the body is sent.
    pub(super) fn release(&mut self, trace: &Trace) {
        if matches!(self.state, State::AwaitingContinue(_)) {
            self.state = State::Sending;
            trace.set_first_byte(None); // The response is still to come.
        }
    }

    /// Handles the final response's status. As in curl, the upload continues only after a success.
    pub(super) fn on_response(&mut self, status: u16) {
        match self.state {
            State::Sending if status < 300 => {}
            State::AwaitingContinue(_) | State::Sending => self.state = State::Stopped,
            State::Sent | State::Stopped => {}
        }
    }

    /// Ready once sending has ended; true if the whole request was sent.
    pub(super) fn poll_send(
        &mut self,
        stream: &mut Stream,
        cx: &mut Context<'_>,
        trace: &Trace,
    ) -> Poll<bool> {
        if let State::AwaitingContinue(wait) = &mut self.state
            && wait.as_mut().poll(cx).is_ready()
        {
            self.release(trace);
        }

        let sendable_parts = match self.state {
            // Only the head may be sent.
            State::AwaitingContinue(_) => 1,
            State::Sending => self.parts.len(),
            State::Sent => return Poll::Ready(true),
            State::Stopped => return Poll::Ready(false),
        };
        for part in &mut self.parts[..sendable_parts] {
            let length = part.len();
            // The stream advances `part` past what it has written, even if it returns `Pending`.
            let sent = stream.poll_send(cx, part);
            trace.sent(length - part.len());
            if ready!(sent).is_err() {
                // The next read gives the response, if one came before the end, or else the error.
                self.state = State::Stopped;
                return Poll::Ready(false);
            }
        }

        if matches!(self.state, State::AwaitingContinue(_)) {
            return Poll::Pending;
        }
        self.state = State::Sent;
        // This ends the sending phase in the timings that scripts see.
        trace.sent_at.set(Some(clock::now()));
        // An early response has not ended the exchange.
        trace.arrived_at.set(None);
        Poll::Ready(true)
    }
}

/// Reads from a connection, and continues its upload while there is nothing to read.
#[inline(always)]
pub(super) fn poll_read(
    upload: &mut Option<Box<Upload<'_>>>,
    stream: &mut Stream,
    cx: &mut Context<'_>,
    scratch: &RefCell<Box<[u8]>>,
    trace: &Trace,
) -> Poll<io::Result<usize>> {
    let read = stream.poll_read_shared(cx, scratch);
    if read.is_pending()
        && let Some(rest) = upload
        && rest.poll_send(stream, cx, trace) == Poll::Ready(true)
    {
        *upload = None;
    }
    read
}
