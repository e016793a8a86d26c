//! Prints the summary of a finished job, with colors if it goes to a terminal.

use std::io::{IsTerminal as _, Write as _};

use hyperscale_model::Verdict;
use hyperscale_report::{summary_text, wrapped_summary_text};
use hyperscale_results::{JobResult, Summary};
use hyperscale_system::files::is_reader_gone;

use super::{Kind, Out};
use crate::console::style::{BOLD, GREEN, RED, YELLOW, paint};
use crate::exit::{Exit, Failure};

/// How the summary is printed.
#[derive(Clone, Copy)]
pub(crate) struct SummaryView<'a> {
    pub(crate) no_color: bool,
    /// Whether standard output has other content, so that the summary goes to standard error.
    pub(crate) is_stdout_taken: bool,
    /// The command that shows the result again, without the job ID; `None` if it is not stored.
    pub(crate) results_command: Option<&'a str>,
}

/// Prints the summary, followed by the paths of the files that `outs` have written.
pub(super) fn print_summary(
    outs: &[Out],
    result: &JobResult,
    view: SummaryView<'_>,
) -> Result<(), Failure> {
    let is_terminal = if view.is_stdout_taken {
        std::io::stderr().is_terminal()
    } else {
        std::io::stdout().is_terminal()
    };
    let mut text = if is_terminal { wrapped_summary_text(result) } else { summary_text(result) };

    // A user at a terminal who has not asked for charts learns how to get them afterwards.
    let mut reports = list_files(outs);
    if let Some(command) = view.results_command
        && is_terminal
        && !outs.iter().any(|out| out.kind == Kind::Html)
    {
        let job = result.summary.job;
        reports.push_str(&format!(" charts:\n   {command} {job} --out html=report.html\n"));
    }
    if !reports.is_empty() {
        text.push_str("\nReports\n");
        text.push_str(&reports);
    }
    if !view.no_color && is_terminal {
        text = colored(&text, &result.summary);
    }

    let written = if view.is_stdout_taken {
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
fn list_files(outs: &[Out]) -> String {
    let mut lines = String::new();
    for out in outs.iter().filter(|out| !out.is_stdout()) {
        let label = match &out.kind {
            Kind::Samples(output) if output.file().is_some() => output.kind(),
            Kind::Stream(_) | Kind::Samples(_) | Kind::Page(_) | Kind::Rows(_) => continue,
            Kind::Html => "report",
            Kind::Json => "summary",
            Kind::Csv => "series",
            Kind::Steps => "steps",
            Kind::Errors => "errors",
            Kind::Junit => "junit",
            Kind::Markdown => "markdown",
        };
        let path = std::path::absolute(&out.path).unwrap_or_else(|_unknown| out.path.clone());
        lines.push_str(&format!(" {label}: {}\n", path.display()));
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
