//! A table whose cells are already formatted.

#![expect(clippy::cast_precision_loss, reason = "the values only sort rows")]

use hyperscale_metrics::Unit;
use hyperscale_results::{Latency, amount, count, moment, plain, share, us};
use serde::Serialize;

/// The text of a value that was not measured.
pub(super) const UNKNOWN: &str = "–";

/// A table of a report. Views leave it out if it has no rows.
#[derive(Debug, Clone, Serialize)]
pub struct Table {
    pub(crate) title: &'static str,
    /// A remark on the whole table, or an empty string.
    pub(crate) caption: String,
    pub(crate) columns: Vec<Column>,
    pub(crate) rows: Vec<Vec<Cell>>,
}

impl Table {
    pub(super) fn new(title: &'static str, columns: &[(&'static str, ColumnKind)]) -> Self {
        let columns = columns.iter().map(|&(title, kind)| Column { title, kind }).collect();
        Self { title, caption: String::new(), columns, rows: Vec::new() }
    }
}

#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Column {
    pub(crate) title: &'static str,
    pub(crate) kind: ColumnKind,
}

/// The kinds of columns, in the order in which a table has them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ColumnKind {
    /// Text that identifies the row.
    Label,
    Number,
    /// A number that a narrow view may leave out.
    ExtraNumber,
    /// Long text, which a narrow view puts below the row.
    Detail,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Cell {
    pub(crate) text: String,
    /// The number by which the column is sorted.
    value: Option<f64>,
    /// Set in the first cell of a row that views mark as failing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_failing: bool,
}

impl Cell {
    pub(super) fn text(text: &str) -> Self {
        Self { text: plain(text), value: None, is_failing: false }
    }

    pub(super) const fn number(text: String, value: f64) -> Self {
        Self { text, value: Some(value), is_failing: false }
    }

    pub(super) fn failing_if(self, is_failing: bool) -> Self {
        Self { is_failing, ..self }
    }

    pub(super) fn count(number: u64) -> Self {
        Self::number(count(number), number as f64)
    }

    pub(super) fn percentage(part: u64, all: u64) -> Self {
        if all == 0 {
            return Self::text(UNKNOWN);
        }
        Self::number(share(part, all), part as f64 / all as f64)
    }

    pub(super) fn fraction(fraction: f64) -> Self {
        Self::number(amount(fraction, &Unit::SHARE), fraction)
    }

    /// One statistic of `latency`, which is meaningless without samples.
    pub(super) fn latency(latency: &Latency, micros: f64) -> Self {
        if latency.count == 0 {
            return Self::text(UNKNOWN);
        }
        Self::number(us(micros), micros)
    }

    pub(super) fn moment(millis: Option<u64>, load_started_ms: u64) -> Self {
        match millis {
            Some(millis) => Self::number(moment(millis, load_started_ms), millis as f64),
            None => Self::text(UNKNOWN),
        }
    }
}
