//! Fits a table into 80 columns without cutting any text.
//!
//! The numbers always stay in their columns. Labels that do not fit before them get a line of
//! their own, and details follow below the row:
//!
//! ```text
//! Errors                                   Count  Of step   First    Last
//!  shop/pay  HTTP 503                         80   80.0 %  +00:02  +00:09
//!    example: HTTP/1.1 503 Service Unavailable
//!  shop/pay  check failed: json.order.state == "confirmed"
//!                                              5    5.0 %  +00:00  +00:01
//! ```

use crate::terminal::screen::{COLUMNS, Screen, padded, width};
use crate::view::table::{Cell, ColumnKind, Table};

/// The space between two columns.
const GAP: &str = "  ";
/// The next label is aligned, except after one that is wider than this.
const ALIGNED_LABEL_MAX: usize = 24;
/// With more number columns than this, they are only one space apart.
const SPACIOUS_NUMBERS_MAX: usize = 6;

/// Writes the first `rows_max` rows of a table. Each row begins with a space, or with the mark of a
/// failure.
pub(super) fn write_table(screen: &mut Screen, table: &Table, rows_max: usize) {
    if table.rows.is_empty() {
        return;
    }
    let (rows, omitted) = table.rows.split_at(table.rows.len().min(rows_max));
    let layout = Layout::of(table, rows);

    // The labels get as much room as they need, or else all that the numbers leave.
    let titles = layout.numbers(|column| table.columns[column].title);
    let widest_labels = rows.iter().map(|row| 1 + width(&layout.labels(row))).max().unwrap_or(0);
    let room = widest_labels.min(COLUMNS.saturating_sub(width(&titles))).max(width(table.title));
    screen.heading(&(padded(table.title, room) + &titles));

    // `sentence` writes a prefix and a text, which it may wrap. `line` never wraps.
    for row in rows {
        let mut labels = layout.labels(row);
        let mut sign = if row[0].is_failing { "✗" } else { " " };
        if 1 + width(&labels) > room {
            screen.sentence(sign, &labels);
            labels.clear();
            sign = " ";
        }
        let numbers = layout.numbers(|column| &row[column].text);
        screen.line(&format!("{sign}{}{numbers}", padded(&labels, room - 1)));

        for (column, cell) in table.columns.iter().zip(row) {
            if column.kind == ColumnKind::Detail && !cell.text.is_empty() {
                screen.sentence("   ", &format!("{}: {}", column.title.to_lowercase(), cell.text));
            }
        }
    }

    // This says how many rows were left out, if any.
    screen.omission(omitted.len());
    if !table.caption.is_empty() {
        screen.sentence(" ", &table.caption);
    }
}

struct PlacedColumn {
    /// The position among the columns of the table.
    index: usize,
    width: usize,
}

/// The columns on the main line of a row, which has no details and no extra numbers.
#[derive(Default)]
struct Layout {
    labels: Vec<PlacedColumn>,
    numbers: Vec<PlacedColumn>,
}

impl Layout {
    fn of(table: &Table, rows: &[Vec<Cell>]) -> Self {
        let mut layout = Self::default();
        for (index, column) in table.columns.iter().enumerate() {
            let widths = rows.iter().map(|row| width(&row[index].text));
            match column.kind {
                ColumnKind::Label => {
                    let widest = widths.filter(|width| *width <= ALIGNED_LABEL_MAX).max();
                    layout.labels.push(PlacedColumn { index, width: widest.unwrap_or(0) });
                }
                ColumnKind::Number => {
                    let widest = widths.fold(width(column.title), usize::max);
                    layout.numbers.push(PlacedColumn { index, width: widest });
                }
                ColumnKind::ExtraNumber | ColumnKind::Detail => {}
            }
        }
        layout
    }

    fn labels(&self, row: &[Cell]) -> String {
        let cells = self.labels.iter().map(|column| padded(&row[column.index].text, column.width));
        cells.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    }

    fn numbers<'a>(&self, text_of: impl Fn(usize) -> &'a str) -> String {
        let cells = self
            .numbers
            .iter()
            .map(|&PlacedColumn { index, width }| format!(" {:>width$}", text_of(index)));
        // A table with many numbers has no room for the usual gap.
        let extra_gap = if self.numbers.len() > SPACIOUS_NUMBERS_MAX { "" } else { " " };
        format!(" {}", cells.collect::<Vec<_>>().join(extra_gap))
    }
}
