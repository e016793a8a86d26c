//! Splits CSV text into records and cells.
//!
//! The `csv` crate accepts every input, so a stray quote swallows the rest of a file, and it does
//! not report which values were quoted. Tests compare both parsers on valid files.

use std::borrow::Cow;

use hyperscale_charset::line_at;

use crate::ReadError;
use crate::layout::SAMPLE_RECORDS;
use crate::record::{Cell, Record, Records};

/// Maximum fields per line, equal to the columns of a sheet. It bounds the memory of a sample.
const FIELDS_MAX: usize = 16_384;

/// Splits text into rows without any detection, for files that were written for another tool.
///
/// Blank lines and uneven rows are kept. Quotes may enclose any part of a value, and an unclosed
/// quote extends to the end of the text.
///
/// # Errors
///
/// If a row has more fields than a table can have.
pub fn split_leniently(text: &str, delimiter: char) -> Result<Vec<Vec<String>>, ReadError> {
    let mut splitter = Splitter { delimiter, quoting: Quoting::Lenient, ..Splitter::new(text) };
    let mut record = Record::default();
    let mut rows: Vec<Vec<String>> = Vec::new();
    while !splitter.rest.is_empty() {
        splitter.read_record(&mut record)?;
        rows.push(record.cells.drain(..).map(|cell| cell.text.into_owned()).collect());
    }

    // Empty quotes after the last line end do not make a row.
    if !text.ends_with(['\r', '\n']) {
        rows.pop_if(|row| *row == [""]);
    }
    Ok(rows)
}

/// Where a value may have quotes.
#[derive(Debug, Clone, Copy)]
enum Quoting {
    /// Quotes enclose a whole value, and must be closed.
    Strict,
    /// Quotes enclose any part of a value. An unclosed quote extends to the end of the text.
    Lenient,
}

/// A position in a text, from which records are read. Clone it to look ahead.
#[derive(Debug, Clone)]
pub(super) struct Splitter<'a> {
    rest: &'a str,
    /// The line at which `rest` begins, from 1.
    line: usize,
    /// With strict quoting, the delimiter is an ASCII character.
    pub(super) delimiter: char,
    quoting: Quoting,
    /// Set if a value in quotes can follow spaces.
    pub(super) skips_spaces: bool,
    /// The number of blank records that were skipped.
    blank_count: usize,
}

impl<'a> Splitter<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self {
            rest: text,
            line: 1,
            delimiter: ',',
            quoting: Quoting::Strict,
            skips_spaces: false,
            blank_count: 0,
        }
    }

    pub(super) fn first_line(&self) -> &'a str {
        self.rest.split(['\r', '\n']).next().unwrap_or_default()
    }

    fn skip_line(&mut self) {
        let end = &self.rest[self.first_line().len()..];
        self.rest = end.strip_prefix("\r\n").or_else(|| end.get(1..)).unwrap_or_default();
        self.line += 1;
    }

    /// Skips all lines up to and including this one, without regard to quotes.
    pub(super) fn skip_through_line(&mut self, line: usize) {
        while self.line <= line && !self.rest.is_empty() {
            self.skip_line();
        }
    }

    /// Consumes Excel's first line `sep=;`, which may be in quotes or padded like a row.
    pub(super) fn take_declared_delimiter(&mut self) -> Option<u8> {
        let line = self.first_line().trim_start_matches('"').as_bytes();
        let (key, value) = line.split_at_checked("sep=".len())?;
        let (delimiter, padding) = value.split_first()?;
        let is_padding = |byte: &u8| byte == delimiter || b"\" ".contains(byte);
        let is_declared = key.eq_ignore_ascii_case(b"sep=")
            && delimiter.is_ascii()
            && padding.iter().all(is_padding);
        if !is_declared {
            return None;
        }

        self.skip_line();
        Some(*delimiter)
    }

    /// Reads the first records. An error ends the sample, and is reported later, when the rows are
    /// read.
    pub(super) fn sample(mut self) -> Vec<Record<'a>> {
        let mut sample = Vec::new();
        let mut record = Record::default();
        while sample.len() < SAMPLE_RECORDS && self.next_record(&mut record) == Ok(true) {
            sample.push(record.clone());
        }
        sample
    }

    fn without_spaces(&self, text: &'a str) -> &'a str {
        text.trim_start_matches(|c| c == ' ' && self.delimiter != ' ')
    }

    fn ends_cell(&self, byte: u8) -> bool {
        char::from(byte) == self.delimiter || byte == b'\n' || byte == b'\r'
    }

    /// Consumes the next record, even if it is blank.
    fn read_record(&mut self, record: &mut Record<'a>) -> Result<(), ReadError> {
        record.line = self.line;
        record.cells.clear();
        record.cells.push(self.cell()?);
        // A line feed ends the record even if it is also the delimiter.
        while !self.rest.starts_with('\n')
            && let Some(rest) = self.rest.strip_prefix(self.delimiter)
        {
            if record.cells.len() == FIELDS_MAX {
                return Err(ReadError::TooWide { line: record.line, max: FIELDS_MAX });
            }
            self.rest = rest;
            record.cells.push(self.cell()?);
        }
        self.skip_line();
        Ok(())
    }

    fn cell(&mut self) -> Result<Cell<'a>, ReadError> {
        match self.quoting {
            Quoting::Strict => self.strict_cell(),
            Quoting::Lenient => Ok(self.lenient_cell()),
        }
    }

    /// Consumes a value that consists of any number of quoted and unquoted parts.
    fn lenient_cell(&mut self) -> Cell<'a> {
        let mut cell = Cell::default();
        loop {
            let end = self.rest.find([self.delimiter, '"', '\r', '\n']);
            let (plain, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            cell.text += plain;
            self.rest = rest;

            let Some(quoted) = rest.strip_prefix('"') else { return cell };
            let end = closing_quote(quoted).unwrap_or(quoted.len());
            cell.text += undouble_quotes(&quoted[..end]);
            cell.is_quoted = true;
            self.line += line_at(quoted.as_bytes(), end) - 1;
            self.rest = quoted.get(end + 1..).unwrap_or_default();
        }
    }

    /// Consumes a value. A quote has a special meaning only if the value starts with one.
    fn strict_cell(&mut self) -> Result<Cell<'a>, ReadError> {
        let start = if self.skips_spaces { self.without_spaces(self.rest) } else { self.rest };
        let Some(quoted) = start.strip_prefix('"') else {
            let end = self.rest.bytes().position(|byte| self.ends_cell(byte));
            let (text, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
            self.rest = rest;
            return Ok(Cell { text: text.into(), is_quoted: false });
        };

        let line = self.line;
        let end = closing_quote(quoted).ok_or(ReadError::OpenQuote { line })?;
        let text = &quoted[..end];
        self.line += line_at(text.as_bytes(), end) - 1;

        // Only spaces may separate the closing quote from the end of the cell.
        self.rest = self.without_spaces(&quoted[end + 1..]);
        if self.rest.bytes().next().is_some_and(|byte| !self.ends_cell(byte)) {
            return Err(ReadError::AfterQuote { line, end: self.line });
        }
        Ok(Cell { text: undouble_quotes(text), is_quoted: true })
    }
}

impl<'a> Records<'a> for Splitter<'a> {
    fn next_record(&mut self, record: &mut Record<'a>) -> Result<bool, ReadError> {
        record.follows_blank = false;
        while !self.rest.is_empty() {
            self.read_record(record)?;
            if !record.is_blank() {
                return Ok(true);
            }
            self.blank_count += 1;
            record.follows_blank = true;
        }
        Ok(false)
    }

    fn blank_count(&self) -> usize {
        self.blank_count
    }
}

/// Returns the position of the first quote that is not doubled.
fn closing_quote(text: &str) -> Option<usize> {
    let mut end = 0;
    loop {
        end += text[end..].find('"')?;
        if !text[end..].starts_with("\"\"") {
            return Some(end);
        }
        end += 2;
    }
}

fn undouble_quotes(text: &str) -> Cow<'_, str> {
    if text.contains('"') { Cow::Owned(text.replace("\"\"", "\"")) } else { text.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lenient_splitting_accepts_stray_quotes_blank_lines_and_any_delimiter() {
        let cases: [(&str, char, &[&[&str]]); 7] = [
            ("a,b\n\nc,", ',', &[&["a", "b"], &[""], &["c", ""]]),
            ("a\"b,c\"d, \"e\" \n", ',', &[&["ab,cd", " e "]]),
            ("\"a\"\"\nb\",c", ',', &[&["a\"\nb", "c"]]),
            ("a,\"b\nc,d", ',', &[&["a", "b\nc,d"]]),
            ("a§\"b§c\"", '§', &[&["a", "b§c"]]),
            ("a,b\nc", '\n', &[&["a,b"], &["c"]]),
            ("a\n\"\"", ',', &[&["a"]]),
        ];

        for (text, delimiter, expected) in cases {
            assert_eq!(split_leniently(text, delimiter).unwrap(), expected, "{text:?}");
        }
    }
}
