//! The `permessage-deflate` extension (RFC 7692).

use flate2::{Compress, Compression, Decompress, FlushCompress, FlushDecompress, Status};

use crate::budget::KEPT_BYTES_MAX;
use crate::websocket::violation::{Violation, invalid, too_large};

/// The end of each compressed message, which is omitted on the wire.
pub(super) const TAIL: [u8; 4] = [0, 0, 0xff, 0xff];

/// Compresses each message independently of earlier ones ("no context takeover"), so that all
/// connections of a core can share one instance.
#[derive(Debug)]
pub struct Deflate {
    compress: Compress,
    decompress: Decompress,
}

impl Default for Deflate {
    fn default() -> Self {
        Self::new()
    }
}

impl Deflate {
    pub fn new() -> Self {
        let compress = Compress::new(Compression::default(), false);
        Self { compress, decompress: Decompress::new(false) }
    }

    /// Decompresses an independent message to which [`TAIL`] has been appended.
    pub(super) fn decompress_message(&mut self, data: &[u8]) -> Result<Vec<u8>, Violation> {
        self.decompress.reset(false);
        decompress_with(&mut self.decompress, data)
    }

    pub(super) fn compress_message(&mut self, data: &[u8]) -> Vec<u8> {
        self.compress.reset();
        let mut out = Vec::with_capacity(data.len() / 2 + 64);
        loop {
            let read = usize::try_from(self.compress.total_in()).unwrap_or(data.len());
            // Compression fails only after the end of the stream, and a flush does not end it.
            let status = self.compress.compress_vec(&data[read..], &mut out, FlushCompress::Sync);

            // Spare capacity shows that the compressor has written all of its output.
            if status.is_err() || out.len() < out.capacity() {
                out.truncate(out.len().saturating_sub(TAIL.len()));
                return out;
            }
            out.reserve(out.len());
        }
    }
}

/// Decompresses a message to which [`TAIL`] has been appended.
pub(super) fn decompress_with(
    decompress: &mut Decompress,
    data: &[u8],
) -> Result<Vec<u8>, Violation> {
    let mut out = Vec::with_capacity((4 * data.len()).min(KEPT_BYTES_MAX));
    let start = decompress.total_in();
    loop {
        let read = decompress.total_in() - start;
        let written = out.len();
        let rest = &data[usize::try_from(read).unwrap_or(data.len())..];
        let status = decompress.decompress_vec(rest, &mut out, FlushDecompress::Sync);

        match status {
            Err(error) => return invalid(format!("invalid compression: {error}")),
            Ok(_) if out.len() > KEPT_BYTES_MAX => return too_large(),
            Ok(Status::StreamEnd) => return Ok(out),
            Ok(_) if out.len() == out.capacity() => out.reserve(out.len().max(1_024)),
            // The decoder may stop early; it is done when it makes no progress.
            Ok(_) if out.len() == written && decompress.total_in() - start == read => {
                return Ok(out);
            }
            Ok(_) => {}
        }
    }
}
