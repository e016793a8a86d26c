//! Deduplication of the deltas of one attempt.

use std::collections::BTreeSet;

use hyperscale_model::DeltaSeq;
use serde::{Deserialize, Serialize};

/// Maximum number of deltas accepted above a gap. The sender resends unacknowledged deltas, so
/// rejecting further ones loses nothing.
const ABOVE_MAX: usize = 1_024;

/// The sequence numbers of the deltas that a receiver has counted.
///
/// After deltas 1, 2, and 4, `contiguous` is 2 and `above` holds 4. When delta 3 closes the gap,
/// `contiguous` advances to 4.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Watermark {
    contiguous: DeltaSeq,
    above: BTreeSet<DeltaSeq>,
}

/// The action that a receiver takes on a delta.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    /// Count it: this is its first arrival.
    New,
    /// Drop it: it was counted before.
    Duplicate,
    /// Drop it until it is resent: too many deltas wait above a gap.
    TooFar,
}

impl Watermark {
    /// Records and classifies the arrival of a delta.
    pub fn arrive(&mut self, seq: DeltaSeq) -> Arrival {
        if seq <= self.contiguous || self.above.contains(&seq) {
            return Arrival::Duplicate;
        }

        if seq == self.contiguous.next() {
            self.contiguous = seq;
            while self.above.remove(&self.contiguous.next()) {
                self.contiguous = self.contiguous.next();
            }
            return Arrival::New;
        }

        if self.above.len() >= ABOVE_MAX {
            return Arrival::TooFar;
        }
        self.above.insert(seq);
        Arrival::New
    }

    /// The end of the contiguous prefix. Acknowledge only this: the sender discards those deltas.
    #[must_use]
    pub const fn contiguous(&self) -> DeltaSeq {
        self.contiguous
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sta_04_each_delta_counts_once_in_any_order(
            arrivals in proptest::collection::vec(1u64..60, 0..300),
        ) {
            let mut watermark = Watermark::default();
            let mut counted = BTreeSet::new();

            for seq in arrivals {
                let arrival = watermark.arrive(DeltaSeq(seq));
                prop_assert_eq!(arrival == Arrival::New, counted.insert(seq), "delta {}", seq);
            }

            let contiguous = (1..).take_while(|seq| counted.contains(seq)).last().unwrap_or(0);
            prop_assert_eq!(watermark.contiguous(), DeltaSeq(contiguous));
        }
    }

    #[test]
    fn the_number_of_deltas_above_a_gap_is_bounded() {
        let mut watermark = Watermark::default();

        let held = (2..5_000).filter(|&s| watermark.arrive(DeltaSeq(s)) == Arrival::New).count();

        assert_eq!(held, ABOVE_MAX);
        assert_eq!(watermark.arrive(DeltaSeq(1)), Arrival::New);
        assert_eq!(watermark.contiguous(), DeltaSeq(ABOVE_MAX as u64 + 1));
    }
}
