//! Heuristics for rows that may have been misread. They cause warnings, and never change the data.

use crate::record::{Cell, Record};

/// First words of a row of totals, in lower case.
const TOTALS: [&str; 9] =
    ["total", "totals", "subtotal", "grand", "sum", "summe", "gesamt", "totale", "totaal"];

/// Whether a quoted value seems to contain further rows.
///
/// Two stray quotes in one column turn everything between them into one valid value. Its first line
/// then has the delimiters to the right of that column, and its last line those to the left.
pub(crate) fn has_rows_in_quotes(record: &Record<'_>, delimiter: char) -> bool {
    let width = record.cells.len();
    if width <= 1 {
        return false;
    }

    let mut quoted_cells = record.cells.iter().enumerate().filter(|(_, cell)| cell.is_quoted);
    quoted_cells.any(|(column, cell)| {
        let Some((first_line, _)) = cell.text.split_once(['\r', '\n']) else { return false };
        let last_line = cell.text.rsplit(['\r', '\n']).next().unwrap_or_default();
        first_line.matches(delimiter).count() == width - 1 - column
            && last_line.matches(delimiter).count() == column
    })
}

/// Whether a title could be a column name: it is a single word, directly above the next record.
pub(crate) fn may_name_only_column(title: &Record<'_>, next: &Record<'_>) -> bool {
    let is_word = |name: &str| name.chars().all(|c| c.is_alphanumeric() || c == '_');
    title.cells.len() == 1 && title.names().all(is_word) && !next.follows_blank
}

/// Whether the first data row underlines the header, or has one value and precedes a blank row.
pub(crate) fn is_ruler_or_subtitle(first: &Record<'_>, others: &[Record<'_>]) -> bool {
    let Some(second) = others.first() else { return false };
    let is_ruler =
        first.names().all(|name| name.len() > 1 && name.chars().all(|c| c == '-' || c == '='));
    let is_subtitle =
        first.filled_count() == 1 && second.filled_count() > 1 && second.follows_blank;
    is_ruler || is_subtitle
}

/// Whether the first data row seems to hold units, such as `kg` above numbers, or `[ms]`. It takes
/// at least two other rows to tell.
pub(crate) fn is_units_row(first: &Record<'_>, others: &[Record<'_>]) -> bool {
    let [second, _, ..] = others else { return false };

    let numeric_columns: Vec<usize> = (0..first.cells.len())
        .filter(|&column| others.iter().all(|record| has_number_in(record, column)))
        .collect();
    let has_words_above_numbers = numeric_columns.iter().any(|&column| first.has_text_in(column))
        && !numeric_columns.iter().any(|&column| has_number_in(first, column));

    has_words_above_numbers || (is_in_brackets(first) && !is_in_brackets(second))
}

fn has_number_in(record: &Record<'_>, column: usize) -> bool {
    record.cells.get(column).is_some_and(Cell::is_number)
}

fn is_in_brackets(record: &Record<'_>) -> bool {
    record.names().all(|name| name.starts_with(['(', '[']) && name.ends_with([')', ']']))
}

/// Whether the last row has totals, or follows a blank row and has fewer values than the first.
pub(crate) fn is_footer(last: &Record<'_>, first: &Record<'_>) -> bool {
    let label = last.names().next().unwrap_or_default();
    let word = label.split([' ', ':']).next().unwrap_or_default();
    let is_total = TOTALS.iter().any(|total| total.eq_ignore_ascii_case(word));
    is_total || (last.follows_blank && last.filled_count() < first.filled_count())
}
