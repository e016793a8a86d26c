//! Compresses and decompresses bodies according to `content-encoding`, with size limits.

use std::io;
use std::io::Read;

use brotli_decompressor::Decompressor as BrotliDecoder;
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use ruzstd::decoding::{FrameDecoder, StreamingDecoder};
use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use crate::budget::KEPT_BYTES_MAX;

/// What a browser sends as `accept-encoding`; all of it can be decoded.
pub const ACCEPTED: &str = "gzip, deflate, br, zstd";

/// Decoding stops here: one byte more than checks read, so that they can detect truncation.
pub const BYTES_MAX: u64 = KEPT_BYTES_MAX as u64 + 1;
/// More encodings than one are rare, and each costs up to [`BYTES_MAX`].
pub(crate) const ENCODINGS_MAX: usize = 3;
/// RFC 9659 forbids larger windows, and decoders allocate the window up front.
pub(crate) const ZSTD_WINDOW_MAX: u64 = 8 << 20;
const BROTLI_BUFFER_BYTES: usize = 4 << 10;

/// A decoded body.
#[derive(Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The output, at most [`BYTES_MAX`] bytes.
    pub bytes: Vec<u8>,
    /// Whether decoding reached the end of the body or the limit. If not, the body is truncated or
    /// corrupt, and `bytes` is a prefix.
    pub is_whole: bool,
    /// Whether the decoder reported truncated input.
    pub(crate) ends_early: bool,
}

/// Encodes a body; `None` if one of the encodings is not supported.
#[must_use]
pub fn encode(encodings: &str, body: &[u8]) -> Option<Vec<u8>> {
    let mut body = body.to_vec();
    for encoding in encodings.split(',').map(str::trim) {
        body = encode_once(encoding, &body)?;
    }
    Some(body)
}

fn encode_once(encoding: &str, body: &[u8]) -> Option<Vec<u8>> {
    let level = flate2::Compression::default();
    let encoder: &mut dyn Read = match encoding {
        "gzip" => &mut flate2::read::GzEncoder::new(body, level),
        "deflate" => &mut flate2::read::ZlibEncoder::new(body, level),
        "zstd" => return Some(compress_to_vec(body, CompressionLevel::Fastest)),
        "br" => return Some(encode_brotli(body)),
        _ => return None,
    };

    // Reading from memory cannot fail.
    let mut encoded = Vec::new();
    encoder.read_to_end(&mut encoded).ok()?;
    Some(encoded)
}

/// Wraps a body in uncompressed Brotli blocks (RFC 7932, section 9): any server can read them, and
/// no encoder is needed.
fn encode_brotli(body: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(body.len() + 8);

    // The stream begins with one zero bit for the window size, which shifts the first header.
    let mut window_bits = 1;
    for block in body.chunks(1 << 16) {
        // Block header: not last, 16-bit length, uncompressed.
        let head = (block.len() - 1) << 3 | 1 << 19;
        encoded.extend_from_slice(&(head << window_bits).to_le_bytes()[..3]);
        encoded.extend_from_slice(block);
        window_bits = 0;
    }

    encoded.push(0b11 << window_bits); // The last block, which is empty.
    encoded
}

/// Decodes a body. Returns `None` if there is nothing to decode, or if the encodings are
/// unsupported or too many.
pub fn decode(encodings: &str, body: &[u8]) -> Option<Decoded> {
    if encodings.split(',').count() > ENCODINGS_MAX {
        return None;
    }

    let mut decoded: Option<Decoded> = None;
    // Encodings are listed in the order in which they were applied.
    for encoding in encodings.rsplit(',').map(str::trim) {
        let (bytes, was_whole) = match &decoded {
            Some(decoded) => (decoded.bytes.as_slice(), decoded.is_whole),
            None => (body, true),
        };
        let next = match encoding.to_ascii_lowercase().as_str() {
            "" | "identity" => continue,
            "gzip" | "x-gzip" => read_limited(MultiGzDecoder::new(bytes)),
            "deflate" => decode_deflate(bytes),
            "br" => read_limited(BrotliDecoder::new(bytes, BROTLI_BUFFER_BYTES)),
            "zstd" => decode_zstd(bytes),
            _ => return None,
        };
        decoded = Some(Decoded { is_whole: next.is_whole && was_whole, ..next });
    }
    decoded
}

/// The standard means zlib by "deflate", but some servers send raw deflate.
fn decode_deflate(bytes: &[u8]) -> Decoded {
    let zlib = read_limited(ZlibDecoder::new(bytes));
    if zlib.is_whole || !zlib.bytes.is_empty() {
        zlib
    } else {
        read_limited(DeflateDecoder::new(bytes))
    }
}

/// A body may have several frames (RFC 8878, section 3.1).
fn decode_zstd(mut bytes: &[u8]) -> Decoded {
    let mut decoded = Decoded { bytes: Vec::new(), is_whole: !bytes.is_empty(), ends_early: false };
    while decoded.is_whole && !bytes.is_empty() && (decoded.bytes.len() as u64) < BYTES_MAX {
        // A skippable frame, with its length (section 3.1.2).
        if let [0x50..=0x5f, 0x2a, 0x4d, 0x18, a, b, c, d, rest @ ..] = bytes {
            let length =
                usize::try_from(u32::from_le_bytes([*a, *b, *c, *d])).unwrap_or(usize::MAX);
            decoded.is_whole = length <= rest.len();
            bytes = rest.get(length..).unwrap_or_default();
            continue;
        }

        let mut decoder = FrameDecoder::new();
        decoder.set_max_window_size(ZSTD_WINDOW_MAX);
        let remaining = BYTES_MAX - decoded.bytes.len() as u64;
        decoded.is_whole = StreamingDecoder::new_with_decoder(&mut bytes, decoder)
            .is_ok_and(|frame| frame.take(remaining).read_to_end(&mut decoded.bytes).is_ok());
    }
    decoded
}

fn read_limited(decoder: impl Read) -> Decoded {
    let mut bytes = Vec::new();
    let result: io::Result<usize> = decoder.take(BYTES_MAX).read_to_end(&mut bytes);
    let ends_early =
        result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::UnexpectedEof);
    Decoded { bytes, is_whole: result.is_ok(), ends_early }
}

#[cfg(test)]
pub(crate) mod tests;
