//! The prefixed integers with which all items of a header block start (RFC 7541, section 5.1).
//!
//! The high bits of the first byte identify the item, and the low bits hold the integer. If the low
//! bits are all ones, the remainder follows in groups of seven bits, least significant first. The
//! top bit of each such byte says whether another follows.

/// A header block cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Malformed;

/// The layout of an item's first byte.
#[derive(Clone, Copy)]
pub(super) struct Prefix {
    /// The high bits.
    pattern: u8,
    /// The number of low bits.
    bits: u32,
}

/// A field from the table. The integer is its index.
pub(super) const INDEXED_FIELD: Prefix = Prefix { pattern: 0x80, bits: 7 };
/// A field that is added to the table. The integer is the index of its name.
pub(super) const LITERAL_WITH_INDEXING: Prefix = Prefix { pattern: 0x40, bits: 6 };
/// A field that is not added to the table. The integer is the index of its name.
pub(super) const LITERAL_WITHOUT_INDEXING: Prefix = Prefix { pattern: 0, bits: 4 };
/// A new size limit for the table.
pub(super) const TABLE_SIZE_UPDATE: Prefix = Prefix { pattern: 0x20, bits: 5 };
/// An uncompressed name or value. The integer is its length.
pub(super) const RAW_STRING: Prefix = Prefix { pattern: 0, bits: 7 };
/// A compressed name or value. The integer is its compressed length.
pub(super) const HUFFMAN_STRING: Prefix = Prefix { pattern: 0x80, bits: 7 };

impl Prefix {
    pub(super) const fn matches(self, first_byte: u8) -> bool {
        first_byte & (u8::MAX << self.bits) == self.pattern
    }
}

pub(super) fn put_int(out: &mut Vec<u8>, prefix: Prefix, mut value: usize) {
    let max = (1usize << prefix.bits) - 1;
    if value < max {
        out.push(prefix.pattern | value as u8);
        return;
    }

    out.push(prefix.pattern | max as u8);
    value -= max;
    while value >= 128 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Reads an integer, and advances `bytes` past it.
pub(super) fn take_int(bytes: &mut &[u8], prefix: Prefix) -> Result<usize, Malformed> {
    let (&first, mut rest) = bytes.split_first().ok_or(Malformed)?;
    let max = (1usize << prefix.bits) - 1;
    let mut value = first as usize & max;

    if value == max {
        // Four groups exceed any valid index or length, and cannot overflow.
        for shift in (0..28).step_by(7) {
            let (&byte, after) = rest.split_first().ok_or(Malformed)?;
            rest = after;
            value += (byte as usize & 127) << shift;
            if byte < 128 {
                *bytes = rest;
                return Ok(value);
            }
        }
        return Err(Malformed);
    }
    *bytes = rest;
    Ok(value)
}
