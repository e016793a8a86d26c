//! One HTTP/1.1 connection, which parses responses in place.
//!
//! Bytes are read into a buffer that all connections of a core share; only a head that arrives in
//! pieces needs memory of its own. Bodies are counted and dropped unless the step keeps them.
//!
//! The steps of an exchange are synchronous and inlined, because a nested future would make every
//! VU's task larger.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, HAS_OPENSSL, Origin, Peer, Stream, clock};
use hyperscale_protocol::{Answer, Keep, KeptResponse, whole_body};

use crate::http::framing::{Framing, consume, is_done};
use crate::http::head::{Head, parse_head};
use crate::http::response::Response;
use crate::http::settings::{HttpSettings, is_within};
use crate::http::upload;
use crate::http::upload::{DeferredBody, Upload};

/// The largest head of a response, as in curl.
const HEAD_BYTES_MAX: usize = 300 << 10;

/// A keep-alive connection to an origin.
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    peer: Rc<Peer>,
    /// The origin that it is connected to.
    pub origin: Rc<Origin>,
    opened: Instant,
    last_used: Instant,
    requests: u64,
    is_reusable: bool,
}

impl Connection {
    /// A connection that was just opened.
    #[must_use]
    pub fn new(stream: Stream, origin: &Rc<Origin>) -> Self {
        let now = clock::now();
        Self {
            peer: Rc::new(stream.peer()),
            stream,
            origin: Rc::clone(origin),
            opened: now,
            last_used: now,
            requests: 0,
            is_reusable: true,
        }
    }

    /// Whether another request may be sent.
    #[must_use]
    pub const fn is_reusable(&self) -> bool {
        self.is_reusable
    }

    /// Whether the server has closed the connection.
    pub(crate) fn is_closed(&self) -> bool {
        self.stream.is_closed()
    }

    /// Like [`Self::is_closed`], but uses the runtime's readiness state instead of a system call.
    pub(crate) fn is_known_closed(&self) -> bool {
        self.stream.is_known_closed()
    }

    /// Whether this status means that the server closed the idle connection while the request was
    /// in transit (RFC 9110, section 15.5.9).
    pub(crate) const fn has_timed_out(&self, status: u16) -> bool {
        status == 408 && self.requests > 1 && !self.is_reusable
    }

    /// Switches later connections to OpenSSL if a 403 response says that the server could not ask
    /// for a client certificate. TLS 1.3 does not signal this, so only Apache's error page shows it.
    #[cold]
    pub(crate) fn fall_back_after_403(&self, kept: &KeptResponse) -> bool {
        const REASON: &[u8] = b"Cannot perform Post-Handshake Authentication";

        HAS_OPENSSL
            && self.origin.is_tls
            && whole_body(kept).is_ok_and(|page| memchr::memmem::find(&page, REASON).is_some())
            && self.stream.fall_back_for_post_handshake_auth()
    }

    /// The stream, for the protocol that a response with status 101 has switched to.
    pub(crate) fn into_stream(self) -> Stream {
        self.stream
    }

    /// Whether the connection is reusable, and within the test's limits on requests, age, and idle
    /// time.
    #[must_use]
    pub fn is_usable(&self, settings: &HttpSettings) -> bool {
        self.is_reusable
            && settings.max_requests.is_none_or(|max| self.requests < max)
            && is_within(self.opened, settings.max_age)
            && is_within(self.last_used, settings.idle)
    }

    /// Starts the idle time after an exchange. The clock is read only if the test limits that time.
    pub(crate) fn start_idle_time(&mut self, settings: &HttpSettings) {
        if settings.idle.is_some() {
            self.last_used = clock::now();
        }
    }

    /// Sends a request and reads its response to the end.
    ///
    /// `request` is the serialized head with any small body, and `deferred_body` follows it.
    /// `is_head` says that the method is `HEAD`, whose response has no body. `scratch` is the
    /// core's read buffer. Timings and byte counts are recorded in `answer`, as is the response if
    /// the step keeps it.
    ///
    /// # Errors
    ///
    /// With the outcome `reset` or `protocol`.
    pub async fn exchange(
        &mut self,
        request: &[u8],
        deferred_body: DeferredBody<'_>,
        is_head: bool,
        scratch: &RefCell<Box<[u8]>>,
        answer: &mut Answer<'_>,
    ) -> Result<Response, Failure> {
        // If a reused connection fails before any response, the server has probably closed it while
        // it was idle. Such a failure is marked as stale, so that the caller can resend the
        // request.
        let mut is_stale = self.requests > 0;
        self.requests += 1;
        // After an error or a cancellation, a response may still arrive.
        self.is_reusable = false;

        // `upload` is the part of the request that is not written yet. It is sent while the
        // response is awaited, whenever there is nothing to read.
        let mut upload =
            poll_fn(|cx| Poll::Ready(self.start_request(cx, request, deferred_body, answer)))
                .await
                .map_err(|error| failure_before_response(&error, is_stale))?;
        // This drops the previous response, but leaves the event parser and the feed in place.
        answer.kept.clear();

        // Read until the head of the final response is complete.
        let mut partial_head = Vec::new();
        let StartedResponse { response, is_keep_alive, mut framing, mut excess_bytes, limit } = loop {
            let length = poll_fn(|cx| {
                upload::poll_read(&mut upload, &mut self.stream, cx, scratch, answer.trace)
            })
            .await
            .map_err(|error| {
                if partial_head.is_empty() {
                    failure_before_response(&error, is_stale)
                } else {
                    Failure::of_io(&error)
                }
            })?;
            if length == 0 {
                let message = "the connection was closed before the response";
                return Err(Failure { is_stale, ..Failure::new(Outcome::Reset, message) });
            }
            answer.trace.received(length);
            is_stale = false;

            let bytes = &scratch.borrow()[..length];
            if let Some(started) =
                read_head(bytes, &mut partial_head, is_head, &mut upload, answer)?
            {
                break started;
            }
        };
        if let Some(upload) = &mut upload {
            // Sending stops after a status of 300 or above, or if the body still awaits status 100.
            upload.on_response(response.status);
        }

        // Read the rest of the body. An event stream is over once the step has all the events that
        // it wants. After status 101, the bytes belong to another protocol.
        while !is_done(framing) && !answer.kept.has_reached_event_limit() && response.status != 101
        {
            match poll_fn(|cx| self.poll_body(cx, &mut upload, scratch, answer)).await? {
                None => break,
                Some(0) if framing == Framing::UntilClose => break,
                Some(0) => {
                    let message = "the connection was closed before the end of the response";
                    return Err(Failure::new(Outcome::Reset, message));
                }
                Some(length) => {
                    answer.trace.received(length);
                    // `consume` passes the body to `kept`, advances `framing`, and returns the
                    // number of bytes that follow the end of the body.
                    excess_bytes =
                        consume(&mut framing, &scratch.borrow()[..length], answer.kept, limit)?;
                }
            }
        }

        // Another request can follow only if both the response and this request are complete.
        // After excess bytes, it is unknown where the next response would start.
        let stays_open = is_keep_alive
            && excess_bytes == 0
            && is_done(framing)
            && (answer.kept.events.is_none() || !closes_after_streams(&answer.kept.head));
        self.is_reusable = stays_open
            && match upload {
                None => true,
                // This finishes the upload, and gives false if it was stopped or has failed.
                Some(mut upload) => {
                    poll_fn(|cx| upload.poll_send(&mut self.stream, cx, answer.trace)).await
                }
            };
        Ok(response)
    }

    /// Writes as much of `request` as the kernel accepts at once, which is nearly always all of it.
    /// Returns what remains to be sent while the response is read.
    #[inline]
    fn start_request<'a>(
        &mut self,
        cx: &mut Context<'_>,
        request: &'a [u8],
        deferred_body: DeferredBody<'a>,
        answer: &Answer<'_>,
    ) -> io::Result<Option<Box<Upload<'a>>>> {
        let mut unsent = request;
        let upload = match self.stream.poll_send(cx, &mut unsent) {
            Poll::Ready(Ok(())) if deferred_body.parts.is_empty() => None,
            Poll::Ready(Err(error)) if unsent.len() == request.len() => return Err(error),
            // Even after an error, the server may have responded to the part that it received.
            Poll::Ready(_) | Poll::Pending => Some(Box::new(Upload::new(unsent, deferred_body))),
        };

        let trace = answer.trace;
        trace.peer.replace(Some(Rc::clone(&self.peer)));
        trace.sent(request.len() - unsent.len());
        // Steps that do not inspect their responses save this reading of the clock.
        if matches!(answer.keep, Keep::All(_)) {
            trace.sent_at.set(Some(clock::now()));
        }
        Ok(upload)
    }

    /// Reads more of the body into `scratch`. Returns the number of bytes, which is 0 if the server
    /// has closed the connection, or `None` if a script that receives the events wants no more.
    #[inline]
    fn poll_body(
        &mut self,
        cx: &mut Context<'_>,
        upload: &mut Option<Box<Upload<'_>>>,
        scratch: &RefCell<Box<[u8]>>,
        answer: &Answer<'_>,
    ) -> Poll<Result<Option<usize>, Failure>> {
        if let Some(feed) = &answer.kept.feed
            && !ready!(feed.poll_wanted(cx))?
        {
            return Poll::Ready(Ok(None));
        }

        let read = ready!(upload::poll_read(upload, &mut self.stream, cx, scratch, answer.trace));
        Poll::Ready(match read {
            Ok(length) => Ok(Some(length)),
            // Many servers close TLS without `close_notify`.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(Some(0)),
            Err(error) => Err(Failure { is_stale: false, ..Failure::of_io(&error) }),
        })
    }
}

/// Converts an error that precedes the response. After a request to renegotiate TLS, a resend helps
/// only if the next connection can use OpenSSL.
#[cold]
fn failure_before_response(error: &io::Error, is_stale: bool) -> Failure {
    let failure = Failure::of_io(error);
    let is_stale = if failure.kind == FailureKind::Renegotiation { HAS_OPENSSL } else { is_stale };
    Failure { is_stale, ..failure }
}

/// A response whose head has arrived, with the progress of its body.
struct StartedResponse {
    response: Response,
    is_keep_alive: bool,
    framing: Framing,
    /// Bytes that followed the end of the body.
    excess_bytes: usize,
    /// The number of body bytes to store; `None` if the step does not keep this response.
    limit: Option<usize>,
}

/// Looks for the head of the final response in newly received bytes, and consumes any body bytes
/// after it. If the head is incomplete, returns `None` and saves its start in `partial_head`.
#[inline]
fn read_head(
    received: &[u8],
    partial_head: &mut Vec<u8>,
    is_head: bool,
    upload: &mut Option<Box<Upload<'_>>>,
    answer: &mut Answer<'_>,
) -> Result<Option<StartedResponse>, Failure> {
    let bytes = if partial_head.is_empty() {
        received
    } else {
        partial_head.extend_from_slice(received);
        partial_head.as_slice()
    };

    // Interim (1xx) responses are skipped. The final one may follow in the same bytes.
    let mut start = 0;
    loop {
        let unparsed = &bytes[start..];
        match parse_head(unparsed, is_head) {
            Ok(Some(head)) if head.is_interim() => {
                if let Some(upload) = upload
                    && head.response.status == 100
                {
                    // A body that has waited for `100 Continue` may now be sent.
                    upload.release(answer.trace);
                }
                start += head.len;
            }
            Ok(Some(head)) => return start_response(head, unparsed, answer).map(Some),
            Ok(None) => break,
            Err(failure) => {
                // The bytes are stored like an error page, so that the report can show them. They
                // have no status, so 400 selects the size limit for error responses.
                answer.kept.add(answer.keep.limit(400), unparsed);
                return Err(failure);
            }
        }
    }

    if partial_head.is_empty() {
        partial_head.extend_from_slice(&received[start..]);
    } else {
        partial_head.drain(..start);
    }
    if partial_head.len() > HEAD_BYTES_MAX {
        let message = format!("the response headers have more than {HEAD_BYTES_MAX} bytes");
        return Err(Failure::new(Outcome::Protocol, message));
    }
    Ok(None)
}

/// Records the head with which `bytes` start, and consumes the rest of them as its body.
#[inline]
fn start_response(
    head: Head,
    bytes: &[u8],
    answer: &mut Answer<'_>,
) -> Result<StartedResponse, Failure> {
    let Head { response, mut framing, is_keep_alive, len, unfolded } = head;
    let (raw_head, body) = bytes.split_at(len);
    answer.trace.status.set(Some(response.status));

    let kept = &mut *answer.kept;
    let limit = answer.keep.limit(response.status);
    if limit.is_some() {
        kept.head.extend_from_slice(unfolded.as_deref().unwrap_or(raw_head));
    }
    if let Some(feed) = &kept.feed {
        feed.on_head(response.status);
    }

    kept.begin_body(response.status, response.codings);
    let excess_bytes = consume(&mut framing, body, kept, limit)?;
    Ok(StartedResponse { response, is_keep_alive, framing, excess_bytes, limit })
}

/// llama.cpp announces keep-alive, but closes the connection after a stream, often while the next
/// request is in transit.
fn closes_after_streams(head: &[u8]) -> bool {
    crate::http::head::values(head, "server").any(|name| name == b"llama.cpp")
}

#[cfg(test)]
mod tests;
