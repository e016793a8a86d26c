//! Rows of CSV files and workbooks.
//!
//! Rows are first read into a packed form, in which bytes that never occur in UTF-8 separate rows
//! and values, so that nothing is escaped. A blob is the encoded table that workers receive.

use hyperscale_data_files::Options;
use hyperscale_plan::limits::{COLUMNS_MAX, DATA_BYTES_MAX};
use hyperscale_plan::packed_rows;

use super::{DataFile, Rows, TOO_LARGE};
use crate::compile::Compiler;
use crate::compile::fields::Fields;
use crate::diagnostics::Draft;

/// The reason that packed rows cannot be converted to JSON.
#[derive(Debug, thiserror::Error)]
enum ConversionError {
    #[error(transparent)]
    InvalidText(#[from] std::str::Utf8Error),
    #[error(transparent)]
    Serialization(#[from] serde_json::Error),
}

impl<'n> Compiler<'n> {
    pub(super) fn table(&mut self, bytes: Vec<u8>, file: DataFile<'_, 'n>) -> Result<Rows, Draft> {
        let mut packed = Vec::new();
        let mut count = 0;
        let table =
            hyperscale_data_files::read(&bytes, &self.table_options(file.fields)?, &mut |row| {
                packed_rows::push(&mut packed, row);
                count += 1;
                if packed.len() > DATA_BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
            });
        // Never hold the file, the packed rows, and their JSON in memory together.
        drop(bytes);

        let table = table.map_err(|error| file.error(error))?;
        if table.columns.len() > COLUMNS_MAX {
            return Err(file.error(format!("it has more than {COLUMNS_MAX} columns")));
        }
        table.warnings.iter().for_each(|doubt| self.collector.push(file.warning(doubt)));

        // Workers of all releases read JSON lines, so the compact packed form is only kept for a
        // table that would otherwise be too large.
        let blob = json_lines(&packed).map_err(|error| file.error(error))?.unwrap_or(packed);
        let detected = Some(table.detected.to_string());
        Ok(Rows { blob, count, columns: Some(table.columns), fields: None, detected })
    }

    fn table_options(&self, fields: Fields<'n>) -> Result<Options, Draft> {
        let consts = &self.consts;
        let delimiter = |node| match consts.text(node)?.as_bytes() {
            b"\\t" => Ok(b'\t'),
            [delimiter] if !b"\"\r\n".contains(delimiter) => Ok(*delimiter),
            _ => Err(Draft::error(
                node.span,
                "the delimiter must be one ASCII character, and no quote or line break",
            )),
        };

        let columns = fields.get("columns").map(|node| consts.texts(node)).transpose()?;
        let skip = fields.get("skip").map(|node| consts.count_u32(node, 0, u32::MAX));
        Ok(Options {
            columns: columns.map(|names| names.into_iter().map(|(name, _)| name).collect()),
            delimiter: fields.get("delimiter").map(delimiter).transpose()?,
            encoding: self.encoding(fields)?,
            skip: skip.transpose()?.map(|lines| lines as usize),
            trim: fields.get("trim").map(|node| consts.bool(node)).transpose()?,
            sheet: fields.get("sheet").map(|node| consts.text(node)).transpose()?,
        })
    }
}

/// The rows as JSON arrays, one per line; `None` if that exceeds the blob limit.
fn json_lines(packed: &[u8]) -> Result<Option<Vec<u8>>, ConversionError> {
    // The size is computed first, so that nothing is allocated for a table that does not fit. The
    // comma after the last value of a row accounts for its closing bracket.
    // A packed row always has at least one value.
    let mut size = 0;
    for start in packed_rows::starts(packed) {
        size += "[\n".len();
        for value in packed_rows::values(&packed[start..]) {
            size += value?.bytes().map(escaped_size).sum::<usize>() + "\"\",".len();
        }
    }
    if size > DATA_BYTES_MAX {
        return Ok(None);
    }

    let mut lines = Vec::with_capacity(size);
    let mut row = Vec::new();
    for start in packed_rows::starts(packed) {
        row.clear();
        for value in packed_rows::values(&packed[start..]) {
            row.push(value?);
        }
        serde_json::to_writer(&mut lines, &row)?;
        lines.push(b'\n');
    }
    debug_assert_eq!(lines.len(), size);
    Ok(Some(lines))
}

/// Length of a byte after JSON string escaping.
const fn escaped_size(byte: u8) -> usize {
    match byte {
        b'"' | b'\\' | 0x08 | b'\t' | b'\n' | 0x0c | b'\r' => 2,
        0..0x20 => 6,
        _ => 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_of_json_is_known_before_it_is_written() {
        let all: String = ('\0'..='ü').collect();
        let mut packed = Vec::new();
        packed_rows::push(&mut packed, &[&all, ""]);

        let lines = json_lines(&packed).unwrap().unwrap();

        assert_eq!(lines.capacity(), lines.len());
        assert_eq!(serde_json::from_slice::<[String; 2]>(&lines).unwrap(), [all, String::new()]);
    }
}
