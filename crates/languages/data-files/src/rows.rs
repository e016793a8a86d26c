//! From the records of a file or a sheet to rows.

use std::mem::discriminant;

use crate::layout::{self, Layout, SAMPLE_RECORDS};
use crate::record::{Cell, Record, Records};
use crate::{DetectedFormat, Doubt, Form, Options, ReadError, Sink, Table};

/// First words of a row of totals, in lower case.
const TOTALS: [&str; 9] =
    ["total", "totals", "subtotal", "grand", "sum", "summe", "gesamt", "totale", "totaal"];

pub(crate) fn read<'a>(
    records: &mut dyn Records<'a>,
    form: Form,
    options: &Options,
    sink: Sink<'_>,
) -> Result<Table, ReadError> {
    let (mut sample, mut record) = (Vec::new(), Record::default());
    let mut blank_before = Vec::new();
    while sample.len() < SAMPLE_RECORDS && records.next_record(&mut record)? {
        sample.push(record.clone());
        blank_before.push(records.blank());
    }
    let title_rows = layout::title_rows(&sample, options);
    let mut doubts = Vec::new();
    let layout =
        Layout::of(sample.get(title_rows).unwrap_or(&Record::default()), options, &mut doubts)?;
    let data = sample.get(title_rows + usize::from(layout.header_line.is_some())..);
    let data = data.unwrap_or_default();
    let delimiter = match form {
        Form::Delimited { delimiter, .. } => Some(char::from(delimiter)),
        Form::Workbook { .. } => None,
    };
    let first_width = data.first().map_or(layout.width, |first| first.cells.len());
    let mut reader = Reader { layout, first_width, delimiter, trim: options.trim, doubts, sink };
    // Blank lines up to the header row are part of the title.
    let blank_before = blank_before.get(title_rows).copied().unwrap_or(0);
    reader.doubts.extend(decoration(data).or_else(|| units(data)));
    if let (1, [title, header, ..]) = (title_rows, &sample[..]) {
        // It could be the name of the only column.
        let is_word = |name: &str| name.chars().all(|c| c.is_alphanumeric() || c == '_');
        if title.cells.len() == 1
            && title.names().all(is_word)
            && !header.follows_blank
            && delimiter.is_some()
        {
            reader.doubts.push(Doubt::Title { line: title.line });
        }
    }
    data.iter().try_for_each(|record| reader.take(record))?;
    let mut last = data.last().cloned().unwrap_or_default();
    while records.next_record(&mut record)? {
        reader.take(&record)?;
        std::mem::swap(&mut last, &mut record);
    }
    let Reader { layout, mut doubts, .. } = reader;
    if data.len() > 1 && is_footer(&last, &data[0]) {
        doubts.push(Doubt::Footer { line: last.line });
    }
    let unnamed =
        (0..layout.width).filter(|column| layout.positions.binary_search(column).is_err());
    let detected = DetectedFormat {
        form,
        header_line: layout.header_line,
        title_rows,
        empty_rows: records.blank() - blank_before,
        unnamed_columns: unnamed.map(|column| column + 1).collect(),
        is_trimmed: options.trim == Some(true),
    };
    Ok(Table { columns: layout.names, detected, doubts })
}

struct Reader<'s> {
    layout: Layout,
    /// Number of fields in the first row of data. Some writers end each row with a delimiter.
    first_width: usize,
    /// Absent in a workbook, whose rows end with their last value.
    delimiter: Option<char>,
    trim: Option<bool>,
    doubts: Vec<Doubt>,
    sink: Sink<'s>,
}

impl Reader<'_> {
    fn take(&mut self, record: &Record<'_>) -> Result<(), ReadError> {
        let line = record.line;
        if self.layout.is_repeated_by(record) {
            self.doubt(Doubt::RepeatedHeader { line });
            return Ok(());
        }
        self.check_width(record)?;
        let Layout { positions, .. } = &self.layout;
        let after_index = positions.first().copied().unwrap_or(0);
        let is_stray =
            |column: &usize| positions.binary_search(column).is_err() && record.has(*column);
        if let Some(column) = (after_index..record.cells.len()).find(is_stray) {
            return Err(ReadError::Unnamed { line, column: column + 1 });
        }
        let value = |&position: &usize| match record.cells.get(position) {
            Some(cell) if self.trim == Some(true) && !cell.is_quoted => cell.text.trim(),
            Some(cell) => &cell.text,
            None => "",
        };
        (self.sink)(&positions.iter().map(value).collect::<Vec<&str>>())?;
        if self.trim.is_none() && record.cells.iter().any(Cell::is_padded) {
            self.doubt(Doubt::Spaces { line });
        }
        if self.delimiter.is_some_and(|delimiter| has_rows_in_quotes(record, delimiter)) {
            self.doubt(Doubt::RowsInQuotes { line });
        }
        Ok(())
    }

    fn check_width(&self, record: &Record<'_>) -> Result<(), ReadError> {
        let (found, expected) = (record.cells.len(), self.layout.width);
        let named = self.layout.positions.last().map_or(0, |last| last + 1);
        let is_like_first = found == self.first_width && found >= named && record.extent() <= named;
        if self.delimiter.is_none() || found == expected || is_like_first {
            return Ok(());
        }
        Err(ReadError::Width { line: record.line, found, expected })
    }

    /// Keeps the first warning of each kind.
    fn doubt(&mut self, doubt: Doubt) {
        if !self.doubts.iter().any(|known| discriminant(known) == discriminant(&doubt)) {
            self.doubts.push(doubt);
        }
    }
}

/// Two stray quotes in one column make one valid value of all that lies between them.
fn has_rows_in_quotes(record: &Record<'_>, delimiter: char) -> bool {
    let width = record.cells.len();
    let swallows = |(column, cell): (usize, &Cell<'_>)| {
        let Some((first, _)) = cell.text.split_once(['\r', '\n']) else { return false };
        let last = cell.text.rsplit(['\r', '\n']).next().unwrap_or_default();
        let count = |line: &str| line.matches(delimiter).count();
        count(first) == width - 1 - column && count(last) == column
    };
    width > 1 && record.cells.iter().enumerate().filter(|(_, cell)| cell.is_quoted).any(swallows)
}

/// Detects a first row that underlines the header, or that has one value and precedes a blank row.
fn decoration(data: &[Record<'_>]) -> Option<Doubt> {
    let [first, second, ..] = data else { return None };
    let is_ruler =
        first.names().all(|name| name.len() > 1 && name.chars().all(|c| c == '-' || c == '='));
    let is_title = first.filled() == 1 && second.filled() > 1 && second.follows_blank;
    (is_ruler || is_title).then_some(Doubt::Units { line: first.line })
}

/// Detects a first row that has no number where all others have one, or only text in brackets.
fn units(data: &[Record<'_>]) -> Option<Doubt> {
    let (first, others) = data.split_first().filter(|(_, others)| others.len() > 1)?;
    let has_number =
        |record: &Record<'_>, column: usize| record.cells.get(column).is_some_and(Cell::is_number);
    let numeric = (0..first.cells.len())
        .filter(|&column| others.iter().all(|record| has_number(record, column)));
    let numeric: Vec<usize> = numeric.collect();
    let lacks_numbers = numeric.iter().any(|&column| first.has(column))
        && !numeric.iter().any(|&column| has_number(first, column));
    let is_in_brackets = |record: &Record<'_>| {
        record.names().all(|name| name.starts_with(['(', '[']) && name.ends_with([')', ']']))
    };
    let is_units = lacks_numbers || is_in_brackets(first) && !is_in_brackets(&others[0]);
    is_units.then_some(Doubt::Units { line: first.line })
}

fn is_footer(last: &Record<'_>, first: &Record<'_>) -> bool {
    let label = last.names().next().unwrap_or_default();
    let word = label.split([' ', ':']).next().unwrap_or_default();
    let is_total = TOTALS.iter().any(|total| total.eq_ignore_ascii_case(word));
    is_total || last.follows_blank && last.filled() < first.filled()
}
