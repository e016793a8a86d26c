//! CSV by RFC 4180, with any delimiter and line end.
//!
//! The `csv` crate accepts every input, so a stray quote swallows the rest of a file, and it does
//! not report which values were quoted. Tests compare both on valid files.

use std::borrow::Cow;
use std::cmp::Reverse;

use hyperscale_charset::{Text, decode_as, decode_or_guess, line_at};

use crate::layout::{self, SAMPLE_RECORDS};
use crate::record::{Cell, Record, Records};
use crate::{Doubt, Form, Options, ReadError, Sink, Table, rows};

/// In the order of preference.
const DELIMITERS: [u8; 4] = *b",;\t|";
/// Maximum fields per line, equal to the columns of a sheet. It bounds the memory of a sample.
const FIELDS_MAX: usize = 16_384;

pub(crate) fn read(bytes: &[u8], options: &Options, sink: Sink<'_>) -> Result<Table, ReadError> {
    let decoded = match options.encoding {
        Some(encoding) => decode_as(bytes, encoding),
        None => decode_or_guess(bytes),
    };
    let decoded = decoded.map_err(ReadError::Encoding)?;
    let mut doubts = Vec::from_iter(Doubt::of_encoding(&decoded));
    let Text { text, encoding, .. } = decoded;
    if let Some(at) = text.find('\0') {
        return Err(ReadError::Binary { line: line_at(text.as_bytes(), at) });
    }
    let mut start = Lines::new(&text);
    let declared = start.declared_delimiter();
    while start.line <= options.skip.unwrap_or(0) && !start.rest.is_empty() {
        start.skip_line();
    }
    let delimiter = match options.delimiter.or(declared) {
        Some(delimiter) => delimiter,
        None => detect_delimiter(&start, options, &mut doubts),
    };
    start.delimiter = char::from(delimiter);
    start.skips_spaces = true;
    let is_padded = options.columns.is_none() && start.has_padded_header(options);
    let trim = options.trim.or(is_padded.then_some(true));
    start.skips_spaces = trim == Some(true);
    let form = Form::Delimited { encoding, delimiter };
    let options = Options { trim, ..options.clone() };
    let mut table = rows::read(&mut start, form, &options, sink)?;
    doubts.append(&mut table.doubts);
    Ok(Table { doubts, ..table })
}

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

/// The score of a candidate delimiter on the beginning of a file.
#[derive(Debug, Clone, Copy)]
struct DelimiterScore {
    delimiter: u8,
    /// Line of the header row, or of the first row.
    line: usize,
    title_rows: usize,
    /// Set if it gives several columns, or as many as were named.
    is_table: bool,
    /// Set if nearly all rows have the same number of fields.
    is_even: bool,
    /// Set if no name contains another delimiter.
    has_clean_names: bool,
}

impl DelimiterScore {
    fn of(start: &Lines<'_>, delimiter: u8, options: &Options) -> Option<Self> {
        let sample =
            Lines { delimiter: char::from(delimiter), skips_spaces: true, ..start.clone() }
                .sample();
        let title_rows = layout::title_rows(&sample, options);
        let (first, others) = sample[title_rows..].split_first()?;
        let width = options.columns.as_ref().map_or(first.extent(), Vec::len);
        let fits = |record: &Record<'_>| (record.extent()..=record.cells.len()).contains(&width);
        let misfits = others.iter().filter(|record| !fits(record)).count();
        let is_bare = |cell: &Cell<'_>| {
            cell.is_quoted || !cell.name().bytes().any(|byte| DELIMITERS.contains(&byte))
        };
        Some(Self {
            delimiter,
            line: first.line,
            title_rows,
            is_table: fits(first) && first.cells.len() > 1,
            is_even: misfits * 10 <= others.len(),
            has_clean_names: options.columns.is_some() || first.cells.iter().all(is_bare),
        })
    }
}

fn detect_delimiter(start: &Lines<'_>, options: &Options, doubts: &mut Vec<Doubt>) -> u8 {
    if options.columns.as_ref().is_some_and(|columns| columns.len() == 1) {
        return b',';
    }
    let fits =
        DELIMITERS.iter().filter_map(|&delimiter| DelimiterScore::of(start, delimiter, options));
    let mut fits: Vec<DelimiterScore> = fits.collect();
    let is_list = fits.first().is_some_and(|comma| !comma.is_table && comma.is_even)
        && start.begins_with_one_name();
    fits.retain(|fit| fit.is_table);
    let rank =
        |fit: &DelimiterScore| Reverse((fit.is_even, fit.has_clean_names, Reverse(fit.title_rows)));
    fits.sort_by_key(rank);
    let Some(&best) = fits.first() else { return b',' };
    let (chosen, other) = match fits.get(1) {
        // A single column with a header stays one column, even if its values contain a delimiter.
        _ if is_list && best.title_rows > 0 => (b',', best.is_even.then_some(best)),
        Some(second) if rank(second) == rank(&best) => (best.delimiter, Some(*second)),
        _ => (best.delimiter, None),
    };
    doubts.extend(other.map(|it| Doubt::Delimiter { line: it.line, chosen, other: it.delimiter }));
    chosen
}

/// Where a value may have quotes.
#[derive(Debug, Clone, Copy)]
enum Quoting {
    /// Quotes enclose a whole value, and must be closed.
    Strict,
    /// Quotes enclose any part of a value. An unclosed quote extends to the end of the text.
    Lenient,
}

/// Splits text into records.
#[derive(Debug, Clone)]
struct Lines<'a> {
    rest: &'a str,
    /// The line at which `rest` begins, from 1.
    line: usize,
    /// With strict quoting, the delimiter is an ASCII character.
    delimiter: char,
    quoting: Quoting,
    /// Set if a value in quotes can follow spaces.
    skips_spaces: bool,
    blank: usize,
}

impl<'a> Lines<'a> {
    const fn new(text: &'a str) -> Self {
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

    fn skip_line(&mut self) {
        let end = &self.rest[self.first_line().len()..];
        self.rest = end.strip_prefix("\r\n").or_else(|| end.get(1..)).unwrap_or_default();
        self.line += 1;
    }

    /// Consumes Excel's first line `sep=;`, which may be in quotes or padded like a row.
    fn declared_delimiter(&mut self) -> Option<u8> {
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
    fn begins_with_one_name(&self) -> bool {
        let is_word = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_-".contains(c));
        matches!(&self.clone().sample()[..], [first, second, ..]
            if first.names().all(is_word) && !second.follows_blank)
    }

    /// Whether the header row has spaces around all its delimiters, as in `user, password`.
    fn has_padded_header(&self, options: &Options) -> bool {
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
    fn sample(mut self) -> Vec<Record<'a>> {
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
