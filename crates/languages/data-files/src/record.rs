//! A line of a file or a row of a sheet, before it is known to be data.

use std::borrow::Cow;

/// One field of a record, without its quotes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Cell<'a> {
    pub(crate) text: Cow<'a, str>,
    /// Whether the value was in quotes, where spaces around it are part of the value.
    pub(crate) is_quoted: bool,
}

impl Cell<'_> {
    /// The text as a column name. Concatenated files have byte order marks in the middle.
    pub(crate) fn name(&self) -> &str {
        self.text.trim_start_matches('\u{feff}').trim()
    }

    pub(crate) fn is_blank(&self) -> bool {
        self.text.trim_start().is_empty()
    }

    /// Whether the value is unquoted and has spaces around it.
    pub(crate) fn is_padded(&self) -> bool {
        !self.is_quoted && self.text.trim().len() < self.text.len()
    }

    /// Whether the text looks like a number in any locale, with or without separators.
    pub(crate) fn is_number(&self) -> bool {
        let text = self.name();
        text.bytes().any(|byte| byte.is_ascii_digit())
            && text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.,".contains(&byte))
    }
}

/// The cells of a title, header, or data row. A quoted value can span several lines.
#[derive(Debug, Clone, Default)]
pub(crate) struct Record<'a> {
    /// Its first line, from 1.
    pub(crate) line: usize,
    pub(crate) cells: Vec<Cell<'a>>,
    /// Set if a blank line or row directly precedes it.
    pub(crate) follows_blank: bool,
}

impl Record<'_> {
    /// Whether the record has no value. A lone `""` counts as a value, because that is how programs
    /// write an empty string in a table with one column.
    pub(crate) fn is_blank(&self) -> bool {
        !matches!(self.cells[..], [Cell { is_quoted: true, .. }])
            && self.cells.iter().all(Cell::is_blank)
    }

    /// Number of cells with text.
    pub(crate) fn filled_count(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_blank()).count()
    }

    /// The number of cells, without the blank ones at the end.
    pub(crate) fn used_width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.is_blank()).map_or(0, |last| last + 1)
    }

    pub(crate) fn has_text_in(&self, column: usize) -> bool {
        self.cells.get(column).is_some_and(|cell| !cell.is_blank())
    }

    /// The trimmed texts of all cells that are not blank.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(Cell::name).filter(|name| !name.is_empty())
    }
}

/// Records that are not blank, in the order of the file.
pub(crate) trait Records<'a> {
    /// Overwrites `record` with the next one, to reuse its memory. Returns false at the end.
    fn next_record(&mut self, record: &mut Record<'a>) -> Result<bool, crate::ReadError>;

    /// Number of blank records so far.
    fn blank_count(&self) -> usize;
}
