//! Rows on their way from workers to the client's files: saved values and failed requests.
//!
//! Rows travel with the metrics of their window. The gate therefore receives each row exactly once,
//! and keeps it through a failover. The client gets all rows with the job's result.

use serde::{Deserialize, Serialize};

/// The file that rows belong to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RowDestination {
    /// The file with this name in the plan. Each row is a list with one value for each column.
    Values(String),
    /// The log of failed requests. Each row is an object.
    Failures,
}

/// Rows for one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowBatch {
    /// The file of the rows.
    pub destination: RowDestination,
    /// The worker that sent the failed requests. The gate sets it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub worker: String,
    /// The rows as JSON, each followed by a line feed.
    pub lines: String,
    /// Number of further rows that exceeded a limit.
    pub left_out: u64,
    /// Number of rows in which a secret has changed a saved value.
    pub masked: u64,
    /// Set if the gate has removed the rows, because the reader may not see them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_withheld: bool,
}

impl RowBatch {
    /// Maximum size of a row, and of a batch in a delta, which must fit into a frame.
    pub const BYTES_MAX: usize = 128 << 10;

    /// Creates a batch without rows.
    #[must_use]
    pub const fn new(destination: RowDestination) -> Self {
        Self {
            destination,
            worker: String::new(),
            lines: String::new(),
            left_out: 0,
            masked: 0,
            is_withheld: false,
        }
    }

    /// Whether these are the rows of `save` steps.
    #[must_use]
    pub const fn has_values(&self) -> bool {
        matches!(self.destination, RowDestination::Values(_))
    }

    /// Removes the rows, for a reader who may not see them.
    pub fn withhold(&mut self) {
        self.lines = String::new();
        self.is_withheld = true;
    }

    /// A batch that counts all of these rows as left out.
    #[must_use]
    pub fn without_rows(&self) -> Self {
        let left_out = self.left_out.saturating_add(self.lines.lines().count() as u64);
        Self { left_out, ..Self::new(self.destination.clone()) }
    }

    /// Adds these rows to a window's batches, none of which grows beyond [`Self::BYTES_MAX`].
    pub fn add_to(self, batches: &mut Vec<Self>) {
        let latest = batches.iter_mut().rfind(|batch| batch.destination == self.destination);
        if let Some(latest) = latest
            && latest.lines.len() + self.lines.len() <= Self::BYTES_MAX
        {
            latest.append(&self);
        } else {
            batches.push(self);
        }
    }

    fn append(&mut self, other: &Self) {
        self.lines.push_str(&other.lines);
        self.left_out = self.left_out.saturating_add(other.left_out);
        self.masked = self.masked.saturating_add(other.masked);
    }
}

/// How much of a job's limits its rows have used. Failures cannot displace saved values.
///
/// A checkpoint contains all rows, and gates can exchange checkpoints of up to 64 MiB.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RowBudget {
    value_bytes: usize,
    failure_bytes: usize,
    failures: u64,
}

impl RowBudget {
    /// Maximum size of the saved values of a job.
    pub const VALUE_BYTES_MAX: usize = 32 << 20;
    /// The log of failed requests ends when it has reached this size.
    pub const FAILURE_BYTES_MAX: usize = 16 << 20;
    /// Maximum number of failed requests in the log of a job.
    pub const FAILURES_MAX: u64 = 10_000;

    /// Returns whether the log takes another failed request.
    #[must_use]
    pub const fn has_room_for_failure(&self) -> bool {
        self.failures < Self::FAILURES_MAX && self.failure_bytes < Self::FAILURE_BYTES_MAX
    }

    /// Adds a row, given without its line feed, to a batch. If the row exceeds a limit, it is
    /// counted as left out.
    pub fn add_row(&mut self, batch: &mut RowBatch, row: &str) {
        if self.reserve_row(&batch.destination, row.len() + 1) {
            batch.lines.push_str(row);
            batch.lines.push('\n');
        } else {
            batch.left_out = batch.left_out.saturating_add(1);
        }
    }

    fn reserve_row(&mut self, destination: &RowDestination, bytes: usize) -> bool {
        if bytes > RowBatch::BYTES_MAX {
            return false;
        }

        match destination {
            RowDestination::Values(_) if self.value_bytes + bytes <= Self::VALUE_BYTES_MAX => {
                self.value_bytes += bytes;
                true
            }
            RowDestination::Failures if self.has_room_for_failure() => {
                self.failure_bytes += bytes;
                self.failures += 1;
                true
            }
            RowDestination::Values(_) | RowDestination::Failures => false,
        }
    }
}

/// The rows of a job: one batch for each file of values, and one for the failures of each worker.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SavedRows {
    batches: Vec<RowBatch>,
    budget: RowBudget,
}

impl SavedRows {
    /// Adds the rows that a worker has sent, as far as they fit into the limits of the job.
    pub fn add(&mut self, worker: &str, sent: &RowBatch) {
        let mut added = RowBatch::new(sent.destination.clone());
        added.left_out = sent.left_out;
        added.masked = sent.masked;
        if sent.destination == RowDestination::Failures {
            added.worker.push_str(worker);
        }
        for row in sent.lines.lines() {
            self.budget.add_row(&mut added, row);
        }

        let known = self
            .batches
            .iter_mut()
            .find(|known| known.destination == added.destination && known.worker == added.worker);
        match known {
            Some(known) => known.append(&added),
            None => self.batches.push(added),
        }
    }

    /// Removes all rows, and keeps the numbers of those that were left out or masked.
    pub fn withhold(&mut self) {
        self.batches.iter_mut().for_each(RowBatch::withhold);
    }

    /// Returns whether there is nothing to store.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns all rows.
    #[must_use]
    pub fn batches(&self) -> &[RowBatch] {
        &self.batches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(lines: String) -> RowBatch {
        RowBatch { lines, ..RowBatch::new(RowDestination::Values("ids.csv".to_owned())) }
    }

    fn kept_and_left_out(rows: &SavedRows) -> Vec<(usize, u64)> {
        rows.batches().iter().map(|batch| (batch.lines.lines().count(), batch.left_out)).collect()
    }

    #[test]
    fn workers_share_the_limit_of_failures_which_leaves_room_for_values() {
        let lines = "{}\n".repeat(6_000);
        let failures = RowBatch { lines, ..RowBatch::new(RowDestination::Failures) };
        let mut rows = SavedRows::default();

        for worker in ["a", "b"] {
            rows.add(worker, &failures);
            rows.add(worker, &values("[1]\n".to_owned()));
        }

        assert_eq!(kept_and_left_out(&rows), [(6_000, 0), (2, 0), (4_000, 2_000)]);
    }

    #[test]
    fn values_beyond_a_limit_are_counted() {
        let largest = values("1".repeat(RowBatch::BYTES_MAX - 1) + "\n");
        let too_large = values("1".repeat(RowBatch::BYTES_MAX) + "\n");
        let mut rows = SavedRows::default();

        rows.add("a", &RowBatch { left_out: 10, ..too_large });
        for _ in 0..258 {
            rows.add("a", &largest);
        }

        assert_eq!(kept_and_left_out(&rows), [(256, 13)]);
    }
}
