//! The numbers of a stream that have arrived, and the gaps between them.

use std::collections::VecDeque;
use std::ops::Range;

/// Gaps kept per stream. A message that fills an older gap counts as a duplicate.
const GAPS_MAX: usize = 4_096;
const VOIDS_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Arrivals {
    last: u64,
    assignment: Option<u64>,
    /// Numbers below `last` that have not arrived, and whether those that are not void were counted
    /// as lost.
    gaps: VecDeque<(Range<u64>, bool)>,
    /// The void numbers that stamps have listed.
    voids: VecDeque<Range<u64>>,
}

fn overlap(one: &Range<u64>, other: &Range<u64>) -> u64 {
    one.end.min(other.end).saturating_sub(one.start.max(other.start))
}

#[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
impl Arrivals {
    /// Takes the list of a stamp. Returns the number of those that had arrived, and were not known
    /// to be void.
    pub(super) fn learn(&mut self, voids: &[Range<u64>]) -> f64 {
        let mut arrived = 0.0;
        for void in voids {
            let new = void.start.max(self.voids.back().map_or(0, |known| known.end))..void.end;
            if !new.is_empty() {
                let missing: u64 = self.gaps.iter().map(|(gap, _)| overlap(gap, &new)).sum();
                arrived += (overlap(&(1..self.last.saturating_add(1)), &new) - missing) as f64;
                self.voids.push_back(new);
            }
        }
        self.voids.drain(..self.voids.len().saturating_sub(VOIDS_MAX));
        arrived
    }

    pub(super) fn is_void(&self, number: u64) -> bool {
        self.voids
            .iter()
            .rev()
            .take_while(|void| void.end > number)
            .any(|void| void.start <= number)
    }

    /// Records a number, and returns the change in lost messages; `None` for a duplicate.
    pub(super) fn take(&mut self, number: u64, assignment: Option<u64>) -> Option<f64> {
        let mut change = 0.0;
        if number > self.last {
            let is_loss = assignment.is_some()
                && assignment == std::mem::replace(&mut self.assignment, assignment);
            let gap = std::mem::replace(&mut self.last, number) + 1..number;
            if !gap.is_empty() {
                let void: u64 = self.voids.iter().map(|void| overlap(void, &gap)).sum();
                change = if is_loss { (gap.end - gap.start - void) as f64 } else { 0.0 };
                self.gaps.push_back((gap, is_loss));
            }
        } else {
            let at = self.gaps.iter().rposition(|(gap, _)| gap.contains(&number))?;
            let (gap, is_loss) = self.gaps.remove(at)?;
            for rest in
                [number + 1..gap.end, gap.start..number].into_iter().filter(|it| !it.is_empty())
            {
                self.gaps.insert(at, (rest, is_loss));
            }
            change -= f64::from(is_loss && !self.is_void(number));
        }
        self.gaps.drain(..self.gaps.len().saturating_sub(GAPS_MAX));
        Some(change)
    }
}
