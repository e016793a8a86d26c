//! The table of header fields that a block can refer to by index (RFC 7541, sections 2.3 and 4).
//!
//! Indices start at 1 with the static entries, and continue with the dynamic ones, newest first.

use std::collections::VecDeque;

use crate::http2::hpack::wire::Malformed;
use crate::http2::tables::STATIC;

/// The name and the value of a header.
pub(super) type Field<'a> = (&'a [u8], &'a [u8]);

/// Takes the place of an index if a name is spelled out.
pub(super) const NO_INDEX: usize = 0;
/// The default size limit in HTTP/2. This client never uses or allows a larger table.
pub(super) const TABLE_BYTES_MAX: usize = 4096;
/// The size that each entry counts for, in addition to its name and value.
pub(super) const ENTRY_OVERHEAD: usize = 32;
/// The static entries after these have no values.
const STATIC_WITH_VALUES: usize = 16;
/// The text of evicted entries is removed once it exceeds this size.
const EVICTED_BYTES_MAX: usize = 8192;

/// The dynamic table. All text is in one buffer, oldest first, so that adding is cheap: servers
/// such as nginx add entries with every response and never refer to them.
#[derive(Debug)]
pub(super) struct Table {
    /// Newest first.
    entries: VecDeque<Entry>,
    text: Vec<u8>,
    /// Text before this offset belongs to evicted entries.
    evicted_bytes: usize,
    /// The size of all entries, including their overhead.
    size: usize,
    pub(super) max_size: usize,
    /// Counts every change: an encoded block keeps its meaning while this is constant.
    pub(super) version: u64,
}

/// The position of a field in the table's text, where the value follows the name.
#[derive(Debug)]
struct Entry {
    start: usize,
    name_len: usize,
    value_len: usize,
}

impl Entry {
    const fn end(&self) -> usize {
        self.start + self.name_len + self.value_len
    }

    const fn size(&self) -> usize {
        self.name_len + self.value_len + ENTRY_OVERHEAD
    }
}

impl Table {
    pub(super) fn new() -> Self {
        Self {
            entries: VecDeque::new(),
            text: Vec::new(),
            evicted_bytes: 0,
            size: 0,
            max_size: TABLE_BYTES_MAX,
            version: 0,
        }
    }

    pub(super) fn get(&self, index: usize) -> Result<Field<'_>, Malformed> {
        if let Some((name, value)) = static_entry(index) {
            return Ok((name.as_bytes(), value.as_bytes()));
        }
        let position = index.checked_sub(STATIC.len() + 1).ok_or(Malformed)?;
        self.entries.get(position).map(|entry| self.field(entry)).ok_or(Malformed)
    }

    /// Returns the index of an entry with both this name and this value.
    pub(super) fn index_of(&self, field: Field<'_>) -> Option<usize> {
        if let Some(position) = self.entries.iter().position(|entry| self.field(entry) == field) {
            return Some(STATIC.len() + position + 1);
        }
        STATIC[..STATIC_WITH_VALUES]
            .iter()
            .position(|(name, value)| (name.as_bytes(), value.as_bytes()) == field)
            .map(|position| position + 1)
    }

    /// Adds an entry with the name at `name_index`, or with `name` if that is [`NO_INDEX`].
    pub(super) fn add(
        &mut self,
        name_index: usize,
        name: &[u8],
        value: &[u8],
    ) -> Result<(), Malformed> {
        self.version += 1;

        let start = self.text.len();
        if let Some((name, _)) = static_entry(name_index) {
            self.text.extend_from_slice(name.as_bytes());
        } else if name_index != NO_INDEX {
            let entry = self.entries.get(name_index - STATIC.len() - 1).ok_or(Malformed)?;
            self.text.extend_from_within(entry.start..entry.start + entry.name_len);
        } else {
            self.text.extend_from_slice(name);
        }
        let entry = Entry { start, name_len: self.text.len() - start, value_len: value.len() };
        self.text.extend_from_slice(value);

        self.size += entry.size();
        self.entries.push_front(entry);
        self.evict();
        Ok(())
    }

    pub(super) fn resize(&mut self, max_size: usize) {
        self.version += 1;
        self.max_size = max_size;
        self.evict();
    }

    fn field(&self, entry: &Entry) -> Field<'_> {
        self.text[entry.start..entry.end()].split_at(entry.name_len)
    }

    /// Removes the oldest entries until the table is within its size limit.
    fn evict(&mut self) {
        while self.size > self.max_size {
            let Some(oldest) = self.entries.pop_back() else { break };
            self.size -= oldest.size();
            self.evicted_bytes = oldest.end();
        }

        if self.evicted_bytes > EVICTED_BYTES_MAX {
            self.text.drain(..self.evicted_bytes);
            self.entries.iter_mut().for_each(|entry| entry.start -= self.evicted_bytes);
            self.evicted_bytes = 0;
        }
    }
}

fn static_entry(index: usize) -> Option<&'static (&'static str, &'static str)> {
    STATIC.get(index.checked_sub(1)?)
}
