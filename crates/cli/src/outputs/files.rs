//! Parses `--out`, and writes the summary and result files of a finished job.

use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};

use hyperscale_model::{Abort, Verdict};
use hyperscale_outputs::{InvalidDestination, Output, SampleOutput, Variables, redact_credentials};
use hyperscale_page::html;
use hyperscale_plan::SavedFile;
use hyperscale_report::{
    Suite, csv, errors_csv, junit, markdown, steps_csv, summary_text, wrapped_summary_text,
};
use hyperscale_results::{JobResult, Summary};
use hyperscale_yaml::Compiled;

use crate::console::print::say;
use crate::console::style::{BOLD, GREEN, RED, YELLOW, paint};
use crate::exit::{Exit, Failure};
use crate::flags::outputs::OutputArgs;
use crate::outputs::dashboard::{self, Page};

/// One destination of `--out`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Out {
    kind: Kind,
    path: PathBuf,
}

impl Out {
    pub(super) const fn of_saved_file(file: SavedFile, path: PathBuf) -> Self {
        Self { kind: Kind::Rows(RowOutput::Values(file)), path }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The rows that it receives, if any.
    pub(crate) const fn rows(&self) -> Option<&RowOutput> {
        match &self.kind {
            Kind::Rows(rows) => Some(rows),
            _ => None,
        }
    }

    /// Whether it is the file of a `save` step.
    pub(crate) const fn is_saved_file(&self) -> bool {
        matches!(self.kind, Kind::Rows(RowOutput::Values(_)))
    }

    /// Whether it receives single samples.
    pub(crate) const fn is_sampling(&self) -> bool {
        matches!(self.kind, Kind::Samples(_))
    }

    /// Whether it goes to standard output, written as `-`.
    pub(crate) fn is_stdout(&self) -> bool {
        self.path.as_os_str() == "-"
    }

    /// Whether it receives metrics while a test runs.
    pub(crate) const fn is_streaming(&self) -> bool {
        matches!(self.kind, Kind::Stream(_) | Kind::Samples(_) | Kind::Page(_))
    }

    /// The file that it replaces, if any.
    pub(crate) fn file(&self) -> Option<&Path> {
        let replaces = match &self.kind {
            Kind::Samples(output) => return output.file(),
            Kind::Stream(kind) => {
                ["jsonl", "live-csv"].contains(kind) && !self.path.to_string_lossy().contains("://")
            }
            Kind::Page(_) => false,
            Kind::Rows(rows) => *rows != RowOutput::Folder,
            Kind::Json
            | Kind::Csv
            | Kind::Steps
            | Kind::Errors
            | Kind::Html
            | Kind::Junit
            | Kind::Markdown => true,
        };
        replaces.then_some(&self.path)
    }

    pub(super) fn write(&self, text: &str) -> Result<(), Failure> {
        let written = if self.is_stdout() {
            std::io::stdout().write_all(text.as_bytes())
        } else {
            write_atomically(&self.path, text.as_bytes())
        };
        match written {
            Err(error) if self.is_stdout() && is_reader_gone(&error) => Ok(()),
            written => written.map_err(|error| Failure::cannot_write(&self.path, &error)),
        }
    }

    /// The outputs of single samples.
    pub(crate) fn sampling(outs: &[Self]) -> impl Iterator<Item = &SampleOutput> {
        outs.iter().filter_map(|out| match &out.kind {
            Kind::Samples(output) => Some(&**output),
            _ => None,
        })
    }

    /// The live pages.
    pub(crate) fn pages(outs: &[Self]) -> impl Iterator<Item = Page> {
        outs.iter().filter_map(|out| match out.kind {
            Kind::Page(page) => Some(page),
            _ => None,
        })
    }

    /// Creates the outputs that receive aggregated metrics, for one test.
    pub(crate) fn streaming(
        outs: &[Self],
    ) -> impl Iterator<Item = Result<Output, InvalidDestination>> {
        outs.iter().filter_map(|out| {
            let Kind::Stream(kind) = out.kind else { return None };
            Output::parse(kind, &out.path.to_string_lossy())
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Kind {
    Json,
    Csv,
    Steps,
    Errors,
    Html,
    Junit,
    Markdown,
    /// Streams metrics while the test runs. The path is the address of the metrics backend.
    Stream(&'static str),
    /// Records each measurement in one of k6's formats. The path is empty unless it writes a file.
    Samples(Box<SampleOutput>),
    /// The live page of `k6-web-dashboard`. The path is empty.
    Page(Page),
    Rows(RowOutput),
}

/// An output for the rows that workers send with their metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RowOutput {
    /// The log of failed requests.
    Failures,
    /// One file of `save` steps.
    Values(SavedFile),
    /// The folder for all files of `save` steps.
    Folder,
}

/// Parses the values of `--out`, and adds the kinds and paths from the `outputs` of the file `test`.
/// A flag replaces the test's output of the same kind.
// RENAME: parse_for_test
pub(crate) fn parse_with(
    flags: &[String],
    test_outputs: &[(String, String)],
    test: &str,
) -> Result<Vec<Out>, Failure> {
    let mut outs = parse(flags)?;

    let folder = Path::new(test).parent().unwrap_or(Path::new(""));
    let mut test_flags = Vec::new();
    for (kind, path) in test_outputs {
        if Output::reads_file(kind) {
            // Like every file that a test reads, a request template is relative to the test file.
            test_flags.push(format!("{kind}={}", folder.join(path).display()));
        } else {
            test_flags.push(format!("{kind}={path}"));
        }
    }
    let mut from_test = parse(&test_flags)?;
    from_test.retain(|out| outs.iter().all(|from_flag| from_flag.kind != out.kind));
    outs.extend(from_test);

    if let Some(out) = outs.iter().find(|out| is_same_file(&out.path, Path::new(test))) {
        let message = format!("--out would overwrite the test file {}", out.path.display());
        return Err(Failure::invalid(message));
    }
    Ok(outs)
}

/// Whether both paths lead to the same existing file. A URL or a new file equals nothing.
fn is_same_file(left: &Path, right: &Path) -> bool {
    matches!((left.canonicalize(), right.canonicalize()), (Ok(left), Ok(right)) if left == right)
}

/// Validates the request files that a test's outputs refer to.
pub(crate) fn check_requests(test: &str, outputs: &[(String, String)]) -> Result<(), Failure> {
    let requests = outputs.iter().filter(|(kind, _)| Output::reads_file(kind));
    parse_with(&[], &requests.cloned().collect::<Vec<_>>(), test).map(drop)
}

/// Parses and checks the values of `--out`, which have the form `KIND=ARGUMENT`.
pub(crate) fn parse(outs: &[String]) -> Result<Vec<Out>, Failure> {
    let mut parsed = Vec::new();
    for out in outs {
        let (kind, argument) = out.split_once('=').unwrap_or((out, ""));
        match parse_k6_output(kind, argument)? {
            Some(k6_outs) => parsed.extend(k6_outs),
            None => parsed.push(parse_own(out)?),
        }
    }

    let is_shared = |file: &&Path| parsed.iter().filter(|out| out.path == **file).count() > 1;
    if let Some(file) = Out::sampling(&parsed).filter_map(SampleOutput::file).find(is_shared) {
        let message = format!("only one --out can go to `{}`", file.display());
        return Err(Failure::invalid(message));
    }
    if parsed.iter().filter(|out| out.is_stdout()).count() > 1 {
        let message = "only one --out can go to standard output (`-`)";
        return Err(Failure::invalid(message));
    }
    Ok(parsed)
}

/// Removes existing output files, so that an earlier result cannot be mistaken for this run's.
pub(crate) fn clear(outs: &[Out]) -> Result<(), Failure> {
    let files = outs.iter().filter(|out| !out.is_streaming() && out.path.is_file());
    // Saved values may be the only record of what an earlier run has created on the target.
    let files = files.filter(|out| !out.is_saved_file());

    for Out { path, .. } in files {
        std::fs::remove_file(path).map_err(|error| {
            Failure::caused(Exit::Io, &format!("cannot replace {}", path.display()), &error)
        })?;
    }
    Ok(())
}

/// The outputs that do not replace the baseline file, which must outlive a run without a result.
pub(crate) fn without_baseline(
    outs: &[Out],
    args: &OutputArgs,
    test: &Compiled,
) -> Result<Vec<Out>, Failure> {
    let Some(baseline) = args.baseline_file() else { return Ok(outs.to_vec()) };

    let from_flags = args.outs.iter().filter_map(|out| out.split_once('='));
    let from_test = test.outputs.iter().map(|(kind, path)| (kind.as_str(), path.as_str()));
    let to_baseline: Vec<String> = from_flags
        .chain(from_test)
        .filter(|(_, path)| is_same_file(Path::new(path), baseline))
        .map(|(kind, path)| format!("{kind}={path}"))
        .collect();

    let to_baseline = parse(&to_baseline)?;
    Ok(outs.iter().filter(|out| !to_baseline.contains(out)).cloned().collect())
}

/// Parses an output that also reads k6's environment variables: a sample output, or the dashboard,
/// which can be both a live page and a report. Returns `None` for any other kind.
fn parse_k6_output(kind: &str, argument: &str) -> Result<Option<Vec<Out>>, Failure> {
    let mut variables = Variables::of_process();
    let mut outs = Vec::new();

    if kind == dashboard::KIND {
        let dashboard = dashboard::parse(argument, &mut variables)
            .map_err(|error| invalid_output(kind, &error))?;
        if let Some(page) = dashboard.page {
            outs.push(Out { kind: Kind::Page(page), path: PathBuf::new() });
        }
        if let Some(path) = dashboard.report_path {
            outs.push(parse_own(&format!("html={path}"))?);
        }
    } else if let Some(output) = SampleOutput::parse(kind, argument, &mut variables) {
        let output = output.map_err(|error| invalid_output(kind, &error))?;
        // Its file is checked by creating it, here or on a worker, before any load.
        let path = output.file().map(Path::to_owned).unwrap_or_default();
        outs.push(Out { kind: Kind::Samples(output.into()), path });
    } else {
        return Ok(None);
    }

    for warning in variables.warnings() {
        say(&format!("warning: --out {kind}: {warning}"));
    }
    Ok(Some(outs))
}

fn invalid_output(kind: &str, error: &dyn std::error::Error) -> Failure {
    Failure::invalid(format!("--out {kind}: {error}"))
}

/// Parses one of Hyperscale's own outputs, and checks its path.
fn parse_own(out: &str) -> Result<Out, Failure> {
    let (name, path) = out.split_once('=').unwrap_or((out, ""));

    // Redact credentials, because error messages end up in logs.
    let subject = match path {
        "" => format!("--out `{}`", redact_credentials(out)),
        path => format!("--out `{name}={}`", redact_credentials(path)),
    };
    let kind = kind_named(name).ok_or_else(|| unknown_kind(&subject))?;

    // A stream may go to a network address, which needs no check of the file system.
    let mut is_file = true;
    if let Kind::Stream(name) = kind
        && let Some(output) = Output::parse(name, path)
    {
        is_file = output.map_err(|error| invalid_output(name, &error))?.is_file();
    }

    let out = Out { kind, path: PathBuf::from(path) };
    if is_file {
        check_path(&out, &subject)?;
    }
    Ok(out)
}

fn kind_named(name: &str) -> Option<Kind> {
    if let Some(stream) = Output::kinds().find(|stream| *stream == name) {
        return Some(Kind::Stream(stream));
    }
    Some(match name {
        "json" => Kind::Json,
        "csv" => Kind::Csv,
        "steps" => Kind::Steps,
        "errors" => Kind::Errors,
        "html" => Kind::Html,
        "junit" => Kind::Junit,
        "markdown" => Kind::Markdown,
        "failures" => Kind::Rows(RowOutput::Failures),
        "saved" => Kind::Rows(RowOutput::Folder),
        _ => return None,
    })
}

fn unknown_kind(subject: &str) -> Failure {
    let streams = Output::kinds().collect::<Vec<_>>().join(", ");
    let samples = SampleOutput::kinds().collect::<Vec<_>>().join(", ");
    Failure::invalid(format!(
        "{subject}: expected json=PATH, csv=PATH, html=PATH, junit=PATH or markdown=PATH; or one \
         of {streams}, with the address of a metrics backend; or one of {samples}, {}; or \
         steps=PATH or errors=PATH for a table of the summary as CSV, failures=PATH for failed \
         requests, or saved=FOLDER for the files of `save` steps",
        dashboard::KIND
    ))
}

/// Checks that a path suits its kind of output. Each message begins with `subject`.
fn check_path(out: &Out, subject: &str) -> Result<(), Failure> {
    let path = out.path();
    if path.as_os_str().is_empty() {
        return Err(Failure::invalid(format!("{subject} has no path")));
    }

    match out.rows() {
        Some(RowOutput::Failures) if path.extension().is_some_and(|end| end == "csv") => {
            Err(Failure::invalid(format!(
                "{subject}: failed requests are logged as JSON Lines; write failures={}, or \
                 errors=PATH for a CSV file with their counts",
                path.with_extension("jsonl").display()
            )))
        }
        Some(RowOutput::Folder) if path.exists() && !path.is_dir() => {
            let message = format!("{subject} names a file; name a directory, such as saved=.");
            Err(Failure::new(Exit::Io, message))
        }
        // A missing folder is created once its files are known.
        Some(RowOutput::Folder) => Ok(()),
        _ => check_writable(path, subject),
    }
}

/// Checks a path before the test, so that it does not fail after an hour of load. Each message
/// begins with `subject`.
pub(super) fn check_writable(path: &Path, subject: &str) -> Result<(), Failure> {
    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty());
    if let Some(directory) = directory.filter(|directory| !directory.is_dir()) {
        let message = format!(
            "{subject}: the directory {} does not exist; create it first",
            directory.display()
        );
        return Err(Failure::new(Exit::Io, message));
    }

    let destination = directory.unwrap_or(Path::new("."));
    // Standard output and devices are written in place, so their directory need not be writable.
    let needs_directory = path.as_os_str() != "-" && (path.is_file() || !path.exists());
    if needs_directory
        && let Err(error) = rustix::fs::access(destination, rustix::fs::Access::WRITE_OK)
    {
        let what = format!("{subject}: cannot write to {}", destination.display());
        return Err(Failure::caused(Exit::Io, &what, &error));
    }

    if path.is_dir() {
        let message = format!("{subject} names a directory; name a file in it");
        return Err(Failure::new(Exit::Io, message));
    }
    Ok(())
}

/// Writes the reports among `outs`, and stops at the first error.
pub(crate) fn write(outs: &[Out], result: &JobResult) -> Result<(), Failure> {
    for out in outs {
        let text = match out.kind {
            Kind::Stream(_) | Kind::Samples(_) | Kind::Page(_) | Kind::Rows(_) => continue,
            Kind::Json => {
                let mut text = serde_json::to_string_pretty(&result.summary)
                    .map_err(|error| Failure::internal("cannot write the summary", &error))?;
                text.push('\n');
                text
            }
            Kind::Csv => csv(result),
            Kind::Steps => steps_csv(result),
            Kind::Errors => errors_csv(result),
            Kind::Html => html(result),
            Kind::Junit => junit(result),
            Kind::Markdown => markdown(result),
        };
        out.write(&text)?;
    }
    Ok(())
}

/// The kinds of outputs that have one file for a whole suite.
pub(crate) const SUITE_KINDS: [&str; 3] = ["json", "junit", "markdown"];

/// Writes outputs of the [`SUITE_KINDS`].
pub(crate) fn write_suite(outs: &[Out], suite: &Suite) -> Result<(), Failure> {
    outs.iter().try_for_each(|out| match out.kind {
        Kind::Json => out.write(&format!("{:#}\n", suite.json())),
        Kind::Junit => out.write(&suite.junit()),
        Kind::Markdown => out.write(&suite.markdown()),
        Kind::Csv
        | Kind::Steps
        | Kind::Errors
        | Kind::Html
        | Kind::Stream(_)
        | Kind::Samples(_)
        | Kind::Page(_)
        | Kind::Rows(_) => Ok(()),
    })
}

/// Replaces a file atomically, through a temporary file and a rename. Anything but a regular file
/// (`/dev/stdout`, a pipe) is written in place.
fn write_atomically(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    if std::fs::metadata(path).is_ok_and(|known| !known.is_file()) {
        return std::fs::write(path, bytes);
    }

    // Keep a symbolic link, and replace its target.
    let destination = std::fs::canonicalize(path).unwrap_or_else(|_new| path.to_owned());
    let Some(name) = destination.file_name() else {
        return Err(std::io::Error::new(std::io::ErrorKind::InvalidInput, "it names no file"));
    };
    let mut temporary = std::ffi::OsString::from(".");
    temporary.push(name);
    temporary.push(format!(".{}.part", std::process::id()));
    let temporary = destination.with_file_name(temporary);

    let written = std::fs::File::create(&temporary)
        .and_then(|mut file| file.write_all(bytes).and_then(|()| file.sync_all()))
        .and_then(|()| std::fs::rename(&temporary, &destination));
    if written.is_err() {
        // Best-effort cleanup: the first error is the one to report.
        drop(std::fs::remove_file(&temporary));
    }
    written
}

/// Writes the outputs of a finished job and shows its summary. `results_command` is the command that shows
/// the result again, without the job's ID, if it is kept.
pub(crate) fn finish(
    outs: &[Out],
    result: &JobResult,
    no_color: bool,
    results_command: Option<&str>,
) -> Result<Exit, Failure> {
    write_and_show(outs, result, SummaryView { no_color, is_stdout_taken: false, results_command })
}

/// Like [`finish`], with all options for the summary.
pub(crate) fn write_and_show(
    outs: &[Out],
    result: &JobResult,
    mut view: SummaryView<'_>,
) -> Result<Exit, Failure> {
    let written = write(outs, result);

    // The summary is shown even if the files cannot be written, but then does not list them.
    let outs = if written.is_ok() { outs } else { &[] };
    view.is_stdout_taken |= outs.iter().any(Out::is_stdout);
    let shown = print_summary(outs, result, view);

    written?;
    shown?;
    Ok(exit_of(&result.summary))
}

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
fn print_summary(outs: &[Out], result: &JobResult, view: SummaryView<'_>) -> Result<(), Failure> {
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

/// Returns Hyperscale's exit code for a job that has ended.
pub(crate) fn exit_of(summary: &Summary) -> Exit {
    match (summary.status.as_str(), summary.verdict) {
        // As in k6, an aborted script takes precedence over thresholds.
        _ if let Some(exit) = summary.abort.and_then(exit_of_script) => exit,
        ("completed", Verdict::Failed) if summary.has_failed_only_by_exit_code() => {
            Exit::MarkedFailed
        }
        (_, Verdict::Failed) => Exit::ThresholdFailed,
        ("completed", Verdict::Inconclusive) => Exit::Inconclusive,
        ("completed", _) => Exit::Passed,
        ("cancelled", _) => Exit::Interrupted,
        ("timed_out", _) => Exit::TimedOut,
        ("failed", _) if summary.cause_kind.as_deref() == Some("test") => Exit::Aborted,
        _ => Exit::Failed,
    }
}

/// Returns k6's exit code for an abort, or `None` if a YAML step has caused it.
const fn exit_of_script(abort: Abort) -> Option<Exit> {
    Some(match abort {
        Abort::Step => return None,
        Abort::Script => Exit::Aborted,
        Abort::InitFailed | Abort::SetupFailed | Abort::TeardownFailed => Exit::ScriptFailed,
        Abort::SetupTimedOut => Exit::SetupTimedOut,
        Abort::TeardownTimedOut => Exit::TeardownTimedOut,
    })
}

/// Whether the reader is gone: a closed pipe, or a terminal that hung up.
fn is_reader_gone(error: &std::io::Error) -> bool {
    const EIO: i32 = 5;
    error.kind() == std::io::ErrorKind::BrokenPipe || error.raw_os_error() == Some(EIO)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_replaced_as_a_whole_and_nothing_is_left_beside_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("report.html");
        std::fs::write(&path, "old").unwrap();

        write_atomically(&path, b"new").unwrap();

        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn requests_of_a_test_are_found_beside_it() {
        let directory = tempfile::tempdir().unwrap();
        let test = directory.path().join("test.yaml").display().to_string();
        let outputs = [("webhook".to_owned(), "done.http".to_owned())];
        let missing = check_requests(&test, &outputs).unwrap_err();
        assert!(missing.message().contains("done.http"), "{missing}");

        let request = "POST http://127.0.0.1:9/\n\n{}\n";
        std::fs::write(directory.path().join("done.http"), request).unwrap();

        check_requests(&test, &outputs).unwrap();
    }

    #[test]
    fn a_missing_directory_is_an_error() {
        let directory = tempfile::tempdir().unwrap();

        let error =
            write_atomically(&directory.path().join("no").join("report.html"), b"").unwrap_err();

        assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
    }

    #[test]
    fn invalid_outputs_are_refused() {
        assert!(parse(&["html=a.html".to_owned(), "junit=b.xml".to_owned()]).is_ok());
        assert!(parse(&["pdf=a.pdf".to_owned()]).is_err());
        assert!(parse(&["html=".to_owned()]).is_err());
        assert!(parse(&["json=-".to_owned(), "html=a.html".to_owned()]).is_ok());
        assert!(parse(&["json=-".to_owned(), "csv=-".to_owned()]).is_err());
    }

    #[test]
    fn an_unwritable_path_is_refused_before_the_test() {
        assert!(parse(&["html=/no/such/directory/report.html".to_owned()]).is_err());
        assert!(parse(&["html=/".to_owned()]).is_err());
    }
}
