//! The cost of a database's statements over time.

use std::collections::BTreeMap;
use std::ops::{AddAssign, Range};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::slots::{Resolution, seconds_of};
use crate::Period;

/// Maximum number of statements per database. A new one replaces the one that has cost the least.
const STATEMENTS_MAX: usize = 60;
/// A reading that overlaps the previous one by more than this comes from a second worker.
const OVERLAP_MAX: Duration = Duration::from_millis(500);

/// What the executions of a statement have cost in some time.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize, Deserialize)]
#[serde(from = "StoredCost", into = "StoredCost")]
pub struct StatementCost {
    /// The executions that have finished.
    pub calls: f64,
    /// Their total duration, including waits.
    pub seconds: f64,
    /// The rows that they have returned or changed.
    pub rows: f64,
    /// The rows that MySQL has examined for them.
    pub rows_read: f64,
    /// The pages that PostgreSQL has read for them, from its cache or its disk.
    pub pages_read: f64,
    /// The time for which executions have waited for locks, estimated from samples.
    pub waiting_seconds: f64,
    /// The time for which other sessions have waited for a transaction whose latest statement it was.
    pub blocking_seconds: f64,
    /// The part of that time in which the transaction was idle.
    pub idle_blocking_seconds: f64,
}

impl StatementCost {
    /// Combines two costs, field by field.
    #[must_use]
    pub fn zip_with(self, other: Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        let (own, other) = (self.fields(), other.fields());
        Self::of_fields(std::array::from_fn(|field| combine(own[field], other[field])))
    }

    const fn fields(self) -> [f64; 8] {
        [
            self.calls,
            self.seconds,
            self.rows,
            self.rows_read,
            self.pages_read,
            self.waiting_seconds,
            self.blocking_seconds,
            self.idle_blocking_seconds,
        ]
    }

    const fn of_fields(fields: [f64; 8]) -> Self {
        Self {
            calls: fields[0],
            seconds: fields[1],
            rows: fields[2],
            rows_read: fields[3],
            pages_read: fields[4],
            waiting_seconds: fields[5],
            blocking_seconds: fields[6],
            idle_blocking_seconds: fields[7],
        }
    }

    /// The time by which statements are ranked. One that still waits has no duration yet.
    #[must_use]
    pub fn busy_seconds(&self) -> f64 {
        self.seconds.max(self.waiting_seconds).max(self.blocking_seconds)
    }
}

impl AddAssign for StatementCost {
    fn add_assign(&mut self, other: Self) {
        *self = self.zip_with(other, |own, other| own + other);
    }
}

/// The fields of a cost. Those of blocking are left out if it has blocked nothing.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum StoredCost {
    Plain([f64; 6]),
    Blocking([f64; 8]),
}

impl From<StoredCost> for StatementCost {
    fn from(stored: StoredCost) -> Self {
        Self::of_fields(match stored {
            StoredCost::Plain(plain) => std::array::from_fn(|at| *plain.get(at).unwrap_or(&0.0)),
            StoredCost::Blocking(fields) => fields,
        })
    }
}

impl From<StatementCost> for StoredCost {
    fn from(cost: StatementCost) -> Self {
        let fields @ [plain @ .., _, _] = cost.fields();
        if cost.blocking_seconds > 0.0 { Self::Blocking(fields) } else { Self::Plain(plain) }
    }
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct StatementRecord {
    /// From the start of the job.
    slots: Vec<StatementCost>,
    /// The end of the latest reading.
    until: Duration,
}

impl StatementRecord {
    pub(super) fn cost_in(&self, slots: Range<usize>) -> StatementCost {
        sum(self.slots.iter().take(slots.end).skip(slots.start))
    }

    pub(super) fn merge_pairs(&mut self) {
        self.slots = self.slots.chunks(2).map(sum).collect();
    }
}

fn sum<'a>(costs: impl IntoIterator<Item = &'a StatementCost>) -> StatementCost {
    let mut total = StatementCost::default();
    costs.into_iter().for_each(|cost| total += *cost);
    total
}

/// Spreads a cost evenly over its time.
#[expect(clippy::cast_precision_loss, reason = "seconds stay below 2^53")]
pub(super) fn add(
    statements: &mut BTreeMap<String, StatementRecord>,
    text: &str,
    resolution: Resolution,
    during: Period,
    cost: StatementCost,
) {
    if !cost.fields().iter().all(|value| (0.0..super::MAGNITUDE_MAX).contains(value)) {
        return;
    }
    if statements.len() >= STATEMENTS_MAX && !statements.contains_key(text) {
        let totals = statements.iter().map(|(text, record)| (sum(&record.slots), text));
        let cheapest = totals.min_by(|a, b| a.0.busy_seconds().total_cmp(&b.0.busy_seconds()));
        if let Some(text) = cheapest.map(|(_, text)| text.clone()) {
            statements.remove(&text);
        }
    }

    let (from, to) = during;
    let record = statements.entry(text.to_owned()).or_default();
    if from.saturating_add(OVERLAP_MAX) < record.until {
        return;
    }
    record.until = to;

    let (first, last) = seconds_of(during);
    for (slot, seconds) in resolution.slots_mut(&mut record.slots, during) {
        let fraction = f64::from(seconds) / (last - first + 1) as f64;
        *slot += cost.zip_with(cost, |value, _| value * fraction);
    }
}
