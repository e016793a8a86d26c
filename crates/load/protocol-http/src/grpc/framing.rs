//! The framing of gRPC messages. Each message has a prefix: one byte that says whether the message
//! is compressed, and its length as a big-endian `u32`.

use std::borrow::Cow;

use hyperscale_protocol::{KEPT_BYTES_MAX, decode};

use crate::grpc::errors::{EncodeError, ResponseError};

/// The encodings that [`unframe`] supports. Servers may use them without being asked.
pub(super) const ENCODINGS: &str = "identity,deflate,gzip";
pub(super) const PREFIX_BYTES: usize = 5;
const UNCOMPRESSED: u8 = 0;
const COMPRESSED: u8 = 1;

/// Appends a message with its prefix to `body`.
pub(super) fn append_framed(message: &[u8], body: &mut Vec<u8>) -> Result<(), EncodeError> {
    let length = u32::try_from(message.len()).map_err(|_overflow| EncodeError::TooLarge)?;

    body.push(UNCOMPRESSED);
    body.extend_from_slice(&length.to_be_bytes());
    body.extend_from_slice(message);
    Ok(())
}

/// Whether the first byte can begin a prefix.
pub(super) const fn starts_with_flag(bytes: &[u8]) -> bool {
    matches!(bytes, [UNCOMPRESSED | COMPRESSED, ..])
}

/// Returns the length of the first message without its prefix, as soon as the prefix has arrived.
pub(super) fn announced_length(bytes: &[u8]) -> Option<usize> {
    usize::try_from(u32::from_be_bytes(bytes.get(1..PREFIX_BYTES)?.try_into().ok()?)).ok()
}

/// Returns the length of the first message including its prefix, or `None` if it is incomplete.
pub(super) fn framed_length(bytes: &[u8]) -> Option<usize> {
    let length = PREFIX_BYTES.checked_add(announced_length(bytes)?)?;
    (bytes.len() >= length).then_some(length)
}

/// Strips the prefix from one complete message, and decompresses the message. `encoding` is the
/// value of the header `grpc-encoding`.
pub(super) fn unframe<'a>(
    framed: &'a [u8],
    encoding: Option<&[u8]>,
) -> Result<Cow<'a, [u8]>, ResponseError> {
    let message = &framed[PREFIX_BYTES..];
    if framed[0] == UNCOMPRESSED {
        return Ok(Cow::Borrowed(message));
    }

    let encoding = String::from_utf8_lossy(encoding.unwrap_or(b"identity"));
    match decode::decode(&encoding, message) {
        Some(decoded) if decoded.bytes.len() > KEPT_BYTES_MAX => {
            Err(ResponseError::TooLargeDecompressed)
        }
        Some(decoded) if decoded.is_whole => Ok(Cow::Owned(decoded.bytes)),
        Some(_) | None => Err(ResponseError::Decompress { encoding: encoding.into() }),
    }
}
