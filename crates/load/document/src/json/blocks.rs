//! Validates and indexes JSON in blocks of 64 bytes.
//!
//! Vector instructions find the bytes of each class, as in Langdale and Lemire's simdjson. The
//! result is a mask: a `u64` with one bit per byte, whose lowest bit is the block's first byte.
//!
//! The grammar is checked on those masks. Adding a bit to a run of ones carries it to the end of
//! the run, so one addition finds, for example, the token after every comma:
//!
//! ```text
//! text          [1,   2, 3]
//! commas << 1   ...1....1..
//! whitespace    ...111..1..
//! sum           ......1..1.   A value must start at each of these bytes.
//! ```
//!
//! Only brackets, escapes, and unusual scalars are visited one by one. In this file, a scalar is a
//! value without quotes or brackets. Functions return `None` for invalid JSON. Most are always
//! inlined, so that they are compiled with the processor features of their caller.

use std::ops::{BitOr, BitXor};

use wide::u8x64;

use super::scan::{DEPTH_MAX, Span, escape, scalar};

pub(super) const BLOCK_BYTES: usize = 64;

/// The bit that is set in `{` and `}`, but not in `[` and `]`.
const BRACE_BIT: u8 = 0x20;
/// The bit that is set in `[` and `{`, but not in `]` and `}`.
const OPENING_BIT: u8 = 0x02;

/// The bytes of a block. A comparison sets matching bytes to 0xff, and the others to 0.
pub(super) trait Vector: Copy + BitOr<Output = Self> + BitXor<Output = Self> {
    fn of(bytes: &[u8; BLOCK_BYTES]) -> Self;
    fn splat(byte: u8) -> Self;
    fn equal(self, byte: u8) -> Self;
    fn at_most(self, max: u8) -> Self;
    /// The highest bit of each byte.
    fn mask(self) -> u64;
}

impl Vector for u8x64 {
    #[inline(always)]
    fn of(bytes: &[u8; BLOCK_BYTES]) -> Self {
        Self::from_array(*bytes)
    }

    #[inline(always)]
    fn splat(byte: u8) -> Self {
        Self::splat(byte)
    }

    #[inline(always)]
    fn equal(self, byte: u8) -> Self {
        self.simd_eq(Self::splat(byte))
    }

    #[inline(always)]
    fn at_most(self, max: u8) -> Self {
        self.saturating_sub(Self::splat(max)).equal(0)
    }

    #[inline(always)]
    fn mask(self) -> u64 {
        self.to_bitmask()
    }
}

/// Returns where each list and object ends, if the text is one valid list or object. For any other
/// text, the caller falls back to the bytewise scanner, which can locate errors.
pub(super) fn spans(text: &[u8]) -> Option<Vec<Span>> {
    spans_with::<u8x64>(text)
}

/// Like [`spans`], with the given vector instructions.
#[inline(always)]
pub(super) fn spans_with<V: Vector>(text: &[u8]) -> Option<Vec<Span>> {
    let end = text.iter().rposition(|byte| !b" \n\r\t".contains(byte))? + 1;
    let first = text.iter().find(|byte| !b" \n\r\t".contains(byte))?;
    if !matches!(first, b'[' | b'{') || u32::try_from(end).is_err() {
        return None;
    }

    // Spaces, which are valid after a value, pad the rest of the text to a whole block.
    let mut scanner = Scanner { text: &text[..end], ..Scanner::default() };
    let (whole, rest) = scanner.text.as_chunks::<BLOCK_BYTES>();
    let mut last = [b' '; BLOCK_BYTES];
    last[..rest.len()].copy_from_slice(rest);
    // An inclusive range would cost several more instructions for each block.
    for number in 0..whole.len() + 1 {
        scanner.scan_block::<V>(number * BLOCK_BYTES, whole.get(number).unwrap_or(&last))?;
    }
    (scanner.depth == 0).then_some(scanner.spans)
}

/// The bit that an operation on masks moves out of one block and into the next. Each place in the
/// code that moves bits needs its own carry.
#[derive(Default)]
struct Carry(u64);

impl Carry {
    /// The bytes right after `marks`.
    #[inline(always)]
    const fn next(&mut self, marks: u64) -> u64 {
        marks << 1 | std::mem::replace(&mut self.0, marks >> 63)
    }

    /// Moves each mark that begins a run of ones to the byte after that run. Marks outside the runs
    /// stay where they are.
    #[inline(always)]
    fn through(&mut self, marks: u64, runs: u64) -> u64 {
        let (sum, overflows) = (marks | self.0).overflowing_add(runs);
        self.0 = u64::from(overflows);
        sum & !runs
    }

    /// The first byte after each mark that is not in `runs`. Marks and runs must not overlap.
    #[inline(always)]
    fn after(&mut self, marks: u64, runs: u64) -> u64 {
        let moved = self.through(marks << 1, runs);
        self.0 |= marks >> 63;
        moved
    }
}

/// The state that passes from one block to the next.
#[derive(Default)]
struct Scanner<'a> {
    /// The whole text, without trailing whitespace.
    text: &'a [u8],
    /// One span per list or object. While a span is open, its `next` is the index of its parent.
    spans: Vec<Span>,
    /// One bit per open level, which is set for an object. The lowest bit is the innermost level.
    object_levels: u128,
    depth: usize,
    /// The index of the innermost open span.
    innermost: u32,
    /// All ones if the next block starts within a string, and otherwise 0.
    in_string: u64,
    /// 1 if a backslash escapes the first byte of the next block, and otherwise 0.
    first_byte_escaped: u64,

    // The carries of `find_tokens` and `check_token_order`.
    in_scalar: Carry,
    value_end: Carry,
    separator: Carry,
    opening: Carry,
    before_name: Carry,
    in_name: Carry,
    name_end: Carry,

    // The carries of `check_scalars`.
    zero: Carry,
    in_integer: Carry,
    in_fraction: Carry,
    point: Carry,
}

/// The masks of the tokens in a block. All but the first three exclude the bytes of strings.
struct Tokens {
    /// The bytes from each opening quote up to, but not including, the closing quote.
    strings: u64,
    opening_quotes: u64,
    closing_quotes: u64,
    /// `[` and `{`.
    openings: u64,
    /// `]` and `}`.
    closings: u64,
    commas: u64,
    colons: u64,
    whitespace: u64,
    /// All remaining bytes, which must form numbers, `true`, `false`, or `null`.
    scalars: u64,
    /// The bytes that directly follow a byte of `scalars`.
    after_scalars: u64,
    scalar_starts: u64,
}

/// Replaces each bit with the XOR of all bits up to it, which fills the gap within each pair.
#[inline(always)]
fn prefix_xor(mask: u64) -> u64 {
    [1, 2, 4, 8, 16, 32].iter().fold(mask, |parity, shift| parity ^ (parity << shift))
}

/// The positions of the set bits, ascending.
#[inline(always)]
fn set_bits(mut mask: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let first = (mask != 0).then(|| mask.trailing_zeros() as usize);
        mask &= mask.wrapping_sub(1);
        first
    })
}

impl Scanner<'_> {
    /// Validates the block at offset `start`, and records its lists and objects.
    #[inline(always)]
    fn scan_block<V: Vector>(&mut self, start: usize, block: &[u8; BLOCK_BYTES]) -> Option<()> {
        let bytes = V::of(block);
        let first_byte_escaped = std::mem::take(&mut self.first_byte_escaped);
        let mut quotes = bytes.equal(b'"').mask() & !first_byte_escaped;

        // Compact JSON rarely has control characters or backslashes, so one test covers both.
        let mut controls = 0;
        let mut tabs_and_newlines = 0;
        let rare = (bytes.at_most(0x1f) | bytes.equal(b'\\')).mask();
        if rare != 0 {
            let backslashes = bytes.equal(b'\\').mask();
            controls = rare & !backslashes;
            tabs_and_newlines =
                (bytes.equal(b'\n') | bytes.equal(b'\r') | bytes.equal(b'\t')).mask();
            quotes &= !self.check_escapes(start, backslashes & !first_byte_escaped)?;
        } else if quotes == 0 && self.in_string != 0 {
            // The whole block is plain text within one string.
            return Some(());
        }

        let tokens = self.find_tokens(bytes, quotes, tabs_and_newlines);
        let in_objects = self.pair_brackets(start, block, tokens.openings | tokens.closings)?;
        let misplaced = self.check_token_order(&tokens, in_objects);
        // A string must not contain control characters. Outside of strings, those that are not
        // whitespace are classified as scalars, which `check_scalars` rejects.
        if (controls & tokens.strings) | misplaced != 0 {
            return None;
        }
        self.check_scalars(start, bytes, &tokens)
    }

    /// Classifies the bytes of a block. `quotes` has only the quotes that are not escaped.
    #[inline(always)]
    fn find_tokens<V: Vector>(&mut self, bytes: V, quotes: u64, tabs_and_newlines: u64) -> Tokens {
        let strings = prefix_xor(quotes) ^ self.in_string;
        // Negation turns 1 into all ones.
        self.in_string = (strings >> 63).wrapping_neg();
        let outside = !(strings | quotes);

        let as_braces = bytes | V::splat(BRACE_BIT);
        let openings = as_braces.equal(b'{').mask() & outside;
        let closings = as_braces.equal(b'}').mask() & outside;
        let commas = bytes.equal(b',').mask() & outside;
        let colons = bytes.equal(b':').mask() & outside;
        let whitespace = (bytes.equal(b' ').mask() | tabs_and_newlines) & outside;

        let scalars = outside & !(openings | closings | commas | colons | whitespace);
        let after_scalars = self.in_scalar.next(scalars);
        Tokens {
            strings,
            opening_quotes: quotes & strings,
            closing_quotes: quotes & !strings,
            openings,
            closings,
            commas,
            colons,
            whitespace,
            scalars,
            after_scalars,
            scalar_starts: scalars & !after_scalars,
        }
    }

    /// Returns the bytes that may not follow the token before them, or 0 if the order is valid.
    #[inline(always)]
    fn check_token_order(&mut self, tokens: &Tokens, in_objects: u64) -> u64 {
        let Tokens { openings, closings, commas, colons, whitespace, scalars, .. } = *tokens;
        let value_starts = tokens.opening_quotes | tokens.scalar_starts | openings;

        // A separator or a closing bracket follows each value or name. Any byte of a scalar may be
        // its last, so the scalar may also just continue.
        let after_values =
            self.value_end.after(scalars | closings | tokens.closing_quotes, whitespace);
        let continued_scalars = scalars & tokens.after_scalars;
        let mut misplaced = after_values & !(continued_scalars | commas | colons | closings);

        // A value or a name follows each separator, and each bracket that is not closed at once.
        misplaced |= self.separator.after(commas | colons, whitespace) & !value_starts;
        misplaced |= self.opening.after(openings, whitespace) & !(value_starts | closings);

        // Each member of an object starts with a name in quotes.
        let names =
            self.before_name.after((openings | commas) & in_objects, whitespace) & !closings;
        misplaced |= names & !tokens.opening_quotes;

        // A colon follows each name, and occurs nowhere else.
        let name_ends = self.in_name.through(names & tokens.opening_quotes, tokens.strings);
        misplaced | (self.name_end.after(name_ends, whitespace) ^ colons)
    }

    /// Validates numbers such as `12` and `0.5` on the masks, and all other scalars byte by byte.
    #[inline(always)]
    fn check_scalars<V: Vector>(&mut self, start: usize, bytes: V, tokens: &Tokens) -> Option<()> {
        let Tokens { scalars, after_scalars, scalar_starts, .. } = *tokens;
        // A number that ended with the previous block, such as `1.`, still needs its last check.
        if scalars | after_scalars == 0 {
            return Some(());
        }

        // Follow each number through its integer part, and through its fraction if it has one.
        let digits = (bytes ^ V::splat(b'0')).at_most(9).mask() & scalars;
        let after_integers = self.in_integer.through(scalar_starts & digits, digits);
        let points = after_integers & bytes.equal(b'.').mask();
        let after_points = self.point.next(points);
        let after_numbers =
            self.in_fraction.through(after_points, digits) | (after_integers & !points);

        // A digit must follow a decimal point, and must not follow a leading zero.
        let after_leading_zeros = self.zero.next(scalar_starts & bytes.equal(b'0').mask());
        if (after_points & !digits) | (after_leading_zeros & digits) != 0 {
            return None;
        }

        // Negative numbers, `true`, `false`, and `null` do not start with a digit.
        for at in set_bits(scalar_starts & !digits) {
            self.check_scalar(start + at)?;
        }

        // If anything follows the digits, such as an exponent, read the number again from its
        // start.
        for at in set_bits(after_numbers & scalars) {
            let precedes_number = |byte: &u8| !matches!(byte, b'0'..=b'9' | b'.');
            let number_start = self.text[..start + at].iter().rposition(precedes_number)? + 1;
            self.check_scalar(number_start)?;
        }
        Some(())
    }

    /// Validates the escape sequences, and returns the bytes that follow their backslashes.
    fn check_escapes(&mut self, start: usize, backslashes: u64) -> Option<u64> {
        let mut escaped = 0;
        for at in set_bits(backslashes) {
            // A backslash that is itself escaped does not start a sequence.
            if escaped >> at & 1 == 0 {
                escape(self.text, start + at + 1).ok()?;
                escaped |= 2 << at;
                self.first_byte_escaped = u64::from(at == BLOCK_BYTES - 1);
            }
        }
        Some(escaped)
    }

    /// Opens and closes spans, and returns the bytes whose innermost container is an object.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "the length is checked first")]
    fn pair_brackets(
        &mut self,
        start: usize,
        block: &[u8; BLOCK_BYTES],
        brackets: u64,
    ) -> Option<u64> {
        // Assume that the current container fills the block. Negation turns 1 into all ones.
        let mut in_objects = (self.object_levels as u64 & 1).wrapping_neg();
        for at in set_bits(brackets) {
            let bracket = block[at];
            let was_object = self.object_levels as u64 & 1;
            let is_brace = bracket & BRACE_BIT != 0;
            let span_count = self.spans.len() as u32;

            if bracket & OPENING_BIT != 0 {
                // The limit is 128, which is the number of bits in `object_levels`.
                if self.depth == DEPTH_MAX {
                    return None;
                }
                // A span is the extent of a list or an object. While it is open, `next` is its
                // parent's index. Afterward, `next` is the index of the first span after its end.
                let parent = std::mem::replace(&mut self.innermost, span_count);
                self.spans.push(Span { end: 0, next: parent });
                self.object_levels = self.object_levels << 1 | u128::from(is_brace);
                self.depth += 1;
            } else {
                let end = start + at + 1;
                self.depth = self.depth.checked_sub(1)?;
                self.object_levels >>= 1;

                // The bracket must match its opening one, and nothing may follow the outermost.
                if u64::from(is_brace) != was_object || (self.depth == 0 && end != self.text.len())
                {
                    return None;
                }
                let span = self.spans.get_mut(self.innermost as usize)?;
                let parent = span.next;
                *span = Span { end: end as u32, next: span_count };
                self.innermost = parent;
            }

            // If the kind of container has changed, flip the mask from this bracket on.
            let is_object = self.object_levels as u64 & 1;
            in_objects ^= (was_object ^ is_object).wrapping_neg() << at;
        }
        Some(in_objects)
    }

    /// Validates the scalar at an offset of the text, and the byte that ends it.
    fn check_scalar(&self, at: usize) -> Option<()> {
        let next = self.text.get(scalar(self.text, at).ok()?)?;
        matches!(next, b',' | b']' | b'}' | b' ' | b'\n' | b'\r' | b'\t').then_some(())
    }
}

#[cfg(test)]
mod tests;
