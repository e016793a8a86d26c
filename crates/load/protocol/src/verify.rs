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
const GROWTH_MAX: u64 = 32;
/// Memory for the windows of all unfinished bodies of a core.
const WINDOWS_BYTES_MAX: usize = 256 << 20;

thread_local! {
    static WINDOWS_BYTES: Cell<usize> = const { Cell::new(0) };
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

#[cfg(test)]
mod tests;
