//! Streaming decoders for the content codings of HTTP. Each accepts a body in chunks of any size,
//! and passes its output to a callback, so the whole body is never in memory.

use std::io::{Read as _, Write as _};

use brotli_decompressor::{BrotliDecompressStream, BrotliResult, BrotliState, StandardAlloc};
use flate2::write::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use crate::decode::ZSTD_WINDOW_MAX;

const PIECE_BYTES: usize = 8 << 10;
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
    pub(super) const NAMES: [(&str, Self); 5] = [
        ("gzip", Self::Gzip),
        ("x-gzip", Self::Gzip),
        ("deflate", Self::Deflate),
        ("br", Self::Brotli),
        ("zstd", Self::Zstd),
    ];

    pub(super) fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(_, coding)| *coding == self).map_or("", |(name, _)| name)
    }
}

/// Reasons to decode no further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Corrupt,
    CutOff,
    /// The rest would take too much time or memory, which is not the server's fault.
    TooCostly,
}

/// Receives decoded bytes.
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

    pub(super) fn take(&mut self, mut bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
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
            Self::Deflate(deflate) => deflate.take(bytes, sink),
            Self::Brotli(brotli) => brotli.take(bytes, sink),
            Self::Zstd(zstd) => zstd.take(bytes, sink),
        }
    }

    pub(super) fn finish(&mut self, sink: Sink<'_>) -> Result<(), Stop> {
        let is_whole = match self {
            Self::Gzip(gzip) => match gzip.try_finish() {
                Ok(()) => return sink(gzip.get_ref()),
                Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => false,
                Err(_) => return Err(Stop::Corrupt),
            },
            Self::Deflate(deflate) => deflate.is_whole,
            Self::Brotli(brotli) => brotli.is_whole,
            Self::Zstd(zstd) => zstd.is_whole(),
        };
        if is_whole { Ok(()) } else { Err(Stop::CutOff) }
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
    is_whole: bool,
}

impl Deflate {
    fn take(&mut self, mut bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
        let Some(first) = bytes.first() else { return Ok(()) };
        // Some servers send raw deflate, which never begins like zlib (RFC 1950, section 2.2).
        let state = self.state.get_or_insert_with(|| Decompress::new(first & 0x8f == 8));
        let mut piece = [0; PIECE_BYTES];
        while !self.is_whole {
            let before = (state.total_in(), state.total_out());
            let status = state.decompress(bytes, &mut piece, FlushDecompress::None);
            self.is_whole = status.map_err(|_corrupt| Stop::Corrupt)? == Status::StreamEnd;
            let [read, made] = [state.total_in() - before.0, state.total_out() - before.1]
                .map(|count| usize::try_from(count).unwrap_or(0));
            if read + made == 0 {
                break;
            }
            bytes = &bytes[read..];
            sink(&piece[..made])?;
        }
        Ok(())
    }
}

pub(super) struct Brotli {
    state: BrotliState<StandardAlloc, StandardAlloc, StandardAlloc>,
    decoded: usize,
    is_whole: bool,
}

impl Brotli {
    fn new() -> Self {
        let alloc = StandardAlloc::default;
        Self {
            state: BrotliState::new_strict(alloc(), alloc(), alloc()),
            decoded: 0,
            is_whole: false,
        }
    }

    fn take(&mut self, bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
        let (mut piece, mut left, mut read) = ([0; PIECE_BYTES], bytes.len(), 0);
        while !self.is_whole {
            let (mut room, mut made) = (PIECE_BYTES, 0);
            let result = BrotliDecompressStream(
                &mut left,
                &mut read,
                bytes,
                &mut room,
                &mut made,
                &mut piece,
                &mut self.decoded,
                &mut self.state,
            );
            sink(&piece[..made])?;
            match result {
                BrotliResult::ResultSuccess => self.is_whole = true,
                BrotliResult::NeedsMoreInput if made < PIECE_BYTES => break,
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
    skipped: usize,
}

impl Zstd {
    fn is_whole(&self) -> bool {
        self.frame.is_finished() && self.pending.is_empty() && self.skipped == 0
    }

    fn take(&mut self, bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
        let mut pending = std::mem::take(&mut self.pending);
        pending.extend_from_slice(bytes);
        let mut rest = &pending[..];
        while let read @ 1.. = self.next(rest, sink)? {
            rest = &rest[read..];
        }
        pending.drain(..pending.len() - rest.len());
        self.pending = pending;
        Ok(())
    }

    /// Reads a header or a block, and returns its length; 0 if it is incomplete.
    fn next(&mut self, bytes: &[u8], sink: Sink<'_>) -> Result<usize, Stop> {
        if self.skipped > 0 {
            let read = self.skipped.min(bytes.len());
            self.skipped -= read;
            return Ok(read);
        }
        if self.frame.is_finished() {
            return self.begin_frame(bytes);
        }
        let &[a, b, c, ..] = bytes else { return Ok(0) };
        let header = usize::from(a) | usize::from(b) << 8 | usize::from(c) << 16;
        let (is_last, is_repeated_byte) = (header & 1 == 1, header >> 1 & 3 == 1);
        let content = if is_repeated_byte { 1 } else { header >> 3 };
        let length = 3 + content + if is_last && self.has_checksum { 4 } else { 0 };
        let Some(block) = bytes.get(..length) else { return Ok(0) };
        let decoded = self.frame.decode_blocks(block, BlockDecodingStrategy::UptoBlocks(1));
        decoded.map_err(|_corrupt| Stop::Corrupt)?;
        let mut piece = [0; PIECE_BYTES];
        while let made @ 1.. = self.frame.read(&mut piece).map_err(|_corrupt| Stop::Corrupt)? {
            sink(&piece[..made])?;
        }
        Ok(length)
    }

    fn begin_frame(&mut self, bytes: &[u8]) -> Result<usize, Stop> {
        if let &[0x50..=0x5f, 0x2a, 0x4d, 0x18, a, b, c, d, ..] = bytes {
            self.skipped = usize::try_from(u32::from_le_bytes([a, b, c, d])).unwrap_or(usize::MAX);
            return Ok(8);
        }
        let (mut frame, mut rest) = (FrameDecoder::new(), bytes);
        frame.set_max_window_size(ZSTD_WINDOW_MAX);
        match frame.init(&mut rest) {
            Ok(()) => {
                (self.frame, self.has_checksum) = (frame, bytes[4] & 4 != 0);
                Ok(bytes.len() - rest.len())
            }
            Err(_) if bytes.len() < ZSTD_HEADER_BYTES_MAX => Ok(0),
            Err(_) => Err(Stop::Corrupt),
        }
    }
}
