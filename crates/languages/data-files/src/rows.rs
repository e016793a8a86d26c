//! Turns the records of a CSV file or a sheet into the rows of a table.
//!
//! A record is any line that is not blank. The first records are buffered as a sample, in which the
//! header is found. Each record after the header is checked against it, and passed to the sink.

use std::mem::discriminant;

use crate::layout::{self, Layout, SAMPLE_RECORDS};
use crate::record::{Cell, Record, Records};
use crate::suspicious_rows::{
    has_rows_in_quotes, is_footer, is_ruler_or_subtitle, is_units_row, may_name_only_column,
};
use crate::{DetectedFormat, FileKind, Options, ReadError, ReadWarning, Sink, Table, formulas};

/// Passes all rows to `sink`, and returns the columns, the detected format, and any warnings.
pub(crate) fn read<'a>(
    records: &mut dyn Records<'a>,
    kind: FileKind,
    options: &Options,
    sink: Sink<'_>,
) -> Result<Table, ReadError> {
    let sample = Sample::read(records, options)?;
    let mut warnings = Vec::new();
    // `title_rows` counts the records above the table. An empty file gets an empty first record.
    // The layout has the columns, which come from that record unless the user has named them.
    let no_record = Record::default();
    let first = sample.records.get(sample.title_rows).unwrap_or(&no_record);
    let layout = Layout::of(first, options, &mut warnings)?;
    let sampled_rows = sample.data_rows(&layout);

    // A row of dashes, a subtitle, or units below the header gets a warning, but is still data.
    if let [first, others @ ..] = sampled_rows
        && (is_ruler_or_subtitle(first, others) || is_units_row(first, others))
    {
        warnings.push(ReadWarning::Units { line: first.line });
    }
    let delimiter = match kind {
        FileKind::Delimited { delimiter, .. } => Some(char::from(delimiter)),
        FileKind::Workbook { .. } => None,
    };
    if delimiter.is_some() {
        warnings.extend(sample.title_warning());
    }

    let first_row_width = sampled_rows.first().map_or(layout.width, |first| first.cells.len());
    // A program that quotes every text also quotes the header, which a `save` step never does.
    let may_escape = delimiter.is_some() && first.cells.iter().all(|cell| !cell.is_quoted);
    let trim = options.trim;
    let mut reader =
        RowReader { layout, first_row_width, delimiter, trim, may_escape, warnings, sink };
    reader.read_all(sampled_rows, records)?;

    let detected = DetectedFormat {
        kind,
        header_line: reader.layout.header_line,
        title_rows: sample.title_rows,
        empty_rows: records.blank_count() - sample.leading_blank_rows,
        unnamed_columns: reader.layout.unnamed_columns(),
        is_trimmed: options.trim == Some(true),
    };
    Ok(Table { columns: reader.layout.names, detected, warnings: reader.warnings })
}

/// The first records of a file.
struct Sample<'a> {
    records: Vec<Record<'a>>,
    /// The number of records above the table.
    title_rows: usize,
    /// The number of blank lines above the table, which are not reported as empty rows.
    leading_blank_rows: usize,
}

impl<'a> Sample<'a> {
    fn read(source: &mut dyn Records<'a>, options: &Options) -> Result<Self, ReadError> {
        let mut records = Vec::new();
        let mut blank_counts = Vec::new();
        let mut record = Record::default();
        while records.len() < SAMPLE_RECORDS && source.next_record(&mut record)? {
            records.push(record.clone());
            blank_counts.push(source.blank_count());
        }

        let title_rows = layout::title_rows(&records, options);
        let leading_blank_rows = blank_counts.get(title_rows).copied().unwrap_or(0);
        Ok(Self { records, title_rows, leading_blank_rows })
    }

    /// The records after the titles and the header.
    fn data_rows(&self, layout: &Layout) -> &[Record<'a>] {
        let header_rows = usize::from(layout.header_line.is_some());
        self.records.get(self.title_rows + header_rows..).unwrap_or_default()
    }

    /// Warns if the only title may instead be the header of one column whose values contain the
    /// delimiter. Workbooks have no delimiter, and so no such ambiguity.
    fn title_warning(&self) -> Option<ReadWarning> {
        let [title, next, ..] = &self.records[..] else { return None };
        let is_ambiguous = self.title_rows == 1 && may_name_only_column(title, next);
        is_ambiguous.then_some(ReadWarning::Title { line: title.line })
    }
}

/// Checks data rows against the layout, and passes their values to the sink.
struct RowReader<'s> {
    layout: Layout,
    /// The number of fields in the first data row.
    first_row_width: usize,
    /// `None` for a workbook.
    delimiter: Option<char>,
    /// Whether to remove spaces around values. With `None`, they are kept with a warning.
    trim: Option<bool>,
    /// Whether values in quotes may be [escaped formulas](formulas).
    may_escape: bool,
    warnings: Vec<ReadWarning>,
    sink: Sink<'s>,
}

impl RowReader<'_> {
    /// Reads the rows of the sample and then the rest, and warns if the last looks like a footer.
    fn read_all<'a>(
        &mut self,
        sampled_rows: &[Record<'a>],
        rest: &mut dyn Records<'a>,
    ) -> Result<(), ReadError> {
        for record in sampled_rows {
            self.read_row(record)?;
        }

        let mut last = sampled_rows.last().cloned().unwrap_or_default();
        let mut record = Record::default();
        while rest.next_record(&mut record)? {
            self.read_row(&record)?;
            std::mem::swap(&mut last, &mut record);
        }

        if sampled_rows.len() > 1 && is_footer(&last, &sampled_rows[0]) {
            self.warnings.push(ReadWarning::Footer { line: last.line });
        }
        Ok(())
    }

    fn read_row(&mut self, record: &Record<'_>) -> Result<(), ReadError> {
        let line = record.line;
        if self.layout.is_repeated_by(record) {
            self.warn_once(ReadWarning::RepeatedHeader { line });
            return Ok(());
        }

        self.check_width(record)?;
        self.check_unnamed_columns(record)?;
        let values = self.values(record);
        (self.sink)(&values)?;

        if self.trim.is_none() && record.cells.iter().any(Cell::is_padded) {
            self.warn_once(ReadWarning::Spaces { line });
        }
        if self.delimiter.is_some_and(|delimiter| has_rows_in_quotes(record, delimiter)) {
            self.warn_once(ReadWarning::RowsInQuotes { line });
        }
        Ok(())
    }

    /// The value of each named column.
    fn values<'r>(&self, record: &'r Record<'_>) -> Vec<&'r str> {
        let value = |&position: &usize| match record.cells.get(position) {
            Some(cell) if self.trim == Some(true) && !cell.is_quoted => cell.text.trim(),
            Some(cell) if self.may_escape && cell.is_quoted => formulas::unescape(&cell.text),
            Some(cell) => &cell.text,
            None => "",
        };
        self.layout.positions.iter().map(value).collect()
    }

    fn check_width(&self, record: &Record<'_>) -> Result<(), ReadError> {
        let found = record.cells.len();
        let expected = self.layout.width;
        // The rows of a workbook end with their last value, so they can have any width.
        if self.delimiter.is_none() || found == expected {
            return Ok(());
        }

        // Some programs add a trailing delimiter only to the header, or only to the data rows.
        let named_width = self.layout.positions.last().map_or(0, |last| last + 1);
        let differs_only_in_blanks = found >= named_width && record.used_width() <= named_width;
        if found == self.first_row_width && differs_only_in_blanks {
            return Ok(());
        }
        Err(ReadError::Width { line: record.line, found, expected })
    }

    /// Rejects a value that would be lost because its column has no name. Columns before the first
    /// named one are exempt, because that is where pandas writes its row index.
    fn check_unnamed_columns(&self, record: &Record<'_>) -> Result<(), ReadError> {
        let first_named = self.layout.positions.first().copied().unwrap_or(0);
        for position in first_named..record.cells.len() {
            if !self.layout.is_named(position) && record.has_text_in(position) {
                return Err(ReadError::Unnamed { line: record.line, column: position + 1 });
            }
        }
        Ok(())
    }

    /// Keeps only the first warning of each kind.
    fn warn_once(&mut self, warning: ReadWarning) {
        if !self.warnings.iter().any(|known| discriminant(known) == discriminant(&warning)) {
            self.warnings.push(warning);
        }
    }
}
