//! A set of numbers, kept as ranges.

use std::ops::Range;

use serde::{Deserialize, Serialize};

/// A set of numbers. Its ranges are ascending, and neither empty nor adjacent.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RangeSet(Vec<(u64, u64)>);

impl From<Range<u64>> for RangeSet {
    fn from(range: Range<u64>) -> Self {
        let mut numbers = Self::default();
        numbers.insert(range);
        numbers
    }
}

impl RangeSet {
    /// The size of the set.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.iter().map(|(from, to)| to - from).sum()
    }

    /// The lowest consecutive numbers.
    #[must_use]
    pub fn first_range(&self) -> Option<Range<u64>> {
        self.0.first().map(|&(from, to)| from..to)
    }

    /// Adds a range.
    pub fn insert(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }

        // The ranges `first..last` overlap or touch the new one, and are merged with it.
        let first = self.0.partition_point(|(_, to)| *to < range.start);
        let last = self.0.partition_point(|(from, _)| *from <= range.end);
        let mut merged = range;
        for &(from, to) in &self.0[first..last] {
            merged = merged.start.min(from)..merged.end.max(to);
        }

        self.0.splice(first..last, [(merged.start, merged.end)]);
    }

    /// Adds all numbers of another set.
    pub fn extend(&mut self, other: &Self) {
        other.0.iter().for_each(|&(from, to)| self.insert(from..to));
    }

    /// Removes up to `count` numbers from the start of [`Self::first_range`].
    pub fn remove_first(&mut self, count: u64) {
        let Some((from, to)) = self.0.first_mut() else { return };
        *from = from.saturating_add(count);
        if from >= to {
            self.0.remove(0);
        }
    }

    /// Removes and returns up to `count` of the highest numbers.
    pub fn take_last(&mut self, mut count: u64) -> Self {
        let mut taken = Self::default();
        while count > 0
            && let Some((from, to)) = self.0.pop()
        {
            let cut = to.saturating_sub(count).max(from);
            taken.insert(cut..to);
            self.insert(from..cut);
            count -= to - cut;
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn listed(numbers: &RangeSet) -> Vec<u64> {
        numbers.0.iter().flat_map(|&(from, to)| from..to).collect()
    }

    proptest! {
        #[test]
        fn it_behaves_like_a_set(
            ranges in proptest::collection::vec((0u64..60, 0u64..8), 0..12), last in 0u64..40,
        ) {
            let (mut numbers, mut set) = (RangeSet::default(), BTreeSet::new());
            for (from, length) in ranges {
                numbers.insert(from..from + length);
                set.extend(from..from + length);
            }
            let all: Vec<u64> = set.into_iter().collect();
            prop_assert_eq!(&listed(&numbers), &all);
            prop_assert!(numbers.0.is_sorted_by(|a, b| a.1 < b.0));

            let taken = numbers.take_last(last);

            prop_assert_eq!(taken.count(), last.min(all.len() as u64));
            prop_assert_eq!([listed(&numbers), listed(&taken)].concat(), all);
        }
    }
}
