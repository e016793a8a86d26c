//! Detects the delimiter.

use std::cmp::Reverse;

use super::splitter::Lines;
use crate::record::{Cell, Record};
use crate::{Doubt, Options, layout};

/// In the order of preference.
const DELIMITERS: [u8; 4] = *b",;\t|";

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

pub(super) fn detect_delimiter(
    start: &Lines<'_>,
    options: &Options,
    doubts: &mut Vec<Doubt>,
) -> u8 {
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
