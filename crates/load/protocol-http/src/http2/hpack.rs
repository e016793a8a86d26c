//! HPACK (RFC 7541), tuned for a client: request headers repeat, response headers are read once.
//!
//! A header block is a list of fields. Each is either an index into a table or a literal, which may
//! also be added to the table. The table has a static and a dynamic part. Both peers keep a copy of
//! the dynamic part, so every block must be processed, in order.

#![expect(clippy::cast_possible_truncation, reason = "bits are taken one group at a time")]

mod huffman;
mod table;
mod wire;

use crate::http2::hpack::table::{ENTRY_OVERHEAD, Field, NO_INDEX, TABLE_BYTES_MAX, Table};
pub(crate) use crate::http2::hpack::wire::Malformed;
use crate::http2::hpack::wire::{
    HUFFMAN_STRING, INDEXED_FIELD, LITERAL_WITH_INDEXING, LITERAL_WITHOUT_INDEXING, RAW_STRING,
    TABLE_SIZE_UPDATE, put_int, take_int,
};
use crate::http2::tables::STATIC;

/// Encodes the request headers of one connection.
#[derive(Debug)]
pub(crate) struct Encoder {
    table: Table,
    /// A new table size, which the next block must announce.
    pending_size_update: Option<usize>,
}

impl Encoder {
    pub(crate) fn new() -> Self {
        Self { table: Table::new(), pending_size_update: None }
    }

    /// Returns a number that changes whenever the table does.
    pub(crate) fn table_version(&self) -> u64 {
        self.table.version
    }

    /// Applies the server's limit for the table, which never grows beyond the default size.
    pub(crate) fn limit_table(&mut self, max_size: usize) {
        let max_size = max_size.min(TABLE_BYTES_MAX);
        if max_size != self.table.max_size {
            self.table.resize(max_size);
            self.pending_size_update = Some(max_size);
        }
    }

    /// Appends a header block to `out`.
    pub(crate) fn encode<'a>(
        &mut self,
        fields: impl Iterator<Item = Field<'a>>,
        out: &mut Vec<u8>,
    ) {
        if let Some(max_size) = self.pending_size_update.take() {
            put_int(out, TABLE_SIZE_UPDATE, max_size);
        }
        for (name, value) in fields {
            match self.table.index_of((name, value)) {
                Some(index) => put_int(out, INDEXED_FIELD, index),
                None => self.encode_literal(name, value, out),
            }
        }
    }

    fn encode_literal(&mut self, name: &[u8], value: &[u8], out: &mut Vec<u8>) {
        let position = STATIC.iter().position(|(known, _)| known.as_bytes() == name);
        let name_index = position.map_or(NO_INDEX, |position| position + 1);

        // These values differ between requests; indexing them would only evict useful entries.
        let adds_entry = name != b":path" && name != b"content-length";
        if adds_entry {
            put_int(out, LITERAL_WITH_INDEXING, name_index);
        } else {
            put_int(out, LITERAL_WITHOUT_INDEXING, name_index);
        }

        if name_index == NO_INDEX {
            put_int(out, RAW_STRING, name.len());
            out.extend_from_slice(name);
        }
        put_int(out, RAW_STRING, value.len());
        out.extend_from_slice(value);

        if adds_entry {
            // This cannot fail, because there is no index to look up.
            self.table.add(NO_INDEX, name, value).unwrap_or_default();
        }
    }
}

/// Decodes the response headers of one connection.
#[derive(Debug)]
pub(crate) struct Decoder {
    table: Table,
    /// Holds the current name, if that is Huffman-coded.
    name_buffer: Vec<u8>,
    /// Holds the current value, if that is Huffman-coded.
    value_buffer: Vec<u8>,
    /// The last block, if it would decode to the same fields again; otherwise empty.
    repeatable_block: Vec<u8>,
    last_block_changed_table: bool,
    /// Repetitions of that block whose entries have not been added to the table yet.
    skipped: usize,
}

impl Decoder {
    pub(crate) fn new() -> Self {
        Self {
            table: Table::new(),
            name_buffer: Vec::new(),
            value_buffer: Vec::new(),
            repeatable_block: Vec::new(),
            last_block_changed_table: false,
            skipped: 0,
        }
    }

    /// Accepts a block without decoding it, if it has the same fields as the last one. Returns
    /// false if the block must be passed to [`Self::decode`].
    ///
    /// nginx adds the same entries to the table with every response. Such additions are deferred
    /// until the next block is decoded.
    pub(crate) fn skip_repeated(&mut self, block: &[u8]) -> bool {
        let is_repeated = !block.is_empty() && self.repeatable_block == block;
        if is_repeated && self.last_block_changed_table {
            // Once the repetitions fill the whole table, further ones leave it the same.
            self.skipped = (self.skipped + 1).min(TABLE_BYTES_MAX / ENTRY_OVERHEAD);
        }
        is_repeated
    }

    /// Passes the name and the value of each field in a block to `on_field`.
    pub(crate) fn decode(
        &mut self,
        block: &[u8],
        mut on_field: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), Malformed> {
        // Bring the table up to date with the blocks that were skipped.
        let mut repeatable = std::mem::take(&mut self.repeatable_block);
        for _ in 0..std::mem::take(&mut self.skipped) {
            self.read_block(&repeatable, &mut |_, _| {})?;
        }

        let version = self.table.version;
        let uses_dynamic_table = self.read_block(block, &mut on_field)?;
        self.last_block_changed_table = self.table.version != version;

        // If a block both reads and changes the table, its indices mean other fields next time.
        repeatable.clear();
        if !(self.last_block_changed_table && uses_dynamic_table) {
            repeatable.extend_from_slice(block);
        }
        self.repeatable_block = repeatable;
        Ok(())
    }

    /// Decodes the items of a block, and applies their changes to the table. Returns whether the
    /// block has read or resized the dynamic table.
    fn read_block(
        &mut self,
        mut bytes: &[u8],
        on_field: &mut impl FnMut(&[u8], &[u8]),
    ) -> Result<bool, Malformed> {
        let Self { table, name_buffer, value_buffer, .. } = self;
        let mut uses_dynamic_table = false;

        while let Some(&first_byte) = bytes.first() {
            if INDEXED_FIELD.matches(first_byte) {
                let index = take_int(&mut bytes, INDEXED_FIELD)?;
                uses_dynamic_table |= index > STATIC.len();
                let (name, value) = table.get(index)?;
                on_field(name, value);
            } else if TABLE_SIZE_UPDATE.matches(first_byte) {
                let max_size = take_int(&mut bytes, TABLE_SIZE_UPDATE)?;
                // The client's settings never allow the server more than this default size.
                if max_size > TABLE_BYTES_MAX {
                    return Err(Malformed);
                }
                table.resize(max_size);
                uses_dynamic_table = true;
            } else {
                // To a client, a "never indexed" literal is the same as one without indexing.
                let adds_entry = LITERAL_WITH_INDEXING.matches(first_byte);
                let prefix =
                    if adds_entry { LITERAL_WITH_INDEXING } else { LITERAL_WITHOUT_INDEXING };
                let name_index = take_int(&mut bytes, prefix)?;
                uses_dynamic_table |= name_index > STATIC.len();

                // A literal either spells out its name, or takes the name of a table entry.
                let has_name = name_index == NO_INDEX;
                let name = if has_name { take_string(&mut bytes, name_buffer)? } else { &[] };
                let value = take_string(&mut bytes, value_buffer)?;
                on_field(if has_name { name } else { table.get(name_index)?.0 }, value);
                if adds_entry {
                    // With an index, `add` looks the name up itself, and ignores the empty `name`.
                    table.add(name_index, name, value)?;
                }
            }
        }
        Ok(uses_dynamic_table)
    }
}

/// Reads a string, and advances `bytes` past it. Only a Huffman-coded string uses `buffer`.
fn take_string<'a: 'b, 'b>(
    bytes: &mut &'a [u8],
    buffer: &'b mut Vec<u8>,
) -> Result<&'b [u8], Malformed> {
    let is_huffman = HUFFMAN_STRING.matches(*bytes.first().ok_or(Malformed)?);
    // Both kinds of string encode their length in the same way.
    let length = take_int(bytes, RAW_STRING)?;
    let (text, rest) = bytes.split_at_checked(length).ok_or(Malformed)?;
    *bytes = rest;
    if !is_huffman {
        return Ok(text);
    }

    buffer.clear();
    huffman::decode(text, buffer)?;
    Ok(buffer)
}

#[cfg(test)]
mod tests;
