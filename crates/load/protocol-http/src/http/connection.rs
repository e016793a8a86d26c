//! One HTTP/1.1 connection, which parses responses in place.
//!
//! Bytes are read into a buffer that all connections of a core share; only a head that arrives in
//! pieces needs memory of its own. Bodies are counted and dropped unless the step keeps them.
//!
//! An [`Exchange`] is a state machine instead of an async function. It is smaller in every VU's
//! task, builds the response in place, and is compiled once instead of in each runtime.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, HAS_OPENSSL, Origin, Peer, Stream, clock};
use hyperscale_protocol::{Answer, Keep, KeptResponse, whole_body};

use crate::http::auth::Credentials;
use crate::http::framing::{Framing, consume, is_done};
use crate::http::head::{Head, parse_head};
use crate::http::lifetime::Lifetime;
use crate::http::request::PreparedRequest;
use crate::http::response::Response;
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
    /// The server attributes all requests on the connection to the user who has logged in with NTLM.
    pub(super) ntlm_user: Option<Box<Credentials>>,
    pub(super) lifetime: Lifetime,
    requests: u64,
    is_reusable: bool,
}

impl Connection {
    /// A connection that was just opened, without limits on its reuse.
    #[must_use]
    pub fn new(stream: Stream, origin: &Rc<Origin>) -> Self {
        Self::with_lifetime(stream, origin, Lifetime::unlimited())
    }

    pub(super) fn with_lifetime(stream: Stream, origin: &Rc<Origin>, lifetime: Lifetime) -> Self {
        Self {
            peer: Rc::new(stream.peer()),
            stream,
            origin: Rc::clone(origin),
            ntlm_user: None,
            lifetime,
            requests: 0,
            is_reusable: true,
        }
    }

    /// Whether the connection belongs to the origin and the user of a request.
    #[inline]
    pub(super) fn serves(&self, request: &PreparedRequest) -> bool {
        let has_origin = Rc::ptr_eq(&self.origin, &request.origin) || self.origin == request.origin;
        has_origin && self.ntlm_user.as_deref() == request.ntlm()
    }

    /// Whether another request may be sent.
    #[must_use]
    pub const fn is_reusable(&self) -> bool {
        self.is_reusable
    }

    /// Whether an idle connection has reached a limit of the test, or the runtime has seen the server
    /// close it. Unsolicited bytes are not a response (RFC 9112, section 9.2), and count as a close.
    #[inline]
    pub(super) fn has_ended(&self) -> bool {
        self.lifetime.is_over(true) || self.stream.is_known_closed()
    }

    pub(super) const fn stream(&self) -> &Stream {
        &self.stream
    }

    /// Closes an idle connection. Unread bytes, such as status 408, would turn that into a reset.
    pub(super) fn close(self) {
        self.stream.discard_input();
    }

    /// Asks the kernel whether the server has closed an idle connection.
    pub(super) fn is_closed(&self) -> bool {
        self.stream.is_closed()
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
    #[inline(always)]
    pub fn exchange<'a>(
        &mut self,
        request: &'a [u8],
        deferred_body: DeferredBody<'a>,
        is_head: bool,
        scratch: &RefCell<Box<[u8]>>,
        answer: &mut Answer<'_>,
    ) -> impl Future<Output = Result<Response, Failure>> {
        let mut exchange = Exchange::new(request, deferred_body, is_head);
        poll_fn(move |cx| self.poll_exchange(cx, &mut exchange, scratch, answer))
    }

    /// Takes an exchange through as many of its phases as is possible without waiting.
    fn poll_exchange(
        &mut self,
        cx: &mut Context<'_>,
        exchange: &mut Exchange<'_>,
        scratch: &RefCell<Box<[u8]>>,
        answer: &mut Answer<'_>,
    ) -> Poll<Result<Response, Failure>> {
        if exchange.phase == Phase::Unsent {
            self.start_exchange(cx, exchange, answer)?;
        }

        while exchange.phase == Phase::Head {
            let read = ready!(upload::poll_read(
                &mut exchange.upload,
                &mut self.stream,
                cx,
                scratch,
                answer.trace
            ));
            let length = match read {
                Ok(length @ 1..) => length,
                ended => return Poll::Ready(Err(exchange.failure_in_head(ended.err()))),
            };
            self.note_received(length, answer);
            exchange.is_stale = false;
            exchange.read_head(&scratch.borrow()[..length], answer)?;
        }

        if exchange.phase == Phase::Body {
            if !is_done(exchange.framing) {
                ready!(self.poll_rest_of_body(cx, exchange, scratch, answer))?;
            }
            exchange.phase = Phase::Received;
        }

        // Another request can follow only if both the response and this request are complete.
        self.is_reusable = exchange.leaves_connection_open(answer.kept)
            && match &mut exchange.upload {
                None => true,
                // This finishes the upload, and gives false if it was stopped or has failed.
                Some(upload) => ready!(upload.poll_send(&mut self.stream, cx, answer.trace)),
            };
        self.lifetime.start_idle_time();
        Poll::Ready(Ok(std::mem::take(&mut exchange.response)))
    }

    #[inline]
    fn start_exchange(
        &mut self,
        cx: &mut Context<'_>,
        exchange: &mut Exchange<'_>,
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        exchange.is_stale = self.requests > 0;
        self.requests += 1;
        self.lifetime.count_request();
        // After an error or a cancellation, a response may still arrive.
        self.is_reusable = false;

        exchange.upload = self
            .start_request(cx, exchange.request, exchange.deferred_body, answer)
            .map_err(|error| failure_before_response(&error, exchange.is_stale))?;

        // This drops the previous response, but leaves the event parser and the feed in place.
        answer.kept.clear();
        exchange.phase = Phase::Head;
        Ok(())
    }

    #[inline]
    fn note_received(&self, length: usize, answer: &Answer<'_>) {
        let arrived_at = self.stream.arrived_at();
        answer.trace.received_at(length, arrived_at);
        answer.kept.note_arrival(arrived_at);
    }

    /// Reads the part of the body that did not arrive together with the head.
    #[inline(never)]
    fn poll_rest_of_body(
        &mut self,
        cx: &mut Context<'_>,
        exchange: &mut Exchange<'_>,
        scratch: &RefCell<Box<[u8]>>,
        answer: &mut Answer<'_>,
    ) -> Poll<Result<(), Failure>> {
        // An event stream is over once the step has all the events that it wants. After status 101,
        // the bytes belong to another protocol.
        while !is_done(exchange.framing)
            && !answer.kept.has_reached_event_limit()
            && exchange.response.status != 101
        {
            match ready!(self.poll_body(cx, &mut exchange.upload, scratch, answer))? {
                None => {
                    answer.trace.arrived_at.set(None);
                    break;
                }
                Some(0) if exchange.framing == Framing::UntilClose => {
                    // The response ends with the close, and not with its last data.
                    self.note_received(0, answer);
                    break;
                }
                Some(0) => {
                    let message = "the connection was closed before the end of the response";
                    return Poll::Ready(Err(Failure::new(Outcome::Reset, message)));
                }
                Some(length) => {
                    self.note_received(length, answer);
                    exchange.read_body(&scratch.borrow()[..length], answer)?;
                }
            }
        }

        Poll::Ready(Ok(()))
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

/// The progress of one request and its response.
struct Exchange<'a> {
    phase: Phase,
    request: &'a [u8],
    deferred_body: DeferredBody<'a>,
    is_head: bool,
    /// If a reused connection fails before any response, the server has probably closed it while it
    /// was idle. Such a failure is marked as stale, so that the caller can resend the request.
    is_stale: bool,
    /// The part of the request that is not written yet. It is sent while the response is awaited,
    /// whenever there is nothing to read.
    upload: Option<Box<Upload<'a>>>,
    /// The start of a head that arrives in pieces.
    partial_head: Vec<u8>,

    // The head of the final response sets the remaining fields.
    response: Response,
    is_keep_alive: bool,
    framing: Framing,
    /// Whether bytes followed the end of the body.
    has_excess_bytes: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Unsent,
    /// The head of the final response is not complete yet.
    Head,
    Body,
    /// The response has ended, but the upload may still go on.
    Received,
}

impl<'a> Exchange<'a> {
    #[inline(always)]
    fn new(request: &'a [u8], deferred_body: DeferredBody<'a>, is_head: bool) -> Self {
        Self {
            phase: Phase::Unsent,
            request,
            deferred_body,
            is_head,
            is_stale: false,
            upload: None,
            partial_head: Vec::new(),
            response: Response::default(),
            is_keep_alive: false,
            framing: Framing::UntilClose,
            has_excess_bytes: false,
        }
    }

    /// Looks for the head of the final response in newly received bytes, and consumes any body bytes
    /// after it. The start of an incomplete head is saved.
    #[inline]
    fn read_head(&mut self, received: &[u8], answer: &mut Answer<'_>) -> Result<(), Failure> {
        if self.partial_head.is_empty() {
            let used = self.parse_heads(received, answer)?;
            if used < received.len() {
                self.partial_head.extend_from_slice(&received[used..]);
            }
        } else {
            let mut joined = std::mem::take(&mut self.partial_head);
            joined.extend_from_slice(received);
            let used = self.parse_heads(&joined, answer)?;
            joined.drain(..used);
            self.partial_head = joined;
        }

        if self.partial_head.len() > HEAD_BYTES_MAX {
            let message = format!("the response headers have more than {HEAD_BYTES_MAX} bytes");
            return Err(Failure::new(Outcome::Protocol, message));
        }
        Ok(())
    }

    /// Skips interim (1xx) responses, and starts the final one if it follows in the same bytes.
    /// Returns the number of bytes that it has used.
    fn parse_heads(&mut self, bytes: &[u8], answer: &mut Answer<'_>) -> Result<usize, Failure> {
        let mut used = 0;
        loop {
            let unparsed = &bytes[used..];
            match parse_head(unparsed, self.is_head) {
                Ok(Some(head)) if head.is_interim() => {
                    if let Some(upload) = &mut self.upload
                        && head.response.status == 100
                    {
                        // A body that has waited for `100 Continue` may now be sent.
                        upload.release(answer.trace);
                    }
                    used += head.len;
                }
                Ok(Some(head)) => {
                    self.start_response(head, unparsed, answer)?;
                    return Ok(bytes.len());
                }
                Ok(None) => return Ok(used),
                Err(failure) => {
                    // The bytes are stored like an error page, so that the report can show them.
                    // They have no status, so 400 selects the size limit for error responses.
                    answer.kept.add(answer.keep.limit(400), unparsed);
                    return Err(failure);
                }
            }
        }
    }

    /// Records the head with which `bytes` start, and consumes the rest of them as its body.
    #[inline]
    fn start_response(
        &mut self,
        head: Head,
        bytes: &[u8],
        answer: &mut Answer<'_>,
    ) -> Result<(), Failure> {
        let Head { response, framing, is_keep_alive, len, unfolded } = head;
        let (raw_head, body) = bytes.split_at(len);
        answer.trace.status.set(Some(response.status));

        if answer.keep.limit(response.status).is_some() {
            answer.kept.head.extend_from_slice(unfolded.as_deref().unwrap_or(raw_head));
        }
        if let Some(feed) = &answer.kept.feed {
            feed.on_head(response.status);
        }
        if let Some(upload) = &mut self.upload {
            // Sending stops after a status of 300 or above, or if the body still awaits status 100.
            upload.on_response(response.status);
        }
        answer.kept.begin_body(response.status, response.codings);

        self.phase = Phase::Body;
        self.response = response;
        self.is_keep_alive = is_keep_alive;
        self.framing = framing;
        self.read_body(body, answer)
    }

    /// Passes bytes of the body to `answer`, and advances the framing.
    #[inline(always)]
    fn read_body(&mut self, bytes: &[u8], answer: &mut Answer<'_>) -> Result<(), Failure> {
        let limit = answer.keep.limit(self.response.status);
        self.has_excess_bytes = consume(&mut self.framing, bytes, answer.kept, limit)? > 0;
        Ok(())
    }

    /// After excess bytes, it is unknown where the next response would start.
    #[inline]
    fn leaves_connection_open(&self, kept: &KeptResponse) -> bool {
        self.is_keep_alive
            && !self.has_excess_bytes
            && is_done(self.framing)
            && (kept.events.is_none() || !closes_after_streams(&kept.head))
    }

    /// The failure of a connection that ended before the head did. A regular close has no `error`.
    #[cold]
    fn failure_in_head(&self, error: Option<io::Error>) -> Failure {
        match error {
            Some(error) if self.partial_head.is_empty() => {
                failure_before_response(&error, self.is_stale)
            }
            Some(error) => Failure::of_io(&error),
            None => {
                let message = "the connection was closed before the response";
                Failure { is_stale: self.is_stale, ..Failure::new(Outcome::Reset, message) }
            }
        }
    }
}

/// llama.cpp announces keep-alive, but closes the connection after a stream, often while the next
/// request is in transit.
#[cold]
fn closes_after_streams(head: &[u8]) -> bool {
    crate::http::head::values(head, "server").any(|name| name == b"llama.cpp")
}

#[cfg(test)]
mod tests;
