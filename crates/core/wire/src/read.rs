//! A MessagePack reader for the values that this project writes.
//!
//! `rmp_serde` accepts every kind of value in every place, and that code is compiled again for each
//! type, which makes the gate much larger and slower to build. This reader expects the kind that
//! the type asks for, and parses it in functions that are compiled once.

use std::fmt::Display;

use serde::de::value::StrDeserializer;
use serde::de::{
    self, Deserialize, DeserializeSeed, Deserializer, EnumAccess, IntoDeserializer, MapAccess,
    SeqAccess, VariantAccess, Visitor,
};

/// Maximum nesting of values. The reader is recursive, so this limit protects the stack.
const DEPTH_MAX: u8 = 64;
/// The marker of MessagePack's `nil`, which encodes `None` and `()`.
const NIL: u8 = 0xc0;

/// A MessagePack decoding error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ReadError(String);

impl de::Error for ReadError {
    fn custom<T: Display>(what: T) -> Self {
        Self(what.to_string())
    }
}

type ReadResult<T> = Result<T, ReadError>;

/// A scalar, or the header of a list or map.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Head<'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    /// Below zero.
    Signed(i64),
    Single(f32),
    Double(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    /// The number of values that follow.
    List(usize),
    /// The number of pairs that follow.
    Map(usize),
}

/// Reads one value, including nested ones.
#[derive(Debug)]
pub(crate) struct Reader<'de> {
    rest: &'de [u8],
    /// Remaining levels of nesting.
    depth: u8,
}

/// Reads one value, and rejects trailing bytes.
pub(crate) fn read<'de, T: Deserialize<'de>>(bytes: &'de [u8]) -> ReadResult<T> {
    let mut reader = Reader { rest: bytes, depth: DEPTH_MAX };
    let value = T::deserialize(&mut reader)?;
    reader.expect_end()?;
    Ok(value)
}

/// Checks that the bytes are exactly one well-formed value of any shape.
pub(crate) fn check(bytes: &[u8]) -> ReadResult<()> {
    let mut reader = Reader { rest: bytes, depth: DEPTH_MAX };
    reader.skip()?;
    reader.expect_end()
}

#[cold]
fn truncated_error() -> ReadError {
    ReadError("the value is cut off".to_owned())
}

impl<'de> Reader<'de> {
    fn expect_end(&self) -> ReadResult<()> {
        match self.rest.len() {
            0 => Ok(()),
            excess => Err(ReadError(format!("{excess} bytes are left after the value"))),
        }
    }

    fn take(&mut self, count: usize) -> ReadResult<&'de [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or_else(truncated_error)?;
        self.rest = rest;
        Ok(taken)
    }

    fn take_array<const N: usize>(&mut self) -> ReadResult<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk::<N>().ok_or_else(truncated_error)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn read_length_8(&mut self) -> ReadResult<usize> {
        Ok(usize::from(u8::from_be_bytes(self.take_array()?)))
    }

    fn read_length_16(&mut self) -> ReadResult<usize> {
        Ok(usize::from(u16::from_be_bytes(self.take_array()?)))
    }

    fn read_length_32(&mut self) -> ReadResult<usize> {
        Ok(usize::try_from(u32::from_be_bytes(self.take_array()?)).unwrap_or(usize::MAX))
    }

    fn take_text(&mut self, length: usize) -> ReadResult<Head<'de>> {
        let text = std::str::from_utf8(self.take(length)?);
        text.map(Head::Text).map_err(|error| ReadError(error.to_string()))
    }

    fn take_bytes(&mut self, length: usize) -> ReadResult<Head<'de>> {
        self.take(length).map(Head::Bytes)
    }

    /// Reads a whole scalar, or the header of a list or map. The first byte is a marker, whose
    /// values the MessagePack specification defines.
    fn read_head(&mut self) -> ReadResult<Head<'de>> {
        let [marker] = self.take_array()?;

        Ok(match marker {
            // These markers contain the value or the length.
            0x00..=0x7f => Head::Unsigned(marker.into()),
            0x80..=0x8f => Head::Map(usize::from(marker & 0x0f)),
            0x90..=0x9f => Head::List(usize::from(marker & 0x0f)),
            0xa0..=0xbf => self.take_text(usize::from(marker & 0x1f))?,
            0xe0..=0xff => Head::Signed(marker.cast_signed().into()),
            NIL => Head::Nil,
            0xc2 => Head::Bool(false),
            0xc3 => Head::Bool(true),

            // A big-endian number follows these markers.
            0xca => Head::Single(f32::from_be_bytes(self.take_array()?)),
            0xcb => Head::Double(f64::from_be_bytes(self.take_array()?)),
            0xcc => Head::Unsigned(u8::from_be_bytes(self.take_array()?).into()),
            0xcd => Head::Unsigned(u16::from_be_bytes(self.take_array()?).into()),
            0xce => Head::Unsigned(u32::from_be_bytes(self.take_array()?).into()),
            0xcf => Head::Unsigned(u64::from_be_bytes(self.take_array()?)),
            0xd0 => Head::integer(i8::from_be_bytes(self.take_array()?).into()),
            0xd1 => Head::integer(i16::from_be_bytes(self.take_array()?).into()),
            0xd2 => Head::integer(i32::from_be_bytes(self.take_array()?).into()),
            0xd3 => Head::integer(i64::from_be_bytes(self.take_array()?)),

            // A length follows these markers, and then the content.
            0xc4 => self.read_length_8().and_then(|length| self.take_bytes(length))?,
            0xc5 => self.read_length_16().and_then(|length| self.take_bytes(length))?,
            0xc6 => self.read_length_32().and_then(|length| self.take_bytes(length))?,
            0xd9 => self.read_length_8().and_then(|length| self.take_text(length))?,
            0xda => self.read_length_16().and_then(|length| self.take_text(length))?,
            0xdb => self.read_length_32().and_then(|length| self.take_text(length))?,
            0xdc => Head::List(self.read_length_16()?),
            0xdd => Head::List(self.read_length_32()?),
            0xde => Head::Map(self.read_length_16()?),
            0xdf => Head::Map(self.read_length_32()?),

            // 0xc1 is undefined. The others are extension types, which no node writes.
            0xc1 | 0xc7..=0xc9 | 0xd4..=0xd8 => {
                return Err(ReadError(format!("unexpected marker {marker:#x}")));
            }
        })
    }

    /// Skips a value, including nested ones.
    fn skip(&mut self) -> ReadResult<()> {
        let nested_values = match self.read_head()? {
            Head::List(values) => values,
            Head::Map(pairs) => pairs.saturating_mul(2),
            _ => return Ok(()),
        };

        self.descend()?;
        for _ in 0..nested_values {
            self.skip()?;
        }
        self.depth = self.depth.saturating_add(1);
        Ok(())
    }

    /// Enters a nested value; fails beyond [`DEPTH_MAX`] levels.
    fn descend(&mut self) -> ReadResult<()> {
        let depth = self.depth.checked_sub(1);
        self.depth = depth.ok_or_else(|| ReadError("the value nests too deeply".to_owned()))?;
        Ok(())
    }

    fn is_nil(&self) -> bool {
        self.rest.first() == Some(&NIL)
    }

    fn read_double(&mut self) -> ReadResult<f64> {
        match self.read_head()? {
            Head::Single(number) => Ok(f64::from(number)),
            Head::Double(number) => Ok(number),
            other => Err(other.unexpected("a number with a fraction")),
        }
    }

    fn read_string(&mut self) -> ReadResult<&'de str> {
        match self.read_head()? {
            Head::Text(text) => Ok(text),
            other => Err(other.unexpected("text")),
        }
    }

    fn read_bytes(&mut self) -> ReadResult<&'de [u8]> {
        match self.read_head()? {
            Head::Bytes(bytes) => Ok(bytes),
            other => Err(other.unexpected("bytes")),
        }
    }

    fn read_list(&mut self) -> ReadResult<usize> {
        match self.read_head()? {
            Head::List(values) => Ok(values),
            other => Err(other.unexpected("a list")),
        }
    }

    fn read_map(&mut self) -> ReadResult<usize> {
        match self.read_head()? {
            Head::Map(pairs) => Ok(pairs),
            other => Err(other.unexpected("a map")),
        }
    }

    /// Leaves a list or map; fails if `left` of its values were not read.
    fn ascend(&mut self, left: usize) -> ReadResult<()> {
        self.depth = self.depth.saturating_add(1);
        match left {
            0 => Ok(()),
            left => Err(ReadError(format!("{left} values are left"))),
        }
    }

    fn visit_list<V: Visitor<'de>>(&mut self, left: usize, visitor: V) -> ReadResult<V::Value> {
        self.descend()?;
        let mut elements = Elements { reader: self, left };
        let value = visitor.visit_seq(&mut elements)?;
        let left = elements.left;
        self.ascend(left)?;
        Ok(value)
    }

    fn visit_pairs<V: Visitor<'de>>(&mut self, left: usize, visitor: V) -> ReadResult<V::Value> {
        self.descend()?;
        let mut elements = Elements { reader: self, left };
        let value = visitor.visit_map(&mut elements)?;
        let left = elements.left;
        self.ascend(left)?;
        Ok(value)
    }
}

impl Head<'_> {
    fn integer(number: i64) -> Self {
        u64::try_from(number).map_or(Self::Signed(number), Self::Unsigned)
    }

    #[cold]
    fn unexpected(self, wanted: &str) -> ReadError {
        ReadError(format!("expected {wanted}, found {self:?}"))
    }
}

/// Accepts integers of any width; the visitor checks the range.
macro_rules! integers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
            match self.read_head()? {
                Head::Unsigned(number) => visitor.visit_u64(number),
                Head::Signed(number) => visitor.visit_i64(number),
                other => Err(other.unexpected("an integer")),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Reader<'de> {
    type Error = ReadError;

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        match self.read_head()? {
            Head::Nil => visitor.visit_unit(),
            Head::Bool(value) => visitor.visit_bool(value),
            Head::Unsigned(number) => visitor.visit_u64(number),
            Head::Signed(number) => visitor.visit_i64(number),
            Head::Single(number) => visitor.visit_f32(number),
            Head::Double(number) => visitor.visit_f64(number),
            Head::Text(text) => visitor.visit_borrowed_str(text),
            Head::Bytes(bytes) => visitor.visit_borrowed_bytes(bytes),
            Head::List(values) => self.visit_list(values, visitor),
            Head::Map(pairs) => self.visit_pairs(pairs, visitor),
        }
    }

    integers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
    }

    fn deserialize_u128<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        match <[u8; 16]>::try_from(self.read_bytes()?) {
            Ok(bytes) => visitor.visit_u128(u128::from_be_bytes(bytes)),
            Err(error) => Err(ReadError(error.to_string())),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        match self.read_head()? {
            Head::Bool(value) => visitor.visit_bool(value),
            other => Err(other.unexpected("true or false")),
        }
    }

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_f64(self.read_double()?)
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_f64(self.read_double()?)
    }

    fn deserialize_char<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_borrowed_str(self.read_string()?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_borrowed_str(self.read_string()?)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_borrowed_str(self.read_string()?)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_borrowed_str(self.read_string()?)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_borrowed_bytes(self.read_bytes()?)
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        visitor.visit_borrowed_bytes(self.read_bytes()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        if self.is_nil() {
            self.read_head()?;
            return visitor.visit_none();
        }
        visitor.visit_some(self)
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        match self.read_head()? {
            Head::Nil | Head::List(0) => visitor.visit_unit(),
            other => Err(other.unexpected("nothing")),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> ReadResult<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> ReadResult<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        let values = self.read_list()?;
        self.visit_list(values, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> ReadResult<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: usize,
        visitor: V,
    ) -> ReadResult<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        let pairs = self.read_map()?;
        self.visit_pairs(pairs, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> ReadResult<V::Value> {
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> ReadResult<V::Value> {
        // A unit variant is just its name. Any other is a map from its name to its content.
        match self.read_head()? {
            Head::Text(variant) => {
                let variant: StrDeserializer<'_, ReadError> = variant.into_deserializer();
                visitor.visit_enum(variant)
            }
            Head::Map(1) => visitor.visit_enum(self),
            other => Err(other.unexpected("one variant")),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> ReadResult<V::Value> {
        self.skip()?;
        visitor.visit_unit()
    }
}

/// The remaining elements of a list or map.
#[derive(Debug)]
struct Elements<'a, 'de> {
    reader: &'a mut Reader<'de>,
    left: usize,
}

impl Elements<'_, '_> {
    /// Counts off the next element. Returns `false` if there is none.
    const fn advance(&mut self) -> bool {
        let has_next = self.left > 0;
        self.left = self.left.saturating_sub(1);
        has_next
    }
}

impl<'de> SeqAccess<'de> for Elements<'_, 'de> {
    type Error = ReadError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> ReadResult<Option<T::Value>> {
        if self.advance() { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

impl<'de> MapAccess<'de> for Elements<'_, 'de> {
    type Error = ReadError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> ReadResult<Option<K::Value>> {
        if self.advance() { seed.deserialize(&mut *self.reader).map(Some) } else { Ok(None) }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> ReadResult<V::Value> {
        seed.deserialize(&mut *self.reader)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.left)
    }
}

/// A variant with content is a map of one pair.
impl<'de> EnumAccess<'de> for &mut Reader<'de> {
    type Error = ReadError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> ReadResult<(V::Value, Self)> {
        Ok((seed.deserialize(&mut *self)?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Reader<'de> {
    type Error = ReadError;

    fn unit_variant(self) -> ReadResult<()> {
        Deserialize::deserialize(self)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> ReadResult<T::Value> {
        self.descend()?;
        let value = seed.deserialize(&mut *self)?;
        self.depth = self.depth.saturating_add(1);
        Ok(value)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> ReadResult<V::Value> {
        self.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> ReadResult<V::Value> {
        self.deserialize_map(visitor)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::encode_value;

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    enum Variant {
        Unit,
        Newtype(Option<i64>),
        Tuple(u8, String),
        Struct { single: f32, pairs: BTreeMap<i16, Vec<bool>> },
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "kind")]
    enum Tagged {
        One { number: i32 },
        Other,
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    struct Unit;

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    struct Everything {
        signed: i64,
        unsigned: u64,
        double: f64,
        letter: char,
        text: String,
        #[serde(with = "serde_bytes")]
        bytes: Vec<u8>,
        array: [u8; 4],
        variants: Vec<Variant>,
        tagged: (Tagged, Unit, ()),
        wide: Wide,
    }

    #[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
    struct Wide(u128);

    fn variant() -> impl Strategy<Value = Variant> {
        let pairs = proptest::collection::btree_map(
            any::<i16>(),
            proptest::collection::vec(any::<bool>(), 0..20),
            0..20,
        );
        prop_oneof![
            Just(Variant::Unit),
            any::<Option<i64>>().prop_map(Variant::Newtype),
            (any::<u8>(), ".{0,40}").prop_map(|(number, text)| Variant::Tuple(number, text)),
            (-1e9f32..1e9, pairs).prop_map(|(single, pairs)| Variant::Struct { single, pairs }),
        ]
    }

    prop_compose! {
        fn everything()(
            (signed, unsigned, double) in (any::<i64>(), any::<u64>(), -1e99f64..1e99),
            (shift, letter, text) in (0u32..64, any::<char>(), ".{0,300}"),
            bytes in proptest::collection::vec(any::<u8>(), 0..70_000),
            (array, wide) in (any::<[u8; 4]>(), any::<u128>()),
            variants in proptest::collection::vec(variant(), 0..20),
            number in any::<Option<i32>>(),
        ) -> Everything {
            let tagged = number.map_or(Tagged::Other, |number| Tagged::One { number });
            Everything {
                signed: signed >> shift,
                unsigned: unsigned >> shift,
                double, letter, text, bytes, array, variants,
                tagged: (tagged, Unit, ()),
                wide: Wide(wide),
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn pro_04_whatever_is_written_is_read_and_passed_over(value in everything()) {
            let bytes = encode_value(&value).unwrap();

            prop_assert_eq!(read::<Everything>(&bytes), Ok(value));
            prop_assert_eq!(check(&bytes), Ok(()));
            prop_assert!(read::<Everything>(&bytes[..bytes.len() - 1]).is_err());
        }
    }

    #[test]
    fn pro_03_a_length_that_is_a_lie_costs_nothing() {
        let lies =
            [&[0xdd, 0xff, 0xff, 0xff, 0xff][..], &[0xc6, 0xff, 0xff, 0xff, 0xff], &[0xdf; 5]];
        for lie in lies {
            assert!(read::<Vec<u64>>(lie).is_err());
            assert!(check(lie).is_err());
        }
        let deep = vec![0x91; 100_000];
        assert_eq!(check(&deep), Err(ReadError("the value nests too deeply".to_owned())));
    }
}
