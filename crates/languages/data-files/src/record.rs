//! A line of a file or a row of a sheet, before it is known to be data.

use std::borrow::Cow;

#[derive(Debug, Clone, Default)]
pub(crate) struct Cell<'a> {
    pub(crate) text: Cow<'a, str>,
    /// Spaces in quotes belong to the value.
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

    pub(crate) fn is_padded(&self) -> bool {
        !self.is_quoted && self.text.trim().len() < self.text.len()
    }

    /// A number in any locale, with or without separators.
    pub(crate) fn is_number(&self) -> bool {
        let text = self.name();
        text.bytes().any(|byte| byte.is_ascii_digit())
            && text.bytes().all(|byte| byte.is_ascii_digit() || b"+-.,".contains(&byte))
    }
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Record<'a> {
    /// Its first line, from 1.
    pub(crate) line: usize,
    pub(crate) cells: Vec<Cell<'a>>,
    /// Set if a blank line or row directly precedes it.
    pub(crate) follows_blank: bool,
}

impl Record<'_> {
    /// A lone `""` is how writers keep an empty value in a table with one column.
    pub(crate) fn is_blank(&self) -> bool {
        !matches!(self.cells[..], [Cell { is_quoted: true, .. }])
            && self.cells.iter().all(Cell::is_blank)
    }

    /// Number of cells with text.
    pub(crate) fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_blank()).count()
    }

    /// Number of cells up to the last with text.
    pub(crate) fn extent(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.is_blank()).map_or(0, |last| last + 1)
    }

    pub(crate) fn has(&self, column: usize) -> bool {
        self.cells.get(column).is_some_and(|cell| !cell.is_blank())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(Cell::name).filter(|name| !name.is_empty())
    }
}

/// Records that are not blank, in the order of the file.
pub(crate) trait Records<'a> {
    /// Fills in the next record; false at the end.
    fn next_record(&mut self, record: &mut Record<'a>) -> Result<bool, crate::ReadError>;

    /// Number of blank records so far.
    fn blank(&self) -> usize;
}
