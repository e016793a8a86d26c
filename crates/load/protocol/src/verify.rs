//! Verifies a compressed body while it arrives, without keeping it.

use std::cell::Cell;
use std::fmt;
use std::io::{Read as _, Write as _};

use brotli_decompressor::{BrotliDecompressStream, BrotliResult, BrotliState, StandardAlloc};
use flate2::write::MultiGzDecoder;
use flate2::{Decompress, FlushDecompress, Status};
use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use crate::decode::{BYTES_MAX, ENCODINGS_MAX, ZSTD_WINDOW_MAX};

/// Beyond [`BYTES_MAX`], decoding continues only below this compression ratio. A few bytes could
/// otherwise keep a core busy for minutes.
const GROWTH_MAX: u64 = 32;
/// Memory for the windows of all unfinished bodies of a core.
const WINDOWS_BYTES_MAX: usize = 256 << 20;
const PIECE_BYTES: usize = 8 << 10;
/// RFC 7932, section 9.1.
const BROTLI_WINDOW_MAX: usize = 16 << 20;
/// RFC 8878, section 3.1.1.
const ZSTD_HEADER_BYTES_MAX: usize = 18;
const ZSTD_BLOCK_BYTES_MAX: usize = 128 << 10;

thread_local! {
    static WINDOWS_BYTES: Cell<usize> = const { Cell::new(0) };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Coding {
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

    fn name(self) -> &'static str {
        Self::NAMES.iter().find(|(_, coding)| *coding == self).map_or("", |(name, _)| name)
    }
}

/// The `content-encoding` of a response.
#[derive(Debug, Clone, Copy, Default)]
pub struct Codings {
    /// In the order in which they were applied.
    known: [Option<Coding>; ENCODINGS_MAX],
    has_unsupported: bool,
}

impl Codings {
    /// Adds the value of a header line.
    pub fn add(&mut self, value: &[u8]) {
        let words = value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii);
        for word in words.filter(|it| !it.is_empty() && !it.eq_ignore_ascii_case(b"identity")) {
            let found = Coding::NAMES.iter().find(|it| word.eq_ignore_ascii_case(it.0.as_bytes()));
            match (found, self.known.iter_mut().find(|place| place.is_none())) {
                (Some((_, coding)), Some(place)) => *place = Some(*coding),
                _ => self.has_unsupported = true,
            }
        }
    }
}

/// Reasons to decode no further.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stop {
    Corrupt,
    CutOff,
    /// The rest would take too much time or memory, which is not the server's fault.
    TooCostly,
}

/// Receives decoded bytes.
type Sink<'a> = &'a mut dyn FnMut(&[u8]) -> Result<(), Stop>;

/// The state of one body.
pub struct Verifier {
    codings: Codings,
    /// From the outermost coding to the innermost; empty before the first byte, and after a stop.
    decoders: Vec<Decoder>,
    /// Bytes that may still be decoded.
    allowance: u64,
    /// Its share of [`WINDOWS_BYTES`].
    window_bytes: usize,
    stop: Option<Stop>,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").field("codings", &self.codings).finish_non_exhaustive()
    }
}

impl Verifier {
    /// `None` if the body is not compressed, or not in a supported way.
    pub(crate) fn of(codings: Codings) -> Option<Box<Self>> {
        (codings.known[0].is_some() && !codings.has_unsupported).then(|| {
            let (decoders, allowance) = (Vec::new(), BYTES_MAX);
            Box::new(Self { codings, decoders, allowance, window_bytes: 0, stop: None })
        })
    }

    /// Decodes a chunk of the body.
    pub(crate) fn take(&mut self, bytes: &[u8]) {
        if bytes.is_empty() || self.stop.is_some() {
            return;
        }
        if self.decoders.is_empty() {
            self.decoders.extend(self.codings.known.iter().rev().flatten().map(Decoder::new));
        }
        self.allowance = self.allowance.saturating_add(GROWTH_MAX * bytes.len() as u64);
        self.stop = pass(&mut self.decoders, bytes, &mut self.allowance).err();
        let held = self.decoders.iter().map(Decoder::window_bytes).sum();
        let of_others = WINDOWS_BYTES.get() - self.window_bytes;
        if of_others + held > WINDOWS_BYTES_MAX {
            self.stop.get_or_insert(Stop::TooCostly);
        }
        self.window_bytes = if self.stop.is_some() { 0 } else { held };
        WINDOWS_BYTES.set(of_others + self.window_bytes);
        if self.stop.is_some() {
            self.decoders.clear();
        }
    }

    /// Ends the body. An empty one is valid, as in a response to `HEAD`.
    ///
    /// # Errors
    /// If the body is corrupt or truncated.
    pub fn finish(&mut self) -> Result<(), Failure> {
        let (mut decoders, mut result) = (&mut self.decoders[..], self.stop.map_or(Ok(()), Err));
        while let (Some((first, rest)), Ok(())) = (decoders.split_first_mut(), result) {
            result = first.finish(&mut |bytes| pass(rest, bytes, &mut self.allowance));
            decoders = rest;
        }
        let (kind, more) = match result {
            Ok(()) | Err(Stop::TooCostly) => return Ok(()),
            Err(Stop::Corrupt) => (FailureKind::Undecodable, ""),
            Err(Stop::CutOff) => (FailureKind::Other, ": it is cut off"),
        };
        let names: Vec<_> = self.codings.known.iter().flatten().map(|it| it.name()).collect();
        let message = format!("cannot decode the body from `{}`{more}", names.join(", "));
        Err(Failure { kind, ..Failure::new(Outcome::Protocol, message) })
    }
}

impl Drop for Verifier {
    fn drop(&mut self) {
        WINDOWS_BYTES.set(WINDOWS_BYTES.get() - self.window_bytes);
    }
}

/// Sends bytes through decoders, and charges all that they produce.
fn pass(decoders: &mut [Decoder], bytes: &[u8], allowance: &mut u64) -> Result<(), Stop> {
    let Some((first, rest)) = decoders.split_first_mut() else { return Ok(()) };
    first.take(bytes, &mut |decoded| {
        *allowance = allowance.checked_sub(decoded.len() as u64).ok_or(Stop::TooCostly)?;
        pass(rest, decoded, allowance)
    })
}

enum Decoder {
    Gzip(Box<MultiGzDecoder<Vec<u8>>>),
    Deflate(Deflate),
    Brotli(Box<Brotli>),
    Zstd(Box<Zstd>),
}

impl Decoder {
    fn new(coding: &Coding) -> Self {
        match coding {
            Coding::Gzip => Self::Gzip(Box::new(MultiGzDecoder::new(Vec::new()))),
            Coding::Deflate => Self::Deflate(Deflate::default()),
            Coding::Brotli => Self::Brotli(Box::new(Brotli::new())),
            Coding::Zstd => Self::Zstd(Box::default()),
        }
    }

    fn take(&mut self, mut bytes: &[u8], sink: Sink<'_>) -> Result<(), Stop> {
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

    fn finish(&mut self, sink: Sink<'_>) -> Result<(), Stop> {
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
    fn window_bytes(&self) -> usize {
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
struct Deflate {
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

struct Brotli {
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
struct Zstd {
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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::decode::encode;
    use crate::decode::tests::{bombs, encoded};

    fn verifier(encoding: &str) -> Option<Box<Verifier>> {
        let mut codings = Codings::default();
        codings.add(encoding.as_bytes());
        Verifier::of(codings)
    }

    fn verified(encoding: &str, body: &[u8], piece_bytes: usize) -> Result<(), String> {
        let mut verifier = verifier(encoding).unwrap();
        body.chunks(piece_bytes).for_each(|piece| verifier.take(piece));
        verifier.finish().map_err(|failure| failure.message)
    }

    #[test]
    fn only_whole_bodies_pass_however_they_arrive() {
        for (encoding, body) in encoded() {
            for piece_bytes in 1..=body.len() {
                assert_eq!(verified(encoding, &body, piece_bytes), Ok(()), "{encoding}");
            }
            for length in 1..body.len() {
                assert!(verified(encoding, &body[..length], 7).is_err(), "{encoding} {length}");
            }
            assert_eq!(verified(encoding, b"", 1), Ok(()), "{encoding}");
            assert!(verified(encoding, b"<html>this is not compressed", 7).is_err(), "{encoding}");
        }
    }

    #[test]
    fn long_bodies_several_codings_and_several_frames_are_verified() {
        let text: String = (0..60_000).map(|number| format!("{number} ")).collect();
        for encoding in ["gzip", "deflate", "br", "zstd", "gzip, br", "zstd, deflate, gzip"] {
            let body = encode(encoding, text.as_bytes()).unwrap();
            for piece_bytes in [1_000, body.len()] {
                assert_eq!(verified(encoding, &body, piece_bytes), Ok(()), "{encoding}");
            }
            let message = format!("cannot decode the body from `{encoding}`: it is cut off");
            assert_eq!(verified(encoding, &body[..body.len() / 2], 1_000), Err(message));
        }
        let skippable = b"\x5a\x2a\x4d\x18\x02\0\0\0hi";
        for (encoding, between) in [("gzip", &b""[..]), ("zstd", b""), ("zstd", skippable)] {
            let one = encode(encoding, b"one").unwrap();
            let body = [between, &one, between, &one, between].concat();
            for piece_bytes in 1..=body.len() {
                assert_eq!(verified(encoding, &body, piece_bytes), Ok(()), "{encoding}");
            }
            assert!(verified(encoding, &body[..body.len() - 1], 3).is_err(), "{encoding}");
        }
    }

    #[test]
    fn a_wrong_checksum_fails() {
        let mut body = encode("gzip", b"hello").unwrap();
        let checksum = body.len() - 8;
        body[checksum] ^= 1;

        assert_eq!(verified("gzip", &body, 9).unwrap_err(), "cannot decode the body from `gzip`");
    }

    #[test]
    fn other_codings_are_not_verified() {
        for encoding in ["", "identity", "utf-8", "gzip, lzma", "br, br, br, br"] {
            assert!(verifier(encoding).is_none(), "{encoding}");
        }
    }

    #[test]
    fn a_decompression_bomb_is_abandoned_and_its_memory_freed() {
        for (encoding, body) in bombs() {
            let mut verifier = verifier(encoding).unwrap();

            body.chunks(50).for_each(|piece| verifier.take(piece));

            assert_eq!(verifier.stop, Some(Stop::TooCostly), "{encoding}");
            assert_eq!((verifier.finish().is_ok(), WINDOWS_BYTES.get()), (true, 0));
        }
    }

    #[test]
    fn unfinished_bodies_share_the_memory_for_windows() {
        let body = encode("br", &[0; 1 << 20]).unwrap();
        let begun = || {
            let mut verifier = verifier("br").unwrap();
            verifier.take(&body[..body.len() - 9]);
            verifier
        };
        WINDOWS_BYTES.set(WINDOWS_BYTES_MAX - (3 << 19));

        let (first, second) = (begun(), begun());

        assert_eq!((first.stop, second.stop), (None, Some(Stop::TooCostly)));
        drop(first);
        assert_eq!(begun().stop, None);
        WINDOWS_BYTES.set(0);
    }

    proptest! {
        #[test]
        fn no_damage_makes_a_decoder_panic(at in 0_usize..99, flip in 1_u8.., piece in 1_usize..50) {
            for (encoding, mut body) in encoded() {
                let at = at % body.len();
                body[at] ^= flip;
                drop(verified(encoding, &body, piece));
            }
        }
    }
}
