//! An HTTP/2 client connection (RFC 9113). The VUs of a core can share it: each appends its frames
//! to one buffer, and one task does the I/O for all.
//!
//! Header blocks of constant requests are encoded once per connection; frames are read in place.

pub(crate) mod frames;
pub(crate) mod head;
mod hpack;
mod queue;
mod tables;
#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::future::poll_fn;
use std::hash::{BuildHasherDefault, Hasher};
use std::io;
use std::ops::Deref;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind, Peer, Stream as Wire, clock};
use hyperscale_protocol::{Answer, KEPT_BYTES_MAX, Keep, KeptResponse, Pace, Pump};
use tokio::io::{AsyncRead as _, ReadBuf};

use crate::http::response::Response;
use crate::http::settings::HttpSettings;
use crate::http2::frames::{
    ACK, ACKS_BYTES_MAX, BLOCK_BYTES_MAX, BLOCK_FRAMES_MAX, CANCEL, CONTINUATION, DATA,
    END_HEADERS, END_STREAM, FRAME_MAX, GOAWAY, HEADERS, ID_MAX, NO_ERROR, PADDED, PING, PREFACE,
    PRIORITY, PUSH, RECEIVE_WINDOW, REFUSED_STREAM, RESET, SETTINGS, WINDOW, put_frame, u32_at,
};
use crate::http2::head::{HEAD_BYTES_MAX, Head};
use crate::http2::hpack::{Decoder, Encoder, Malformed};
use crate::http2::queue::Queue;
use crate::payload::Payload;

/// A request as a list of fields and a body.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// Its index in each connection's cache of header blocks, if it is constant.
    pub(crate) index: Option<usize>,
    pub(crate) fields: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) body: Payload,
    /// Whether more of the body follows ([`Duplex`]).
    pub(crate) is_open: bool,
}

/// Whether a header is sent as a field: `host` becomes `:authority`, and servers reject
/// connection-specific headers (section 8.2.2).
pub(crate) fn carries(name: &str, value: &str) -> bool {
    const OF_HTTP1: [&str; 5] = ["host", "connection", "keep-alive", "proxy-connection", "upgrade"];
    !OF_HTTP1.iter().any(|other| name.eq_ignore_ascii_case(other))
        && (!name.eq_ignore_ascii_case("te") || value == "trailers")
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) response: Response,
    /// The gRPC status and message, from the headers or the trailers.
    pub(crate) grpc: Option<(u32, String)>,
    pub(crate) has_body: bool,
}

/// The number of streams that a server last allowed. A new connection keeps to it until its own
/// settings arrive, so that the server need not refuse requests.
#[derive(Debug, Clone)]
pub(crate) struct StreamLimit(Rc<Cell<usize>>);

impl Default for StreamLimit {
    fn default() -> Self {
        // The recommended minimum (section 6.5.2).
        Self(Rc::new(Cell::new(100)))
    }
}

/// The reason why a stream or a connection ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum EndReason {
    /// The server violated the protocol.
    Broken(&'static str),
    Closed(String),
    /// The server refused the TLS handshake after the client had finished it.
    Refused(String),
    Reset(u32),
    /// The server processes no stream above `last`.
    GoAway {
        last: u32,
        code: u32,
    },
}

impl From<Malformed> for EndReason {
    fn from(_: Malformed) -> Self {
        Self::Broken("malformed header compression")
    }
}

impl EndReason {
    /// The failure of a request. Its kind marks unprocessed requests, which are resent.
    fn failure(&self) -> Failure {
        match self {
            Self::Broken(what) => {
                Failure::new(Outcome::Protocol, format!("invalid HTTP/2: {what}"))
            }
            Self::Closed(what) => Failure::new(Outcome::Reset, what),
            Self::Refused(why) => Failure::new(Outcome::Tls, why),
            &Self::Reset(code) => {
                let kind = match code {
                    REFUSED_STREAM => FailureKind::Declined,
                    code => FailureKind::StreamReset(code),
                };
                let message = format!("the server reset the stream (error code {code})");
                Failure { kind, ..Failure::new(Outcome::Reset, message) }
            }
            &Self::GoAway { last, code } => {
                let kind = match (last, code) {
                    (1.., _) => FailureKind::Unprocessed,
                    (0, NO_ERROR) => FailureKind::Declined,
                    // It has served nothing and reports an error, which a new connection would get
                    // too.
                    (0, _) => FailureKind::Other,
                };
                let message = format!("the server closed the connection (error code {code})");
                Failure { kind, is_stale: true, ..Failure::new(Outcome::Reset, message) }
            }
        }
    }

    /// The failure of a request that was never sent, which can always be resent.
    fn unsent(&self) -> Failure {
        match self {
            Self::GoAway { .. } | Self::Refused(_) => self.failure(),
            Self::Broken(_) | Self::Closed(_) | Self::Reset(_) => {
                Failure { kind: FailureKind::Declined, ..self.failure() }
            }
        }
    }
}

#[derive(Debug)]
struct Stream {
    waker: Option<Waker>,
    keep: Keep,
    kept: KeptResponse,
    reply: Reply,
    /// Whether the headers of the final response have come.
    has_head: bool,
    /// Whether the method is `HEAD`.
    is_head: bool,
    /// The size of the body that the headers announced.
    length: Option<u64>,
    /// The time at which the body was sent completely, if flow control delayed it.
    sent_at: Option<Instant>,
    first_byte: Option<Instant>,
    bytes_in: u64,
    done: Option<Result<(), EndReason>>,
    /// The request body, and the number of its bytes that are sent.
    body: Option<(Payload, usize)>,
    /// Bytes of the request body that were abandoned.
    unsent: usize,
    /// Whether more of the request body follows.
    is_open: bool,
    /// Whether the response body is read incrementally.
    is_read: bool,
    window: i64,
    /// Received bytes that no `WINDOW_UPDATE` has covered yet.
    taken: u32,
    /// Present if each part of the body is an event.
    pace: Option<Rc<Pace>>,
}

/// Stream IDs are sequential, so one multiplication spreads them well enough.
#[derive(Debug, Default)]
struct IdHasher(u64);

impl Hasher for IdHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            self.0 = self.0.wrapping_mul(31).wrapping_add(u64::from(byte));
        }
    }

    fn write_u32(&mut self, id: u32) {
        self.0 = u64::from(id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

/// A header block that awaits a `CONTINUATION` frame.
#[derive(Debug)]
struct OpenBlock {
    stream: u32,
    flags: u8,
    bytes: Vec<u8>,
    frames: u32,
}

#[derive(Debug)]
pub(crate) struct State {
    out: Vec<u8>,
    written: usize,
    partial: Vec<u8>,
    next_id: u32,
    streams: HashMap<u32, Stream, BuildHasherDefault<IdHasher>>,
    waiting: Queue,
    io_task: Option<Waker>,
    encoder: Encoder,
    decoder: Decoder,
    /// Encoded headers of constant requests, each with the encoder's change count at that time.
    blocks: Vec<(u64, Vec<u8>)>,
    /// The status and the length in the last header block, if nothing else in it matters.
    last_head: Option<(u16, Option<u64>)>,
    open_block: Option<OpenBlock>,
    max_streams: usize,
    known_limit: StreamLimit,
    frame_max: usize,
    initial_window: i64,
    window: i64,
    taken: u32,
    /// Bytes of `SETTINGS` and `PING` acknowledgements since `out` was last drained.
    ack_bytes: usize,
    /// Tasks that wait for the server's first settings; `None` once those have arrived.
    settings_waiters: Option<Vec<Waker>>,
    over: Option<EndReason>,
    /// Whether writing has failed.
    has_write_error: bool,
}

impl State {
    fn new(known_limit: StreamLimit) -> Self {
        let mut out = PREFACE.to_vec();
        put_frame(&mut out, SETTINGS, 0, 0, 12);
        out.extend_from_slice(&[0, 2, 0, 0, 0, 0, 0, 4]); // No pushes.
        out.extend_from_slice(&RECEIVE_WINDOW.to_be_bytes());
        put_frame(&mut out, WINDOW, 0, 0, 4);
        out.extend_from_slice(&(RECEIVE_WINDOW - 65_535).to_be_bytes());
        Self {
            out,
            written: 0,
            partial: Vec::new(),
            next_id: 1,
            streams: HashMap::default(),
            waiting: Queue::default(),
            io_task: None,
            encoder: Encoder::new(),
            decoder: Decoder::new(),
            blocks: Vec::new(),
            last_head: None,
            open_block: None,
            max_streams: known_limit.0.get(),
            known_limit,
            frame_max: FRAME_MAX,
            initial_window: 65_535,
            window: 65_535,
            taken: 0,
            ack_bytes: 0,
            settings_waiters: Some(Vec::new()),
            over: None,
            has_write_error: false,
        }
    }

    fn wake_io_task(&mut self) {
        if let Some(waker) = self.io_task.take() {
            waker.wake();
        }
    }

    /// Starts a stream, and returns its ID and the size of its header frames.
    fn send(&mut self, request: &Request, keep: Keep, kept: KeptResponse) -> (u32, usize) {
        let id = self.next_id;
        self.next_id += 2;
        let is_whole = request.body.is_empty() && !request.is_open;
        let mut own = Vec::new();
        let fields = || request.fields.iter().map(|(name, value)| (&**name, &**value));
        let block = match request.index {
            Some(index) => {
                if self.blocks.len() <= index {
                    self.blocks.resize_with(index + 1, || (u64::MAX, Vec::new()));
                }
                let changes = self.encoder.changes();
                let (encoded_at, block) = &mut self.blocks[index];
                if *encoded_at != changes {
                    block.clear();
                    self.encoder.encode(fields(), block);
                    // A block that changed the table would change it again, so it cannot be reused.
                    let is_stable = self.encoder.changes() == changes;
                    *encoded_at = if is_stable { changes } else { u64::MAX };
                }
                &*block
            }
            None => {
                self.encoder.encode(fields(), &mut own);
                &own
            }
        };
        let (mut rest, before) = (&block[..], self.out.len());
        let (mut kind, mut flags) = (HEADERS, if is_whole { END_STREAM } else { 0 });
        loop {
            let (now, later) = rest.split_at(rest.len().min(self.frame_max));
            flags |= if later.is_empty() { END_HEADERS } else { 0 };
            put_frame(&mut self.out, kind, flags, id, now.len());
            self.out.extend_from_slice(now);
            if later.is_empty() {
                break;
            }
            (rest, kind, flags) = (later, CONTINUATION, 0);
        }
        let length = self.out.len() - before;
        let response = Response::default();
        let stream = Stream {
            waker: None,
            keep,
            kept,
            reply: Reply { response, grpc: None, has_body: false },
            has_head: false,
            is_head: request.fields.first().is_some_and(|(_, method)| method == b"HEAD"),
            length: None,
            sent_at: None,
            first_byte: None,
            bytes_in: 0,
            done: None,
            body: (!request.body.is_empty()).then(|| (request.body.clone(), 0)),
            unsent: 0,
            is_open: request.is_open,
            is_read: request.is_open,
            window: self.initial_window,
            taken: 0,
            pace: None,
        };
        self.streams.insert(id, stream);
        if !is_whole {
            self.push(id);
        }
        self.wake_io_task();
        (id, length)
    }

    fn set_pace(&mut self, id: u32, pace: &Rc<Pace>) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.pace = Some(Rc::clone(pace));
        }
    }

    /// Sends as much of a body as flow control allows.
    fn push(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some((body, sent)) = &mut stream.body else { return };
        let has_waited = *sent > 0;
        while *sent < body.len() {
            let room = usize::try_from(stream.window.min(self.window)).unwrap_or(0);
            let now = room.min(self.frame_max).min(body.len() - *sent);
            if now == 0 {
                return;
            }
            let is_end = *sent + now == body.len() && !stream.is_open;
            let flags = if is_end { END_STREAM } else { 0 };
            put_frame(&mut self.out, DATA, flags, id, now);
            body.copy(*sent..*sent + now, &mut self.out);
            *sent += now;
            let now = i64::try_from(now).unwrap_or(0);
            stream.window -= now;
            self.window -= now;
        }
        stream.body = None;
        stream.sent_at = has_waited.then(clock::now);
        if stream.is_read {
            stream.wake();
        }
    }

    /// Adds to the body of an open stream, or ends it.
    fn add(&mut self, id: u32, bytes: &[u8], is_last: bool) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if !stream.is_open || stream.done.is_some() {
            return;
        }
        stream.is_open = !is_last;
        let mut rest = Vec::new();
        if let Some((body, sent)) = &stream.body {
            body.copy(*sent..usize::MAX, &mut rest);
        }
        rest.extend_from_slice(bytes);
        let body = Payload::from(rest);
        if !body.is_empty() {
            stream.body = Some((body, 0));
            self.push(id);
        } else if is_last {
            put_frame(&mut self.out, DATA, END_STREAM, id, 0);
        }
        self.wake_io_task();
    }

    fn push_all(&mut self) {
        let with_body = self.streams.iter().filter(|(_, stream)| stream.body.is_some());
        let ids: Vec<u32> = with_body.map(|(id, _)| *id).collect();
        ids.into_iter().for_each(|id| self.push(id));
    }

    fn end(&mut self, id: u32, result: Result<(), EndReason>) {
        if let Some(stream) = self.streams.get_mut(&id) {
            let is_cut = stream.length.is_some_and(|length| length != stream.kept.size);
            let result = match result {
                Ok(()) if !stream.has_head => Err(EndReason::Broken("a response without headers")),
                Ok(()) if is_cut && !stream.kept.is_over() => {
                    Err(EndReason::Broken("the body does not match its content-length"))
                }
                result => result,
            };
            stream.done.get_or_insert(result);
            stream.unsent += stream.body.take().map_or(0, |(body, sent)| body.len() - sent);
            stream.is_open = false;
            stream.wake();
        }
    }

    /// The response is complete. If the request is not, the stream would stay half open, and count
    /// against the server's limit (section 5.1.2).
    fn on_end_stream(&mut self, id: u32) {
        if self.streams.get(&id).is_some_and(|stream| stream.body.is_some() || stream.is_open) {
            self.reset(id, NO_ERROR);
        }
        self.end(id, Ok(()));
    }

    fn reset(&mut self, id: u32, code: u32) {
        put_frame(&mut self.out, RESET, 0, id, 4);
        self.out.extend_from_slice(&code.to_be_bytes());
        self.wake_io_task();
    }

    /// Refuses new requests, and fails all streams with an ID above `last`.
    fn finish(&mut self, last: u32, why: &EndReason) {
        self.settings_waiters.iter_mut().flat_map(std::mem::take).for_each(Waker::wake);
        self.over.get_or_insert_with(|| why.clone());
        let ids: Vec<u32> = self.streams.keys().copied().filter(|id| *id > last).collect();
        ids.into_iter().for_each(|id| self.end(id, Err(why.clone())));
        self.waiting.wake_first();
    }

    /// Parses received bytes. Complete frames are read in place.
    fn receive(&mut self, bytes: &[u8]) -> Result<(), EndReason> {
        let mut held = std::mem::take(&mut self.partial);
        let mut rest = if held.is_empty() {
            bytes
        } else {
            held.extend_from_slice(bytes);
            &held
        };
        while rest.len() >= 9 {
            let length = u32_at(rest, 0)? >> 8;
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            if length > FRAME_MAX {
                return Err(EndReason::Broken("a frame is too long"));
            }
            let Some(payload) = rest.get(9..9 + length) else { break };
            self.frame(rest[3], rest[4], u32_at(rest, 5)? & ID_MAX, payload)?;
            rest = &rest[9 + length..];
        }
        if !rest.is_empty() {
            self.partial = rest.to_vec();
        }
        if self.ack_bytes > ACKS_BYTES_MAX {
            return Err(EndReason::Broken("the server sends without reading"));
        }
        Ok(())
    }

    fn frame(&mut self, kind: u8, flags: u8, id: u32, payload: &[u8]) -> Result<(), EndReason> {
        if self.open_block.is_some() != (kind == CONTINUATION) {
            return Err(EndReason::Broken("a header block is interrupted"));
        }
        let is_of_stream = matches!(kind, DATA | HEADERS | RESET | CONTINUATION);
        if is_of_stream && id == 0 {
            return Err(EndReason::Broken("a frame belongs to no stream"));
        }
        match kind {
            DATA => self.data(id, flags, payload)?,
            HEADERS => {
                let mut block = unpadded(payload, flags)?;
                if flags & PRIORITY != 0 {
                    block = block.get(5..).ok_or(EndReason::Broken("a frame is too short"))?;
                }
                if flags & END_HEADERS == 0 {
                    let bytes = block.to_vec();
                    self.open_block = Some(OpenBlock { stream: id, flags, bytes, frames: 1 });
                } else {
                    self.headers(id, flags, block)?;
                }
            }
            CONTINUATION => {
                let open = self.open_block.take();
                let Some(mut open) = open.filter(|open| open.stream == id) else {
                    return Err(EndReason::Broken("a header block is interrupted"));
                };
                open.bytes.extend_from_slice(payload);
                open.frames += 1;
                if open.bytes.len() > BLOCK_BYTES_MAX || open.frames > BLOCK_FRAMES_MAX {
                    return Err(EndReason::Broken("the headers are too large"));
                }
                if flags & END_HEADERS == 0 {
                    self.open_block = Some(open);
                } else {
                    self.headers(id, open.flags, &open.bytes)?;
                }
            }
            // After a whole response, this changes nothing: the server only wants no more of the
            // body.
            RESET => self.end(id, Err(EndReason::Reset(u32_at(payload, 0)?))),
            SETTINGS if flags & ACK == 0 => self.settings(payload)?,
            PING if flags & ACK == 0 => {
                if payload.len() != 8 {
                    return Err(EndReason::Broken("a ping has no 8 bytes"));
                }
                put_frame(&mut self.out, PING, ACK, 0, payload.len());
                self.out.extend_from_slice(payload);
                self.ack_bytes += 17;
            }
            GOAWAY => {
                let (last, code) = (u32_at(payload, 0)? & ID_MAX, u32_at(payload, 4)?);
                self.finish(last, &EndReason::GoAway { last, code });
            }
            WINDOW => {
                let more = i64::from(u32_at(payload, 0)? & ID_MAX);
                if id == 0 {
                    self.window += more;
                    self.push_all();
                } else if let Some(stream) = self.streams.get_mut(&id) {
                    stream.window += more;
                    self.push(id);
                }
                if self.window > i64::from(ID_MAX) {
                    return Err(EndReason::Broken("a window is too large"));
                }
            }
            PUSH => return Err(EndReason::Broken("a push that was forbidden")),
            _ => {} // Acknowledgements and unknown frame types.
        }
        Ok(())
    }

    fn data(&mut self, id: u32, flags: u8, payload: &[u8]) -> Result<(), EndReason> {
        let length = u32::try_from(payload.len()).unwrap_or(0);
        let body = unpadded(payload, flags)?;
        self.taken += length;
        if self.taken >= RECEIVE_WINDOW / 2 {
            put_frame(&mut self.out, WINDOW, 0, 0, 4);
            self.out.extend_from_slice(&std::mem::take(&mut self.taken).to_be_bytes());
        }
        if let Some(stream) = self.streams.get_mut(&id) {
            if !stream.has_head {
                return Err(EndReason::Broken("a body without headers"));
            }
            stream.bytes_in += payload.len() as u64 + 9;
            let limit = stream.keep.limit(stream.reply.response.status);
            stream.kept.add(limit, body);
            if let Some(pace) = stream.pace.as_ref().filter(|_| !body.is_empty()) {
                pace.on_event(clock::now());
            }
            if stream.kept.is_over() && stream.done.is_none() && flags & END_STREAM == 0 {
                self.reset(id, CANCEL);
                self.end(id, Ok(()));
                return Ok(());
            }
            stream.taken += length;
            if stream.is_read {
                // The window is replenished only when the data has been read.
                stream.wake();
            } else if stream.taken >= RECEIVE_WINDOW / 2 && flags & END_STREAM == 0 {
                put_frame(&mut self.out, WINDOW, 0, id, 4);
                self.out.extend_from_slice(&std::mem::take(&mut stream.taken).to_be_bytes());
            }
        }
        if flags & END_STREAM != 0 {
            self.on_end_stream(id);
        }
        Ok(())
    }

    fn settings(&mut self, payload: &[u8]) -> Result<(), EndReason> {
        if !payload.len().is_multiple_of(6) {
            return Err(EndReason::Broken("settings are cut"));
        }
        for setting in payload.chunks_exact(6) {
            let value = u32_at(setting, 2)?;
            let size = usize::try_from(value).unwrap_or(usize::MAX);
            match (setting[0], setting[1]) {
                (0, 1) => self.encoder.limit(size),
                (0, 3) => {
                    self.max_streams = size;
                    self.known_limit.0.set(size.max(1));
                }
                (0, 4) if value > ID_MAX => return Err(EndReason::Broken("a window is too large")),
                (0, 4) => {
                    let more = i64::from(value) - self.initial_window;
                    self.initial_window = i64::from(value);
                    self.streams.values_mut().for_each(|stream| stream.window += more);
                }
                (0, 5) if size < FRAME_MAX => {
                    return Err(EndReason::Broken("frames are too short"));
                }
                _ => {}
            }
        }
        put_frame(&mut self.out, SETTINGS, ACK, 0, 0);
        self.ack_bytes += 9;
        self.settings_waiters.take().into_iter().flatten().for_each(Waker::wake);
        self.push_all();
        self.waiting.wake_first();
        Ok(())
    }

    fn headers(&mut self, id: u32, flags: u8, block: &[u8]) -> Result<(), EndReason> {
        let stream = self.streams.get_mut(&id);
        let keep = stream.as_ref().map_or(Keep::Nothing, |stream| stream.keep);
        if let Some((status, length)) = self.last_head
            && keep.limit(status).is_none()
            && self.decoder.skip_repeated(block)
        {
            if let Some(stream) = stream {
                stream.on_head(status, length, block.len());
            }
        } else {
            let mut head = Head::new(keep);
            self.decoder.decode(block, |name, value| head.take(name, value))?;
            if head.bytes > HEAD_BYTES_MAX {
                return Err(EndReason::Broken("the headers are too large"));
            }
            self.last_head = (!head.has_more).then_some((head.response.status, head.length));
            if let Some(stream) = stream {
                stream.on_headers(head, block.len());
            }
        }
        if flags & END_STREAM != 0 {
            self.on_end_stream(id);
        }
        Ok(())
    }
}

impl Stream {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    fn on_head(&mut self, status: u16, length: Option<u64>, bytes: usize) {
        self.bytes_in += bytes as u64 + 9;
        if self.first_byte.is_none() {
            self.first_byte = Some(clock::now());
        }
        // Trailers never change the status.
        if status >= 200 && !self.has_head {
            self.has_head = true;
            self.length = length.filter(|_| !self.is_head && !matches!(status, 204 | 304));
            self.reply.response.status = status;
        }
    }

    fn on_headers(&mut self, head: Head, bytes: usize) {
        let Head { response, length, grpc_status, grpc_message, text, .. } = head;
        let (status, is_trailer) = (response.status, self.has_head);
        self.on_head(status, length, bytes);
        if let Some(status) = grpc_status {
            self.reply.grpc = Some((status, grpc_message));
        }
        // Not the interim responses.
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
}

fn unpadded(payload: &[u8], flags: u8) -> Result<&[u8], EndReason> {
    if flags & PADDED == 0 {
        return Ok(payload);
    }
    let broken = EndReason::Broken("the padding is longer than its frame");
    let Some((&padding, rest)) = payload.split_first() else { return Err(broken) };
    let end = rest.len().checked_sub(usize::from(padding)).ok_or(broken)?;
    Ok(&rest[..end])
}

/// A connection that VUs of a core share.
#[derive(Debug)]
pub(crate) struct Connection {
    state: Rc<RefCell<State>>,
    peer: Rc<Peer>,
    opened: Instant,
    last_used: Cell<Instant>,
    _io_task: Pump,
}

/// A stream that is dropped before its end is reset.
struct Exchange<S: Deref<Target = RefCell<State>>> {
    state: S,
    id: u32,
}

/// A stream whose request and response bodies are transferred incrementally.
pub(crate) struct Duplex {
    exchange: Exchange<Rc<RefCell<State>>>,
    /// Bytes at the start of the response buffer that have already been read.
    read: usize,
    /// Keeps the I/O task alive.
    _connection: Rc<Connection>,
}

impl Connection {
    /// Starts HTTP/2 on a stream that was just opened.
    pub(crate) fn new(wire: Wire, scratch: &Rc<RefCell<Box<[u8]>>>, limit: &StreamLimit) -> Self {
        let (state, peer) =
            (Rc::new(RefCell::new(State::new(limit.clone()))), Rc::new(wire.peer()));
        let (task_state, scratch) = (Rc::clone(&state), Rc::clone(scratch));
        let io_task = Pump::new(async move {
            let mut wire = wire;
            let end = poll_fn(|cx| drive_io(&task_state, cx, &mut wire, &scratch)).await;
            task_state.borrow_mut().finish(0, &end);
        });
        let now = clock::now();
        Self { state, peer, opened: now, last_used: Cell::new(now), _io_task: io_task }
    }

    /// Whether it accepts new requests, also under the limits of the plan.
    pub(crate) fn is_usable(&self, settings: &HttpSettings) -> bool {
        let state = self.state.borrow();
        let is_within = |since: Instant, max: Option<Duration>| {
            max.is_none_or(|max| clock::now().saturating_duration_since(since) < max)
        };
        state.over.is_none()
            && state.next_id < ID_MAX
            && settings.max_requests.is_none_or(|max| u64::from(state.next_id / 2) < max)
            && is_within(self.opened, settings.max_age)
            && (!state.streams.is_empty() || is_within(self.last_used.get(), settings.idle))
    }

    /// Whether it accepts new requests.
    pub(crate) fn is_open(&self) -> bool {
        let state = self.state.borrow();
        state.over.is_none() && state.next_id < ID_MAX
    }

    /// Waits until the server has shown that it supports HTTP/2; false if the connection ends
    /// first.
    pub(crate) async fn wait_for_settings(&self) -> bool {
        poll_fn(|cx| {
            let state = &mut *self.state.borrow_mut();
            match &mut state.settings_waiters {
                None => Poll::Ready(true),
                Some(_) if state.over.is_some() => Poll::Ready(false),
                Some(waiting) => {
                    if !waiting.iter().any(|known| known.will_wake(cx.waker())) {
                        waiting.push(cx.waker().clone());
                    }
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Requests in flight or queued, and the server's limit of concurrent streams.
    pub(crate) fn load(&self) -> (usize, usize) {
        let state = self.state.borrow();
        (state.streams.len() + state.waiting.len(), state.max_streams)
    }

    /// Sends a request and waits for the end of its response.
    pub(crate) async fn exchange(
        &self,
        request: &Request,
        answer: &mut Answer<'_>,
    ) -> Result<Reply, Failure> {
        let id = self.begin(request, answer).await?;
        let exchange = Exchange { state: &*self.state, id };
        let reply = poll_fn(|cx| exchange.poll(cx, answer)).await;
        self.last_used.set(answer.trace.first_byte.get().unwrap_or(self.opened));
        reply
    }

    /// Sends the first part of a request.
    pub(crate) async fn open(
        self: &Rc<Self>,
        request: &Request,
        answer: &mut Answer<'_>,
    ) -> Result<Duplex, Failure> {
        // Later steps read the response, even if this one does not.
        answer.keep = Keep::All(KEPT_BYTES_MAX);
        let id = self.begin(request, answer).await?;
        let exchange = Exchange { state: Rc::clone(&self.state), id };
        Ok(Duplex { exchange, read: 0, _connection: Rc::clone(self) })
    }

    /// Begins a stream, once the server allows another one.
    async fn begin(&self, request: &Request, answer: &mut Answer<'_>) -> Result<u32, Failure> {
        let mut slot = QueueSlot::new(&self.state);
        poll_fn(move |cx| slot.poll(cx)).await;
        let mut state = self.state.borrow_mut();
        if let Some(why) = &state.over {
            return Err(why.unsent());
        }
        let kept = match answer.keep {
            // What is kept as an example is small.
            Keep::Nothing | Keep::Failed(_) => answer.kept.another_small(),
            Keep::All(_) => answer.kept.another(),
        };
        let (id, head) = state.send(request, answer.keep, kept);
        // Server-sent events have their own reader, which knows where each ends.
        if let Some(pace) = answer.trace.known_pace().filter(|_| answer.kept.events.is_none()) {
            state.set_pace(id, pace);
        }
        answer.trace.peer.replace(Some(Rc::clone(&self.peer)));
        answer.trace.sent(head + request.body.len());
        Ok(id)
    }
}

/// Drives the I/O of a connection until it ends.
fn drive_io(
    state: &RefCell<State>,
    cx: &mut Context<'_>,
    wire: &mut Wire,
    scratch: &RefCell<Box<[u8]>>,
) -> Poll<EndReason> {
    let mut state = state.borrow_mut();
    let closed = |error: io::Error| match Failure::of_io(&error) {
        Failure { outcome: Outcome::Tls, message, .. } => Poll::Ready(EndReason::Refused(message)),
        Failure { message, .. } => Poll::Ready(EndReason::Closed(message)),
    };
    loop {
        let written = state.written;
        let mut rest = &state.out[written..];
        // Also without new frames: TLS may still hold the end of earlier ones.
        let sent =
            if state.has_write_error { Poll::Pending } else { wire.poll_send(cx, &mut rest) };
        state.written = state.out.len() - rest.len();
        if let Poll::Ready(Err(error)) = sent {
            // Keep reading: the remaining input shows which requests the server has processed.
            state.has_write_error = true;
            state.over.get_or_insert_with(|| EndReason::Closed(error.to_string()));
        }
        if state.written == state.out.len() {
            state.out.clear();
            (state.written, state.ack_bytes) = (0, 0);
        }
        let mut scratch = scratch.borrow_mut();
        let mut buffer = ReadBuf::new(&mut scratch);
        match Pin::new(&mut *wire).poll_read(cx, &mut buffer) {
            Poll::Pending => {
                state.io_task = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(Err(error)) => return closed(error),
            Poll::Ready(Ok(())) if buffer.filled().is_empty() => {
                return Poll::Ready(EndReason::Closed(
                    "the server closed the connection".to_owned(),
                ));
            }
            Poll::Ready(Ok(())) => {
                if let Err(why) = state.receive(buffer.filled()) {
                    return Poll::Ready(why);
                }
            }
        }
    }
}

impl Duplex {
    /// Sends more of the body, once flow control has let the previous part out.
    pub(crate) async fn send(&self, bytes: &[u8]) {
        poll_fn(|cx| {
            let mut state = self.exchange.state.borrow_mut();
            match state.streams.get_mut(&self.exchange.id) {
                Some(stream) if stream.body.is_some() && stream.done.is_none() => {
                    stream.waker = Some(cx.waker().clone());
                    Poll::Pending
                }
                _ => Poll::Ready(()),
            }
        })
        .await;
        self.exchange.state.borrow_mut().add(self.exchange.id, bytes, false);
    }

    /// Whether the server or the network has ended it.
    pub(crate) fn is_over(&self) -> bool {
        let state = self.exchange.state.borrow();
        state.streams.get(&self.exchange.id).is_none_or(|stream| stream.done.is_some())
    }

    /// Whether the response headers have arrived.
    pub(crate) fn has_response(&self) -> bool {
        self.with_stream(|stream| stream.has_head.then_some(())).is_some()
    }

    /// `None` unless the stream has failed.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.with_stream(|stream| stream.done.as_ref()?.as_ref().err().map(EndReason::failure))
    }

    /// Like [`Self::end`], but consumes nothing, and returns only the statuses of the reply.
    pub(crate) fn peek_end(&self) -> Option<Result<Reply, Failure>> {
        self.with_stream(|stream| {
            let response = Response { status: stream.reply.response.status, ..Response::default() };
            Some(match stream.done.as_ref()? {
                Ok(()) => Ok(Reply { response, grpc: stream.reply.grpc.clone(), ..stream.reply }),
                Err(why) => Err(why.failure()),
            })
        })
    }

    /// Records the arrivals of response data in `pace`.
    pub(crate) fn set_pace(&self, pace: &Rc<Pace>) {
        self.exchange.state.borrow_mut().set_pace(self.exchange.id, pace);
    }

    /// A header of the response.
    pub(crate) fn header(&self, name: &str) -> Option<Vec<u8>> {
        self.with_stream(|stream| {
            crate::http::head::values(&stream.kept.head, name).next().map(<[u8]>::to_vec)
        })
    }

    fn with_stream<T>(&self, at: impl FnOnce(&Stream) -> Option<T>) -> Option<T> {
        self.exchange.state.borrow().streams.get(&self.exchange.id).and_then(at)
    }

    /// Half-closes the stream.
    pub(crate) fn finish(&self) {
        self.exchange.state.borrow_mut().add(self.exchange.id, &[], true);
    }

    /// The next part of the response; `None` at the end. `length` returns the length of the first
    /// part in its input, once that is complete.
    pub(crate) fn poll_part(
        &mut self,
        cx: &Context<'_>,
        length: impl Fn(&[u8]) -> Option<usize>,
    ) -> Poll<Option<Vec<u8>>> {
        let mut state = self.exchange.state.borrow_mut();
        let Some(stream) = state.streams.get_mut(&self.exchange.id) else {
            return Poll::Ready(None);
        };
        self.read = self.read.min(stream.kept.body.len()); // It may have been dropped.
        let rest = &stream.kept.body[self.read..];
        let part = length(rest).and_then(|length| rest.get(..length)).map(<[u8]>::to_vec);
        self.read += part.as_ref().map_or(0, Vec::len);
        if self.read * 2 > stream.kept.body.len() {
            stream.kept.body.drain(..std::mem::take(&mut self.read));
        }
        let is_over = stream.done.is_some();
        if !is_over && part.is_none() {
            stream.waker = Some(cx.waker().clone());
        }
        // Unread data and data in transit together never exceed the window.
        let unread = stream.kept.body.len() - self.read;
        let read = stream.taken.saturating_sub(u32::try_from(unread).unwrap_or(u32::MAX));
        let is_full = stream.taken >= RECEIVE_WINDOW && part.is_none();
        if !is_over && (read >= RECEIVE_WINDOW / 4 || (is_full && read > 0)) {
            stream.taken -= read;
            put_frame(&mut state.out, WINDOW, 0, self.exchange.id, 4);
            state.out.extend_from_slice(&read.to_be_bytes());
            state.wake_io_task();
        } else if !is_over && (is_full || stream.kept.is_dropped) {
            state.reset(self.exchange.id, CANCEL);
            state.end(self.exchange.id, Err(EndReason::Broken("there is no room for a message")));
            return Poll::Ready(None);
        }
        match part {
            None if !is_over => Poll::Pending,
            part => Poll::Ready(part),
        }
    }

    /// The result; `None` if the stream is still open.
    pub(crate) fn end(&self, answer: &mut Answer<'_>) -> Option<Result<Reply, Failure>> {
        match self.exchange.poll(&Context::from_waker(Waker::noop()), answer) {
            Poll::Ready(end) => Some(end),
            Poll::Pending => None,
        }
    }
}

impl<S: Deref<Target = RefCell<State>>> Exchange<S> {
    fn poll(&self, cx: &Context<'_>, answer: &mut Answer<'_>) -> Poll<Result<Reply, Failure>> {
        let mut state = self.state.borrow_mut();
        let Some(stream) = state.streams.get_mut(&self.id) else {
            let message = "the stream is gone";
            return Poll::Ready(Err(Failure::new(Outcome::Reset, message)));
        };
        if let Some(at) = stream.first_byte {
            answer.trace.set_first_byte(Some(at));
        }
        let Some(done) = &stream.done else {
            stream.waker = Some(cx.waker().clone());
            return Poll::Pending;
        };
        let bytes = usize::try_from(std::mem::take(&mut stream.bytes_in)).unwrap_or(usize::MAX);
        if bytes > 0 {
            answer.trace.received(bytes);
        }
        let unsent = std::mem::take(&mut stream.unsent) as u64;
        answer.trace.bytes_out.set(answer.trace.bytes_out.get().saturating_sub(unsent));
        let has_body = stream.kept.size > 0;
        answer.trace.sent_at.set(stream.sent_at);
        let verifier = stream.kept.verifier.take();
        match answer.keep {
            Keep::Nothing => {}
            Keep::Failed(_) => answer.kept.copy(&stream.kept),
            Keep::All(_) => std::mem::swap(answer.kept, &mut stream.kept),
        }
        answer.kept.verifier = verifier;
        if let Err(why) = done {
            return Poll::Ready(Err(why.failure()));
        }
        answer.trace.status.set(Some(stream.reply.response.status));
        let reply = Reply {
            response: std::mem::take(&mut stream.reply.response),
            grpc: stream.reply.grpc.clone(),
            has_body,
        };
        Poll::Ready(Ok(reply))
    }
}

impl<S: Deref<Target = RefCell<State>>> Drop for Exchange<S> {
    fn drop(&mut self) {
        let mut state = self.state.borrow_mut();
        let Some(stream) = state.streams.remove(&self.id) else { return };
        if stream.done.is_none() {
            state.reset(self.id, CANCEL);
        }
        state.waiting.wake_first();
    }
}

/// A request's position in the queue for a stream. It is released on drop, as after a timeout.
pub(crate) struct QueueSlot<'a> {
    state: &'a RefCell<State>,
    ticket: Option<u64>,
}

impl<'a> QueueSlot<'a> {
    pub(crate) const fn new(state: &'a RefCell<State>) -> Self {
        Self { state, ticket: None }
    }

    /// Ready if the request may begin, or never will on this connection.
    pub(crate) fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.state.borrow_mut();
        let is_first = state.waiting.0.keys().next() == self.ticket.as_ref();
        if state.over.is_some() || (is_first && state.streams.len() < state.max_streams) {
            return Poll::Ready(());
        }
        let wakers = &mut state.waiting.0;
        let last = || wakers.keys().next_back().map_or(0, |last| last + 1);
        let ticket = *self.ticket.get_or_insert_with(last);
        wakers.insert(ticket, cx.waker().clone());
        Poll::Pending
    }
}

impl Drop for QueueSlot<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            let waiting = &mut self.state.borrow_mut().waiting;
            waiting.0.remove(&ticket);
            waiting.wake_first();
        }
    }
}
