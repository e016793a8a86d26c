//! Finds the end of an HTTP/1.1 response body, whose bytes may arrive in pieces of any size.

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::KeptResponse;

/// The most hexadecimal digits in a chunk size, so that it cannot overflow.
const SIZE_DIGITS_MAX: u32 = 16;

/// The way in which the end of a body is determined (RFC 9112, section 6.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    /// This number of bytes is still to come.
    Length(u64),
    Chunked(Chunk),
    UntilClose,
}

/// The position of the decoder in a chunked body (section 7.1).
///
/// Each chunk is a line with its hexadecimal size and optional extensions, then the data, then a
/// line break. A chunk of size 0 is followed by trailer lines and an empty line, which ends the
/// body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Chunk {
    /// In the size line. `is_extension` is set after the size, where the rest is ignored.
    Size {
        value: u64,
        digits: u32,
        is_extension: bool,
    },
    /// In the data, of which `left` bytes are still to come.
    Data {
        left: u64,
    },
    /// In the line break after the data.
    DataEnd,
    /// In the trailers, which are ignored.
    Trailer {
        line_length: u32,
    },
    Done,
}

impl Chunk {
    /// The position at the start of a chunk.
    pub(super) const START: Self = Self::Size { value: 0, digits: 0, is_extension: false };
}

/// Whether the body is complete. This is never true for a body that ends with its connection.
pub(super) const fn is_done(framing: Framing) -> bool {
    matches!(framing, Framing::Length(0) | Framing::Chunked(Chunk::Done))
}

/// Passes the body bytes in `bytes` to `kept`, and returns the number of excess bytes after the end
/// of the body. `kept` stores up to `limit` bytes in total, or nothing for `None`. In either case,
/// it counts all bytes, and passes them to any event parser, script, or compression verifier.
#[inline(always)]
pub(super) fn consume(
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

/// Implements [`consume`] for a chunked body. Data is passed on in slices, and everything else is
/// read a byte at a time, so that no partial line needs a buffer. Lines end with LF, and CR is
/// skipped.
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
                            0 => Chunk::Trailer { line_length: 0 },
                            left => Chunk::Data { left },
                        };
                    }
                    (b'\r', _) => {}
                    (_, Some(digit)) if !*is_extension => {
                        *digits += 1;
                        if *digits > SIZE_DIGITS_MAX {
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
                // This stores the body up to `limit`, or none of it for `None`. All bytes are still
                // counted, and passed to streaming consumers such as the event parser.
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
                    b'\n' => *chunk = Chunk::START,
                    _ => return Err(malformed()),
                }
            }

            Chunk::Trailer { line_length } => {
                bytes = rest;
                match byte {
                    b'\n' if *line_length == 0 => *chunk = Chunk::Done,
                    b'\n' => *line_length = 0,
                    b'\r' => {}
                    _ => *line_length += 1,
                }
            }

            Chunk::Done => return Ok(bytes.len()),
        }
    }
    Ok(0)
}
