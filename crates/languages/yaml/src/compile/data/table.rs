//! Rows of CSV files and workbooks.
//!
//! A blob is the encoded table that workers receive. It has JSON lines, like those of all other
//! sources. Only a table that would be too large as JSON gets the compact form of [`packed_rows`].

use hyperscale_data_files::{Options, ReadError, Table, push_json_line};
use hyperscale_plan::limits::{COLUMNS_MAX, DATA_BYTES_MAX};
use hyperscale_plan::packed_rows;

use super::{DataFile, Rows, TOO_LARGE};
use crate::compile::Compiler;
use crate::compile::fields::Fields;
use crate::consts::Consts;
use crate::diagnostics::Draft;

impl<'n> Compiler<'n> {
    pub(super) fn table(&mut self, bytes: &[u8], file: DataFile<'_, 'n>) -> Result<Rows, Draft> {
        let options = self.table_options(file.fields)?;
        let encoded = match EncodedTable::read(bytes, &options, push_json_line) {
            Err(ReadError::TooLarge(_)) => EncodedTable::read(bytes, &options, packed_rows::push),
            as_json => as_json,
        };
        let EncodedTable { table, blob, count } = encoded.map_err(|error| file.error(error))?;

        if table.columns.len() > COLUMNS_MAX {
            return Err(file.error(format!("it has more than {COLUMNS_MAX} columns")));
        }
        let uses_all_rows = self.read(file.fields.get("all_rows"), Consts::bool).unwrap_or(false);
        for doubt in &table.warnings {
            if !doubt.is_suspicious_row() {
                self.collector.push(file.warning(doubt));
            } else if !uses_all_rows {
                let note = "to use the file as it is, set `all_rows: true`";
                self.collector.push(file.error(doubt).note(note).link("data"));
            }
        }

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

/// A table with the blob of its rows.
struct EncodedTable {
    table: Table,
    blob: Vec<u8>,
    count: u64,
}

impl EncodedTable {
    fn read(
        bytes: &[u8],
        options: &Options,
        push_row: fn(&mut Vec<u8>, &[&str]),
    ) -> Result<Self, ReadError> {
        let mut blob = Vec::new();
        let mut count = 0;
        let table = hyperscale_data_files::read(bytes, options, &mut |row| {
            push_row(&mut blob, row);
            count += 1;
            if blob.len() > DATA_BYTES_MAX { Err(TOO_LARGE) } else { Ok(()) }
        })?;
        Ok(Self { table, blob, count })
    }
}
