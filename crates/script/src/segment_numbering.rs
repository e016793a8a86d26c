//! The numbers that the VUs and iterations of an execution segment have in the whole test.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Translates the numbers within a segment to `idInTest` and `iterationInTest`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SegmentNumbering {
    /// The numbers of its VUs, and of the iterations of scenarios that are not in `iterations`.
    pub common: OwnNumbers,
    /// The numbers of iterations by scenario, for the executors that divide their work by VUs.
    pub iterations: BTreeMap<String, OwnNumbers>,
}

impl SegmentNumbering {
    /// The number of a VU in the whole test. VUs count from 1, and 0 is that of `setup()`.
    #[must_use]
    pub fn vu(&self, in_segment: u64) -> u64 {
        in_segment.checked_sub(1).map_or(0, |index| self.common.nth(index) + 1)
    }

    /// The number of a scenario's iteration in the whole test.
    #[must_use]
    pub fn iteration(&self, scenario: &str, in_segment: u64) -> u64 {
        self.iterations.get(scenario).unwrap_or(&self.common).nth(in_segment)
    }
}

/// The numbers that one segment gets. They repeat in rounds.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OwnNumbers {
    /// The count of numbers in a round, for all segments together.
    pub round: u64,
    /// The segment's numbers in the first round, in ascending order from 0.
    pub first_round: Vec<u64>,
}

impl OwnNumbers {
    /// Returns the segment's number at an index. A segment without numbers has no load, so that
    /// nothing asks for one.
    #[must_use]
    pub fn nth(&self, index: u64) -> u64 {
        let per_round = self.first_round.len() as u64;
        let Some(position) = index.checked_rem(per_round) else { return index };
        #[expect(clippy::cast_possible_truncation, reason = "it is below a length")]
        let offset = self.first_round[position as usize];
        (index / per_round).saturating_mul(self.round).saturating_add(offset)
    }
}
