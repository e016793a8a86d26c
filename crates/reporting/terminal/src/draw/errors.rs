//! The errors panel: a table of failed requests by step and cause, the most frequent first.

use std::cmp::Reverse;

use hyperscale_results::{ErrorSummary, LiveView, count, job_time, plain, share, shortened};
use ratatui_core::style::Style;
use ratatui_core::text::Line;

use super::layout::{paragraph, styled_line, text_width, wrap};
use super::style::{BAD, GOOD, PLAIN, SOFT};
use super::wording::hidden_note;

const TITLES: [&str; 6] = ["step", "error", "count", "of step", "first", "last"];
/// The first columns hold text, which can wrap. The others hold numbers.
const TEXT_COLUMNS: usize = 2;
const COLUMN_GAP: &str = "  ";
/// A longer example would push other errors off the screen.
const EXAMPLE_CHARS_MAX: usize = 200;

type Cells = [String; TITLES.len()];
type Widths = [usize; TITLES.len()];

/// Renders as many errors as fit into `room` lines, each with a recent example below it.
pub(super) fn error_panel(view: &LiveView, width: usize, room: usize) -> Vec<Line<'static>> {
    let mut errors = view.errors.clone();
    if errors.is_empty() {
        return vec![styled_line(" no failed requests", GOOD)];
    }
    errors.sort_by_key(|error| Reverse(error.count));

    // Each error needs at least one line, so later ones cannot fit, and must not widen the columns.
    let rows: Vec<Cells> = errors.iter().take(room).map(cells).collect();
    let widths = column_widths(&rows, width);
    let mut lines = row_lines(&TITLES.map(str::to_owned), widths, SOFT);

    for (index, (error, row)) in errors.iter().zip(&rows).enumerate() {
        let mut entry = row_lines(row, widths, BAD);
        if !error.recent_example.is_empty() {
            let example = shortened(&plain(&error.recent_example), EXAMPLE_CHARS_MAX);
            entry.extend(paragraph(&format!("   example: {example}"), PLAIN, width));
        }

        // Unless this is the last error, one line stays free for the note about hidden errors.
        let remaining = errors.len() - index;
        let lines_for_note = usize::from(remaining > 1);
        if lines.len() + entry.len() + lines_for_note > room {
            lines.push(hidden_note(remaining, "error"));
            break;
        }
        lines.extend(entry);
    }
    lines
}

fn cells(error: &ErrorSummary) -> Cells {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is a count")]
    let step_requests = (error.count as f64 / error.fraction).round() as u64;
    let time = |at_ms: Option<u64>| at_ms.map_or_else(|| "-".to_owned(), job_time);

    [
        plain(&error.step),
        plain(&error.cause_with_message()),
        count(error.count),
        share(error.count, step_requests),
        time(error.first_ms),
        time(error.last_ms),
    ]
}

/// Gives the numbers all the columns that they need. The step and the cause divide the rest.
fn column_widths(rows: &[Cells], width: usize) -> Widths {
    let mut widths = TITLES.map(text_width);
    for row in rows {
        for (widest, cell) in widths.iter_mut().zip(row) {
            *widest = text_width(cell).max(*widest);
        }
    }

    let numbers: usize = widths[TEXT_COLUMNS..].iter().sum();
    let margin_and_gaps = 1 + COLUMN_GAP.len() * (TITLES.len() - 1);
    let room = width.saturating_sub(numbers + margin_and_gaps);

    // The step gets what the cause leaves, but at least half of the room if it needs that.
    let [step, cause, ..] = &mut widths;
    *step = room.saturating_sub(*cause).max(room / 2).min(*step);
    *cause = (room - *step).min(*cause);
    widths
}

fn row_lines(cells: &Cells, widths: Widths, style: Style) -> Vec<Line<'static>> {
    let wrapped: Vec<Vec<_>> =
        cells.iter().zip(widths).map(|(cell, width)| wrap(cell, width)).collect();
    let height = wrapped.iter().map(Vec::len).max().unwrap_or(0);

    let mut lines = Vec::new();
    for line_number in 0..height {
        let mut padded = Vec::new();
        for (column, (cell, width)) in wrapped.iter().zip(widths).enumerate() {
            let content = cell.get(line_number).map_or("", AsRef::as_ref);
            let padding = " ".repeat(width.saturating_sub(text_width(content)));
            padded.push(if column < TEXT_COLUMNS {
                format!("{content}{padding}")
            } else {
                format!("{padding}{content}")
            });
        }
        lines.push(styled_line(&format!(" {}", padded.join(COLUMN_GAP)), style));
    }
    lines
}
