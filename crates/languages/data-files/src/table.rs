//! The options for reading a table, and the result.

use hyperscale_charset::Encoding;

use crate::{DetectedFormat, ReadWarning, TooLarge};

/// Settings that override detection.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Column names, for a file without a header row.
    pub columns: Option<Vec<String>>,
    /// The ASCII character that separates values.
    pub delimiter: Option<u8>,
    /// Encoding of a file without a byte order mark.
    pub encoding: Option<Encoding>,
    /// Number of lines before the header row or, with `columns`, before the data.
    pub skip: Option<usize>,
    /// Remove spaces around values that are not in quotes.
    pub trim: Option<bool>,
    /// Name of the sheet in a workbook.
    pub sheet: Option<String>,
}

/// Receives each row, with one value for each column.
pub type Sink<'a> = &'a mut dyn FnMut(&[&str]) -> Result<(), TooLarge>;

/// A table whose rows have been read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Table {
    /// Column names: distinct and not empty.
    pub columns: Vec<String>,
    /// The detected format and layout.
    pub detected: DetectedFormat,
    /// Warnings for the user.
    pub warnings: Vec<ReadWarning>,
}
