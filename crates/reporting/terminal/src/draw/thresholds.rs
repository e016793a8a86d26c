//! The current state of the thresholds, above the table of steps.

use hyperscale_report::threshold_value;
use hyperscale_results::{LiveView, ThresholdView, moment, plain, shortened, shortened_name};
use ratatui_core::text::{Line, Span};

use super::layout::{styled_line, text_width};
use super::style::{BAD, GOOD, SOFT};
use super::wording::more_text;

/// The maximum number of thresholds side by side.
const PER_LINE_MAX: usize = 4;
/// The minimum space between two thresholds.
const GAP_COLUMNS: usize = 2;
/// The sign before a threshold, with a space on each side.
const SIGN_COLUMNS: usize = 3;

/// Arranges the thresholds in a grid of at most `room` lines. Those that pass come last, so they
/// are the first to be cut off.
pub(super) fn threshold_grid(view: &LiveView, width: usize, room: usize) -> Vec<Line<'static>> {
    let mut ordered: Vec<&ThresholdView> = view.thresholds.iter().collect();
    ordered.sort_by_key(|threshold| threshold.passed);
    let cells: Vec<_> = ordered
        .iter()
        .map(|threshold| threshold_cell(threshold, view.load_started_ms, width))
        .collect();

    let widest = cells.iter().map(|cell| cell.content.chars().count()).max().unwrap_or(0);
    let per_line = (width / (widest + GAP_COLUMNS)).clamp(1, PER_LINE_MAX);
    let mut lines: Vec<_> =
        cells.chunks(per_line).map(|row| grid_row(row, width / per_line)).collect();

    if lines.len() > room {
        lines.truncate(room.saturating_sub(1));
        let hidden = cells.len() - lines.len() * per_line;
        lines.push(styled_line(&format!("   {}", more_text(hidden, "threshold")), SOFT));
    }
    lines
}

fn grid_row(cells: &[Span<'_>], cell_width: usize) -> Line<'static> {
    let mut line = Line::default();
    for cell in cells {
        let text = shortened(&cell.content, cell_width);
        line.push_span(Span::styled(format!("{text:cell_width$}"), cell.style));
    }
    line
}

/// For example `✗ failed < 0.3%   0.4 %  since +01:52`.
fn threshold_cell(threshold: &ThresholdView, load_started_ms: u64, width: usize) -> Span<'static> {
    let is_inconclusive = threshold.not_judged.is_some();
    let (sign, style) = if threshold.passed {
        // A threshold that has no data yet does not deserve a check mark.
        if threshold.value.is_some() { ("✓", GOOD) } else { ("·", SOFT) }
    } else if is_inconclusive {
        ("?", SOFT)
    } else {
        ("✗", BAD)
    };

    let mut value = format!("   {}", threshold_value(threshold));
    if is_inconclusive {
        value.push_str("  inconclusive");
    } else if !threshold.passed
        && let Some(failing_since_ms) = threshold.broken_since_ms
    {
        value.push_str(&format!("  since {}", moment(failing_since_ms, load_started_ms)));
    }

    // A long label gives way, so that the value is always visible.
    let label_width = width.saturating_sub(text_width(&value) + SIGN_COLUMNS);
    let label = shortened_name(&plain(&threshold.label()), label_width);
    Span::styled(format!(" {sign} {label}{value}"), style)
}
