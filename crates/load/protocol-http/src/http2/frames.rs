//! The frames of HTTP/2, and our limits for them.

use crate::http2::EndReason;

pub(crate) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(crate) const DATA: u8 = 0;

pub(crate) const HEADERS: u8 = 1;

pub(crate) const RESET: u8 = 3;

pub(crate) const SETTINGS: u8 = 4;

pub(crate) const PUSH: u8 = 5;

pub(crate) const PING: u8 = 6;

pub(crate) const GOAWAY: u8 = 7;

pub(crate) const WINDOW: u8 = 8;

pub(crate) const CONTINUATION: u8 = 9;

pub(crate) const END_STREAM: u8 = 1;

pub(crate) const ACK: u8 = 1;

pub(crate) const END_HEADERS: u8 = 4;

pub(crate) const PADDED: u8 = 8;

pub(crate) const PRIORITY: u8 = 0x20;

pub(crate) const NO_ERROR: u32 = 0;

/// The server has not processed the request (RFC 9113, section 7).
pub(crate) const REFUSED_STREAM: u32 = 7;

pub(crate) const CANCEL: u32 = 8;

/// The flow-control window of each stream, and of the connection.
pub(crate) const RECEIVE_WINDOW: u32 = 16 << 20;

pub(crate) const FRAME_MAX: usize = 16_384;

/// The largest header block, and the most frames that it may come in.
pub(crate) const BLOCK_BYTES_MAX: usize = 64 << 10;

pub(crate) const BLOCK_FRAMES_MAX: u32 = 64;

/// Limit for queued acknowledgements, against a server that sends but does not read.
pub(crate) const ACKS_BYTES_MAX: usize = 1 << 20;

pub(crate) const ID_MAX: u32 = 0x7fff_ffff;

pub(crate) fn put_frame(out: &mut Vec<u8>, kind: u8, flags: u8, stream: u32, length: usize) {
    // No frame is longer than `FRAME_MAX`.
    let length = u32::try_from(length).unwrap_or(0).to_be_bytes();
    out.extend_from_slice(&[length[1], length[2], length[3], kind, flags]);
    out.extend_from_slice(&stream.to_be_bytes());
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> Result<u32, EndReason> {
    let bytes = bytes.get(at..at + 4).and_then(|four| four.try_into().ok());
    bytes.map(u32::from_be_bytes).ok_or(EndReason::Broken("a frame is too short"))
}
