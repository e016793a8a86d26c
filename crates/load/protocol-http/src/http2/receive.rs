//! Handles the frames that a server sends (RFC 9113, section 6).
//!
//! An error from any function here ends the whole connection. A frame may refer to a stream that
//! no longer exists, because its VU has timed out or was stopped; that is not an error.

use std::task::Waker;

use hyperscale_protocol::Keep;

use crate::http2::end_reason::{CANCEL, EndReason, NO_ERROR};
use crate::http2::frames::{
    ACK, CONNECTION_ID, CONTINUATION, DATA, END_HEADERS, END_STREAM, FRAME_HEADER_BYTES, GOAWAY,
    HEADER_TABLE_SIZE, HEADERS, ID_MAX, INITIAL_WINDOW_SIZE, MAX_CONCURRENT_STREAMS,
    MAX_FRAME_SIZE, PAYLOAD_BYTES_MAX, PING, PRIORITY, PUSH_PROMISE, RECEIVE_WINDOW, RST_STREAM,
    SETTING_BYTES, SETTINGS, WINDOW_MAX, WINDOW_UPDATE, put_frame_header, put_window_update,
    u32_at, unpadded,
};
use crate::http2::head::{HEAD_BYTES_MAX, Head};
use crate::http2::state::{OpenBlock, SimpleHead, State};

/// The largest header block, before decompression.
const BLOCK_BYTES_MAX: usize = 64 << 10;
/// The most frames per header block. Empty frames would never reach the limit in bytes.
const BLOCK_FRAMES_MAX: u32 = 64;
/// Limit for queued acknowledgements, against a server that sends but does not read.
const ACKS_BYTES_MAX: usize = 1 << 20;
/// A receive window is replenished when half of it is used, so that updates are rare.
const WINDOW_UPDATE_BYTES: u32 = RECEIVE_WINDOW / 2;
/// The size of the stream dependency and weight in a `HEADERS` frame, which this client ignores.
const PRIORITY_BYTES: usize = 5;
const PING_BYTES: usize = 8;

impl State {
    /// Handles all complete frames in received bytes, and saves the rest for the next call. The
    /// bytes are parsed in place unless they continue such a rest.
    pub(super) fn receive(&mut self, bytes: &[u8]) -> Result<(), EndReason> {
        let mut buffered = std::mem::take(&mut self.partial_frame);
        let mut rest = if buffered.is_empty() {
            bytes
        } else {
            buffered.extend_from_slice(bytes);
            &buffered
        };

        // A frame starts with its payload length (3 bytes), type (1), flags (1), and stream ID (4).
        while rest.len() >= FRAME_HEADER_BYTES {
            let length = usize::try_from(u32_at(rest, 0)? >> 8).unwrap_or(usize::MAX);
            // The client's settings never allow the server more than this default size.
            if length > PAYLOAD_BYTES_MAX {
                return Err(EndReason::ProtocolError("a frame is too long"));
            }
            let frame_end = FRAME_HEADER_BYTES + length;
            let Some(payload) = rest.get(FRAME_HEADER_BYTES..frame_end) else { break };
            // The mask clears the reserved top bit of the stream ID.
            self.on_frame(rest[3], rest[4], u32_at(rest, 5)? & ID_MAX, payload)?;
            rest = &rest[frame_end..];
        }
        if !rest.is_empty() {
            self.partial_frame = rest.to_vec();
        }

        // Pings and settings must be acknowledged. Without a limit, those responses would pile up
        // in memory if the server never read them.
        if self.ack_bytes > ACKS_BYTES_MAX {
            return Err(EndReason::ProtocolError("the server sends without reading"));
        }
        Ok(())
    }

    /// Checks that a frame is allowed at this point, and dispatches it by its type.
    fn on_frame(&mut self, kind: u8, flags: u8, id: u32, payload: &[u8]) -> Result<(), EndReason> {
        // An unfinished header block must be continued at once, and nothing else can be continued.
        if self.open_block.is_some() != (kind == CONTINUATION) {
            return Err(EndReason::ProtocolError("a header block is interrupted"));
        }
        let needs_stream = matches!(kind, DATA | HEADERS | RST_STREAM | CONTINUATION);
        if needs_stream && id == CONNECTION_ID {
            return Err(EndReason::ProtocolError("a frame belongs to no stream"));
        }

        match kind {
            DATA => self.on_data(id, flags, payload)?,
            HEADERS => self.on_headers(id, flags, payload)?,
            CONTINUATION => self.on_continuation(id, flags, payload)?,
            // A complete response keeps its result: the reset then only stops the upload.
            RST_STREAM => self.end_stream(id, Err(EndReason::Reset(u32_at(payload, 0)?))),
            SETTINGS if flags & ACK == 0 => self.on_settings(payload)?,
            PING if flags & ACK == 0 => self.on_ping(payload)?,
            GOAWAY => {
                let last_stream = u32_at(payload, 0)? & ID_MAX;
                let code = u32_at(payload, 4)?;
                // Streams up to `last_stream` may still finish. Later ones fail, and no new ones
                // start.
                self.shut_down(last_stream, &EndReason::GoAway { last_stream, code });
            }
            WINDOW_UPDATE => self.on_window_update(id, payload)?,
            PUSH_PROMISE => {
                return Err(EndReason::ProtocolError("a push arrived although push is disabled"));
            }
            _ => {} // Acknowledgements, priorities, and unknown frame types.
        }
        Ok(())
    }

    /// Passes a piece of a response body to its stream, and replenishes the receive windows.
    fn on_data(&mut self, id: u32, flags: u8, payload: &[u8]) -> Result<(), EndReason> {
        let length = u32::try_from(payload.len()).unwrap_or(0);
        let body = unpadded(payload, flags)?;
        let is_last = flags & END_STREAM != 0;

        // Padding, and data for streams that are gone, use the connection's window too.
        self.receive_window_used += length;
        if self.receive_window_used >= WINDOW_UPDATE_BYTES {
            let used = std::mem::take(&mut self.receive_window_used);
            put_window_update(&mut self.out, CONNECTION_ID, used);
        }

        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        if !stream.has_head {
            return Err(EndReason::ProtocolError("a body without headers"));
        }
        stream.arrived_at = self.arrived_at;
        stream.bytes_in += (FRAME_HEADER_BYTES + payload.len()) as u64;
        // This stores only as much as the step keeps, but any event parser sees all bytes.
        stream.store_body(body);

        // The step has all the server-sent events that it wants, so it succeeds without the rest.
        if stream.kept.has_reached_event_limit() && stream.result.is_none() && !is_last {
            self.send_reset(id, CANCEL);
            self.end_stream(id, Ok(()));
            return Ok(());
        }

        stream.receive_window_used += length;
        // A duplex stream is a streaming gRPC call, whose VU reads one message at a time.
        if stream.is_duplex {
            // The VU replenishes the window as it reads, which limits the unread data.
            stream.wake();
        } else if stream.receive_window_used >= WINDOW_UPDATE_BYTES && !is_last {
            put_window_update(&mut self.out, id, std::mem::take(&mut stream.receive_window_used));
        }

        if is_last {
            self.on_end_stream(id);
        }
        Ok(())
    }

    fn on_headers(&mut self, id: u32, flags: u8, payload: &[u8]) -> Result<(), EndReason> {
        let mut block = unpadded(payload, flags)?;
        if flags & PRIORITY != 0 {
            block = block
                .get(PRIORITY_BYTES..)
                .ok_or(EndReason::ProtocolError("a frame is too short"))?;
        }

        if flags & END_HEADERS == 0 {
            let bytes = block.to_vec();
            self.open_block = Some(OpenBlock { stream: id, flags, bytes, frames: 1 });
        } else {
            self.on_header_block(id, flags, block)?;
        }
        Ok(())
    }

    fn on_continuation(&mut self, id: u32, flags: u8, payload: &[u8]) -> Result<(), EndReason> {
        let open = self.open_block.take();
        let Some(mut open) = open.filter(|open| open.stream == id) else {
            return Err(EndReason::ProtocolError("a header block is interrupted"));
        };

        open.bytes.extend_from_slice(payload);
        open.frames += 1;
        if open.bytes.len() > BLOCK_BYTES_MAX || open.frames > BLOCK_FRAMES_MAX {
            return Err(EndReason::ProtocolError("the headers are too large"));
        }

        if flags & END_HEADERS == 0 {
            self.open_block = Some(open);
        } else {
            self.on_header_block(id, open.flags, &open.bytes)?;
        }
        Ok(())
    }

    /// Handles a complete header block. The decoder must see the block even if its stream is gone,
    /// because all streams share one HPACK table.
    fn on_header_block(&mut self, id: u32, flags: u8, block: &[u8]) -> Result<(), EndReason> {
        let mut stream = self.streams.get_mut(&id);
        if let Some(stream) = &mut stream {
            stream.arrived_at = self.arrived_at;
        }
        let keep = stream.as_ref().map_or(Keep::Nothing, |stream| stream.keep);

        // Under load, a block often equals the previous one. Decoding is skipped if only its status
        // and length matter, and the step does not store a response with that status.
        if let Some(SimpleHead { status, content_length }) = self.last_head
            && keep.limit(status).is_none()
            && self.decoder.skip_repeated(block)
        {
            if let Some(stream) = stream {
                stream.on_status(status, content_length, block.len());
            }
        } else {
            let mut head = Head::new(keep);
            self.decoder.decode(block, |name, value| head.add_field(name, value))?;
            if head.bytes > HEAD_BYTES_MAX {
                return Err(EndReason::ProtocolError("the headers are too large"));
            }

            let simple =
                SimpleHead { status: head.response.status, content_length: head.content_length };
            // A head is simple if the client acts on no other field, such as a cookie.
            self.last_head = head.is_simple.then_some(simple);
            if let Some(stream) = stream {
                stream.on_headers(head, block.len());
            }
        }

        if flags & END_STREAM != 0 {
            self.on_end_stream(id);
        }
        Ok(())
    }

    /// Completes a response. An unfinished request is reset, because the stream would otherwise
    /// stay half open and count against the server's limit (section 5.1.2).
    fn on_end_stream(&mut self, id: u32) {
        if self.streams.get(&id).is_some_and(|stream| stream.body.is_some() || stream.is_open) {
            self.send_reset(id, NO_ERROR);
        }
        self.end_stream(id, Ok(()));
    }

    fn on_settings(&mut self, payload: &[u8]) -> Result<(), EndReason> {
        if !payload.len().is_multiple_of(SETTING_BYTES) {
            return Err(EndReason::ProtocolError("a SETTINGS frame is truncated"));
        }
        for setting in payload.as_chunks::<SETTING_BYTES>().0 {
            let identifier = u16::from_be_bytes([setting[0], setting[1]]);
            self.apply_setting(identifier, u32_at(setting, 2)?)?;
        }

        put_frame_header(&mut self.out, SETTINGS, ACK, CONNECTION_ID, 0);
        self.ack_bytes += FRAME_HEADER_BYTES;
        self.settings_waiters.take().into_iter().flatten().for_each(Waker::wake);

        // The windows and the limit of streams may have grown.
        self.send_pending_bodies();
        self.waiting.wake_first();
        Ok(())
    }

    fn apply_setting(&mut self, identifier: u16, value: u32) -> Result<(), EndReason> {
        let size = usize::try_from(value).unwrap_or(usize::MAX);

        match identifier {
            // This limits the HPACK table that compresses the headers of requests.
            HEADER_TABLE_SIZE => self.encoder.limit_table(size),
            MAX_CONCURRENT_STREAMS => {
                self.max_streams = size;
                // New connections use this limit until their own settings arrive.
                self.known_limit.set(size);
            }
            INITIAL_WINDOW_SIZE => {
                if value > WINDOW_MAX {
                    return Err(EndReason::ProtocolError("a window is too large"));
                }

                // The change also applies to streams that are already open (section 6.9.2).
                let change = i64::from(value) - self.initial_window;
                self.initial_window = i64::from(value);
                self.streams.values_mut().for_each(|stream| stream.send_window += change);
            }
            // The client always sends frames of the size that every server must accept.
            MAX_FRAME_SIZE if size < PAYLOAD_BYTES_MAX => {
                return Err(EndReason::ProtocolError("the maximum frame size is too small"));
            }
            _ => {}
        }
        Ok(())
    }

    fn on_ping(&mut self, payload: &[u8]) -> Result<(), EndReason> {
        if payload.len() != PING_BYTES {
            return Err(EndReason::ProtocolError("a PING frame is not 8 bytes long"));
        }

        put_frame_header(&mut self.out, PING, ACK, CONNECTION_ID, PING_BYTES);
        self.out.extend_from_slice(payload);
        self.ack_bytes += FRAME_HEADER_BYTES + PING_BYTES;
        Ok(())
    }

    fn on_window_update(&mut self, id: u32, payload: &[u8]) -> Result<(), EndReason> {
        let increment = i64::from(u32_at(payload, 0)? & WINDOW_MAX);
        if id == CONNECTION_ID {
            self.send_window += increment;
            self.send_pending_bodies();
        } else if let Some(stream) = self.streams.get_mut(&id) {
            stream.send_window += increment;
            self.send_body(id);
        }

        if self.send_window > i64::from(WINDOW_MAX) {
            return Err(EndReason::ProtocolError("a window is too large"));
        }
        Ok(())
    }
}
