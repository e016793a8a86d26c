//! The buckets of a sparse histogram, which are most of what nodes send and store.
//!
//! JSON has a list of pairs. Binary formats have one byte string: for each bucket, its distance
//! from the previous one and its count, both as LEB128. That is two bytes for a typical bucket.
//! Buckets that arrive in this form keep it until they change, so a manager forwards them without
//! decoding, and a gate stores them in an eighth of the memory.

use std::fmt;
use std::sync::Arc;

use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The bucket of the largest magnitude.
pub(crate) const BUCKET_MAX: i16 = 120 << 8;

/// Buckets with their counts, in ascending order.
#[derive(Clone)]
pub(crate) enum Buckets {
    Listed(Vec<(i16, u64)>),
    /// The valid binary form, and the number of buckets in it.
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
        let (list, mut bytes): (&[_], &[u8]) = match self {
            Self::Listed(list) => (list, &[]),
            Self::Packed(bytes, _) => (&[], bytes),
        };
        let mut bucket = i16::MIN;
        (0..self.len()).map(move |at| match list.get(at) {
            Some(listed) => *listed,
            // `packed` has read the same bytes, so the default is never used.
            None => take_bucket(&mut bytes, &mut bucket).unwrap_or_default(),
        })
    }

    /// The list, to change it.
    pub(crate) fn list(&mut self) -> &mut Vec<(i16, u64)> {
        match self {
            Self::Listed(list) => list,
            Self::Packed(..) => {
                *self = Self::Listed(self.iter().collect());
                self.list()
            }
        }
    }

    /// Whether they ascend, and none is empty or beyond the layout.
    pub(crate) fn is_valid(&self) -> bool {
        let Self::Listed(list) = self else { return true };
        list.is_sorted_by(|a, b| a.0 < b.0) && list.iter().all(is_valid)
    }

    /// `None` unless the bytes are the binary form of valid buckets.
    fn packed(bytes: &[u8]) -> Option<Self> {
        const EACH: u64 = u64::MAX / 0xff;
        let (mut rest, mut bucket, mut len) = (bytes, i16::MIN, 0);
        while !rest.is_empty() {
            // Four buckets at once, if each of their eight numbers is one byte from 1 to 127.
            if let Some((word, after)) = rest.split_first_chunk().filter(|_| len > 0)
                && let word = u64::from_le_bytes(*word)
                && (word | word.wrapping_sub(EACH)) & (EACH * 0x80) == 0
            {
                let distances = (word & 0x00ff_00ff_00ff_00ff).wrapping_mul(0x0001_0001_0001_0001);
                bucket = bucket.checked_add(i16::try_from(distances >> 48).ok()?)?;
                (rest, len) = (after, len + 4);
            } else {
                take_bucket(&mut rest, &mut bucket).filter(is_valid)?;
                len += 1;
            }
        }
        match len {
            0 => Some(Self::default()),
            _ => (bucket <= BUCKET_MAX).then(|| Self::Packed(bytes.into(), len)),
        }
    }
}

fn is_valid(&(bucket, count): &(i16, u64)) -> bool {
    count > 0 && (-BUCKET_MAX..=BUCKET_MAX).contains(&bucket)
}

fn pack(list: &[(i16, u64)]) -> Vec<u8> {
    let (mut bytes, mut previous) = (Vec::with_capacity(2 * list.len() + 2), i16::MIN);
    for &(bucket, count) in list {
        put(&mut bytes, u64::from(bucket.abs_diff(previous)));
        put(&mut bytes, count);
        previous = bucket;
    }
    bytes
}

fn put(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    bytes.push(number.to_le_bytes()[0]);
}

/// Reads the bucket after `bucket`, and advances that.
#[inline]
fn take_bucket(bytes: &mut &[u8], bucket: &mut i16) -> Option<(i16, u64)> {
    let distance = u16::try_from(take(bytes)?).ok().filter(|distance| *distance > 0)?;
    *bucket = bucket.checked_add_unsigned(distance)?;
    Some((*bucket, take(bytes)?))
}

#[inline(always)]
fn take(bytes: &mut &[u8]) -> Option<u64> {
    let (mut number, mut shift) = (0, 0);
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
            _ if serializer.is_human_readable() => serializer.collect_seq(self.iter()),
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
