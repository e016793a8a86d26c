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
#[serde(from = "[f64; 6]", into = "[f64; 6]")]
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
}

impl StatementCost {
    /// Combines two costs, field by field.
    #[must_use]
    pub fn zip_with(self, other: Self, combine: impl Fn(f64, f64) -> f64) -> Self {
        let (own, other): ([f64; 6], [f64; 6]) = (self.into(), other.into());
        Self::from(std::array::from_fn(|field| combine(own[field], other[field])))
    }

    /// The time by which statements are ranked. One that still waits has no duration yet.
    #[must_use]
    pub fn busy_seconds(&self) -> f64 {
        self.seconds.max(self.waiting_seconds)
    }
}

impl AddAssign for StatementCost {
    fn add_assign(&mut self, other: Self) {
        *self = self.zip_with(other, |own, other| own + other);
    }
}

impl From<[f64; 6]> for StatementCost {
    fn from([calls, seconds, rows, rows_read, pages_read, waiting_seconds]: [f64; 6]) -> Self {
        Self { calls, seconds, rows, rows_read, pages_read, waiting_seconds }
    }
}

impl From<StatementCost> for [f64; 6] {
    fn from(cost: StatementCost) -> Self {
        [cost.calls, cost.seconds, cost.rows, cost.rows_read, cost.pages_read, cost.waiting_seconds]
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
    if !<[f64; 6]>::from(cost).iter().all(|value| (0.0..super::MAGNITUDE_MAX).contains(value)) {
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
