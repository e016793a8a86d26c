//! From the records of a file or a sheet to rows.

use std::mem::discriminant;

use crate::layout::{self, Layout, SAMPLE_RECORDS};
use crate::record::{Cell, Record, Records};
use crate::suspicious_rows::{decoration, has_rows_in_quotes, is_footer, units};
use crate::{DetectedFormat, Doubt, Form, Options, ReadError, Sink, Table};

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
