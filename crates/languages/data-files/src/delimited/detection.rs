//! Guesses the delimiter of a CSV file, and whether its values are padded with spaces.

use std::cmp::Ordering;

use super::splitter::Splitter;
use crate::record::{Cell, Record};
use crate::{Options, ReadWarning, layout};

/// The candidates, in order of preference.
const DELIMITERS: [u8; 4] = *b",;\t|";

/// Splits the first records with each candidate, and returns the one that gives the best table.
/// Adds a warning if another candidate is plausible too. Files with one column get a comma. `start`
/// is positioned after the skipped lines. A title is a record above the header row.
pub(super) fn detect_delimiter(
    start: &Splitter<'_>,
    options: &Options,
    warnings: &mut Vec<ReadWarning>,
) -> u8 {
    // `columns` has the names that the user has given to the columns.
    if options.columns.as_ref().is_some_and(|columns| columns.len() == 1) {
        return b',';
    }

    let mut scores: Vec<DelimiterScore> = DELIMITERS
        .iter()
        .filter_map(|&delimiter| DelimiterScore::of(start, delimiter, options))
        .collect();
    // The first score is the comma's, unless no record can be read with a comma.
    let may_be_single_column = scores.first().is_some_and(|comma| !comma.is_table && comma.is_even)
        && begins_with_one_name(start);

    // The sort is stable, so the order of preference breaks ties.
    scores.retain(|score| score.is_table);
    scores.sort_by(DelimiterScore::compare);
    let Some(best) = scores.first() else { return b',' };

    // A single column stays one column even if its values contain a delimiter. Splitting `tags`,
    // `a;b`, `c;d` at semicolons would mistake the header for a title.
    if may_be_single_column && best.title_rows > 0 {
        if best.is_even {
            warnings.push(best.as_alternative_to(b','));
        }
        return b',';
    }

    if let Some(second) = scores.get(1)
        && second.compare(best).is_eq()
    {
        warnings.push(second.as_alternative_to(best.delimiter));
    }
    best.delimiter
}

/// Whether the header row has spaces next to all its delimiters, as in `user, password`.
pub(super) fn has_padded_header(start: &Splitter<'_>, options: &Options) -> bool {
    let sample = sample_with(start, start.delimiter);
    let Some(header) = sample.get(layout::title_rows(&sample, options)) else { return false };

    // Cells have lost the spaces around their quotes, so look at the line itself.
    let mut at_header = start.clone();
    at_header.skip_through_line(header.line - 1);
    let fields: Vec<&str> =
        at_header.first_line().split(start.delimiter).take(header.used_width()).collect();

    let is_padded = |pair: &[&str]| pair[0].ends_with(' ') || pair[1].starts_with(' ');
    fields.len() > 1 && fields.windows(2).all(is_padded)
}

/// How well a candidate delimiter splits the beginning of a file.
struct DelimiterScore {
    delimiter: u8,
    /// The line of the header row, or of the first row if the file has no header.
    line: usize,
    /// The number of records that would be skipped before that line.
    title_rows: usize,
    /// Whether that line has several columns, and as many as the user has named, if any.
    is_table: bool,
    /// Whether at least 90% of the other rows have the expected number of fields.
    is_even: bool,
    /// Whether the unquoted column names are free of other delimiters.
    has_clean_names: bool,
}

impl DelimiterScore {
    /// Returns `None` if no record can be read with this delimiter.
    fn of(start: &Splitter<'_>, delimiter: u8, options: &Options) -> Option<Self> {
        let sample = sample_with(start, char::from(delimiter));
        let title_rows = layout::title_rows(&sample, options);
        let (first, others) = sample[title_rows..].split_first()?;

        let width = options.columns.as_ref().map_or(first.used_width(), Vec::len);
        let uneven_rows = others.iter().filter(|record| !fits_width(record, width)).count();
        Some(Self {
            delimiter,
            line: first.line,
            title_rows,
            is_table: fits_width(first, width) && first.cells.len() > 1,
            is_even: uneven_rows * 10 <= others.len(),
            has_clean_names: options.columns.is_some() || first.cells.iter().all(is_clean_name),
        })
    }

    /// Orders the better score first: even rows matter most, then clean names, then few titles.
    fn compare(&self, other: &Self) -> Ordering {
        other
            .is_even
            .cmp(&self.is_even)
            .then(other.has_clean_names.cmp(&self.has_clean_names))
            .then(self.title_rows.cmp(&other.title_rows))
    }

    /// The warning that this candidate may be right instead of the chosen one.
    const fn as_alternative_to(&self, chosen: u8) -> ReadWarning {
        ReadWarning::Delimiter { line: self.line, chosen, other: self.delimiter }
    }
}

/// Reads the first records. Spaces before quotes are allowed, because the file may be padded.
fn sample_with<'a>(start: &Splitter<'a>, delimiter: char) -> Vec<Record<'a>> {
    let mut splitter = start.clone();
    splitter.delimiter = delimiter;
    splitter.skips_spaces = true;
    splitter.sample()
}

/// Whether the first line is one word, and values follow directly.
fn begins_with_one_name(start: &Splitter<'_>) -> bool {
    let sample = start.clone().sample();
    let [first, second, ..] = &sample[..] else { return false };
    let is_word = |name: &str| name.chars().all(|c| c.is_alphanumeric() || "_-".contains(c));
    first.names().all(is_word) && !second.follows_blank
}

/// Whether a record has `width` cells, apart from extra blank cells at its end.
fn fits_width(record: &Record<'_>, width: usize) -> bool {
    (record.used_width()..=record.cells.len()).contains(&width)
}

fn is_clean_name(cell: &Cell<'_>) -> bool {
    cell.is_quoted || !cell.name().bytes().any(|byte| DELIMITERS.contains(&byte))
}
