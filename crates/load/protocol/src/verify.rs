//! Verifies a compressed body while it arrives, without keeping it.

mod decoder;

use std::cell::Cell;
use std::fmt;

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, FailureKind};

use crate::decode::{BYTES_MAX, ENCODINGS_MAX};
use crate::verify::decoder::{Coding, Decoder, Stop};

/// Beyond [`BYTES_MAX`], decoding continues only below this compression ratio. A few bytes could
/// otherwise keep a core busy for minutes.
const COMPRESSION_RATIO_MAX: u64 = 32;
/// Memory limit for the windows of all unfinished bodies of a core. A window is the recent output
/// that a decoder keeps, because later input can refer to it.
const WINDOWS_BYTES_MAX: usize = 256 << 20;

thread_local! {
    /// The memory that the windows of this thread's verifiers use.
    static WINDOWS_BYTES: Cell<usize> = const { Cell::new(0) };
}

/// The `content-encoding` of a response.
#[derive(Debug, Clone, Copy, Default)]
pub struct Codings {
    /// In the order in which they were applied.
    known: [Option<Coding>; ENCODINGS_MAX],
    /// Whether a coding is unknown, or there are too many codings.
    has_unsupported: bool,
}

impl Codings {
    /// Adds the value of a header line.
    pub fn add(&mut self, value: &[u8]) {
        for name in value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii) {
            if name.is_empty() || name.eq_ignore_ascii_case(b"identity") {
                continue;
            }

            let free_slot = self.known.iter_mut().find(|slot| slot.is_none());
            match (Coding::from_name(name), free_slot) {
                (Some(coding), Some(slot)) => *slot = Some(coding),
                _ => self.has_unsupported = true,
            }
        }
    }
}

/// Checks that one body can be decompressed, and discards the output.
pub struct Verifier {
    codings: Codings,
    /// From the outermost coding to the innermost; empty before the first byte, and after a stop.
    decoders: Vec<Decoder>,
    /// Bytes that may still be decoded.
    allowance: u64,
    /// Its share of [`WINDOWS_BYTES`].
    window_bytes: usize,
    /// The reason why decoding has stopped early, if it has.
    stop: Option<Stop>,
}

impl fmt::Debug for Verifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier").field("codings", &self.codings).finish_non_exhaustive()
    }
}

impl Verifier {
    /// `None` if the body is not compressed, or not in a supported way.
    #[inline]
    pub(crate) fn of(codings: Codings) -> Option<Box<Self>> {
        if codings.known[0].is_none() || codings.has_unsupported {
            return None;
        }
        Some(Box::new(Self {
            codings,
            decoders: Vec::new(),
            allowance: BYTES_MAX,
            window_bytes: 0,
            stop: None,
        }))
    }

    /// Decodes a chunk of the body.
    pub(crate) fn push_chunk(&mut self, bytes: &[u8]) {
        if bytes.is_empty() || self.stop.is_some() {
            return;
        }
        if self.decoders.is_empty() {
            self.decoders.extend(self.codings.known.iter().rev().flatten().map(Decoder::new));
        }

        self.allowance = self.allowance.saturating_add(COMPRESSION_RATIO_MAX * bytes.len() as u64);
        self.stop = decode_chain(&mut self.decoders, bytes, &mut self.allowance).err();
        self.update_window_memory();
    }

    /// Charges the decoders' windows to the core, or frees them if decoding has to stop.
    fn update_window_memory(&mut self) {
        let own_bytes = self.decoders.iter().map(Decoder::window_bytes).sum();
        let other_bytes = WINDOWS_BYTES.get() - self.window_bytes;
        if other_bytes + own_bytes > WINDOWS_BYTES_MAX {
            self.stop.get_or_insert(Stop::TooCostly);
        }

        self.window_bytes = if self.stop.is_some() { 0 } else { own_bytes };
        WINDOWS_BYTES.set(other_bytes + self.window_bytes);
        if self.stop.is_some() {
            self.decoders.clear();
        }
    }

    /// Ends the body. An empty one is valid, as in a response to `HEAD`.
    ///
    /// # Errors
    /// If the body is corrupt or truncated.
    pub fn finish(&mut self) -> Result<(), Failure> {
        let (kind, detail) = match self.flush_decoders() {
            Ok(()) | Err(Stop::TooCostly) => return Ok(()),
            Err(Stop::Corrupt) => (FailureKind::Undecodable, ""),
            Err(Stop::Truncated) => (FailureKind::Other, ": it is cut off"),
        };

        let names: Vec<_> =
            self.codings.known.iter().flatten().map(|coding| coding.name()).collect();
        let message = format!("cannot decode the body from `{}`{detail}", names.join(", "));
        Err(Failure { kind, ..Failure::new(Outcome::Protocol, message) })
    }

    /// Finishes each decoder in turn, and passes its remaining output through the later ones.
    fn flush_decoders(&mut self) -> Result<(), Stop> {
        if let Some(stop) = self.stop {
            return Err(stop);
        }

        let mut decoders = &mut self.decoders[..];
        while let Some((first, rest)) = decoders.split_first_mut() {
            first.finish(&mut |bytes| decode_chain(rest, bytes, &mut self.allowance))?;
            decoders = rest;
        }
        Ok(())
    }
}

impl Drop for Verifier {
    fn drop(&mut self) {
        WINDOWS_BYTES.set(WINDOWS_BYTES.get() - self.window_bytes);
    }
}

/// Sends bytes through a chain of decoders, and subtracts the output of each from `allowance`.
fn decode_chain(decoders: &mut [Decoder], bytes: &[u8], allowance: &mut u64) -> Result<(), Stop> {
    let Some((first, rest)) = decoders.split_first_mut() else { return Ok(()) };
    first.decode(bytes, &mut |decoded| {
        *allowance = allowance.checked_sub(decoded.len() as u64).ok_or(Stop::TooCostly)?;
        decode_chain(rest, decoded, allowance)
    })
}

#[cfg(test)]
mod tests;
