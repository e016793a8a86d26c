//! Validates and indexes JSON 64 bytes at a time, with one bit for each byte.
//!
//! Vector instructions find the bytes of each class, as in Langdale and Lemire's simdjson. The
//! grammar is then checked on the masks: an addition carries a bit over blanks, a string or digits
//! to the byte that follows them. Only brackets, escapes and unusual scalars are visited singly.

use std::ops::{BitOr, BitXor};

use wide::u8x64;

use super::scan::{DEPTH_MAX, Span, escape, scalar};

pub(super) const BLOCK: usize = 64;

/// The bytes of a block. Comparisons set all bits of the bytes for which they hold.
pub(super) trait Vector: Copy + BitOr<Output = Self> + BitXor<Output = Self> {
    fn of(bytes: &[u8; BLOCK]) -> Self;
    fn splat(byte: u8) -> Self;
    fn equal(self, byte: u8) -> Self;
    fn at_most(self, most: u8) -> Self;
    /// The highest bit of each byte.
    fn mask(self) -> u64;
}

impl Vector for u8x64 {
    #[inline(always)]
    fn of(bytes: &[u8; BLOCK]) -> Self {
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
    fn at_most(self, most: u8) -> Self {
        self.saturating_sub(Self::splat(most)).equal(0)
    }

    #[inline(always)]
    fn mask(self) -> u64 {
        self.to_bitmask()
    }
}

/// The spans of a text that is one valid list or object. `None` for any other text, which the
/// scanner of single bytes then reads or explains.
pub(super) fn spans(text: &[u8]) -> Option<Vec<Span>> {
    spans_with::<u8x64>(text)
}

#[inline(always)]
pub(super) fn spans_with<V: Vector>(text: &[u8]) -> Option<Vec<Span>> {
    let end = text.iter().rposition(|byte| !b" \n\r\t".contains(byte))? + 1;
    let first = text.iter().find(|byte| !b" \n\r\t".contains(byte))?;
    if !matches!(first, b'[' | b'{') || u32::try_from(end).is_err() {
        return None;
    }
    let mut reader = Reader { text: &text[..end], ..Reader::default() };
    let (whole, rest) = reader.text.as_chunks::<BLOCK>();
    let mut last = [b' '; BLOCK];
    last[..rest.len()].copy_from_slice(rest);
    for number in 0..=whole.len() {
        reader.block(number * BLOCK, V::of(whole.get(number).unwrap_or(&last)))?;
    }
    (reader.depth == 0).then_some(reader.spans)
}

/// A bit that passes from one block to the next.
#[derive(Default)]
struct Carry(u64);

impl Carry {
    /// The bytes right after `marks`.
    #[inline(always)]
    const fn next(&mut self, marks: u64) -> u64 {
        marks << 1 | std::mem::replace(&mut self.0, marks >> 63)
    }

    /// Moves each mark that begins a run to the byte after that run.
    #[inline(always)]
    fn through(&mut self, marks: u64, runs: u64) -> u64 {
        let (sum, overflows) = (marks | self.0).overflowing_add(runs);
        self.0 = u64::from(overflows);
        sum & !runs
    }

    /// The first byte after each mark that is not in `runs`. No mark may be in them.
    #[inline(always)]
    fn after(&mut self, marks: u64, runs: u64) -> u64 {
        let moved = self.through(marks << 1, runs);
        self.0 |= marks >> 63;
        moved
    }
}

/// The state between two blocks.
#[derive(Default)]
struct Reader<'a> {
    text: &'a [u8],
    spans: Vec<Span>,
    /// One bit for each open level, set for objects; the lowest is the innermost.
    objects: u128,
    depth: usize,
    /// The number of the innermost open span.
    open: u32,
    /// All ones within a string.
    in_string: u64,
    escaped: u64,
    in_scalar: Carry,
    value_end: Carry,
    separator: Carry,
    opening: Carry,
    before_name: Carry,
    in_name: Carry,
    name_end: Carry,
    zero: Carry,
    in_integer: Carry,
    in_fraction: Carry,
    point: Carry,
}

/// The positions of the set bits, ascending.
#[inline(always)]
fn bits(mut mask: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let first = (mask != 0).then(|| mask.trailing_zeros() as usize);
        mask &= mask.wrapping_sub(1);
        first
    })
}

impl Reader<'_> {
    #[inline(always)]
    fn block<V: Vector>(&mut self, start: usize, bytes: V) -> Option<()> {
        let each = |byte| bytes.equal(byte).mask();
        let mut quotes = each(b'"') & !self.escaped;
        let (mut controls, mut breaks, is_escaped) = (0, 0, std::mem::take(&mut self.escaped));
        let rare = (bytes.at_most(0x1f) | bytes.equal(b'\\')).mask();
        if rare != 0 {
            let backslashes = each(b'\\');
            controls = rare & !backslashes;
            breaks = (bytes.equal(b'\n') | bytes.equal(b'\r') | bytes.equal(b'\t')).mask();
            quotes &= !self.escapes(start, backslashes & !is_escaped)?;
        } else if quotes == 0 && self.in_string != 0 {
            return Some(());
        }
        // From each opening quote to the byte before the closing one.
        let parity = [1, 2, 4, 8, 16, 32].iter().fold(quotes, |sum, shift| sum ^ sum << shift);
        let strings = parity ^ self.in_string;
        self.in_string = (strings >> 63).wrapping_neg();
        let (open_quotes, outside) = (quotes & strings, !(strings | quotes));

        // One bit distinguishes braces from square brackets.
        let folded = bytes | V::splat(0x20);
        let openings = folded.equal(b'{').mask() & outside;
        let closings = folded.equal(b'}').mask() & outside;
        let (commas, colons) = (each(b',') & outside, each(b':') & outside);
        let blanks = (each(b' ') | breaks) & outside;
        let scalars = outside & !(openings | closings | commas | colons | blanks);
        let after_scalars = self.in_scalar.next(scalars);
        let scalar_starts = scalars & !after_scalars;
        let values = open_quotes | scalar_starts | openings;
        let in_objects = self.brackets(start, openings | closings)?;

        let ends = self.value_end.after(scalars | closings | quotes & !strings, blanks);
        let names = self.before_name.after((openings | commas) & in_objects, blanks) & !closings;
        let name_ends = self.in_name.through(names & open_quotes, strings);
        let wrong = controls & strings
            | ends & !(scalars & after_scalars | commas | colons | closings)
            | self.separator.after(commas | colons, blanks) & !values
            | self.opening.after(openings, blanks) & !(values | closings)
            | names & !open_quotes
            | self.name_end.after(name_ends, blanks) ^ colons;
        if wrong != 0 {
            return None;
        }
        if scalars | after_scalars == 0 {
            return Some(());
        }

        let digits = (bytes ^ V::splat(b'0')).at_most(9).mask() & scalars;
        let integer_ends = self.in_integer.through(scalar_starts & digits, digits);
        let points = integer_ends & each(b'.');
        let fractions = self.point.next(points);
        let number_ends = self.in_fraction.through(fractions, digits) | integer_ends & !points;
        if fractions & !digits | self.zero.next(scalar_starts & each(b'0')) & digits != 0 {
            return None;
        }
        for at in bits(scalar_starts & !digits) {
            self.check_scalar(start + at)?;
        }
        // A number with an exponent, or with anything else behind its digits.
        for at in bits(number_ends & scalars) {
            let is_before = |byte: &u8| !matches!(byte, b'0'..=b'9' | b'.');
            self.check_scalar(self.text[..start + at].iter().rposition(is_before)? + 1)?;
        }
        Some(())
    }

    /// Validates the escape sequences, and returns the bytes that follow their backslashes.
    fn escapes(&mut self, start: usize, backslashes: u64) -> Option<u64> {
        let mut escaped = 0;
        for at in bits(backslashes) {
            if escaped >> at & 1 == 0 {
                escape(self.text, start + at + 1).ok()?;
                escaped |= 2 << at;
                self.escaped = u64::from(at == BLOCK - 1);
            }
        }
        Some(escaped)
    }

    /// Pairs the brackets, and returns the bytes that are directly within an object.
    #[inline(always)]
    #[expect(clippy::cast_possible_truncation, reason = "the length is checked first")]
    fn brackets(&mut self, start: usize, brackets: u64) -> Option<u64> {
        let mut in_objects = (self.objects as u64 & 1).wrapping_neg();
        for at in bits(brackets) {
            let (bracket, was_object) = (*self.text.get(start + at)?, self.objects as u64 & 1);
            let (is_brace, count) = (bracket & 0x20 != 0, self.spans.len() as u32);
            if bracket & 2 != 0 {
                if self.depth == DEPTH_MAX {
                    return None;
                }
                self.spans.push(Span { end: 0, next: std::mem::replace(&mut self.open, count) });
                (self.objects, self.depth) =
                    (self.objects << 1 | u128::from(is_brace), self.depth + 1);
            } else {
                let end = start + at + 1;
                (self.objects, self.depth) = (self.objects >> 1, self.depth.checked_sub(1)?);
                if u64::from(is_brace) != was_object || (self.depth == 0 && end != self.text.len())
                {
                    return None;
                }
                let closed = Span { end: end as u32, next: count };
                self.open = std::mem::replace(self.spans.get_mut(self.open as usize)?, closed).next;
            }
            in_objects ^= (was_object ^ self.objects as u64 & 1).wrapping_neg() << at;
        }
        Some(in_objects)
    }

    fn check_scalar(&self, at: usize) -> Option<()> {
        let next = self.text.get(scalar(self.text, at).ok()?)?;
        matches!(next, b',' | b']' | b'}' | b' ' | b'\n' | b'\r' | b'\t').then_some(())
    }
}

#[cfg(test)]
mod tests;
