//! A histogram that gives up resolution to stay small.

use serde::{Deserialize, Serialize};

use crate::SparseHistogram;

/// With this many bits dropped, the whole layout of a histogram has fewer than 64 buckets.
const DROPPED_BITS_MAX: u8 = 10;

/// A histogram that halves its resolution whenever it has too many buckets. Its count, mean,
/// minimum, and maximum stay exact.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct BoundedHistogram {
    values: SparseHistogram,
    /// The number of low bits of a bucket's index that it ignores.
    dropped_bits: u8,
}

impl From<SparseHistogram> for BoundedHistogram {
    fn from(values: SparseHistogram) -> Self {
        Self { values, dropped_bits: 0 }
    }
}

impl BoundedHistogram {
    /// The values, each in the middle of its range.
    #[must_use]
    pub const fn values(&self) -> &SparseHistogram {
        &self.values
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub(crate) fn merge(&mut self, other: &Self, buckets_max: usize) {
        self.values.merge(&other.values);
        if !other.is_empty() && self.dropped_bits != other.dropped_bits {
            self.drop_bits(self.dropped_bits.max(other.dropped_bits));
        }
        self.limit_to(buckets_max);
    }

    /// Removes a subset that has the same resolution.
    pub(crate) fn subtract(&mut self, subset: &Self) {
        self.values.subtract(&subset.values);
    }

    pub(crate) fn limit_to(&mut self, buckets_max: usize) {
        while self.values.buckets().len() > buckets_max && self.dropped_bits < DROPPED_BITS_MAX {
            self.drop_bits(self.dropped_bits + 1);
        }
    }

    pub(crate) fn coarsen_like(&mut self, other: &Self) {
        if other.dropped_bits > self.dropped_bits {
            self.drop_bits(other.dropped_bits);
        }
    }

    fn drop_bits(&mut self, bits: u8) {
        self.dropped_bits = bits.min(DROPPED_BITS_MAX);
        self.values.coarsen(self.dropped_bits);
    }
}
