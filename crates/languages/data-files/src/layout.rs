//! Finds the header row and the columns in the first records of a file.
//!
//! The first record is the header row unless it cannot be one, so a clean file is never read in
//! another way. A wrong choice is never silent: the test then names a column that does not exist.

use crate::record::Record;
use crate::{Options, ReadError, ReadWarning};

/// Number of records from which the layout is detected.
pub(crate) const SAMPLE_RECORDS: usize = 100;
/// Maximum number of records that are skipped in search of the header row.
const TITLE_ROWS_MAX: usize = 30;

/// The number of records, such as titles and comments, that precede the header row.
pub(crate) fn title_rows(sample: &[Record<'_>], options: &Options) -> usize {
    // The user has said where the table starts, and the sample begins there.
    if options.skip.is_some() {
        return 0;
    }

    let header = match &options.columns {
        Some(columns) => find_header_with_names(sample, columns),
        None => guess_header(sample),
    };
    header.unwrap_or(0)
}

/// The index of a record with the user's column names, if all records before it have too few values
/// to be complete rows.
fn find_header_with_names(sample: &[Record<'_>], columns: &[String]) -> Option<usize> {
    let index =
        sample.iter().take(TITLE_ROWS_MAX + 1).position(|record| has_names(record, columns))?;
    let follows_titles = sample[..index].iter().all(|record| record.filled_count() < columns.len());
    follows_titles.then_some(index)
}

/// The index of the first record with text in every used column, if it looks like a header. It must
/// follow a blank line or nothing but titles, because skipping other records could lose data.
fn guess_header(sample: &[Record<'_>]) -> Option<usize> {
    let used = used_columns(sample);
    // The first of several columns may be an index, which has no name.
    let named = if used.len() > 1 { &used[1..] } else { &used[..] };

    let mut follows_titles = true;
    for (index, record) in sample.iter().take(TITLE_ROWS_MAX + 1).enumerate() {
        let names_all_columns = named.iter().all(|&column| record.has_text_in(column));
        if names_all_columns && !is_comment(record, sample.get(index + 1), used.len()) {
            let is_header = (follows_titles || record.follows_blank) && can_be_header(record);
            return is_header.then_some(index);
        }
        follows_titles &= looks_like_title(record, used.len());
    }
    None
}

fn starts_with_hash(record: &Record<'_>) -> bool {
    record.names().next().is_some_and(|name| name.starts_with('#'))
}

/// Tells a comment from a header such as `#,name`, which is as wide as the next record.
fn is_comment(record: &Record<'_>, next: Option<&Record<'_>>, column_count: usize) -> bool {
    let Some(next) = next else { return false };
    // Above a single column, a sentence such as `# Exported: May` is as wide as the header.
    let is_sentence = column_count == 1 && record.names().any(|name| name.starts_with("# "));
    starts_with_hash(record) && (is_sentence || next.cells.len() != record.cells.len())
}

fn looks_like_title(record: &Record<'_>, column_count: usize) -> bool {
    // A label with a value, as in `Exported:,May,,`, differs from data only in a wider table.
    let is_labeled_value = record.filled_count() == 2 && column_count > 3;
    record.filled_count() == 1 || starts_with_hash(record) || is_labeled_value
}

/// The columns that have text in most records. Only the second half of the sample counts, because
/// the first half may have titles.
fn used_columns(sample: &[Record<'_>]) -> Vec<usize> {
    let later = &sample[sample.len().saturating_sub(1) / 2..];
    let width = later.iter().map(Record::used_width).max().unwrap_or(0);
    let uses = |column: usize| later.iter().filter(|record| record.has_text_in(column)).count();
    (0..width).filter(|&column| uses(column) * 2 > later.len()).collect()
}

/// Whether the cells can be column names. Fewer than half may be numbers, and none may look like an
/// email address, an assignment, or a fragment of a user agent, such as `Mozilla (X11`.
fn can_be_header(record: &Record<'_>) -> bool {
    let is_name = |name: &str| {
        let is_balanced = name.matches('(').count() == name.matches(')').count();
        is_balanced && !name.contains(['@', '='])
    };
    let numbers = record.cells.iter().filter(|cell| cell.is_number()).count();
    record.names().all(is_name) && numbers * 2 < record.filled_count()
}

/// Whether a record has exactly these names, in any order and case.
fn has_names(record: &Record<'_>, columns: &[String]) -> bool {
    record.filled_count() == columns.len()
        && columns.iter().all(|column| record.names().any(|name| name.eq_ignore_ascii_case(column)))
}

/// The columns of a table.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub(crate) names: Vec<String>,
    /// The index of each named column among the cells of a record, in ascending order.
    pub(crate) positions: Vec<usize>,
    /// Number of fields in the header row.
    pub(crate) width: usize,
    /// `None` if the user has named the columns and the file starts with data.
    pub(crate) header_line: Option<usize>,
}

impl Layout {
    /// Takes the columns from the options, or else from `first`, the first record after any titles.
    pub(crate) fn of(
        first: &Record<'_>,
        options: &Options,
        warnings: &mut Vec<ReadWarning>,
    ) -> Result<Self, ReadError> {
        let Some(columns) = &options.columns else { return Self::of_header(first) };
        for (index, name) in columns.iter().enumerate() {
            if name.is_empty() || columns[..index].contains(name) {
                return Err(ReadError::GivenName(name.clone()));
            }
        }

        // With `skip`, the user has said that the data starts here, even if it looks like a header.
        let names = columns.clone();
        if options.skip.is_some() || !has_names(first, columns) {
            let width = names.len();
            return Ok(Self { names, positions: (0..width).collect(), width, header_line: None });
        }

        // The file has a header although the user has named the columns. Both must agree.
        // `names()` omits blank cells, so the header may also have columns without a name.
        if !first.names().zip(columns).all(|(name, column)| name.eq_ignore_ascii_case(column)) {
            return Err(ReadError::OtherOrder { line: first.line });
        }
        warnings.push(ReadWarning::GivenHeader { line: first.line });
        Ok(Self { names, ..Self::of_header(first)? })
    }

    /// Takes the columns from a header row, and leaves out those without a name.
    fn of_header(header: &Record<'_>) -> Result<Self, ReadError> {
        let line = header.line;
        let mut layout =
            Self { width: header.cells.len(), header_line: Some(line), ..Self::default() };
        for (position, cell) in header.cells.iter().enumerate() {
            let name = cell.name().to_owned();
            if let Some(known) = layout.names.iter().position(|known| *known == name) {
                let first = layout.positions[known] + 1;
                let second = position + 1;
                return Err(ReadError::Duplicate { line, name, first, second });
            }
            if !name.is_empty() {
                layout.names.push(name);
                layout.positions.push(position);
            }
        }
        Ok(layout)
    }

    /// Whether the cell at this index belongs to a column with a name.
    pub(crate) fn is_named(&self, position: usize) -> bool {
        self.positions.binary_search(&position).is_ok()
    }

    /// The columns that have no name in the header row, counted from 1.
    pub(crate) fn unnamed_columns(&self) -> Vec<usize> {
        (1..=self.width).filter(|column| !self.is_named(column - 1)).collect()
    }

    /// Whether a record repeats the header row, as in concatenated files. With one column, that is
    /// indistinguishable from a value.
    pub(crate) fn is_repeated_by(&self, record: &Record<'_>) -> bool {
        self.header_line.is_some() && self.names.len() > 1 && record.names().eq(&self.names)
    }
}
