//! The wire format of Protocol Buffers: <https://protobuf.dev/programming-guides/encoding/>.

/// A varint has seven bits per byte, so 64 bits need ten bytes.
const VARINT_BYTES_MAX: usize = 10;

/// The encoding of a field's value.
#[derive(Clone, Copy)]
enum WireType {
    Varint = 0,
    Fixed64 = 1,
    LengthDelimited = 2,
}

/// The number that precedes a field's value: the field number, and three bits for the wire type.
const fn tag(field: u64, wire_type: WireType) -> u64 {
    field << 3 | wire_type as u64
}

/// An encoded message, to which fields are appended.
#[derive(Debug, Default)]
pub struct Message(pub Vec<u8>);

impl Message {
    /// A number without a field.
    pub fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.0.push(value.to_le_bytes()[0]);
    }

    /// An unsigned integer, an enum, or a `bool`.
    pub fn number(&mut self, field: u64, value: u64) {
        self.varint(tag(field, WireType::Varint));
        self.varint(value);
    }

    /// A ZigZag-encoded `sint64`.
    pub fn signed(&mut self, field: u64, value: i64) {
        self.number(field, zigzag(value));
    }

    /// A `fixed64`.
    pub fn fixed(&mut self, field: u64, value: u64) {
        self.varint(tag(field, WireType::Fixed64));
        self.0.extend(value.to_le_bytes());
    }

    /// A `double`.
    pub fn double(&mut self, field: u64, value: f64) {
        self.fixed(field, value.to_bits());
    }

    /// A string, a nested message, or a packed list.
    pub fn bytes(&mut self, field: u64, bytes: &[u8]) {
        self.varint(tag(field, WireType::LengthDelimited));
        self.varint(bytes.len() as u64);
        self.0.extend(bytes);
    }
}

/// Maps numbers near zero to small unsigned ones.
#[must_use]
pub const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)).cast_unsigned()
}

/// Reads a number from the front of `bytes`.
pub fn read_varint(bytes: &mut &[u8]) -> Option<u64> {
    // The last byte is the first without the high bit, and has the most significant digits.
    let length = bytes.iter().take(VARINT_BYTES_MAX).position(|byte| byte & 0x80 == 0)? + 1;
    let number = bytes.split_off(..length)?;
    Some(number.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

/// The content of a message's first field, if it has this number and is length-delimited.
#[must_use]
pub fn read_bytes(mut bytes: &[u8], field: u64) -> Option<&[u8]> {
    if read_varint(&mut bytes)? != tag(field, WireType::LengthDelimited) {
        return None;
    }

    let length = usize::try_from(read_varint(&mut bytes)?).ok()?;
    bytes.get(..length)
}
