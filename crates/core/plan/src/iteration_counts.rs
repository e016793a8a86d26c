//! How far the VUs of an attempt have counted, so that its successor can continue from there.

use serde::{Deserialize, Serialize};

use crate::Slice;

/// Limits the counts in a message to 144 KiB. With more VUs, neighbors share an entry.
const ENTRIES_MAX: u64 = 16_384;

/// The iteration numbers from which a load can continue without repeating any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IterationCounts {
    /// The share of the load that these counts describe.
    slice: Slice,
    vus_per_entry: u64,
    /// The highest count among each `vus_per_entry` consecutive VUs of the slice.
    entries: Vec<u64>,
    /// The first unused number, for iterations that are numbered within the whole load.
    pub next_in_load: u64,
}

/// The number of iterations that a VU has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VuIterations {
    /// The VU's number within the whole load.
    pub vu: u64,
    /// Its iterations in all attempts so far, or an upper bound of them.
    pub count: u64,
}

impl IterationCounts {
    /// Packs the counts of a slice's VUs, which may be in any order.
    #[must_use]
    pub fn new(slice: Slice, vus: &[VuIterations], next_in_load: u64) -> Self {
        let vu_count = vus.iter().map(|counted| slice.count(counted.vu) + 1).max().unwrap_or(0);
        let vus_per_entry = vu_count.div_ceil(ENTRIES_MAX).max(1);
        let entries = (0..vu_count.div_ceil(vus_per_entry)).map(|_| 0).collect();

        let mut counts = Self { slice, vus_per_entry, entries, next_in_load };
        for &VuIterations { vu, count } in vus {
            let index = counts.index_of(vu);
            if let Some(entry) = index.and_then(|index| counts.entries.get_mut(index)) {
                *entry = count.max(*entry);
            }
        }
        counts
    }

    /// The number of a VU's next iteration. `vu` counts within the whole load.
    #[must_use]
    pub fn of_vu(&self, vu: u64) -> u64 {
        self.index_of(vu).and_then(|index| self.entries.get(index)).copied().unwrap_or(0)
    }

    /// Whether there is an entry for this VU. If not, there is none for any higher VU either.
    #[must_use]
    pub fn reaches_vu(&self, vu: u64) -> bool {
        self.index_of(vu).is_some_and(|index| index < self.entries.len())
    }

    /// Checks the invariants of counts that come from another node.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.slice.is_valid() && self.entries.len() as u64 <= ENTRIES_MAX
    }

    fn index_of(&self, vu: u64) -> Option<usize> {
        usize::try_from(self.slice.count(vu).checked_div(self.vus_per_entry)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_vu_of_a_slice_keeps_its_exact_count() {
        let odd = Slice::whole().split_evenly(2).remove(1);
        let vus = [VuIterations { vu: 5, count: 9 }, VuIterations { vu: 1, count: 4 }];

        let counts = IterationCounts::new(odd, &vus, 0);

        assert_eq!([1, 3, 5, 7].map(|vu| counts.of_vu(vu)), [4, 0, 9, 0]);
    }

    #[test]
    fn very_many_vus_share_entries_and_none_goes_back() {
        let vus: Vec<_> = (0..500_000).map(|vu| VuIterations { vu, count: vu / 100 }).collect();

        let counts = IterationCounts::new(Slice::whole(), &vus, 0);

        assert!(counts.is_valid());
        for VuIterations { vu, count } in vus {
            assert!((count..=count + 1).contains(&counts.of_vu(vu)), "VU {vu}");
        }
    }
}
