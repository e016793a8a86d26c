//! Streaming decoders for the content codings of HTTP. Each accepts a body in chunks of any size,
//! and passes its output to a callback, so the whole body is never in memory.

use std::io::{Read as _, Write as _};

use brotli_decompressor::{BrotliDecompressStream, BrotliResult, BrotliState, StandardAlloc};
use flate2::write::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use crate::decode::ZSTD_WINDOW_MAX;

const OUTPUT_BYTES: usize = 8 << 10;
/// RFC 7932, section 9.1.
const BROTLI_WINDOW_MAX: usize = 16 << 20;
/// RFC 8878, section 3.1.1.
const ZSTD_HEADER_BYTES_MAX: usize = 18;
const ZSTD_BLOCK_BYTES_MAX: usize = 128 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Coding {
    Gzip,
    Deflate,
    Brotli,
    Zstd,
}

impl Coding {
    const NAMES: [(&str, Self); 5] = [
        ("gzip", Self::Gzip),
        ("x-gzip", Self::Gzip),
        ("deflate", Self::Deflate),
        ("br", Self::Brotli),
        ("zstd", Self::Zstd),
    ];

    pub(super) fn from_name(name: &[u8]) -> Option<Self> {
        let entry =
            Self::NAMES.iter().find(|(known, _)| name.eq_ignore_ascii_case(known.as_bytes()));
        entry.map(|(_, coding)| *coding)
    }

    pub(super) fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(_, coding)| *coding == self).map_or("", |(name, _)| name)
    }
}

/// Reasons to decode no further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Corrupt,
    Truncated,
    /// The rest would take too much time or memory, which is not the server's fault.
    TooCostly,
}

/// Receives decoded bytes. The verifier limits the total output by returning `Stop::TooCostly`.
type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), Stop>;

pub(super) enum Decoder {
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Deflate(Deflate),
    Brotli(Box<Brotli>),
    Zstd(Box<Zstd>),
}

impl Decoder {
    pub(super) fn new(coding: &Coding) -> Self {
        match coding {
            Coding::Gzip => Self::Gzip(Box::new(MultiGzDecoder::new(Vec::new()))),
            Coding::Deflate => Self::Deflate(Deflate::default()),
            Coding::Brotli => Self::Brotli(Box::new(Brotli::new())),
            Coding::Zstd => Self::Zstd(Box::default()),
        }
    }

    pub(super) fn decode(&mut self, mut bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
        match self {
            Self::Gzip(gzip) => {
                while !bytes.is_empty() {
                    let Ok(read @ 1..) = gzip.write(bytes) else { return Err(Stop::Corrupt) };
                    bytes = &bytes[read..];
                    sink(gzip.get_ref())?;
                    gzip.get_mut().clear();
                }
                Ok(())
            }
            Self::Deflate(deflate) => deflate.decode(bytes, sink),
            Self::Brotli(brotli) => brotli.decode(bytes, sink),
            Self::Zstd(zstd) => zstd.decode(bytes, sink),
        }
    }

    /// Passes any remaining output to `sink`, and checks that the stream is complete.
    pub(super) fn finish(&mut self, sink: Sink<'_>) -> Result<(), Stop> {
        let is_complete = match self {
            Self::Gzip(gzip) => match gzip.try_finish() {
                Ok(()) => return sink(gzip.get_ref()),
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => false,
                Err(_) => return Err(Stop::Corrupt),
            },
            Self::Deflate(deflate) => deflate.is_complete,
            Self::Brotli(brotli) => brotli.is_complete,
            Self::Zstd(zstd) => zstd.is_complete(),
        };
        if is_complete { Ok(()) } else { Err(Stop::Truncated) }
    }

    /// Upper bound of the memory that grows with the body.
    pub(super) fn window_bytes(&self) -> usize {
        match self {
            Self::Gzip(_) | Self::Deflate(_) => 0,
            Self::Brotli(brotli) => brotli.decoded.min(BROTLI_WINDOW_MAX),
            Self::Zstd(zstd) => {
                let decoded = zstd.frame.blocks_decoded().saturating_mul(ZSTD_BLOCK_BYTES_MAX);
                let window = usize::try_from(ZSTD_WINDOW_MAX).unwrap_or(usize::MAX);
                decoded.min(window) + zstd.pending.capacity()
            }
        }
    }
}

#[derive(Default)]
pub(super) struct Deflate {
    state: Option<Decompress>,
    is_complete: bool,
}

impl Deflate {
    fn decode(&mut self, mut bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
        let Some(first) = bytes.first() else { return Ok(()) };

        // Some servers send raw deflate instead of zlib. The first byte of zlib has the method 8 in
        // its low half, and a window size of at most 7 in its high half (RFC 1950, section 2.2).
        let state = self.state.get_or_insert_with(|| Decompress::new(first & 0x8f == 8));

        let mut output = [0; OUTPUT_BYTES];
        while !self.is_complete {
            let read_before = state.total_in();
            let written_before = state.total_out();
            let status = state.decompress(bytes, &mut output, FlushDecompress::None);
            self.is_complete = status.map_err(|_corrupt| Stop::Corrupt)? == Status::StreamEnd;

            let read = usize::try_from(state.total_in() - read_before).unwrap_or(0);
            let written = usize::try_from(state.total_out() - written_before).unwrap_or(0);
            // Without progress, the decoder needs the next chunk.
            if read + written == 0 {
                break;
            }
            bytes = &bytes[read..];
            sink(&output[..written])?;
        }
        Ok(())
    }
}

pub(super) struct Brotli {
    state: BrotliState<StandardAlloc, StandardAlloc, StandardAlloc>,
    /// The number of bytes decoded so far.
    decoded: usize,
    is_complete: bool,
}

impl Brotli {
    fn new() -> Self {
        let alloc = StandardAlloc::default;
        Self {
            state: BrotliState::new_strict(alloc(), alloc(), alloc()),
            decoded: 0,
            is_complete: false,
        }
    }

    /// Decodes the next chunk of a body. Bytes after the end of the Brotli stream are ignored.
    fn decode(&mut self, bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
        let mut output = [0; OUTPUT_BYTES];
        let mut unread = bytes.len();
        let mut read = 0;

        while !self.is_complete {
            let mut room = OUTPUT_BYTES;
            let mut written = 0;
            // The library advances the input counters `unread` and `read`, and the output counters
            // `room` and `written`.
            let result = BrotliDecompressStream(
                &mut unread,
                &mut read,
                bytes,
                &mut room,
                &mut written,
                &mut output,
                &mut self.decoded,
                &mut self.state,
            );
            sink(&output[..written])?;

            // If the buffer is full, the decoder may have more output even though it asks for
            // input.
            match result {
                BrotliResult::ResultSuccess => self.is_complete = true,
                BrotliResult::NeedsMoreInput if written < OUTPUT_BYTES => break,
                BrotliResult::NeedsMoreInput | BrotliResult::NeedsMoreOutput => {}
                BrotliResult::ResultFailure => return Err(Stop::Corrupt),
            }
        }
        Ok(())
    }
}

/// The library needs whole blocks, so this finds their ends (RFC 8878, section 3.1).
#[derive(Default)]
pub(super) struct Zstd {
    frame: FrameDecoder,
    has_checksum: bool,
    /// The beginning of a header or a block.
    pending: Vec<u8>,
    /// Bytes that are left of a skippable frame.
    bytes_to_skip: usize,
}

impl Zstd {
    fn is_complete(&self) -> bool {
        self.frame.is_finished() && self.pending.is_empty() && self.bytes_to_skip == 0
    }

    fn decode(&mut self, bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
        let mut pending = std::mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);

        let mut rest = &pending[..];
        while let read @ 1.. = self.decode_next(rest, sink)? {
            rest = &rest[read..];
        }

        pending.drain(..pending.len() - rest.len());
        self.pending = pending;
        Ok(())
    }

    /// Reads a header or a block, and returns its length; 0 if it is incomplete.
    fn decode_next(&mut self, bytes: &[u8], sink: Sink<'_>) -> Result<usize, Stop> {
        if self.bytes_to_skip > 0 {
            let read = self.bytes_to_skip.min(bytes.len());
            self.bytes_to_skip -= read;
            return Ok(read);
        }
        if self.frame.is_finished() {
            return self.begin_frame(bytes);
        }

        let Some(length) = self.block_length(bytes) else { return Ok(0) };
        let Some(block) = bytes.get(..length) else { return Ok(0) };
        let decoded = self.frame.decode_blocks(block, BlockDecodingStrategy::UptoBlocks(1));
        decoded.map_err(|_corrupt| Stop::Corrupt)?;

        let mut output = [0; OUTPUT_BYTES];
        while let written @ 1.. = self.frame.read(&mut output).map_err(|_corrupt| Stop::Corrupt)? {
            sink(&output[..written])?;
        }
        Ok(length)
    }

    /// Returns the length of the next block, including its header and any checksum after it.
    fn block_length(&self, bytes: &[u8]) -> Option<usize> {
        const HEADER_BYTES: usize = 3;
        const CHECKSUM_BYTES: usize = 4;
        /// A block of this type stores one byte, and its size is the number of repetitions.
        const RUN_LENGTH_BLOCK: usize = 1;

        let &[low, middle, high, ..] = bytes else { return None };
        let header = usize::from(low) | usize::from(middle) << 8 | usize::from(high) << 16;
        let is_last = header & 1 == 1;
        let block_type = header >> 1 & 0b11;
        let size = header >> 3;

        let content_bytes = if block_type == RUN_LENGTH_BLOCK { 1 } else { size };
        let checksum_bytes = if is_last && self.has_checksum { CHECKSUM_BYTES } else { 0 };
        Some(HEADER_BYTES + content_bytes + checksum_bytes)
    }

    /// Reads a frame header, and returns its length, or 0 if it is incomplete.
    fn begin_frame(&mut self, bytes: &[u8]) -> Result<usize, Stop> {
        // A skippable frame has a magic number and a length, of four bytes each.
        if let &[0x50..=0x5f, 0x2a, 0x4d, 0x18, a, b, c, d, ..] = bytes {
            self.bytes_to_skip =
                usize::try_from(u32::from_le_bytes([a, b, c, d])).unwrap_or(usize::MAX);
            return Ok(8);
        }

        let mut rest = bytes;
        let mut frame = FrameDecoder::new();
        frame.set_max_window_size(ZSTD_WINDOW_MAX);
        match frame.init(&mut rest) {
            Ok(()) => {
                self.frame = frame;
                // The flag is in the descriptor, which follows the four bytes of the magic number.
                self.has_checksum = bytes[4] & 0b100 != 0;
                Ok(bytes.len() - rest.len())
            }
            Err(_) if bytes.len() < ZSTD_HEADER_BYTES_MAX => Ok(0),
            Err(_) => Err(Stop::Corrupt),
        }
    }
}
