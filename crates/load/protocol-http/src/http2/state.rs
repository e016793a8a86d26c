//! The state of an HTTP/2 connection, and the frames that requests send.
//!
//! Nothing here does I/O: sending means appending frames to a buffer, which the connection's I/O
//! task writes. The server's frames are handled in `receive.rs`.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::rc::Rc;
use std::task::Waker;
use std::time::Instant;

use hyperscale_net::clock;
use hyperscale_protocol::{Keep, KeptResponse, Pace};

use crate::http2::end_reason::EndReason;
use crate::http2::frames::{
    CONNECTION_ID, DATA, DEFAULT_WINDOW, END_STREAM, PAYLOAD_BYTES_MAX, RST_STREAM, SETTINGS,
    opening_frames, put_frame_header, put_header_block,
};
use crate::http2::hpack::{Decoder, Encoder};
use crate::http2::message::Request;
use crate::http2::queue::Queue;
use crate::http2::stream::{PendingBody, Stream};
use crate::liveness::Liveness;
use crate::payload::Payload;

/// The state that a connection's requests and its I/O task share.
#[derive(Debug)]
pub(super) struct State {
    /// Outgoing frames. The buffer is cleared once all of it is written.
    pub(super) out: Vec<u8>,
    /// The number of bytes of `out` that the transport has accepted.
    pub(super) written: usize,
    /// The start of a received frame whose end has not arrived.
    pub(super) partial_frame: Vec<u8>,
    pub(super) next_id: u32,
    /// The streams from this one on have started since the I/O task last wrote.
    first_unwritten_id: u32,
    /// The kernel's time for the bytes that are being handled.
    pub(super) arrived_at: Option<Instant>,
    /// Streams by ID. A stream stays here after its end, until its VU has collected the result.
    pub(super) streams: HashMap<u32, Stream, BuildHasherDefault<IdHasher>>,
    /// Requests that wait because the server allows no further stream.
    pub(super) waiting: Queue,
    pub(super) io_task: Option<Waker>,
    pub(super) encoder: Encoder,
    pub(super) decoder: Decoder,
    /// The encoded headers of constant requests, by [`Request::index`].
    pub(super) cached_blocks: Vec<CachedBlock>,
    /// The last received header block, unless the client acts on more of its fields than these.
    pub(super) last_head: Option<SimpleHead>,
    pub(super) open_block: Option<OpenBlock>,
    pub(super) max_streams: usize,
    /// Passes `max_streams` on to later connections to the same server.
    pub(super) known_limit: StreamLimit,
    /// The send window with which a new stream starts.
    pub(super) initial_window: i64,
    /// Body bytes that the server accepts for all streams together.
    pub(super) send_window: i64,
    /// Received bytes that no `WINDOW_UPDATE` for the connection has covered yet.
    pub(super) receive_window_used: u32,
    /// Bytes of `SETTINGS` and `PING` acknowledgements since `out` was last cleared.
    pub(super) ack_bytes: usize,
    /// Tasks that wait for the server's first settings; `None` once those have arrived.
    pub(super) settings_waiters: Option<Vec<Waker>>,
    /// Set once the connection accepts no new requests. Earlier streams may still complete.
    pub(super) end_reason: Option<EndReason>,
    pub(super) has_write_error: bool,
    pub(super) liveness: Liveness,
}

impl State {
    pub(super) fn new(known_limit: StreamLimit) -> Self {
        Self {
            out: opening_frames(),
            written: 0,
            partial_frame: Vec::new(),
            next_id: 1,
            first_unwritten_id: 1,
            arrived_at: None,
            streams: HashMap::default(),
            waiting: Queue::default(),
            io_task: None,
            encoder: Encoder::new(),
            decoder: Decoder::new(),
            cached_blocks: Vec::new(),
            last_head: None,
            open_block: None,
            max_streams: known_limit.0.get(),
            known_limit,
            initial_window: DEFAULT_WINDOW.into(),
            send_window: DEFAULT_WINDOW.into(),
            receive_window_used: 0,
            ack_bytes: 0,
            settings_waiters: Some(Vec::new()),
            end_reason: None,
            has_write_error: false,
            liveness: Liveness::default(),
        }
    }

    pub(super) fn wake_io_task(&mut self) {
        if let Some(waker) = self.io_task.take() {
            waker.wake();
        }
    }

    /// Notes that the I/O task is about to write the requests that have started since its last turn.
    pub(super) fn note_writing(&mut self) {
        if self.first_unwritten_id == self.next_id {
            return;
        }

        let now = clock::now();
        for id in (self.first_unwritten_id..self.next_id).step_by(2) {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.written_at = Some(now);
            }
        }
        self.first_unwritten_id = self.next_id;
    }

    /// Starts a stream. Its response is stored in `kept`, as far as `keep` asks for that.
    pub(super) fn send(
        &mut self,
        request: &Request,
        keep: Keep,
        kept: KeptResponse,
    ) -> StartedStream {
        // The streams of a client have odd IDs.
        let id = self.next_id;
        self.next_id += 2;

        let has_body = !request.body.is_empty() || request.is_open;
        let header_bytes = self.send_headers(id, request, if has_body { 0 } else { END_STREAM });
        self.streams.insert(id, Stream::new(request, keep, kept, self.initial_window));
        if has_body {
            self.send_body(id);
        }

        self.wake_io_task();
        StartedStream { id, header_bytes }
    }

    /// Sends a request's header frames, and returns their size.
    fn send_headers(&mut self, id: u32, request: &Request, flags: u8) -> usize {
        let mut uncached = Vec::new();
        let block = match request.index {
            Some(index) => {
                if self.cached_blocks.len() <= index {
                    self.cached_blocks.resize_with(index + 1, CachedBlock::empty);
                }
                self.cached_blocks[index].get_or_encode(request, &mut self.encoder)
            }
            None => {
                self.encoder.encode(request.field_slices(), &mut uncached);
                &uncached
            }
        };

        let start = self.out.len();
        put_header_block(&mut self.out, id, flags, block);
        self.out.len() - start
    }

    /// Makes a stream record the arrivals of its response data in `pace`.
    pub(super) fn set_pace(&mut self, id: u32, pace: &Rc<Pace>) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.pace = Some(Rc::clone(pace));
        }
    }

    /// Sends as much of a stream's pending body as flow control allows. This runs again whenever
    /// the server enlarges a window. A caller outside the I/O task must then wake that task.
    pub(super) fn send_body(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let Some(PendingBody { payload, sent, was_delayed }) = &mut stream.body else { return };

        while *sent < payload.len() {
            let window = usize::try_from(stream.send_window.min(self.send_window)).unwrap_or(0);
            let length = window.min(PAYLOAD_BYTES_MAX).min(payload.len() - *sent);
            if length == 0 {
                *was_delayed = true;
                return;
            }

            // `is_open` means that the VU may add to the body, as in a streaming gRPC call.
            let ends_request = *sent + length == payload.len() && !stream.is_open;
            let flags = if ends_request { END_STREAM } else { 0 };
            put_frame_header(&mut self.out, DATA, flags, id, length);
            payload.copy(*sent..*sent + length, &mut self.out);
            *sent += length;

            let used = i64::try_from(length).unwrap_or(0);
            stream.send_window -= used;
            self.send_window -= used;
        }

        // The timings of scripts count the wait for flow control as sending. Without such a wait,
        // the sending phase is taken to be zero.
        stream.sent_at = was_delayed.then(clock::now);
        stream.body = None;
        if stream.is_duplex {
            // The VU may be waiting to send its next message.
            stream.wake();
        }
    }

    /// Continues all bodies that wait for flow control.
    pub(super) fn send_pending_bodies(&mut self) {
        let with_body = self.streams.iter().filter(|(_, stream)| stream.body.is_some());
        let ids: Vec<u32> = with_body.map(|(id, _)| *id).collect();
        for id in ids {
            self.send_body(id);
        }
    }

    /// Adds to the request body of an open stream. With `is_last`, this ends the request.
    pub(super) fn extend_body(&mut self, id: u32, bytes: &[u8], is_last: bool) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if !stream.is_open || stream.result.is_some() {
            return;
        }
        stream.is_open = !is_last;

        let mut unsent = Vec::new();
        if let Some(body) = &stream.body {
            body.payload.copy(body.sent..usize::MAX, &mut unsent);
        }
        unsent.extend_from_slice(bytes);

        let payload = Payload::from(unsent);
        if !payload.is_empty() {
            stream.body = Some(PendingBody { payload, sent: 0, was_delayed: false });
            self.send_body(id);
        } else if is_last {
            put_frame_header(&mut self.out, DATA, END_STREAM, id, 0);
        }
        self.wake_io_task();
    }

    pub(super) fn send_reset(&mut self, id: u32, code: u32) {
        put_frame_header(&mut self.out, RST_STREAM, 0, id, size_of::<u32>());
        self.out.extend_from_slice(&code.to_be_bytes());
        self.wake_io_task();
    }

    /// Asks the server for a sign of life. The probe is an empty `SETTINGS` frame, because gRPC
    /// servers close a connection after a few pings during which they have sent no response.
    #[cold]
    pub(super) fn send_probe(&mut self) {
        if self.liveness.start_probe() {
            put_frame_header(&mut self.out, SETTINGS, 0, CONNECTION_ID, 0);
            self.wake_io_task();
        }
    }

    /// Gives a stream its result, without notifying the server.
    pub(super) fn end_stream(&mut self, id: u32, result: Result<(), EndReason>) {
        if let Some(stream) = self.streams.get_mut(&id) {
            // A failure of the connection has no frame in the stream.
            if result.is_err() && stream.result.is_none() {
                stream.arrived_at = None;
            }
            stream.end(result);
        }
    }

    /// Refuses new requests, and fails the streams above `last_stream`. With 0, all streams fail.
    pub(super) fn shut_down(&mut self, last_stream: u32, reason: &EndReason) {
        // The list stays `Some`, which shows the waiters that no settings have arrived.
        if let Some(waiters) = &mut self.settings_waiters {
            std::mem::take(waiters).into_iter().for_each(Waker::wake);
        }
        self.end_reason.get_or_insert_with(|| reason.clone());

        let failed: Vec<u32> =
            self.streams.keys().copied().filter(|id| *id > last_stream).collect();
        for id in failed {
            self.end_stream(id, Err(reason.clone()));
        }
        self.waiting.wake_first();
    }
}

pub(super) struct StartedStream {
    pub(super) id: u32,
    /// The size of the request's header frames.
    pub(super) header_bytes: usize,
}

/// The encoded headers of a constant request. They refer to positions in the HPACK table, so they
/// are valid only until that table changes.
#[derive(Debug)]
pub(super) struct CachedBlock {
    /// The version of the encoder's table for which `bytes` are valid.
    pub(super) table_version: u64,
    bytes: Vec<u8>,
}

impl CachedBlock {
    /// A version that no table reaches.
    const INVALID: u64 = u64::MAX;

    fn empty() -> Self {
        Self { table_version: Self::INVALID, bytes: Vec::new() }
    }

    fn get_or_encode(&mut self, request: &Request, encoder: &mut Encoder) -> &[u8] {
        let version = encoder.table_version();
        if self.table_version != version {
            self.bytes.clear();
            encoder.encode(request.field_slices(), &mut self.bytes);

            // A block that changed the table would change it again, so it cannot be reused.
            let is_reusable = encoder.table_version() == version;
            self.table_version = if is_reusable { version } else { Self::INVALID };
        }
        &self.bytes
    }
}

/// All that the client needs from most response headers.
#[derive(Debug, Clone, Copy)]
pub(super) struct SimpleHead {
    pub(super) status: u16,
    pub(super) content_length: Option<u64>,
}

/// A received header block that awaits a `CONTINUATION` frame.
#[derive(Debug)]
pub(super) struct OpenBlock {
    pub(super) stream: u32,
    /// The flags of its `HEADERS` frame.
    pub(super) flags: u8,
    pub(super) bytes: Vec<u8>,
    pub(super) frames: u32,
}

/// The number of streams that a server last allowed. A new connection keeps to it until its own
/// settings arrive, so that the server need not refuse requests.
#[derive(Debug, Clone)]
pub(crate) struct StreamLimit(Rc<Cell<usize>>);

impl StreamLimit {
    /// Remembers a server's limit. At least one stream is allowed, so that a request can start.
    pub(super) fn set(&self, max_streams: usize) {
        self.0.set(max_streams.max(1));
    }
}

impl Default for StreamLimit {
    fn default() -> Self {
        // The recommended minimum (RFC 9113, section 6.5.2).
        Self(Rc::new(Cell::new(100)))
    }
}

/// Stream IDs are sequential, so one multiplication spreads them well enough.
#[derive(Debug, Default)]
pub(super) struct IdHasher(u64);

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
        // Fibonacci hashing: the factor is 2^64 divided by the golden ratio.
        self.0 = u64::from(id).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}
