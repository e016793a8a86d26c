//! Parses an ordinary head in one pass, 16 bytes at a time.
//!
//! A head is ordinary if it is complete and valid, its lines end with CRLF, it has no tabs, and its
//! header names consist of letters, digits, `-`, `_`, and `.`. The scanner declines any other head,
//! so the general parsers decide about every error.

use wide::u8x16;

use crate::http::head::{HEADERS_MAX, Head, HeadBuilder};
use crate::http::response::Response;

const BLOCK_BYTES: usize = 16;
const CRLF: &[u8; 2] = b"\r\n";
const DELETE: u8 = 0x7f;
/// The bit that distinguishes a lowercase letter from its uppercase form.
const LOWERCASE_BIT: u8 = 0x20;

/// For each length of a name, the initials of the headers that the client acts on.
const INITIALS_BY_LENGTH: [u32; 32] =
    with_initials(with_initials([0; 32], HeadBuilder::HEADER_NAMES), Response::HEADER_NAMES);

/// Returns `None` if `bytes` do not start with an ordinary head.
#[inline]
pub(super) fn parse_head(bytes: &[u8], is_head: bool) -> Option<Head> {
    let last_block = u8x16::from_array(*bytes.last_chunk::<BLOCK_BYTES>()?);
    let mut scanner = Scanner { rest: bytes, last_block };
    let mut builder = scanner.take_status_line()?;

    for _ in 0..HEADERS_MAX {
        if let Some(body) = scanner.rest.strip_prefix(CRLF) {
            return Some(builder.finish(bytes.len() - body.len(), is_head));
        }

        let name = scanner.take_name()?;
        let value = scanner.take_rest_of_line()?;
        if may_be_acted_on(name) {
            builder.add_header(name, value.trim_ascii()).ok()?;
        }
    }
    None
}

struct Scanner<'a> {
    rest: &'a [u8],
    /// The end of the input, which is searched when `rest` is shorter than a block.
    last_block: u8x16,
}

impl<'a> Scanner<'a> {
    #[inline(always)]
    fn take_status_line(&mut self) -> Option<HeadBuilder> {
        let (start, rest) = self.rest.strip_prefix(b"HTTP/1.")?.split_first_chunk::<5>()?;
        let [minor_version @ (b'0' | b'1'), b' ', digits @ ..] = *start else { return None };
        if !digits.iter().all(u8::is_ascii_digit) || !matches!(rest, [b' ' | b'\r', ..]) {
            return None;
        }

        self.rest = rest;
        self.take_rest_of_line()?;

        let status = digits.iter().fold(0_u16, |sum, &digit| sum * 10 + u16::from(digit - b'0'));
        Some(HeadBuilder::new(status, minor_version - b'0'))
    }

    /// Takes a header's name, and skips the colon after it.
    #[inline(always)]
    fn take_name(&mut self) -> Option<&'a [u8]> {
        let line = self.rest;
        loop {
            self.skip_until(name_delimiters)?;
            let name = &line[..line.len() - self.rest.len()];
            let (&delimiter, rest) = self.rest.split_first()?;
            self.rest = rest;

            match delimiter {
                b':' if !name.is_empty() => return Some(name),
                // These are too rare to be worth a comparison in every block.
                b'_' | b'.' => {}
                _ => return None,
            }
        }
    }

    /// Takes the text before the next control character, which must start a line break.
    #[inline(always)]
    fn take_rest_of_line(&mut self) -> Option<&'a [u8]> {
        let line = self.rest;
        self.skip_until(control_characters)?;

        let text = &line[..line.len() - self.rest.len()];
        self.rest = self.rest.strip_prefix(CRLF)?;
        Some(text)
    }

    /// Advances to the first byte of a class. `mask_of` sets one bit for each such byte of a block,
    /// starting with the lowest bit.
    #[inline(always)]
    fn skip_until(&mut self, mask_of: impl Fn(u8x16) -> u32) -> Option<()> {
        let mask = loop {
            let Some((block, rest)) = self.rest.split_first_chunk::<BLOCK_BYTES>() else {
                break mask_of(self.last_block) >> (BLOCK_BYTES - self.rest.len());
            };
            match mask_of(u8x16::from_array(*block)) {
                0 => self.rest = rest,
                mask => break mask,
            }
        };

        // An empty mask has 32 trailing zeros, which is beyond the end of the input.
        self.rest = self.rest.get(mask.trailing_zeros() as usize..)?;
        Some(())
    }
}

#[inline(always)]
fn control_characters(block: u8x16) -> u32 {
    (in_range(block, 0, b' ' - 1) | block.simd_eq(u8x16::splat(DELETE))).to_bitmask()
}

/// Marks all bytes other than letters, digits, and hyphens.
#[inline(always)]
fn name_delimiters(block: u8x16) -> u32 {
    let letters = in_range(block | u8x16::splat(LOWERCASE_BIT), b'a', b'z');
    let digits = in_range(block, b'0', b'9');
    let hyphens = block.simd_eq(u8x16::splat(b'-'));
    (letters | digits | hyphens).to_bitmask() ^ u32::from(u16::MAX)
}

/// Sets the bytes from `min` to `max` to 0xff, and the others to 0.
#[inline(always)]
fn in_range(block: u8x16, min: u8, max: u8) -> u8x16 {
    // Bytes below `min` wrap around to large offsets.
    let offsets = block - u8x16::splat(min);
    offsets.saturating_sub(u8x16::splat(max - min)).simd_eq(u8x16::splat(0))
}

/// Rules out most headers that the client ignores, without comparing their names.
#[inline(always)]
fn may_be_acted_on(name: &[u8]) -> bool {
    INITIALS_BY_LENGTH.get(name.len()).is_some_and(|&initials| initials & initial_bit(name) != 0)
}

/// A bit for the first letter of a name, which is the same for both cases.
#[inline(always)]
const fn initial_bit(name: &[u8]) -> u32 {
    1 << (name[0] % LOWERCASE_BIT)
}

const fn with_initials(mut table: [u32; 32], mut names: &[&str]) -> [u32; 32] {
    while let [name, rest @ ..] = names {
        table[name.len()] |= initial_bit(name.as_bytes());
        names = rest;
    }
    table
}

#[cfg(test)]
mod tests;
