//! A compact encoding for tables that would not fit into a blob as JSON lines.
//!
//! Each row begins with one byte and separates its values with another. Neither occurs in UTF-8, so
//! nothing is escaped, and a table is never larger than its CSV text.

use std::str::Utf8Error;

const ROW: u8 = 0xfe;
const SEPARATOR: u8 = 0xff;

/// Appends a row to a blob.
pub fn push(blob: &mut Vec<u8>, values: &[&str]) {
    for (at, value) in values.iter().enumerate() {
        blob.push(if at == 0 { ROW } else { SEPARATOR });
        blob.extend_from_slice(value.as_bytes());
    }
}

/// Whether a blob of rows has this form instead of JSON lines.
#[must_use]
pub fn is_packed(blob: &[u8]) -> bool {
    blob.first() == Some(&ROW)
}

/// The offset of each row in a blob.
pub fn starts(blob: &[u8]) -> impl Iterator<Item = usize> {
    blob.iter().enumerate().filter(|(_, byte)| **byte == ROW).map(|(at, _)| at)
}

/// The values of the row at the beginning of these bytes.
pub fn values(from_start: &[u8]) -> impl Iterator<Item = Result<&str, Utf8Error>> {
    let row = from_start.split(|byte| *byte == ROW).nth(1).unwrap_or_default();
    row.split(|byte| *byte == SEPARATOR).map(str::from_utf8)
}
