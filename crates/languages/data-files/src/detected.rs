//! The detected format of a file, and warnings about it.

use std::fmt;

use hyperscale_charset::Encoding;

/// The kind of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names explain the fields")]
pub enum FileKind {
    /// Text with a delimiter.
    Delimited { encoding: Encoding, delimiter: u8 },
    /// An `.xlsx` workbook.
    Workbook { sheet: String },
}

/// The detected format and layout of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DetectedFormat {
    /// The kind of the file.
    pub kind: FileKind,
    /// Line of the header row, from 1.
    pub header_line: Option<usize>,
    /// Rows with text before the header row.
    pub title_rows: usize,
    /// Empty rows between the rows of data.
    pub empty_rows: usize,
    /// Columns without a name that were left out, from 1.
    pub unnamed_columns: Vec<usize>,
    /// Set if spaces around values were removed.
    pub is_trimmed: bool,
}

/// Displays a delimiter in the syntax of a test file.
struct Delimiter(u8);

impl fmt::Display for Delimiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", char::from(self.0).escape_default())
    }
}

impl fmt::Display for DetectedFormat {
    /// Describes the format in one line, which `hyperscale plan` shows for each data file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            FileKind::Delimited { encoding, delimiter } => {
                write!(f, "CSV in {encoding}, delimiter {}", Delimiter(*delimiter))?;
            }
            FileKind::Workbook { sheet } => write!(f, "workbook, sheet `{sheet}`")?,
        }
        match self.header_line {
            Some(line) => write!(f, ", header in line {line}")?,
            None => f.write_str(", no header")?,
        }

        for (count, kind) in [(self.title_rows, "title"), (self.empty_rows, "empty")] {
            match count {
                0 => {}
                1 => write!(f, ", 1 {kind} row skipped")?,
                _ => write!(f, ", {count} {kind} rows skipped")?,
            }
        }
        for column in &self.unnamed_columns {
            write!(f, ", unnamed column {column} skipped")?;
        }
        if self.is_trimmed {
            f.write_str(", spaces trimmed")?;
        }
        Ok(())
    }
}

/// A warning that the file may have been misread. Values are never shown: they can be passwords.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum ReadWarning {
    #[error(
        "it was read with the delimiter {}, but {} also divides line {line} and those after it; \
         set `delimiter`",
        Delimiter(*.chosen),
        Delimiter(*.other)
    )]
    Delimiter { line: usize, chosen: u8, other: u8 },
    #[error(
        "line {line} has a value with spaces around it, which are kept; set `trim: true` to remove \
         them, or `trim: false` if they belong to it"
    )]
    Spaces { line: usize },
    #[error("line {line} repeats the header row and is skipped")]
    RepeatedHeader { line: usize },
    #[error(
        "line {line} is skipped because it has the names of `columns`; remove `columns`, or set \
         `skip: 0` if the line is data"
    )]
    GivenHeader { line: usize },
    #[error("line {line} looks like units, a title or a ruler; remove it if it is not data")]
    Units { line: usize },
    #[error("line {line} looks like totals or a footer; remove it if it is not data")]
    Footer { line: usize },
    #[error(
        "a value in quotes that starts in line {line} contains what looks like further rows; check \
         for a stray quote"
    )]
    RowsInQuotes { line: usize },
    #[error(
        "line {line} is skipped as a title; set `skip: 1` if that is right, or else put the values that \
         contain a delimiter in quotes"
    )]
    Title { line: usize },
    #[error("the workbook has several sheets and `{sheet}` was read; set `sheet`")]
    Sheets { sheet: String },
}

impl ReadWarning {
    /// Whether it is about a row that was passed on, but that is probably not one row of data.
    #[must_use]
    pub const fn is_suspicious_row(&self) -> bool {
        matches!(self, Self::Units { .. } | Self::Footer { .. } | Self::RowsInQuotes { .. })
    }
}
