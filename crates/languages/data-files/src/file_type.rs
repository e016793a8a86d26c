//! The entry point, which distinguishes workbooks from text.

use crate::{Options, ReadError, Sink, Table, delimited, workbook};

/// Reads a CSV file or an `.xlsx` workbook, detected by content.
///
/// # Errors
///
/// If the file is not a table or is ambiguous. The sink may have received rows by then.
pub fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    match bytes {
        // An `.xlsx` workbook is a ZIP archive.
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
