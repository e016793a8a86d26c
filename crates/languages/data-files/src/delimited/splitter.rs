//! Splits text into records.

use std::borrow::Cow;

use hyperscale_charset::line_at;

use crate::layout::{self, SAMPLE_RECORDS};
use crate::record::{Cell, Record, Records};
use crate::{Options, ReadError};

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
    let mut lines = Lines { delimiter, quoting: Quoting::Lenient, ..Lines::new(text) };
    let mut record = Record::default();
    let mut rows: Vec<Vec<String>> = Vec::new();
    while !lines.rest.is_empty() {
        lines.read_record(&mut record)?;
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
pub(super) enum Quoting {
    /// Quotes enclose a whole value, and must be closed.
    Strict,
    /// Quotes enclose any part of a value. An unclosed quote extends to the end of the text.
    Lenient,
}

/// Splits text into records.
#[derive(Debug, Clone)]
pub(super) struct Lines<'a> {
    pub(super) rest: &'a str,
    /// The line at which `rest` begins, from 1.
    pub(super) line: usize,
    /// With strict quoting, the delimiter is an ASCII character.
    pub(super) delimiter: char,
    pub(super) quoting: Quoting,
    /// Set if a value in quotes can follow spaces.
    pub(super) skips_spaces: bool,
    pub(super) blank: usize,
}

impl<'a> Lines<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self {
            rest: text,
            line: 1,
            delimiter: ',',
            quoting: Quoting::Strict,
            skips_spaces: false,
            blank: 0,
        }
    }

    fn first_line(&self) -> &'a str {
        self.rest.split(['\r', '\n']).next().unwrap_or_default()
    }

    pub(super) fn skip_line(&mut self) {
        let end = &self.rest[self.first_line().len()..];
        self.rest = end.strip_prefix("\r\n").or_else(|| end.get(1..)).unwrap_or_default();
        self.line += 1;
    }

    /// Consumes Excel's first line `sep=;`, which may be in quotes or padded like a row.
    pub(super) fn declared_delimiter(&mut self) -> Option<u8> {
        let line = self.first_line().trim_start_matches('"').as_bytes();
        let (key, [delimiter, padding @ ..]) = line.split_at_checked(4)? else { return None };
        let is_padding = |byte: &u8| byte == delimiter || b"\" ".contains(byte);
        let is_declared = key.eq_ignore_ascii_case(b"sep=")
            && delimiter.is_ascii()
            && padding.iter().all(is_padding);
        is_declared.then(|| {
            self.skip_line();
            *delimiter
        })
    }

    /// Whether the first line is one word, and values follow directly.
    pub(super) fn begins_with_one_name(&self) -> bool {
        let is_word = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_-".contains(c));
        matches!(&self.clone().sample()[..], [first, second, ..]
            if first.names().all(is_word) && !second.follows_blank)
    }

    /// Whether the header row has spaces around all its delimiters, as in `user, password`.
    pub(super) fn has_padded_header(&self, options: &Options) -> bool {
        let sample = self.clone().sample();
        let Some(header) = sample.get(layout::title_rows(&sample, options)) else { return false };
        let mut plain = Self { skips_spaces: false, ..self.clone() };
        while plain.line < header.line {
            plain.skip_line();
        }
        let parts = plain.first_line().split(self.delimiter);
        let parts: Vec<&str> = parts.take(header.extent()).collect();
        let is_padded = |pair: &[&str]| pair[0].ends_with(' ') || pair[1].starts_with(' ');
        parts.len() > 1 && parts.windows(2).all(is_padded)
    }

    /// The first records. An error ends them; it is reported when the rows are read.
    pub(super) fn sample(mut self) -> Vec<Record<'a>> {
        let (mut sample, mut record) = (Vec::new(), Record::default());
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
        self.rest = self.without_spaces(&quoted[end + 1..]);
        if self.rest.bytes().next().is_some_and(|byte| !self.ends_cell(byte)) {
            return Err(ReadError::AfterQuote { line, end: self.line });
        }
        Ok(Cell { text: undouble_quotes(text), is_quoted: true })
    }
}

impl<'a> Records<'a> for Lines<'a> {
    fn next_record(&mut self, record: &mut Record<'a>) -> Result<bool, ReadError> {
        record.follows_blank = false;
        while !self.rest.is_empty() {
            self.read_record(record)?;
            if !record.is_blank() {
                return Ok(true);
            }
            self.blank += 1;
            record.follows_blank = true;
        }
        Ok(false)
    }

    fn blank(&self) -> usize {
        self.blank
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
