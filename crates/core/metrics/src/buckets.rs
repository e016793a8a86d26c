//! The buckets of a sparse histogram, which are most of what nodes send and store.
//!
//! JSON has a list of pairs. Binary formats have one byte string: for each bucket, its distance
//! from the previous one and its count, both as LEB128. That is two bytes for a typical bucket.
//! Buckets that arrive in this form keep it until they change, so managers and gates hold them
//! in an eighth of the memory.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The bucket of the largest magnitude that a histogram can count, which is 2¹²⁷.
pub(crate) const BUCKET_MAX: i16 = 120 << 8;

/// Buckets with their counts, in ascending order.
#[derive(Clone)]
pub(crate) enum Buckets {
    /// Pairs of a bucket and its count.
    Listed(Vec<(i16, u64)>),
    /// The validated binary form, and the number of buckets in it.
    Packed(Arc<[u8]>, usize),
}

impl Default for Buckets {
    fn default() -> Self {
        Self::Listed(Vec::new())
    }
}

impl PartialEq for Buckets {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl Eq for Buckets {}

impl fmt::Debug for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Buckets {
    pub(crate) const fn len(&self) -> usize {
        match self {
            Self::Listed(list) => list.len(),
            Self::Packed(_, len) => *len,
        }
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = (i16, u64)> + '_ {
        // One of the two sources is empty, so that a single iterator type serves both forms.
        let (list, mut bytes): (&[_], &[u8]) = match self {
            Self::Listed(list) => (list, &[]),
            Self::Packed(bytes, _) => (&[], bytes),
        };

        let mut bucket = i16::MIN;
        (0..self.len()).map(move |at| match list.get(at) {
            Some(listed) => *listed,
            None => read_validated_bucket(&mut bytes, &mut bucket),
        })
    }

    /// Visits each bucket with its count. This is faster than [`Self::iter`], because each form has
    /// its own loop.
    #[inline]
    pub(crate) fn for_each(&self, mut visit: impl FnMut(i16, u64)) {
        match self {
            Self::Listed(list) => list.iter().for_each(|&(bucket, count)| visit(bucket, count)),
            Self::Packed(bytes, len) => {
                let mut rest: &[u8] = bytes;
                let mut previous = i16::MIN;
                for _ in 0..*len {
                    let (bucket, count) = read_validated_bucket(&mut rest, &mut previous);
                    visit(bucket, count);
                }
            }
        }
    }

    /// Returns the buckets as a list, which is a copy if they are packed.
    pub(crate) fn to_list(&self) -> Cow<'_, [(i16, u64)]> {
        if let Self::Listed(list) = self {
            return Cow::Borrowed(list.as_slice());
        }

        let mut list = Vec::with_capacity(self.len());
        self.for_each(|bucket, count| list.push((bucket, count)));
        Cow::Owned(list)
    }

    /// Returns the buckets as a mutable list, after unpacking them if necessary.
    pub(crate) fn list(&mut self) -> &mut Vec<(i16, u64)> {
        match self {
            Self::Listed(list) => list,
            Self::Packed(..) => {
                *self = Self::Listed(self.to_list().into_owned());
                self.list()
            }
        }
    }

    /// The binary form of valid buckets.
    pub(crate) fn pack(list: &[(i16, u64)]) -> Self {
        Self::Packed(pack(list).into(), list.len())
    }

    /// Whether the buckets ascend, and none is empty or beyond [`BUCKET_MAX`].
    pub(crate) fn is_valid(&self) -> bool {
        let Self::Listed(list) = self else { return true };
        list.is_sorted_by(|(previous, _), (next, _)| previous < next)
            && list.iter().all(is_valid_bucket)
    }

    /// Validates and counts buckets in the binary form, without unpacking them. Returns `None` if
    /// the bytes are malformed.
    fn packed(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let mut bucket = i16::MIN;
        let mut len = 0;

        while !rest.is_empty() {
            // The fast path skips four buckets at once, without checking their range. Buckets
            // ascend, so it is enough to check the first on the slow path, and the last below.
            if len > 0
                && let Some((chunk, after)) = rest.split_first_chunk()
                && let word = u64::from_le_bytes(*chunk)
                && has_only_small_numbers(word)
            {
                bucket = bucket.checked_add(i16::try_from(sum_of_distances(word)).ok()?)?;
                rest = after;
                len += 4;
            } else {
                read_bucket(&mut rest, &mut bucket).filter(is_valid_bucket)?;
                len += 1;
            }
        }

        if len == 0 {
            return Some(Self::default());
        }
        (bucket <= BUCKET_MAX).then(|| Self::Packed(bytes.into(), len))
    }
}

/// Whether each byte is from 1 to 127, and thus a complete and valid distance or count.
#[inline(always)]
const fn has_only_small_numbers(word: u64) -> bool {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const HIGH_BITS: u64 = 0x8080_8080_8080_8080;

    // A byte above 127 has its high bit set already, and a zero byte gets it by the subtraction.
    (word | word.wrapping_sub(ONES)) & HIGH_BITS == 0
}

/// Sums the distances of four buckets that have one byte for the distance and one for the count.
#[inline(always)]
const fn sum_of_distances(word: u64) -> u64 {
    let distances = word & 0x00ff_00ff_00ff_00ff;
    // The multiplication adds all four 16-bit lanes into the highest lane.
    distances.wrapping_mul(0x0001_0001_0001_0001) >> 48
}

fn is_valid_bucket(&(bucket, count): &(i16, u64)) -> bool {
    count > 0 && (-BUCKET_MAX..=BUCKET_MAX).contains(&bucket)
}

/// Encodes buckets in the binary form.
fn pack(list: &[(i16, u64)]) -> Vec<u8> {
    // The first distance is measured from `i16::MIN`, so it usually needs two extra bytes.
    let mut bytes = Vec::with_capacity(2 * list.len() + 2);
    let mut previous = i16::MIN;

    for &(bucket, count) in list {
        let distance = u64::from(bucket.abs_diff(previous));
        if (distance | count) < 0x80 {
            bytes.extend_from_slice(&[distance.to_le_bytes()[0], count.to_le_bytes()[0]]);
        } else {
            write_leb128(&mut bytes, distance);
            write_leb128(&mut bytes, count);
        }
        previous = bucket;
    }
    bytes
}

fn write_leb128(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
}

/// Reads the next bucket and its count. `bucket` holds the previous bucket, and is updated.
fn read_bucket(bytes: &mut &[u8], bucket: &mut i16) -> Option<(i16, u64)> {
    let distance = u16::try_from(read_leb128(bytes)?).ok().filter(|distance| *distance > 0)?;
    *bucket = bucket.checked_add_unsigned(distance)?;
    Some((*bucket, read_leb128(bytes)?))
}

/// Like [`read_bucket`], for bytes that [`Buckets::packed`] has accepted.
#[inline(always)]
fn read_validated_bucket(bytes: &mut &[u8], bucket: &mut i16) -> (i16, u64) {
    if let [distance @ 0..0x80, count @ 0..0x80, rest @ ..] = *bytes {
        *bytes = rest;
        *bucket += i16::from(*distance);
        return (*bucket, u64::from(*count));
    }

    // The validation has read the same bytes, so the default is never used.
    read_bucket(bytes, bucket).unwrap_or_default()
}

#[inline(always)]
fn read_leb128(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    let mut shift = 0;

    loop {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f).checked_shl(shift)?;
        if byte < 0x80 {
            return Some(number);
        }
        shift += 7;
    }
}

impl Serialize for Buckets {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            _ if serializer.is_human_readable() => serializer.collect_seq(self.to_list().iter()),
            Self::Listed(list) => serializer.serialize_bytes(&pack(list)),
            Self::Packed(bytes, _) => serializer.serialize_bytes(bytes),
        }
    }
}

impl<'de> Deserialize<'de> for Buckets {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(BucketsVisitor)
    }
}

/// Accepts both forms in binary formats, because older data directories contain lists.
struct BucketsVisitor;

impl<'de> Visitor<'de> for BucketsVisitor {
    type Value = Buckets;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the buckets of a histogram")
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<Buckets, E> {
        Buckets::packed(bytes).ok_or_else(|| E::custom("malformed histogram buckets"))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, pairs: A) -> Result<Buckets, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(pairs)).map(Buckets::Listed)
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Mostly neighbors with small counts, and often at an end of the layout. Some are invalid.
    fn lists() -> impl Strategy<Value = Vec<(i16, u64)>> {
        let first = prop_oneof![-BUCKET_MAX - 9..-BUCKET_MAX + 9, -99i16..99, BUCKET_MAX - 999..];
        let distance = prop_oneof![60 => 1i16..128, 1 => 0i16..2, 2 => 0i16..9_999];
        let count = prop_oneof![60 => 1u64..128, 1 => 0u64..2, 2 => any::<u64>()];
        (first, vec((distance, count), 0..30)).prop_map(|(mut bucket, steps)| {
            let next = |(distance, count)| {
                let this = (bucket, count);
                bucket = bucket.saturating_add(distance);
                this
            };
            steps.into_iter().map(next).collect()
        })
    }

    proptest! {
        #[test]
        fn packed_buckets_equal_their_list_or_are_refused_like_it(list in lists()) {
            let (packed, listed) = (Buckets::packed(&pack(&list)), Buckets::Listed(list.clone()));

            prop_assert_eq!(&packed, &Some(listed).filter(Buckets::is_valid));
            prop_assert!(packed.is_none_or(|mut packed| *packed.list() == list));
        }

        #[test]
        fn any_bytes_are_refused_or_valid(bytes in vec(any::<u8>(), 0..40)) {
            if let Some(buckets) = Buckets::packed(&bytes) {
                prop_assert!(Buckets::Listed(buckets.iter().collect()).is_valid());
            }
        }
    }
}
