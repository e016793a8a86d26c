//! Finds losses and duplicates in the sequence numbers of a stream, which is the sequence of
//! messages from one VU to one topic or partition. The numbers start at 1.
//!
//! A number is *void* if publishing its message failed. Such a message may arrive, but it is not
//! lost if it does not. Later messages list the void numbers in their stamp header.

use std::collections::VecDeque;
use std::ops::Range;

/// Gaps kept per stream. A message that fills an older gap counts as a duplicate.
const GAPS_MAX: usize = 4_096;
/// Ranges of void numbers kept per stream.
const VOIDS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Arrivals {
    /// The highest number that has arrived.
    highest: u64,
    /// The latest assignment under which `highest` has risen. See [`Self::record`].
    assignment: Option<u64>,
    /// In ascending order.
    gaps: VecDeque<Gap>,
    /// In ascending order, without overlaps.
    voids: VecDeque<Range<u64>>,
}

/// Numbers below the highest one that have not arrived.
#[derive(Debug)]
struct Gap {
    numbers: Range<u64>,
    /// Whether the numbers were counted as lost, except for the void ones.
    is_loss: bool,
}

#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
impl Arrivals {
    /// Records the void numbers that a stamp lists. Returns how many of them had arrived before
    /// they were known to be void.
    pub(super) fn add_voids(&mut self, voids: &[Range<u64>]) -> f64 {
        let mut arrived = 0.0;
        for void in voids {
            // Successive stamps repeat their ranges.
            let known_until = self.voids.back().map_or(0, |known| known.end);
            let new = void.start.max(known_until)..void.end;
            if new.is_empty() {
                continue;
            }

            let up_to_highest = overlap(&(1..self.highest.saturating_add(1)), &new);
            let missing: u64 = self.gaps.iter().map(|gap| overlap(&gap.numbers, &new)).sum();
            arrived += (up_to_highest - missing) as f64;
            self.voids.push_back(new);
        }

        self.voids.drain(..self.voids.len().saturating_sub(VOIDS_MAX));
        arrived
    }

    pub(super) fn is_void(&self, number: u64) -> bool {
        ranges_contain(&self.voids, number)
    }

    /// Records an arrival, and returns the change in lost messages, or `None` for a duplicate.
    ///
    /// `assignment` identifies a period in which this consumer gets the whole stream. A gap is a
    /// loss only within such a period; otherwise, another consumer may have the messages.
    pub(super) fn record(&mut self, number: u64, assignment: Option<u64>) -> Option<f64> {
        let change = if number > self.highest {
            self.advance_to(number, assignment)
        } else {
            self.fill_gap(number)?
        };

        self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
        Some(change)
    }

    /// Records a new highest number, and returns how many of the skipped messages are lost.
    fn advance_to(&mut self, number: u64, assignment: Option<u64>) -> f64 {
        let is_loss = assignment.is_some() && assignment == self.assignment;
        if assignment.is_some() {
            self.assignment = assignment;
        }

        let skipped = self.highest + 1..number;
        self.highest = number;
        if skipped.is_empty() {
            return 0.0;
        }

        let void_count: u64 = self.voids.iter().map(|void| overlap(void, &skipped)).sum();
        let lost = if is_loss { skipped.end - skipped.start - void_count } else { 0 };
        self.gaps.push_back(Gap { numbers: skipped, is_loss });
        lost as f64
    }

    /// Splits a gap at a late message. Returns -1 if the message was counted as lost, 0 if it was
    /// not, and `None` if it was not missing.
    fn fill_gap(&mut self, number: u64) -> Option<f64> {
        let index = self.gaps.iter().rposition(|gap| gap.numbers.contains(&number))?;
        let Gap { numbers, is_loss } = self.gaps.remove(index)?;

        // Both parts are inserted at the same index, so the upper one goes first.
        for part in [number + 1..numbers.end, numbers.start..number] {
            if !part.is_empty() {
                self.gaps.insert(index, Gap { numbers: part, is_loss });
            }
        }
        Some(if is_loss && !self.is_void(number) { -1.0 } else { 0.0 })
    }
}

/// Searches ascending ranges from their end, where recent numbers are.
pub(super) fn ranges_contain(ranges: &VecDeque<Range<u64>>, number: u64) -> bool {
    ranges.iter().rev().take_while(|range| range.end > number).any(|range| range.start <= number)
}

/// Counts the numbers that are in both ranges.
fn overlap(one: &Range<u64>, other: &Range<u64>) -> u64 {
    one.end.min(other.end).saturating_sub(one.start.max(other.start))
}
