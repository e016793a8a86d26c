//! Prints the summary of a finished job, with colors if it goes to a terminal.

use std::io::{IsTerminal as _, Write as _};
use std::path::Path;

use hyperscale_model::Verdict;
use hyperscale_report::{closing_lines, summary_text, wrapped_summary_text};
use hyperscale_results::Summary;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_runner::frontend::ShownRun;
use hyperscale_system::files::is_reader_gone;

use crate::console::style::{BOLD, GREEN, RED, YELLOW, paint};

/// Prints the summary, the paths of the files that were written, and the headline again.
pub(crate) fn print_summary(run: &ShownRun<'_>, is_stdout_taken: bool) -> Result<(), Failure> {
    let result = run.result;
    let is_terminal = if is_stdout_taken {
        std::io::stderr().is_terminal()
    } else {
        std::io::stdout().is_terminal()
    };
    let mut text = if is_terminal { wrapped_summary_text(result) } else { summary_text(result) };

    // A user at a terminal who has not asked for charts learns how to get them afterwards.
    let mut reports = list_files(run.files);
    if let Some(command) = run.results_command
        && is_terminal
        && !run.has_html_report
    {
        let job = result.summary.job;
        reports.push_str(&format!(" charts:\n   {command} {job} --out html=report.html\n"));
    }
    if !reports.is_empty() {
        text.push_str("\nReports\n");
        text.push_str(&reports);
    }

    let closing = closing_lines(result, &text, is_terminal).join("\n");
    let parts = [text, closing].into_iter().filter(|part| !part.is_empty());
    let has_colors = !run.viewing.is_colorless && is_terminal;
    let parts = parts.map(|part| {
        if has_colors { colored(&part, &result.summary) } else { part.trim_end().to_owned() + "\n" }
    });
    let text = parts.collect::<Vec<_>>().join("\n");

    let written = if is_stdout_taken {
        std::io::stderr().write_all(text.as_bytes())
    } else {
        std::io::stdout().write_all(text.as_bytes())
    };
    match written {
        // The exit code must still reflect the job's result.
        Err(error) if is_reader_gone(&error) => Ok(()),
        written => written.map_err(|error| Failure::caused(Exit::Io, "cannot write", &error)),
    }
}

/// Returns a line with the absolute path of each report and sample file.
fn list_files(files: &[(&str, &Path)]) -> String {
    let mut lines = String::new();
    for (content, path) in files {
        let path = std::path::absolute(path).unwrap_or_else(|_unknown| path.to_path_buf());
        lines.push_str(&format!(" {content}: {}\n", path.display()));
    }
    lines
}

/// Colors the headline by the verdict, and other lines by their status symbols. Headings are bold.
fn colored(text: &str, summary: &Summary) -> String {
    let headline_style = format!("{BOLD};{}", verdict_style(summary));

    let mut colored = String::new();
    for (number, line) in text.lines().enumerate() {
        let style = if number == 0 { Some(headline_style.as_str()) } else { line_style(line) };
        match style {
            Some(style) => colored.push_str(&paint(style, line)),
            None => colored.push_str(line),
        }
        colored.push('\n');
    }
    colored
}

fn verdict_style(summary: &Summary) -> &'static str {
    // The run has not passed, but the command succeeds by the rules of k6 or Locust.
    if summary.accepted_by().is_some() {
        return YELLOW;
    }
    // The job has ended early, which outweighs its verdict.
    if !summary.is_decided_by_verdict() {
        return RED;
    }

    match summary.verdict {
        Verdict::Passed => GREEN,
        Verdict::NotEvaluated => BOLD,
        Verdict::Inconclusive => YELLOW,
        Verdict::Failed => RED,
    }
}

fn line_style(line: &str) -> Option<&'static str> {
    match line.trim_start().chars().next()? {
        '✓' => Some(GREEN),
        '✗' => Some(RED),
        '!' | '?' => Some(YELLOW),
        // Only headings are not indented.
        _ if !line.starts_with(' ') => Some(BOLD),
        _ => None,
    }
}
