//! HPACK (RFC 7541), tuned for a client: request headers repeat, response headers are read once.

#![expect(clippy::cast_possible_truncation, reason = "bits are taken one group at a time")]

use std::collections::VecDeque;
use std::sync::LazyLock;

use crate::http2::tables::{HUFFMAN, STATIC};

pub(crate) type Field<'a> = (&'a [u8], &'a [u8]);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Malformed;

/// The dynamic table. All text is in one buffer, oldest first, so that adding is cheap: servers
/// such as nginx add entries with every response and never refer to them.
#[derive(Debug)]
struct Table {
    /// The offset, name length, and value length of each entry; newest first.
    entries: VecDeque<(usize, usize, usize)>,
    text: Vec<u8>,
    /// Text before this offset belongs to evicted entries.
    dead: usize,
    size: usize,
    max: usize,
    /// Counts every change: an encoded block keeps its meaning while this is constant.
    changes: u64,
}

impl Table {
    fn new(max: usize) -> Self {
        let (entries, text) = (VecDeque::new(), Vec::new());
        Self { entries, text, dead: 0, size: 0, max, changes: 0 }
    }

    fn at(&self, &(start, name, value): &(usize, usize, usize)) -> Field<'_> {
        self.text[start..start + name + value].split_at(name)
    }

    fn get(&self, index: usize) -> Result<Field<'_>, Malformed> {
        if let Some((name, value)) = index.checked_sub(1).and_then(|at| STATIC.get(at)) {
            return Ok((name.as_bytes(), value.as_bytes()));
        }
        let entry = index.checked_sub(STATIC.len() + 1).and_then(|at| self.entries.get(at));
        entry.map(|entry| self.at(entry)).ok_or(Malformed)
    }

    fn index_of(&self, field: Field<'_>) -> Option<usize> {
        // The other static entries have no values.
        let mut fixed =
            STATIC[..16].iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        let added = self.entries.iter().position(|entry| self.at(entry) == field);
        let at =
            added.map(|at| STATIC.len() + at).or_else(|| fixed.position(|known| known == field));
        at.map(|at| at + 1)
    }

    /// Adds an entry with the name at `index`, or with `name` if `index` is 0.
    fn add(&mut self, index: usize, name: &[u8], value: &[u8]) -> Result<(), Malformed> {
        self.changes += 1;
        let start = self.text.len();
        if let Some((name, _)) = index.checked_sub(1).and_then(|at| STATIC.get(at)) {
            self.text.extend_from_slice(name.as_bytes());
        } else if index > 0 {
            let entry = self.entries.get(index - STATIC.len() - 1).ok_or(Malformed)?;
            self.text.extend_from_within(entry.0..entry.0 + entry.1);
        } else {
            self.text.extend_from_slice(name);
        }
        let name = self.text.len() - start;
        self.text.extend_from_slice(value);
        self.size += name + value.len() + 32;
        self.entries.push_front((start, name, value.len()));
        self.evict();
        Ok(())
    }

    fn resize(&mut self, max: usize) {
        self.changes += 1;
        self.max = max;
        self.evict();
    }

    fn evict(&mut self) {
        while self.size > self.max {
            let Some((start, name, value)) = self.entries.pop_back() else { break };
            self.size -= name + value + 32;
            self.dead = start + name + value;
        }
        if self.dead > 8192 {
            self.text.drain(..self.dead);
            self.entries.iter_mut().for_each(|entry| entry.0 -= self.dead);
            self.dead = 0;
        }
    }
}

fn put_int(out: &mut Vec<u8>, first: u8, bits: u32, mut value: usize) {
    let max = (1usize << bits) - 1;
    if value < max {
        out.push(first | value as u8);
        return;
    }
    out.push(first | max as u8);
    value -= max;
    while value >= 128 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

fn take_int(bytes: &mut &[u8], bits: u32) -> Result<usize, Malformed> {
    let (&first, mut rest) = bytes.split_first().ok_or(Malformed)?;
    let max = (1usize << bits) - 1;
    let mut value = first as usize & max;
    if value == max {
        for shift in (0..28).step_by(7) {
            let (&byte, after) = rest.split_first().ok_or(Malformed)?;
            rest = after;
            value += (byte as usize & 127) << shift;
            if byte < 128 {
                *bytes = rest;
                return Ok(value);
            }
        }
        return Err(Malformed);
    }
    *bytes = rest;
    Ok(value)
}

#[derive(Debug)]
pub(crate) struct Encoder {
    table: Table,
    resized: Option<usize>,
}

impl Encoder {
    pub(crate) fn new() -> Self {
        Self { table: Table::new(4096), resized: None }
    }

    pub(crate) fn changes(&self) -> u64 {
        self.table.changes
    }

    /// The peer's limit; we never use more than the default.
    pub(crate) fn limit(&mut self, max: usize) {
        let max = max.min(4096);
        if max != self.table.max {
            self.table.resize(max);
            self.resized = Some(max);
        }
    }

    pub(crate) fn encode<'a>(
        &mut self,
        fields: impl Iterator<Item = Field<'a>>,
        out: &mut Vec<u8>,
    ) {
        if let Some(max) = self.resized.take() {
            put_int(out, 0x20, 5, max);
        }
        for (name, value) in fields {
            if let Some(index) = self.table.index_of((name, value)) {
                put_int(out, 0x80, 7, index);
                continue;
            }
            let named = STATIC.iter().position(|(known, _)| known.as_bytes() == name);
            let named = named.map_or(0, |at| at + 1);
            // These values differ between requests; indexing them would only evict useful entries.
            let is_kept = name != b":path" && name != b"content-length";
            if is_kept {
                put_int(out, 0x40, 6, named)
            } else {
                put_int(out, 0, 4, named)
            }
            if named == 0 {
                put_int(out, 0, 7, name.len());
                out.extend_from_slice(name);
            }
            put_int(out, 0, 7, value.len());
            out.extend_from_slice(value);
            if is_kept {
                // Cannot fail: index 0 needs no lookup.
                self.table.add(0, name, value).unwrap_or_default();
            }
        }
    }
}

/// Eight bits at a time: from a node of the tree and a byte to the next node and up to two symbols.
struct Huffman {
    steps: Vec<[Step; 256]>,
    /// Nodes on the path of ones with at most seven bits: where padding may end.
    ends: Vec<bool>,
}

#[derive(Clone, Copy, Default)]
struct Step {
    node: u16,
    count: u8,
    symbols: [u8; 2],
    is_bad: bool,
}

static HUFFMAN_STEPS: LazyLock<Huffman> = LazyLock::new(|| {
    const NONE: u16 = u16::MAX;
    // Leaves are 0x8000 | symbol.
    let mut tree: Vec<[u16; 2]> = vec![[NONE; 2]];
    for (symbol, &(code, len)) in HUFFMAN.iter().enumerate() {
        let mut node = 0;
        for bit in (0..len).rev() {
            let side = (code >> bit & 1) as usize;
            if bit == 0 {
                tree[node][side] = 0x8000 | symbol as u16;
            } else {
                if tree[node][side] == NONE {
                    tree[node][side] = tree.len() as u16;
                    tree.push([NONE; 2]);
                }
                node = tree[node][side] as usize;
            }
        }
    }
    let steps = (0..tree.len()).map(|start| {
        std::array::from_fn(|byte| {
            let mut step = Step { node: start as u16, ..Step::default() };
            for bit in (0..8).rev() {
                let next = tree[step.node as usize][byte >> bit & 1];
                if next & 0x8000 == 0 {
                    step.node = next;
                } else if next == 0x8100 || next == NONE {
                    step.is_bad = true;
                    break;
                } else {
                    step.symbols[step.count as usize] = next as u8;
                    step.count += 1;
                    step.node = 0;
                }
            }
            step
        })
    });
    let steps = steps.collect();
    let mut ends = vec![false; tree.len()];
    let mut node = 0;
    for _ in 0..8 {
        ends[node] = true;
        node = tree[node][1] as usize;
    }
    Huffman { steps, ends }
});

fn unhuffman(bytes: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    let huffman = &*HUFFMAN_STEPS;
    let mut node = 0;
    for &byte in bytes {
        let step = &huffman.steps[node][byte as usize];
        if step.is_bad {
            return Err(Malformed);
        }
        // A copy of constant length needs no call.
        out.extend_from_slice(&step.symbols);
        out.truncate(out.len() - step.symbols.len() + step.count as usize);
        node = step.node as usize;
    }
    if huffman.ends[node] { Ok(()) } else { Err(Malformed) }
}

#[derive(Debug)]
pub(crate) struct Decoder {
    table: Table,
    name: Vec<u8>,
    value: Vec<u8>,
    /// The last block, if it would have the same fields again; otherwise empty.
    repeatable: Vec<u8>,
    /// Whether it adds to the table.
    is_adding: bool,
    /// Its repetitions that the table has not seen yet.
    skipped: usize,
}

impl Decoder {
    pub(crate) fn new() -> Self {
        let (table, name, value, repeatable) =
            (Table::new(4096), Vec::new(), Vec::new(), Vec::new());
        Self { table, name, value, repeatable, is_adding: false, skipped: 0 }
    }

    /// Takes a block without decoding it, if it has the fields of the last one. nginx adds the same
    /// entries with every response: these additions are made up for when another block comes.
    pub(crate) fn skip_repeated(&mut self, block: &[u8]) -> bool {
        let is_repeated = !block.is_empty() && self.repeatable == block;
        if is_repeated && self.is_adding {
            // An entry takes 32 bytes or more, so further repetitions would leave the same table.
            self.skipped = (self.skipped + 1).min(4096 / 32);
        }
        is_repeated
    }

    fn text<'a: 'b, 'b>(
        bytes: &mut &'a [u8],
        room: &'b mut Vec<u8>,
    ) -> Result<&'b [u8], Malformed> {
        let is_coded = bytes.first().ok_or(Malformed)? & 0x80 != 0;
        let len = take_int(bytes, 7)?;
        let (text, rest) = bytes.split_at_checked(len).ok_or(Malformed)?;
        *bytes = rest;
        if !is_coded {
            return Ok(text);
        }
        room.clear();
        unhuffman(text, room)?;
        Ok(room)
    }

    pub(crate) fn decode(
        &mut self,
        block: &[u8],
        mut each: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), Malformed> {
        let mut last = std::mem::take(&mut self.repeatable);
        for _ in 0..std::mem::take(&mut self.skipped) {
            self.read(&last, &mut |_, _| {})?;
        }
        let changes = self.table.changes;
        let needs_table = self.read(block, &mut each)?;
        self.is_adding = self.table.changes != changes;
        last.clear();
        if !(self.is_adding && needs_table) {
            last.extend_from_slice(block);
        }
        self.repeatable = last;
        Ok(())
    }

    /// Returns whether the block has read or resized the dynamic table.
    fn read(
        &mut self,
        mut bytes: &[u8],
        each: &mut impl FnMut(&[u8], &[u8]),
    ) -> Result<bool, Malformed> {
        let mut needs_table = false;
        while let Some(&first) = bytes.first() {
            if first & 0x80 != 0 {
                let index = take_int(&mut bytes, 7)?;
                needs_table |= index > STATIC.len();
                let (name, value) = self.table.get(index)?;
                each(name, value);
            } else if first & 0xe0 == 0x20 {
                let max = take_int(&mut bytes, 5)?;
                if max > 4096 {
                    return Err(Malformed);
                }
                self.table.resize(max);
                needs_table = true;
            } else {
                let is_kept = first & 0x40 != 0;
                let index = take_int(&mut bytes, if is_kept { 6 } else { 4 })?;
                needs_table |= index > STATIC.len();
                let Self { table, name: name_room, value: value_room, .. } = self;
                let name = if index == 0 { Self::text(&mut bytes, name_room)? } else { &[] };
                let value = Self::text(&mut bytes, value_room)?;
                each(if index == 0 { name } else { table.get(index)?.0 }, value);
                if is_kept {
                    table.add(index, name, value)?;
                }
            }
        }
        Ok(needs_table)
    }
}

#[cfg(test)]
mod tests;
