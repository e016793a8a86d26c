//! The progress of one request on an HTTP/2 connection.

use std::rc::Rc;
use std::task::Waker;
use std::time::Instant;

use hyperscale_net::clock;
use hyperscale_protocol::{Keep, KeptResponse, Pace};

use crate::http::response::Response;
use crate::http2::end_reason::EndReason;
use crate::http2::frames::FRAME_HEADER_BYTES;
use crate::http2::head::Head;
use crate::http2::message::{Reply, Request};
use crate::payload::Payload;

/// A request and its response. The I/O task fills it in, and the request's VU reads it.
#[derive(Debug)]
pub(super) struct Stream {
    /// Wakes the VU that waits for this stream.
    pub(super) waker: Option<Waker>,
    /// Decides by the status whether the response is stored, and how much of its body.
    pub(super) keep: Keep,
    /// The stored headers and body. It also counts the body bytes that are not stored.
    pub(super) kept: KeptResponse,
    pub(super) reply: Reply,
    /// Whether the headers of the final (not 1xx) response have arrived.
    pub(super) has_head: bool,
    is_head_request: bool,
    /// The size that the response body must have, if the headers announced one.
    content_length: Option<u64>,
    /// The time at which the body was sent completely, if flow control delayed it.
    pub(super) sent_at: Option<Instant>,
    /// When the request was ready to be written.
    pub(super) queued_at: Instant,
    /// When the I/O task began to write it, until its VU has taken note of that.
    pub(super) written_at: Option<Instant>,
    pub(super) first_byte: Option<Instant>,
    /// The kernel's time for the read that had its latest frame.
    pub(super) arrived_at: Option<Instant>,
    /// Received bytes, including frame headers.
    pub(super) bytes_in: u64,
    /// `None` until the stream ends.
    pub(super) result: Option<Result<(), EndReason>>,
    /// The request body, while some of it waits for flow control.
    pub(super) body: Option<PendingBody>,
    /// Bytes of the request body that were never sent because the stream ended first.
    pub(super) abandoned_bytes: usize,
    /// Whether the VU may still add to the request body.
    pub(super) is_open: bool,
    /// Whether the VU sends and reads incrementally, and must be woken before the stream ends.
    pub(super) is_duplex: bool,
    /// Body bytes that the server accepts. A change of its settings can make this negative.
    pub(super) send_window: i64,
    /// Received bytes that no `WINDOW_UPDATE` has covered yet.
    pub(super) receive_window_used: u32,
    /// If present, records the arrival of each `DATA` frame, to detect a stalled stream.
    pub(super) pace: Option<Rc<Pace>>,
}

#[derive(Debug)]
pub(super) struct PendingBody {
    pub(super) payload: Payload,
    /// The number of bytes that are already in frames.
    pub(super) sent: usize,
    /// Whether it has had to wait for flow control.
    pub(super) was_delayed: bool,
}

impl Stream {
    /// Creates the state for a request whose headers are queued. `kept` is an empty buffer for the
    /// response, and `send_window` is the server's initial window for each stream.
    pub(super) fn new(request: &Request, keep: Keep, kept: KeptResponse, send_window: i64) -> Self {
        Self {
            waker: None,
            keep,
            kept,
            reply: Reply { response: Response::default(), grpc: None, has_body: false },
            has_head: false,
            // The first field of a request is always `:method`.
            is_head_request: request.fields.first().is_some_and(|(_, method)| method == b"HEAD"),
            content_length: None,
            sent_at: None,
            queued_at: clock::now(),
            written_at: None,
            first_byte: None,
            arrived_at: None,
            bytes_in: 0,
            result: None,
            body: (!request.body.is_empty()).then(|| PendingBody {
                // The clone shares the body's bytes instead of copying them.
                payload: request.body.clone(),
                sent: 0,
                was_delayed: false,
            }),
            abandoned_bytes: 0,
            // A streaming gRPC call starts open. It stays duplex after its request has ended.
            is_open: request.is_open,
            is_duplex: request.is_open,
            send_window,
            receive_window_used: 0,
            pace: None,
        }
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Records the arrival of a header block with its status, which is 0 for trailers.
    pub(super) fn on_status(
        &mut self,
        status: u16,
        content_length: Option<u64>,
        block_bytes: usize,
    ) {
        self.bytes_in += (FRAME_HEADER_BYTES + block_bytes) as u64;
        if self.first_byte.is_none() {
            self.first_byte = Some(self.arrived_at.unwrap_or_else(clock::now));
        }

        // Trailers never change the status, even if they contain one.
        if status >= 200 && !self.has_head {
            let may_have_body = !self.is_head_request && !matches!(status, 204 | 304);
            self.has_head = true;
            self.content_length = if may_have_body { content_length } else { None };
            self.reply.response.status = status;
        }
    }

    /// Records a decoded header block: an interim response, the final response, or trailers.
    pub(super) fn on_headers(&mut self, head: Head, block_bytes: usize) {
        let Head { response, content_length, grpc_status, grpc_message, text, .. } = head;
        let status = response.status;
        let is_trailer = self.has_head;
        self.on_status(status, content_length, block_bytes);
        if let Some(status) = grpc_status {
            self.reply.grpc = Some((status, grpc_message));
        }

        // Headers are stored in the syntax of HTTP/1.1, with the trailers after an empty line.
        // Interim responses are not stored.
        if self.keep.limit(self.reply.response.status).is_some() && (status >= 200 || is_trailer) {
            let line = if is_trailer { "\r\n".to_owned() } else { format!("HTTP/2 {status}\r\n") };
            self.kept.head.extend_from_slice(line.as_bytes());
            self.kept.head.extend_from_slice(&text);
        }

        if status >= 200 && !is_trailer {
            self.kept.begin_body(response.status, response.codings);
            self.reply.response = response;
        }
    }

    /// Counts a piece of the response body, and stores as much of it as the step keeps.
    pub(super) fn store_body(&mut self, bytes: &[u8]) {
        let limit = self.keep.limit(self.reply.response.status);
        self.kept.note_arrival(self.arrived_at);
        self.kept.add(limit, bytes);
        if let Some(pace) = &self.pace
            && !bytes.is_empty()
        {
            pace.on_event(clock::now());
        }
    }

    /// Ends the stream and wakes its VU. If the stream has already ended, the first result stays.
    pub(super) fn end(&mut self, result: Result<(), EndReason>) {
        let has_wrong_length = self.content_length.is_some_and(|length| length != self.kept.size);
        let result = match result {
            Ok(()) if !self.has_head => Err(EndReason::ProtocolError("a response without headers")),
            // An event stream that has reached the step's limit is cut short on purpose.
            Ok(()) if has_wrong_length && !self.kept.has_reached_event_limit() => {
                Err(EndReason::ProtocolError("the body does not match its content-length"))
            }
            result => result,
        };
        self.result.get_or_insert(result);

        if let Some(body) = self.body.take() {
            self.abandoned_bytes += body.payload.len() - body.sent;
        }
        self.is_open = false;
        self.wake();
    }
}
