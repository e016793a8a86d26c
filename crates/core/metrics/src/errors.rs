//! Counts failed requests by their signature, in bounded memory.
//!
//! A *signature* is a step, an outcome, and a specific cause. The signatures that differ only in
//! their cause form a *group*. A full group moves a rare cause to its *overflow row* to make room
//! for a new one, so a cause that starts late still gets a row. A count is never too high, and it
//! is exact unless the cause has been moved before.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use hyperscale_model::Outcome;
use serde::{Deserialize, Serialize};

use crate::StepIndex;
use crate::path_patterns::{PartRenames, RenameParts};
use crate::stats::entry;

/// Maximum number of causes in a group.
const CAUSES_MAX: usize = 64;
/// From this number of rows on, a group can only grow to [`CAUSES_WHEN_CROWDED`] causes.
const CROWDED_ROWS: usize = 1_024;
const CAUSES_WHEN_CROWDED: usize = 4;
/// From this number of rows on, no group is added. Its requests still count in their step.
const FULL_ROWS: usize = 4_096;

// Allowances for the encoded field names and numbers.
const BYTES_PER_ROW: usize = 160;
const BYTES_PER_WINDOW: usize = 56;

/// The requests of a step, or of a named part of it, that have the same outcome.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErrorGroup {
    /// Index of the step in the plan.
    pub step: StepIndex,
    /// Name of the part, if the requests have one.
    pub part: Option<Arc<str>>,
    /// The kind of failure.
    pub outcome: Outcome,
}

/// The specific reason for a failure.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ErrorCause {
    /// One line without credentials, and without values that vary between requests.
    pub text: Arc<str>,
    /// The status code, if the text names it.
    pub status: Option<u16>,
    /// The server's own explanation in its response, in the same form as the text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<Arc<str>>,
}

impl ErrorCause {
    /// A cause without a status and a message.
    #[must_use]
    pub fn named(text: &str) -> Self {
        Self { text: text.into(), status: None, message: None }
    }
}

/// One line that describes a failed request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorExample {
    /// The job time of the failure.
    pub at_ms: u64,
    /// The message and the start of the response, with credentials masked.
    pub text: Arc<str>,
}

/// A number of failures, with the job times at which the first and the last one ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Occurrences {
    /// Number of failures.
    pub count: u64,
    /// Time of the first one.
    pub first_ms: u64,
    /// Time of the last one.
    pub last_ms: u64,
}

impl Occurrences {
    fn merge(&mut self, other: Self) {
        self.first_ms =
            if self.count == 0 { other.first_ms } else { self.first_ms.min(other.first_ms) };
        self.last_ms = self.last_ms.max(other.last_ms);
        self.count = self.count.saturating_add(other.count);
    }
}

/// The failures with one signature.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorRow {
    /// Their step and outcome.
    pub group: ErrorGroup,
    /// Their cause, or `None` in the overflow row.
    pub cause: Option<ErrorCause>,
    count: u64,
    /// The rank of the row that this one has replaced. See [`ErrorTable::evict_rare_cause`].
    head_start: u64,
    /// The failures by the window in which they were due, ascending.
    windows: Vec<(u64, Occurrences)>,
    first_example: Option<ErrorExample>,
    /// The latest example, unless that is also the first one.
    later_example: Option<ErrorExample>,
}

impl ErrorRow {
    /// A row for one request that was due in `due_window`, and failed at the job time `at_ms`.
    #[must_use]
    pub fn single(
        group: ErrorGroup,
        cause: ErrorCause,
        example: Option<ErrorExample>,
        due_window: u64,
        at_ms: u64,
    ) -> Self {
        Self {
            group,
            cause: Some(cause),
            count: 1,
            head_start: 0,
            windows: vec![(due_window, Occurrences { count: 1, first_ms: at_ms, last_ms: at_ms })],
            first_example: example,
            later_example: None,
        }
    }

    /// The failures that were due in `first_window` or later.
    #[must_use]
    pub fn occurrences_since(&self, first_window: u64) -> Occurrences {
        let mut total = Occurrences::default();
        for (_, occurrences) in self.windows.iter().filter(|(window, _)| *window >= first_window) {
            total.merge(*occurrences);
        }
        total
    }

    /// The first example and the most recent one, as far as they exist.
    pub fn examples(&self) -> impl DoubleEndedIterator<Item = &ErrorExample> {
        self.first_example.iter().chain(&self.later_example)
    }

    /// Attributes the failures of a range of windows to the first of these windows.
    pub(crate) fn collapse_windows(&mut self, range: &Range<u64>) {
        for (window, _) in &mut self.windows {
            if range.contains(&*window) {
                *window = range.start;
            }
        }
        self.join_windows(|earlier, later| earlier == later);
    }

    /// Joins neighboring windows that need not be told apart.
    pub(crate) fn join_windows(&mut self, belong_together: impl Fn(u64, u64) -> bool) {
        self.windows.dedup_by(|(later, removed), (earlier, kept)| {
            let is_joined = belong_together(*earlier, *later);
            if is_joined {
                kept.merge(*removed);
            }
            is_joined
        });
    }

    const fn rank(&self) -> u64 {
        self.count.saturating_add(self.head_start)
    }

    fn merge(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        for (window, occurrences) in other.windows {
            entry(&mut self.windows, window).merge(occurrences);
        }
        for example in other.first_example.into_iter().chain(other.later_example) {
            self.add_example(example);
        }
    }

    fn add_example(&mut self, example: ErrorExample) {
        if self.first_example.as_ref().is_none_or(|first| example.at_ms < first.at_ms) {
            let previous = self.first_example.replace(example);
            self.later_example = self.later_example.take().or(previous);
        } else if self.examples().all(|known| known.at_ms < example.at_ms) {
            self.later_example = Some(example);
        }
    }

    fn estimated_bytes(&self) -> usize {
        let part = self.group.part.as_ref().map_or(0, |name| name.len());
        let cause = self
            .cause
            .as_ref()
            .map_or(0, |cause| cause.text.len() + cause.message.as_deref().map_or(0, str::len));
        let examples: usize = self.examples().map(|example| example.text.len()).sum();
        BYTES_PER_ROW + part + cause + examples + self.windows.len() * BYTES_PER_WINDOW
    }
}

/// Failed requests by signature: of one window, or of a whole job.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ErrorTable {
    /// Sorted by group. An overflow row is the last of its group.
    rows: Vec<ErrorRow>,
}

impl ErrorTable {
    /// Whether no failure was counted.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// All rows, sorted by group.
    #[must_use]
    pub fn rows(&self) -> &[ErrorRow] {
        &self.rows
    }

    pub(crate) fn rows_mut(&mut self) -> &mut [ErrorRow] {
        &mut self.rows
    }

    /// Adds the failures of a row.
    pub fn add(&mut self, mut row: ErrorRow) {
        let group = self.positions_of(&row.group);
        let members = &mut self.rows[group.clone()];
        if let Some(known) = members.iter_mut().find(|known| known.cause == row.cause) {
            known.merge(row);
            return;
        }

        let cause_count = members.iter().filter(|known| known.cause.is_some()).count();
        if group.is_empty() && self.rows.len() >= FULL_ROWS {
            return;
        }

        let causes = group.start..group.start + cause_count;
        let limit = if self.rows.len() < CROWDED_ROWS { CAUSES_MAX } else { CAUSES_WHEN_CROWDED };
        if row.cause.is_some() && cause_count >= limit {
            self.evict_rare_cause(causes, row);
        } else {
            row.head_start = 0;
            self.rows.insert(causes.end, row);
        }
    }

    /// Adds the failures of another table.
    pub fn merge(&mut self, other: Self) {
        for row in other.rows {
            self.add(row);
        }
    }

    /// Removes the second half of the rows, and returns it. A single row stays.
    #[must_use]
    pub fn split_off_half(&mut self) -> Self {
        let middle = self.rows.len().div_ceil(2);
        Self { rows: self.rows.split_off(middle) }
    }

    /// The approximate size of the encoded table.
    #[must_use]
    pub fn estimated_bytes(&self) -> usize {
        self.rows.iter().map(ErrorRow::estimated_bytes).sum()
    }

    /// The count of a cause with any message, or zero if it has no row.
    pub(crate) fn count_of(&self, group: &ErrorGroup, cause: &str) -> u64 {
        self.rows[self.positions_of(group)]
            .iter()
            .filter(|row| row.cause.as_ref().is_some_and(|known| &*known.text == cause))
            .map(|row| row.count)
            .sum()
    }

    fn positions_of(&self, group: &ErrorGroup) -> Range<usize> {
        let start = self.rows.partition_point(|row| row.group < *group);
        let length = self.rows[start..].partition_point(|row| row.group == *group);
        start..start + length
    }

    /// Moves one of a group's causes to the overflow row, and puts `newcomer` in its place.
    ///
    /// The more frequent half of the causes always stays. The others compete as in the Space-Saving
    /// algorithm: a newcomer inherits the rank of the row that it replaces. Without that head start,
    /// each newcomer would be the next to go, however often its cause returns.
    fn evict_rare_cause(&mut self, positions: Range<usize>, mut newcomer: ErrorRow) {
        let causes = &mut self.rows[positions];
        causes.sort_by_key(|row| Reverse(row.count));

        let protected = causes.len() / 2;
        if let Some(rarest) = causes[protected..].iter_mut().min_by_key(|row| row.rank()) {
            newcomer.head_start = rarest.rank();
            let evicted = std::mem::replace(rarest, newcomer);
            // Many different messages must not hide the cause that they share.
            let with_message = evicted.cause.clone().filter(|cause| cause.message.is_some());
            let cause = with_message.map(|cause| ErrorCause { message: None, ..cause });
            self.add(ErrorRow { cause, ..evicted });
        }
    }
}

impl RenameParts for ErrorTable {
    fn rename_parts(&mut self, renames: &PartRenames) {
        for mut row in std::mem::take(&mut self.rows) {
            row.group.part.iter_mut().for_each(|name| renames.apply(name));
            self.add(row);
        }
    }
}

#[cfg(test)]
mod tests;
