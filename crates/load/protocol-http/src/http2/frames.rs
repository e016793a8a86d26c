//! The wire format of HTTP/2 frames (RFC 9113, sections 4 and 6).

use crate::http2::end_reason::EndReason;

/// The first bytes that a client sends.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

// Frame types.
pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PUSH_PROMISE: u8 = 5;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;
pub(super) const CONTINUATION: u8 = 9;

// Flags. Their meaning depends on the frame type, so two of them share a bit.
pub(super) const END_STREAM: u8 = 1;
pub(super) const ACK: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
pub(super) const PRIORITY: u8 = 0x20;

// Identifiers of settings.
pub(super) const HEADER_TABLE_SIZE: u16 = 1;
const ENABLE_PUSH: u16 = 2;
pub(super) const MAX_CONCURRENT_STREAMS: u16 = 3;
pub(super) const INITIAL_WINDOW_SIZE: u16 = 4;
pub(super) const MAX_FRAME_SIZE: u16 = 5;

/// A frame starts with its payload length (3 bytes), type (1), flags (1), and stream ID (4).
pub(super) const FRAME_HEADER_BYTES: usize = 9;
/// The payload size that every peer must accept. This client never sends or accepts more.
pub(super) const PAYLOAD_BYTES_MAX: usize = 16_384;
/// A setting consists of an identifier (2 bytes) and a value (4).
pub(super) const SETTING_BYTES: usize = 6;

/// The stream ID of frames that apply to the whole connection.
pub(super) const CONNECTION_ID: u32 = 0;
/// The largest stream ID. As a mask, it clears the reserved top bit.
pub(super) const ID_MAX: u32 = 0x7fff_ffff;

/// The size of a flow-control window before any setting or update.
pub(super) const DEFAULT_WINDOW: u32 = 65_535;
/// The largest flow-control window. As a mask, it clears the reserved top bit.
pub(super) const WINDOW_MAX: u32 = 0x7fff_ffff;
/// The window that this client grants to the server, per stream and for the connection.
pub(super) const RECEIVE_WINDOW: u32 = 16 << 20;

/// Returns the bytes that start a connection: the preface, the settings, and the receive window.
pub(super) fn opening_frames() -> Vec<u8> {
    let mut out = PREFACE.to_vec();

    let settings = [(ENABLE_PUSH, 0), (INITIAL_WINDOW_SIZE, RECEIVE_WINDOW)];
    put_frame_header(&mut out, SETTINGS, 0, CONNECTION_ID, settings.len() * SETTING_BYTES);
    for (identifier, value) in settings {
        out.extend_from_slice(&identifier.to_be_bytes());
        out.extend_from_slice(&value.to_be_bytes());
    }

    // The setting applies only to streams. The connection's window needs an update.
    put_window_update(&mut out, CONNECTION_ID, RECEIVE_WINDOW - DEFAULT_WINDOW);
    out
}

/// Starts a frame. The caller appends the `length` bytes of its payload.
pub(super) fn put_frame_header(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, length: usize) {
    // No payload is longer than `PAYLOAD_BYTES_MAX`.
    let length = u32::try_from(length).unwrap_or(0).to_be_bytes();
    out.extend_from_slice(&[length[1], length[2], length[3], kind, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
}

/// Allows the server to send `increment` more bytes.
pub(super) fn put_window_update(out: &mut Vec<u8>, stream: u32, increment: u32) {
    put_frame_header(out, WINDOW_UPDATE, 0, stream, size_of::<u32>());
    out.extend_from_slice(&increment.to_be_bytes());
}

/// Writes a header block as a `HEADERS` frame with `flags`, followed by as many `CONTINUATION`
/// frames as the block needs.
pub(super) fn put_header_block(out: &mut Vec<u8>, stream: u32, mut flags: u8, mut block: &[u8]) {
    let mut kind = HEADERS;
    loop {
        let (fragment, rest) = block.split_at(block.len().min(PAYLOAD_BYTES_MAX));
        if rest.is_empty() {
            flags |= END_HEADERS;
        }
        put_frame_header(out, kind, flags, stream, fragment.len());
        out.extend_from_slice(fragment);
        if rest.is_empty() {
            return;
        }

        block = rest;
        kind = CONTINUATION;
        flags = 0;
    }
}

/// Reads a big-endian integer.
pub(super) fn u32_at(bytes: &[u8], offset: usize) -> Result<u32, EndReason> {
    let bytes = bytes.get(offset..offset + 4).and_then(|four| four.try_into().ok());
    bytes.map(u32::from_be_bytes).ok_or(EndReason::ProtocolError("a frame is too short"))
}

/// Strips the padding from a `DATA` or `HEADERS` payload, whose first byte then gives its length.
pub(super) fn unpadded(payload: &[u8], flags: u8) -> Result<&[u8], EndReason> {
    if flags & PADDED == 0 {
        return Ok(payload);
    }
    let too_long = EndReason::ProtocolError("the padding is longer than its frame");
    let Some((&padding, rest)) = payload.split_first() else { return Err(too_long) };
    let end = rest.len().checked_sub(usize::from(padding)).ok_or(too_long)?;
    Ok(&rest[..end])
}
