//! Exact shares of a load: over datacenters, workers and cores.
//!
//! VUs and iterations are numbered over the whole workflow. A slice owns the numbers with certain
//! remainders, so the slices of one split are disjoint and complete: at any instant, they add up to
//! the plan exactly. (k6 calls the same idea execution segments and striped offsets.)
//!
//! For example, the weights 2 and 1 give the slices A and B these numbers:
//!
//! ```text
//! number   0 1 2   3 4 5   6 7 8
//! slice    A B A   A B A   A B A
//! ```

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Maximum number of nested splits in a slice from another node.
const CUTS_MAX: usize = 8;
/// Maximum block size of each of those splits.
const BLOCK_SIZE_MAX: u32 = 1 << 20;

/// A fixed share of a workflow's load.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Slice {
    /// From the outermost cut inward. Each cut renumbers what it keeps from 0 without gaps.
    cuts: Vec<Cut>,
}

/// Keeps the offsets `keep` (ascending) in each block of `of` consecutive numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Cut {
    of: u32,
    keep: Vec<u32>,
}

/// The parts of one weight in [`Slice::split`].
struct EqualParts {
    weight: i64,
    /// Indices of the parts, ascending.
    parts: Vec<usize>,
    /// The position in `parts` of the part whose turn it is.
    next: usize,
    /// The credit of that part.
    credit: i64,
}

impl Slice {
    /// The entire load.
    #[must_use]
    pub const fn whole() -> Self {
        Self { cuts: Vec::new() }
    }

    /// Divides the slice in proportion to `weights`; a weight of 0 gets nothing.
    ///
    /// Offsets are assigned by smooth weighted round-robin, so that each prefix of the numbers is
    /// divided as evenly as whole numbers allow.
    #[must_use]
    pub fn split(&self, weights: &[u32]) -> Vec<Self> {
        self.split_from(weights, 0)
    }

    /// Like [`Self::split`], but skips the first `turns` of the round-robin.
    #[must_use]
    pub fn split_from(&self, weights: &[u32], turns: u32) -> Vec<Self> {
        // The sum of the weights is the block size, so reducing them keeps the cuts small.
        let divisor = weights.iter().copied().fold(0, gcd).max(1);
        let weights: Vec<i64> = weights.iter().map(|w| i64::from(w / divisor)).collect();
        let total: i64 = weights.iter().sum();
        let of = u32::try_from(total).unwrap_or(u32::MAX);

        assign_offsets(&weights, total)
            .into_iter()
            .map(|mut keep| {
                for offset in &mut keep {
                    let skipped = turns % of;
                    *offset = offset.checked_sub(skipped).unwrap_or_else(|| of - skipped + *offset);
                }
                keep.sort_unstable();

                let mut cuts = self.cuts.clone();
                // A cut that keeps every number would change nothing.
                if of != 1 || keep.is_empty() {
                    cuts.push(Cut { of, keep });
                }
                Self { cuts }
            })
            .collect()
    }

    /// Divides the slice into `n` equal ones.
    #[must_use]
    pub fn split_evenly(&self, n: usize) -> Vec<Self> {
        self.split(&vec![1; n])
    }

    /// Applies this slice to `outer` instead of to the entire load.
    #[must_use]
    pub fn within(&self, outer: &Self) -> Self {
        Self { cuts: outer.cuts.iter().chain(&self.cuts).cloned().collect() }
    }

    /// How many of the first `total` numbers belong to the slice.
    #[must_use]
    pub fn count(&self, total: u64) -> u64 {
        self.cuts.iter().fold(total, |total, cut| {
            let of = u64::from(cut.of.max(1));
            let in_full_blocks = (total / of).saturating_mul(cut.keep.len() as u64);
            let in_last_block = cut.keep.partition_point(|&offset| u64::from(offset) < total % of);
            in_full_blocks + in_last_block as u64
        })
    }

    /// Whether a number of the whole load belongs to the slice.
    #[must_use]
    pub fn contains(&self, number: u64) -> bool {
        self.count(number.saturating_add(1)) > self.count(number)
    }

    /// Maps a number within the slice (from 0) to the whole load; `None` if the slice is empty.
    #[must_use]
    pub fn global(&self, local: u64) -> Option<u64> {
        self.cuts.iter().rev().try_fold(local, |local, cut| {
            let kept = u64::try_from(cut.keep.len()).ok().filter(|&kept| kept > 0)?;
            let offset = usize::try_from(local % kept).ok()?;
            (local / kept).checked_mul(u64::from(cut.of))?.checked_add(u64::from(cut.keep[offset]))
        })
    }

    /// The slice's share of the whole, from 0 to 1.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "cuts are small")]
    pub fn share(&self) -> f64 {
        self.cuts.iter().map(|cut| cut.keep.len() as f64 / f64::from(cut.of.max(1))).product()
    }

    /// Whether nothing belongs to the slice.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.cuts.iter().any(|cut| cut.keep.is_empty())
    }

    /// Checks the invariants of a slice, which may come from another node.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.cuts.len() <= CUTS_MAX
            && self.cuts.iter().all(|cut| {
                cut.of <= BLOCK_SIZE_MAX
                    && cut.keep.is_sorted_by(|a, b| a < b)
                    && cut.keep.last().is_none_or(|&last| last < cut.of)
            })
    }
}

/// Returns the offsets of each part within a block of `total` numbers, the sum of the weights.
///
/// For each offset, every part earns its weight as credit. The first part with the most credit gets
/// the offset and pays `total`. Nodes of different versions must agree on the result.
fn assign_offsets(weights: &[i64], total: i64) -> Vec<Vec<u32>> {
    // Parts of equal weight take turns, so only the next one of each weight can win. Grouping them
    // avoids a pass over all parts for each offset.
    let mut by_weight = BTreeMap::<i64, Vec<usize>>::new();
    for (part, weight) in weights.iter().enumerate() {
        by_weight.entry(*weight).or_default().push(part);
    }
    let mut groups: Vec<_> = by_weight
        .into_iter()
        .map(|(weight, parts)| EqualParts { weight, parts, next: 0, credit: 0 })
        .collect();

    let mut offsets = vec![Vec::new(); weights.len()];
    for offset in 0..total {
        for group in &mut groups {
            group.credit += group.weight;
        }

        let winner = groups.iter_mut().min_by_key(|group| (-group.credit, group.parts[group.next]));
        let Some(winner) = winner else { break };
        offsets[winner.parts[winner.next]].push(u32::try_from(offset).unwrap_or(u32::MAX));

        // The group's credit falls only when the turn returns to a part that has already paid.
        winner.next = (winner.next + 1) % winner.parts.len();
        if winner.next == 0 {
            winner.credit -= total;
        }
    }
    offsets
}

const fn gcd(mut a: u32, mut b: u32) -> u32 {
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_split_from_a_later_turn_continues_the_round_robin() {
        let weights = [4, 0, 2, 6];
        let from_start = Slice::whole().split(&weights);

        for turns in 0..15 {
            let continued = Slice::whole().split_from(&weights, turns);

            for (later, original) in continued.iter().zip(&from_start) {
                assert!(later.is_valid());
                for number in 0..15 {
                    assert_eq!(
                        later.contains(number),
                        original.contains(number + u64::from(turns))
                    );
                }
            }
        }
    }

    /// With one pass over all parts for each offset, this would take hours.
    #[test]
    fn a_split_grows_with_its_parts() {
        let weights: Vec<u32> = (0..300_000).map(|worker| 1 + worker % 2).collect();

        let slices = Slice::whole().split(&weights);

        let counts = slices.iter().map(|slice| slice.count(450_000));
        assert!(counts.eq(weights.iter().map(|weight| u64::from(*weight))));
    }

    proptest! {
        /// Nodes of different versions must divide a slice alike.
        #[test]
        fn each_number_goes_to_the_first_part_with_the_most_credit(
            weights in proptest::collection::vec(0u32..6, 1..12),
        ) {
            let (slices, total) = (Slice::whole().split(&weights), weights.iter().sum::<u32>());
            let mut credits = vec![0; weights.len()];

            for number in 0..total {
                credits.iter_mut().zip(&weights).for_each(|(credit, w)| *credit += i64::from(*w));
                let best = (0..weights.len()).min_by_key(|at| -credits[*at]).unwrap();
                credits[best] -= i64::from(total);

                prop_assert!(slices[best].contains(number.into()));
            }
        }

        #[test]
        fn parts_sum_to_the_whole_at_every_prefix(
            outer in proptest::collection::vec(0u32..9, 1..6),
            inner in 1usize..9,
            total in 0u64..100_000,
        ) {
            prop_assume!(outer.iter().sum::<u32>() > 0);

            let leaves: Vec<Slice> = Slice::whole()
                .split(&outer)
                .iter()
                .flat_map(|slice| slice.split_evenly(inner))
                .collect();

            let sum: u64 = leaves.iter().map(|slice| slice.count(total)).sum();
            prop_assert_eq!(sum, total);
            prop_assert!(leaves.iter().all(Slice::is_valid));
        }

        #[test]
        fn each_number_belongs_to_one_part(
            weights in proptest::collection::vec(0u32..9, 1..6), inner in 1usize..5,
        ) {
            prop_assume!(weights.iter().sum::<u32>() > 0);
            let mut owners = vec![0; 1_000];

            for slice in Slice::whole().split(&weights) {
                for slice in slice.split_evenly(inner) {
                    for local in 0..slice.count(1_000) {
                        owners[usize::try_from(slice.global(local).unwrap()).unwrap()] += 1;
                    }
                }
            }

            prop_assert!(owners.iter().all(|&owners| owners == 1), "{owners:?}");
        }

        #[test]
        fn shares_follow_the_weights_at_every_prefix(
            a in 1u32..50, b in 1u32..50, total in 0u64..10_000,
        ) {
            let slices = Slice::whole().split(&[a, b]);

            let ideal = total as f64 * f64::from(a) / f64::from(a + b);
            let real = slices[0].count(total) as f64;
            prop_assert!((real - ideal).abs() <= 1.0, "{real} of {total} instead of {ideal}");
        }
    }

    #[test]
    fn a_slice_within_another_is_a_cut_of_it() {
        let (outer, inner) = (Slice::whole().split(&[1, 2]), Slice::whole().split_evenly(3));

        assert_eq!(inner[1].within(&outer[1]), outer[1].split_evenly(3)[1]);
        assert_eq!(inner[1].within(&Slice::whole()), inner[1]);
    }

    #[test]
    fn an_empty_slice_owns_nothing() {
        let slices = Slice::whole().split(&[0, 1]);

        assert!(slices[0].is_empty());
        assert_eq!(slices[0].count(1_000_000), 0);
        assert_eq!(slices[0].global(0), None);
        assert_eq!(slices[1].count(7), 7);
    }
}
