//! One HTTP/1.1 connection, which parses responses in place.
//!
//! Bytes are read into a buffer that all connections of a core share; only a head that arrives in
//! pieces needs memory of its own. Bodies are counted and dropped unless the step keeps them.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Peer, Stream, clock};
use hyperscale_protocol::{Answer, Keep, KeptResponse};

use crate::http::head::{Head, parse_head};
use crate::http::response::{Chunk, Framing, Response};
use crate::http::settings::HttpSettings;
use crate::http::upload;
use crate::http::upload::{Tail, Upload};

/// The largest head of a response.
const HEAD_BYTES_MAX: usize = 64 << 10;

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

    /// Whether the server has closed it.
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

    /// The stream, for the protocol that a response with status 101 has switched to.
    pub(crate) fn into_stream(self) -> Stream {
        self.stream
    }

    /// Whether it may carry another request now, by the limits of the plan.
    #[must_use]
    pub fn is_usable(&self, settings: &HttpSettings) -> bool {
        let is_within = |since: Instant, max: Option<Duration>| {
            max.is_none_or(|max| clock::now().saturating_duration_since(since) < max)
        };
        self.is_reusable
            && settings.max_requests.is_none_or(|max| self.requests < max)
            && is_within(self.opened, settings.max_age)
            && is_within(self.last_used, settings.idle)
    }

    /// Sends a request and reads its response to the end.
    ///
    /// # Errors
    ///
    /// With the outcome `reset` or `protocol`.
    pub async fn exchange(
        &mut self,
        mut request: &[u8],
        tail: Tail<'_>,
        is_head: bool,
        scratch: &RefCell<Box<[u8]>>,
        answer: &mut Answer<'_>,
    ) -> Result<Response, Failure> {
        let Answer { trace, keep, kept, .. } = answer;
        let is_first = self.requests == 0;
        self.requests += 1;
        // After an error or a cancellation, a response may still arrive.
        self.is_reusable = false;
        let lost = |error: &io::Error, has_response: bool| Failure {
            is_stale: !is_first && !has_response,
            ..Failure::of_io(error)
        };
        let length = request.len();
        let sent = poll_fn(|cx| Poll::Ready(self.stream.poll_send(cx, &mut request))).await;
        // The kernel nearly always accepts everything. Any rest is sent while the response is read.
        let mut upload = match sent {
            Poll::Ready(Ok(())) if tail.parts.is_empty() => None,
            Poll::Ready(Err(error)) if request.len() == length => return Err(lost(&error, false)),
            Poll::Ready(_) | Poll::Pending => Some(Box::new(Upload::new(request, tail))),
        };
        trace.peer.replace(Some(Rc::clone(&self.peer)));
        trace.sent(length - request.len());
        if matches!(keep, Keep::All(_)) {
            trace.sent_at.set(Some(clock::now()));
        }
        kept.clear();
        let mut has_response = false;
        // Only a response whose head comes in pieces needs this.
        let mut pieces: Vec<u8> = Vec::new();
        let (response, is_keep_alive, mut framing, mut rest_len, limit) = loop {
            let read =
                poll_fn(|cx| upload::poll_read(&mut upload, &mut self.stream, cx, scratch, trace));
            let read = read.await.map_err(|error| lost(&error, has_response))?;
            if read == 0 {
                return Err(Failure {
                    is_stale: !is_first && !has_response,
                    ..Failure::new(Outcome::Reset, "the connection was closed before the response")
                });
            }
            trace.received(read);
            has_response = true;
            let buffer = scratch.borrow();
            let bytes = if pieces.is_empty() {
                &buffer[..read]
            } else {
                pieces.extend_from_slice(&buffer[..read]);
                &pieces
            };
            // Interim responses come first; the real one may follow in the same bytes.
            let mut begin = 0;
            let whole = loop {
                // The example of the failure shows what has arrived instead.
                let keep_invalid = |_: &Failure| kept.add(keep.limit(400), &bytes[begin..]);
                match parse_head(&bytes[begin..], is_head).inspect_err(keep_invalid)? {
                    Some(head) if head.is_interim() => {
                        if let (Some(upload), 100) = (&mut upload, head.response.status) {
                            upload.release(trace);
                        }
                        begin += head.len;
                    }
                    other => break other,
                }
            };
            if let Some(Head { response, mut framing, is_keep_alive, len, unfolded }) = whole {
                trace.status.set(Some(response.status));
                let limit = keep.limit(response.status);
                let (head, rest) = bytes[begin..].split_at(len);
                if limit.is_some() {
                    kept.head.extend_from_slice(unfolded.as_deref().unwrap_or(head));
                }
                kept.feed.iter().for_each(|feed| feed.on_head(response.status));
                kept.begin_body(response.status, response.codings);
                let left = consume(&mut framing, rest, kept, limit)?;
                break (response, is_keep_alive, framing, left, limit);
            }
            if pieces.is_empty() {
                pieces.extend_from_slice(&buffer[begin..read]);
            } else {
                pieces.drain(..begin);
            }
            if pieces.len() > HEAD_BYTES_MAX {
                let message = format!("the response headers have more than {HEAD_BYTES_MAX} bytes");
                return Err(Failure::new(Outcome::Protocol, message));
            }
        };
        if let Some(upload) = &mut upload {
            upload.on_response(response.status);
        }
        while !is_done(framing) && !kept.is_over() && response.status != 101 {
            let read = poll_fn(|cx| {
                if let Some(feed) = &kept.feed
                    && !std::task::ready!(feed.poll_wanted(cx))?
                {
                    return Poll::Ready(Ok(None));
                }
                upload::poll_read(&mut upload, &mut self.stream, cx, scratch, trace).map(|read| {
                    match read {
                        // Many servers close TLS without `close_notify`.
                        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(Some(0)),
                        read => read.map(Some).map_err(|error| lost(&error, true)),
                    }
                })
            });
            let Some(read) = read.await? else { break };
            if read == 0 {
                if framing == Framing::UntilClose {
                    break;
                }
                let message = "the connection was closed before the end of the response";
                return Err(Failure::new(Outcome::Reset, message));
            }
            trace.received(read);
            rest_len = consume(&mut framing, &scratch.borrow()[..read], kept, limit)?;
        }
        if rest_len > 0 && !kept.is_over() {
            let message = "unexpected data after the response";
            return Err(Failure::new(Outcome::Protocol, message));
        }
        self.is_reusable = is_keep_alive
            && is_done(framing)
            && (kept.events.is_none() || !closes_after_streams(&kept.head))
            && match upload {
                None => true,
                Some(mut upload) => {
                    poll_fn(|cx| upload.poll_send(&mut self.stream, cx, trace)).await
                }
            };
        self.last_used = trace.first_byte.get().unwrap_or(self.last_used);
        Ok(response)
    }
}

/// llama.cpp announces keep-alive, but closes the connection after a stream, often while the next
/// request is in transit.
fn closes_after_streams(head: &[u8]) -> bool {
    crate::http::head::values(head, "server").any(|name| name == b"llama.cpp")
}

const fn is_done(framing: Framing) -> bool {
    matches!(framing, Framing::Length(0) | Framing::Chunked(Chunk::Done))
}

/// Consumes body bytes, and returns the number of excess bytes after the body.
fn consume(
    framing: &mut Framing,
    bytes: &[u8],
    kept: &mut KeptResponse,
    limit: Option<usize>,
) -> Result<usize, Failure> {
    match framing {
        Framing::UntilClose => {
            kept.add(limit, bytes);
            Ok(0)
        }
        Framing::Length(left) => {
            let taken = usize::try_from(*left).unwrap_or(bytes.len()).min(bytes.len());
            *left -= taken as u64;
            kept.add(limit, &bytes[..taken]);
            Ok(bytes.len() - taken)
        }
        Framing::Chunked(chunk) => consume_chunks(chunk, bytes, kept, limit),
    }
}

fn consume_chunks(
    chunk: &mut Chunk,
    mut bytes: &[u8],
    kept: &mut KeptResponse,
    limit: Option<usize>,
) -> Result<usize, Failure> {
    let malformed = || Failure::new(Outcome::Protocol, "invalid chunked body");
    while let Some((&byte, rest)) = bytes.split_first() {
        match chunk {
            Chunk::Size { value, digits, is_extension } => {
                bytes = rest;
                match (byte, char::from(byte).to_digit(16)) {
                    (b'\n', _) if *digits > 0 => {
                        *chunk = match *value {
                            0 => Chunk::Trailer { line: 0 },
                            left => Chunk::Data { left },
                        };
                    }
                    (b'\r', _) => {}
                    (_, Some(digit)) if !*is_extension => {
                        *digits += 1;
                        if *digits > 15 {
                            return Err(malformed());
                        }
                        *value = *value << 4 | u64::from(digit);
                    }
                    (b';' | b' ' | b'\t', _) if *digits > 0 => *is_extension = true,
                    _ if *is_extension => {}
                    _ => return Err(malformed()),
                }
            }
            Chunk::Data { left } => {
                let taken = usize::try_from(*left).unwrap_or(bytes.len()).min(bytes.len());
                *left -= taken as u64;
                kept.add(limit, &bytes[..taken]);
                bytes = &bytes[taken..];
                if *left == 0 {
                    *chunk = Chunk::DataEnd;
                }
            }
            Chunk::DataEnd => {
                bytes = rest;
                match byte {
                    b'\r' => {}
                    b'\n' => *chunk = Chunk::Size { value: 0, digits: 0, is_extension: false },
                    _ => return Err(malformed()),
                }
            }
            Chunk::Trailer { line } => {
                bytes = rest;
                match byte {
                    b'\n' if *line == 0 => *chunk = Chunk::Done,
                    b'\n' => *line = 0,
                    b'\r' => {}
                    _ => *line += 1,
                }
            }
            Chunk::Done => return Ok(bytes.len()),
        }
    }
    Ok(0)
}

#[cfg(test)]
mod tests;
