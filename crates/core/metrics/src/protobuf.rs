//! The wire format of Protocol Buffers: <https://protobuf.dev/programming-guides/encoding/>.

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
        self.varint(field << 3);
        self.varint(value);
    }

    /// A ZigZag-encoded `sint64`.
    pub fn signed(&mut self, field: u64, value: i64) {
        self.number(field, zigzag(value));
    }

    /// A `fixed64`.
    pub fn fixed(&mut self, field: u64, value: u64) {
        self.varint(field << 3 | 1);
        self.0.extend(value.to_le_bytes());
    }

    /// A `double`.
    pub fn double(&mut self, field: u64, value: f64) {
        self.fixed(field, value.to_bits());
    }

    /// A string, a nested message, or a packed list.
    pub fn bytes(&mut self, field: u64, bytes: &[u8]) {
        self.varint(field << 3 | 2);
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
    let length = bytes.iter().take(10).position(|byte| byte & 0x80 == 0)? + 1;
    let number = bytes.split_off(..length)?;
    Some(number.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}

/// The content of a message's first field, if it has this number and is length-delimited.
#[must_use]
pub fn read_bytes(mut bytes: &[u8], field: u64) -> Option<&[u8]> {
    read_varint(&mut bytes).filter(|key| *key == field << 3 | 2)?;
    let length = usize::try_from(read_varint(&mut bytes)?).ok()?;
    bytes.get(..length)
}
