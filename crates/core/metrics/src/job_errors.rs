//! The errors of a whole job, and the choice of the full examples that its report shows.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::path_patterns::{PartRenames, RenameParts};
use crate::{Batch, ErrorGroup, ErrorTable, Exchange, TimeSeries};

/// The job time between two reductions of the rows to the resolution of the timeline.
const DOWNSAMPLING_INTERVAL: Duration = Duration::from_secs(10);
/// A signature keeps its first examples, and its latest one.
const EXCHANGES_PER_SIGNATURE: usize = 4;
const EXCHANGES_PER_GROUP: usize = 40;
const EXCHANGES_PER_JOB: usize = 256;

/// The failed requests of all workers. It is stored in checkpoints.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct JobErrors {
    table: ErrorTable,
    downsampled_at: Duration,
}

impl JobErrors {
    /// Whether no failure was counted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// The failures by signature.
    #[must_use]
    pub const fn table(&self) -> &ErrorTable {
        &self.table
    }

    /// Counts the failures of a batch that `timeline` already includes. Both divide the job's time
    /// in the same way, so that they agree on the requests that belong to the warm-up.
    pub fn add(&mut self, batch: &Batch, timeline: &TimeSeries) {
        if batch.errors.is_empty() {
            return;
        }

        let windows = batch.window..batch.end_window();
        for mut row in batch.errors.rows().iter().cloned() {
            row.collapse_windows(&windows);
            self.table.add(row);
        }

        if timeline.newest().saturating_sub(self.downsampled_at) >= DOWNSAMPLING_INTERVAL {
            self.downsampled_at = timeline.newest();
            for row in self.table.rows_mut() {
                row.join_windows(|earlier, later| {
                    timeline.point_start(earlier) == timeline.point_start(later)
                });
            }
        }
    }

    /// Adds a full example to those that a job keeps, and drops another one if there are too many.
    pub fn keep_exchange(&self, kept: &mut Vec<Exchange>, exchange: &Exchange) {
        let mut added = exchange.clone();
        if !added.adds_screenshot(kept) {
            added.screenshot = String::new();
        }

        let is_alike = |known: &Exchange| known.signature() == exchange.signature();
        if kept.iter().filter(|known| is_alike(known)).count() >= EXCHANGES_PER_SIGNATURE
            && let Some(latest) =
                kept.iter().rposition(|known| is_alike(known) && !known.has_screenshot())
        {
            if added.has_screenshot() || added.at >= kept[latest].at {
                kept[latest] = added;
            }
            return;
        }

        kept.push(added);
        let is_in_group =
            |known: &Exchange| known.is_same_failure(exchange) && known.part == exchange.part;
        let surplus =
            if kept.iter().filter(|known| is_in_group(known)).count() > EXCHANGES_PER_GROUP {
                self.least_useful(kept, is_in_group)
            } else if kept.len() > EXCHANGES_PER_JOB {
                self.least_useful(kept, |_| true)
            } else {
                None
            };
        if let Some(position) = surplus {
            kept.remove(position);
        }
    }

    /// The position of the example to drop. Its signature is preferably one without a row, then the
    /// one with the most examples, and then the rarest.
    fn least_useful(
        &self,
        kept: &[Exchange],
        is_candidate: impl Fn(&Exchange) -> bool,
    ) -> Option<usize> {
        let mut by_signature = BTreeMap::<_, Vec<usize>>::new();
        for (position, exchange) in kept.iter().enumerate() {
            if is_candidate(exchange) && !exchange.has_screenshot() {
                by_signature.entry(exchange.signature()).or_default().push(position);
            }
        }

        let positions = by_signature.into_values().min_by_key(|positions| {
            let count = self.failures_like(&kept[positions[0]]);
            // The first and the latest example of a cause matter more than a one-time cause.
            let spare_examples = positions.len().saturating_sub(2);
            (
                count > 0,
                Reverse(spare_examples),
                count > 1,
                Reverse(positions.len()),
                count,
                Reverse(positions[0]),
            )
        })?;
        positions.get(1).or(positions.first()).copied()
    }

    fn failures_like(&self, exchange: &Exchange) -> u64 {
        // Unsent requests have no row, so only their example tells of them.
        if exchange.cause.is_empty() {
            return u64::MAX;
        }

        let part = exchange.part.as_deref().map(Into::into);
        let group = ErrorGroup { step: exchange.step, part, outcome: exchange.outcome };
        self.table.count_of(&group, &exchange.cause)
    }
}

impl RenameParts for JobErrors {
    fn rename_parts(&mut self, renames: &PartRenames) {
        self.table.rename_parts(renames);
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::Outcome;

    use super::*;
    use crate::{ErrorCause, ErrorRow, StepIndex};

    #[test]
    fn a_late_cause_keeps_its_first_and_latest_examples_among_unique_messages() {
        let group = ErrorGroup { step: StepIndex(0), part: None, outcome: Outcome::Rejected };
        let mut errors = JobErrors::default();
        let mut kept = Vec::new();

        for second in 0..500 {
            let is_busy = (300..400).contains(&second);
            let text = if is_busy { "busy".to_owned() } else { format!("unique {second}") };
            let cause = ErrorCause::named(&text);
            for _ in 0..if is_busy { 5 } else { 1 } {
                errors.table.add(ErrorRow::single(group.clone(), cause.clone(), None, 0, 0));
            }
            let exchange = Exchange {
                step: group.step,
                part: None,
                outcome: group.outcome,
                cause: text,
                message: String::new(),
                at: Duration::from_secs(second),
                latency: Duration::ZERO,
                request: String::new(),
                answer: String::new(),
                error: String::new(),
                screenshot: String::new(),
            };
            errors.keep_exchange(&mut kept, &exchange);
        }

        let busy = kept.iter().filter(|exchange| exchange.cause == "busy");
        let seconds: Vec<u64> = busy.map(|exchange| exchange.at.as_secs()).collect();
        assert_eq!((seconds.first(), seconds.last()), (Some(&300), Some(&399)));
        assert_eq!(kept.len(), EXCHANGES_PER_GROUP);
    }
}
