//! Recognizes rows that may not be data.

use crate::Doubt;
use crate::record::{Cell, Record};

/// First words of a row of totals, in lower case.
const TOTALS: [&str; 9] =
    ["total", "totals", "subtotal", "grand", "sum", "summe", "gesamt", "totale", "totaal"];

/// Two stray quotes in one column make one valid value of all that lies between them.
pub(crate) fn has_rows_in_quotes(record: &Record<'_>, delimiter: char) -> bool {
    let width = record.cells.len();
    let swallows = |(column, cell): (usize, &Cell<'_>)| {
        let Some((first, _)) = cell.text.split_once(['\r', '\n']) else { return false };
        let last = cell.text.rsplit(['\r', '\n']).next().unwrap_or_default();
        let count = |line: &str| line.matches(delimiter).count();
        count(first) == width - 1 - column && count(last) == column
    };
    width > 1 && record.cells.iter().enumerate().filter(|(_, cell)| cell.is_quoted).any(swallows)
}

/// Detects a first row that underlines the header, or that has one value and precedes a blank row.
pub(crate) fn decoration(data: &[Record<'_>]) -> Option<Doubt> {
    let [first, second, ..] = data else { return None };
    let is_ruler =
        first.names().all(|name| name.len() > 1 && name.chars().all(|c| c == '-' || c == '='));
    let is_title = first.filled() == 1 && second.filled() > 1 && second.follows_blank;
    (is_ruler || is_title).then_some(Doubt::Units { line: first.line })
}

/// Detects a first row that has no number where all others have one, or only text in brackets.
pub(crate) fn units(data: &[Record<'_>]) -> Option<Doubt> {
    let (first, others) = data.split_first().filter(|(_, others)| others.len() > 1)?;
    let has_number =
        |record: &Record<'_>, column: usize| record.cells.get(column).is_some_and(Cell::is_number);
    let numeric = (0..first.cells.len())
        .filter(|&column| others.iter().all(|record| has_number(record, column)));
    let numeric: Vec<usize> = numeric.collect();
    let lacks_numbers = numeric.iter().any(|&column| first.has(column))
        && !numeric.iter().any(|&column| has_number(first, column));
    let is_in_brackets = |record: &Record<'_>| {
        record.names().all(|name| name.starts_with(['(', '[']) && name.ends_with([')', ']']))
    };
    let is_units = lacks_numbers || is_in_brackets(first) && !is_in_brackets(&others[0]);
    is_units.then_some(Doubt::Units { line: first.line })
}

pub(crate) fn is_footer(last: &Record<'_>, first: &Record<'_>) -> bool {
    let label = last.names().next().unwrap_or_default();
    let word = label.split([' ', ':']).next().unwrap_or_default();
    let is_total = TOTALS.iter().any(|total| total.eq_ignore_ascii_case(word));
    is_total || last.follows_blank && last.filled() < first.filled()
}
