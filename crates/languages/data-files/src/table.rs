//! The entry point, which distinguishes workbooks from text.

use hyperscale_charset::Encoding;

use crate::{DetectedFormat, Doubt, ReadError, TooLarge, delimited, workbook};

/// Settings that override detection.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Column names, for a file without a header row.
    pub columns: Option<Vec<String>>,
    /// An ASCII character.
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
    pub doubts: Vec<Doubt>,
}

/// Reads a CSV file or an `.xlsx` workbook, detected by content.
///
/// # Errors
///
/// If the file is not a table or is ambiguous. The sink may have received rows by then.
pub fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    match bytes {
        [b'P', b'K', 3, 4, ..] => workbook::read(bytes, options, sink),
        [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            Err(ReadError::OtherFormat("an `.xls` workbook, or one with a password"))
        }
        [0x1f, 0x8b, ..] => Err(ReadError::OtherFormat("compressed with gzip")),
        [b'P', b'A', b'R', b'1', 0x15, ..] => Err(ReadError::OtherFormat("a Parquet file")),
        _ if options.sheet.is_some() => Err(ReadError::NoWorkbook),
        _ => delimited::read(bytes, options, sink),
    }
}
