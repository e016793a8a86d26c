//! Lays out the summary of a run as text, in sections.

mod screen;
mod table;
#[cfg(test)]
mod tests;

use hyperscale_results::JobResult;

use crate::terminal::screen::{COLUMNS, Screen, Wrapping, padded, width};
use crate::terminal::table::write_table;
use crate::view::answer::Answer;
use crate::view::thresholds::ThresholdRow;
use crate::view::{ReportView, full_headline};

/// The maximum number of rows in the tables of errors and workers.
const ROWS_MAX: usize = 10;
/// The maximum number of lines about servers, and about custom metrics.
const METRICS_MAX: usize = 20;
/// The height of a small terminal.
const SCREEN_LINES: usize = 24;
/// The values of thresholds are aligned, except after a label that is wider than this.
const ALIGNED_LABEL_MAX: usize = 50;

/// The summary for a file or a pipe. Each sentence is on one line, where a search finds it.
#[must_use]
pub fn summary_text(result: &JobResult) -> String {
    lay_out(result, Wrapping::Off)
}

/// The summary for a terminal, with lines of at most 80 columns.
#[must_use]
pub fn wrapped_summary_text(result: &JobResult) -> String {
    lay_out(result, Wrapping::On)
}

/// The lines with which a long summary ends, because its first lines scroll out of sight: the
/// headline, and the answer if there is one. `text` is all that precedes them.
#[must_use]
pub fn closing_lines(result: &JobResult, text: &str, is_terminal: bool) -> Vec<String> {
    if text.lines().count() <= SCREEN_LINES {
        return Vec::new();
    }

    let headline = full_headline(&result.summary).to_string();
    let mut screen = Screen::new(if is_terminal { Wrapping::On } else { Wrapping::Off });
    screen.sentence("", &headline);
    if let Some(answer) =
        Answer::of(&result.summary, &headline).filter(|answer| !answer.is_uneventful)
    {
        screen.sentence(" ", &answer.title);
    }
    screen.into_text().lines().map(str::to_owned).collect()
}

/// Writes all sections in order. Errors, workers, and metrics are limited, with a count of those
/// that are omitted.
fn lay_out(result: &JobResult, wrapping: Wrapping) -> String {
    let view = ReportView::of(result);
    let mut screen = Screen::new(wrapping);

    // The string before each text or list is the prefix of its first line or of each item.
    screen.sentence("", &view.headline);
    screen.sentence(" ", &format!("{}  {}", view.name, result.summary.job));
    for item in &view.tested {
        screen.sentence(" ", &format!("{}: {}", item.label, item.value));
    }
    // The scope says what the statistics cover, for example that they exclude the warm-up.
    if let Some(scope) = &view.scope {
        screen.sentence(" ", scope);
    }

    if let Some(answer) = &view.answer {
        screen.heading(&answer.title);
        answer.details.iter().for_each(|sentence| screen.sentence(" ", sentence));
    }
    screen.list("Findings", " ", &view.findings);

    write_thresholds(&mut screen, &view.thresholds);
    write_totals(&mut screen, &view);
    write_table(&mut screen, &view.steps, usize::MAX);
    write_table(&mut screen, &view.preparation, ROWS_MAX);
    write_table(&mut screen, &view.stages, usize::MAX);
    write_table(&mut screen, &view.errors, ROWS_MAX);
    write_table(&mut screen, &view.iteration_errors, ROWS_MAX);
    write_table(&mut screen, &view.checks, usize::MAX);
    write_table(&mut screen, &view.datacenters, usize::MAX);
    write_table(&mut screen, &view.workers, ROWS_MAX);
    write_lines(&mut screen, "Servers", &view.servers);
    write_table(&mut screen, &view.statements, ROWS_MAX);
    write_lines(&mut screen, "Metrics", &view.metrics);

    // Notes help to read the statistics, and warnings say why the statistics may mislead.
    screen.list("Notes", " ", &view.notes);
    screen.list("More findings", " ", &view.more_findings);
    screen.list("Warnings", " ! ", &view.warnings);
    screen.into_text()
}

fn write_lines(screen: &mut Screen, heading: &str, lines: &[String]) {
    let (shown, omitted) = lines.split_at(lines.len().min(METRICS_MAX));
    if !shown.is_empty() {
        screen.heading(heading);
    }
    for line in shown {
        // A long line breaks after a comma, even if wrapping is off.
        screen.enumeration(" ", line);
    }
    screen.omission(omitted.len());
}

fn write_thresholds(screen: &mut Screen, thresholds: &[ThresholdRow]) {
    if thresholds.is_empty() {
        return;
    }
    screen.heading("Thresholds");

    let widths = thresholds.iter().filter(|row| !row.value.is_empty()).map(|row| width(&row.label));
    let label_width = widths.filter(|width| *width <= ALIGNED_LABEL_MAX).max().unwrap_or(0);

    for ThresholdRow { state, label, value, remark } in thresholds {
        let sign = format!(" {} ", state.sign());
        let row = format!("{}   {value}", padded(label, label_width));
        let with_remark = format!("{row}  {remark}");

        if remark.is_empty() || width(&sign) + width(&with_remark) <= COLUMNS {
            screen.sentence(&sign, &with_remark);
        } else {
            screen.sentence(&sign, &row);
            screen.sentence("   ", remark);
        }
    }
}

fn write_totals(screen: &mut Screen, view: &ReportView) {
    screen.heading("Totals");

    for items in view.key_metrics.chunks(3) {
        let cells = items.iter().map(|item| format!(" {:13} {:11}", item.label, item.value));
        screen.line(&cells.collect::<String>());
    }
    for item in view.totals.iter().filter(|item| !item.is_routine) {
        screen.enumeration(&format!(" {:13} ", item.label), &item.value);
    }
}
