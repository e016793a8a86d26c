//! Finds the header row and the columns in the first records of a file.
//!
//! The first record is the header row unless it cannot be one, so a clean file is never read in
//! another way. A wrong choice is never silent: the test then names a column that does not exist.

use crate::record::Record;
use crate::{Doubt, Options, ReadError};

/// Number of records from which the layout is detected.
pub(crate) const SAMPLE_RECORDS: usize = 100;
const TITLE_ROWS_MAX: usize = 30;

/// The number of records before the header row. With `columns`, they are skipped only if a header
/// row with those names follows.
pub(crate) fn title_rows(sample: &[Record<'_>], options: &Options) -> usize {
    if options.skip.is_some() {
        return 0;
    }
    let candidates = sample.iter().take(TITLE_ROWS_MAX + 1);
    if let Some(columns) = &options.columns {
        let found = candidates.clone().position(|record| has_names(record, columns));
        let is_title = |record: &Record<'_>| record.filled() < columns.len();
        return found.filter(|at| sample[..*at].iter().all(is_title)).unwrap_or(0);
    }
    let used = used_columns(sample);
    // The first column may be an index, which has no name.
    let names_all = |record: &Record<'_>| {
        used.iter().skip(usize::from(used.len() > 1)).all(|&column| record.has(column))
    };
    let mut are_titles = true;
    for (at, record) in candidates.enumerate() {
        let is_comment = record.names().next().is_some_and(|name| name.starts_with('#'));
        let next = sample.get(at + 1);
        // Above a single column, a sentence such as `# Exported: May` is as wide as the header.
        let is_sentence = used.len() == 1 && record.names().any(|name| name.starts_with("# "));
        let is_stray = is_comment
            && next.is_some_and(|it| is_sentence || it.cells.len() != record.cells.len());
        if names_all(record) && !is_stray {
            let is_header = (are_titles || record.follows_blank) && can_be_header(record);
            return if is_header { at } else { 0 };
        }
        // Padded pairs, as in `Exported:,May,,`, precede only wider tables.
        let is_pair = record.filled() == 2 && used.len() > 3;
        are_titles &= record.filled() == 1 || is_comment || is_pair;
    }
    0
}

/// The columns that have text in many records. The later half has the fewest titles.
fn used_columns(sample: &[Record<'_>]) -> Vec<usize> {
    let later = &sample[sample.len().saturating_sub(1) / 2..];
    let width = later.iter().map(Record::extent).max().unwrap_or(0);
    let uses = |column: usize| later.iter().filter(|record| record.has(column)).count();
    (0..width).filter(|&column| uses(column) * 2 > later.len()).collect()
}

/// Names begin with a letter, and are not sentences, addresses, or user agents.
fn can_be_header(record: &Record<'_>) -> bool {
    let is_name = |name: &str| {
        let is_balanced = name.matches('(').count() == name.matches(')').count();
        is_balanced && !name.contains(['@', '='])
    };
    let numbers = record.cells.iter().filter(|cell| cell.is_number()).count();
    record.names().all(is_name) && numbers * 2 < record.filled()
}

/// Whether a record has exactly these names, in any order and case.
fn has_names(record: &Record<'_>, columns: &[String]) -> bool {
    record.filled() == columns.len()
        && columns.iter().all(|column| record.names().any(|name| name.eq_ignore_ascii_case(column)))
}

/// The columns of a table.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub(crate) names: Vec<String>,
    /// Position of each of them in a record, ascending.
    pub(crate) positions: Vec<usize>,
    /// Number of fields in the header row.
    pub(crate) width: usize,
    pub(crate) header_line: Option<usize>,
}

impl Layout {
    /// The layout that begins with this record, which is data if there is no `header_line`.
    pub(crate) fn of(
        first: &Record<'_>,
        options: &Options,
        doubts: &mut Vec<Doubt>,
    ) -> Result<Self, ReadError> {
        let Some(columns) = &options.columns else { return Self::of_header(first) };
        let is_wrong =
            |(at, name): &(usize, &String)| name.is_empty() || columns[..*at].contains(name);
        if let Some((_, name)) = columns.iter().enumerate().find(is_wrong) {
            return Err(ReadError::GivenName(name.clone()));
        }
        let names = columns.clone();
        if options.skip.is_some() || !has_names(first, columns) {
            let (positions, width) = ((0..names.len()).collect(), names.len());
            return Ok(Self { names, positions, width, header_line: None });
        }
        if !first.names().zip(columns).all(|(name, column)| name.eq_ignore_ascii_case(column)) {
            return Err(ReadError::OtherOrder { line: first.line });
        }
        doubts.push(Doubt::GivenHeader { line: first.line });
        Ok(Self { names, ..Self::of_header(first)? })
    }

    fn of_header(header: &Record<'_>) -> Result<Self, ReadError> {
        let line = header.line;
        let mut layout =
            Self { width: header.cells.len(), header_line: Some(line), ..Self::default() };
        for (position, cell) in header.cells.iter().enumerate() {
            let name = cell.name().to_owned();
            if let Some(known) = layout.names.iter().position(|known| *known == name) {
                let (first, second) = (layout.positions[known] + 1, position + 1);
                return Err(ReadError::Duplicate { line, name, first, second });
            }
            if !name.is_empty() {
                layout.names.push(name);
                layout.positions.push(position);
            }
        }
        Ok(layout)
    }

    /// Whether a record repeats the header row, as in concatenated files. With one column, that is
    /// indistinguishable from a value.
    pub(crate) fn is_repeated_by(&self, record: &Record<'_>) -> bool {
        self.header_line.is_some() && self.names.len() > 1 && record.names().eq(&self.names)
    }
}
