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
            Err(error) if self.is_stdout() && is_gone(&error) => Ok(()),
            written => written.map_err(|error| {
                Failure::caused(Exit::Io, &format!("cannot write {}", self.path.display()), &error)
            }),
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
    /// Streams metrics while the test runs. The path is the receiver's address.
    Stream(&'static str),
    /// The path is its file, or empty.
    Samples(Box<SampleOutput>),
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

/// Parses the outputs of the command line, and adds the test's outputs of other kinds.
pub(crate) fn parse_with(
    outs: &[String],
    of_test: &[(String, String)],
    test: &str,
) -> Result<Vec<Out>, Failure> {
    let mut all = parse(outs)?;
    let folder = Path::new(test).parent().unwrap_or(Path::new(""));
    let of_test = of_test.iter().map(|(kind, path)| match Output::reads_file(kind) {
        // Relative to the test file, as all files that it reads.
        true => format!("{kind}={}", folder.join(path).display()),
        false => format!("{kind}={path}"),
    });
    let of_test: Vec<String> = of_test.collect();
    let given: Vec<Kind> = all.iter().map(|out| out.kind.clone()).collect();
    all.extend(parse(&of_test)?.into_iter().filter(|out| !given.contains(&out.kind)));
    // A URL, `-`, or a new file has no canonical path, so nothing is overwritten.
    let test = std::fs::canonicalize(test).ok();
    let is_test = |out: &&Out| test.is_some() && std::fs::canonicalize(&out.path).ok() == test;
    if let Some(out) = all.iter().find(is_test) {
        let message = format!("--out would overwrite the test file {}", out.path.display());
        return Err(Failure::new(Exit::Invalid, message));
    }
    Ok(all)
}

/// Validates the request files that a test's outputs refer to.
pub(crate) fn check_requests(test: &str, outputs: &[(String, String)]) -> Result<(), Failure> {
    let requests = outputs.iter().filter(|(kind, _)| Output::reads_file(kind));
    parse_with(&[], &requests.cloned().collect::<Vec<_>>(), test).map(drop)
}

pub(crate) fn parse(outs: &[String]) -> Result<Vec<Out>, Failure> {
    let mut parsed = Vec::new();
    for out in outs {
        parsed.extend(match parse_of_k6(out)? {
            Some(all) => all,
            None => vec![parse_own(out)?],
        });
    }
    let is_shared = |file: &&Path| parsed.iter().filter(|out| out.path == **file).count() > 1;
    if let Some(file) = Out::sampling(&parsed).filter_map(SampleOutput::file).find(is_shared) {
        let message = format!("only one --out can go to `{}`", file.display());
        return Err(Failure::new(Exit::Invalid, message));
    }
    if parsed.iter().filter(|out| out.is_stdout()).count() > 1 {
        let message = "only one --out can go to standard output (`-`)";
        return Err(Failure::new(Exit::Invalid, message));
    }
    Ok(parsed)
}

/// Removes existing output files, so that an earlier result cannot be mistaken for this run's.
pub(crate) fn clear(outs: &[Out]) -> Result<(), Failure> {
    let files = outs.iter().filter(|out| !out.is_streaming() && out.path.is_file());
    // Saved values may be the only record of what an earlier run has created on the target.
    let files = files.filter(|out| !out.is_saved_file());
    files.map(|out| &out.path).try_for_each(|path| {
        let what = || format!("cannot replace {}", path.display());
        std::fs::remove_file(path).map_err(|error| Failure::caused(Exit::Io, &what(), &error))
    })
}

/// The outputs that do not replace the baseline file, which must outlive a run without a result.
pub(crate) fn without_baseline(
    outs: &[Out],
    args: &OutputArgs,
    test: &Compiled,
) -> Result<Vec<Out>, Failure> {
    let baseline = args.baseline_file().and_then(|file| std::fs::canonicalize(file).ok());
    let is_baseline = |path| baseline.is_some() && std::fs::canonicalize(path).ok() == baseline;
    let given = args.outs.iter().filter_map(|out| out.split_once('='));
    let all = given.chain(test.outputs.iter().map(|(kind, path)| (kind.as_str(), path.as_str())));
    let kept =
        all.filter(|(_, path)| is_baseline(*path)).map(|(kind, path)| format!("{kind}={path}"));
    let kept = parse(&kept.collect::<Vec<_>>())?;
    Ok(outs.iter().filter(|out| !kept.contains(out)).cloned().collect())
}

/// Reads a sample output or k6's dashboard; `None` for any other.
fn parse_of_k6(out: &str) -> Result<Option<Vec<Out>>, Failure> {
    let (kind, argument) = out.split_once('=').unwrap_or((out, ""));
    let invalid = |why| Failure::new(Exit::Invalid, format!("--out {kind}: {why}"));
    let (mut variables, mut outs) = (Variables::of_process(), Vec::new());
    if kind == dashboard::KIND {
        let (page, report) = dashboard::parse(argument, &mut variables).map_err(invalid)?;
        outs.extend(page.map(|page| Out { kind: Kind::Page(page), path: PathBuf::new() }));
        outs.extend(report.map(|path| parse_own(&format!("html={path}"))).transpose()?);
    } else {
        let Some(output) = SampleOutput::parse(kind, argument, &mut variables) else {
            return Ok(None);
        };
        let output = output.map_err(|error| invalid(error.to_string()))?;
        // Its file is checked by creating it, here or on a worker, before any load.
        let path = output.file().map(Path::to_owned).unwrap_or_default();
        outs.push(Out { kind: Kind::Samples(output.into()), path });
    }
    for warning in variables.warnings() {
        say(&format!("warning: --out {kind}: {warning}"));
    }
    Ok(Some(outs))
}

fn parse_own(out: &str) -> Result<Out, Failure> {
    let (kind, path) = out.split_once('=').unwrap_or((out, ""));
    // Redact credentials, because error messages end up in logs.
    let out = match path {
        "" => redact_credentials(out),
        path => format!("{kind}={}", redact_credentials(path)),
    };
    let stream = Output::kinds().find(|name| *name == kind);
    if let Some(name) = stream {
        match Output::parse(name, path) {
            Some(Err(why)) => {
                return Err(Failure::new(Exit::Invalid, format!("--out {name}: {why}")));
            }
            Some(Ok(output)) if !output.is_file() => {
                return Ok(Out { kind: Kind::Stream(name), path: PathBuf::from(path) });
            }
            _ => {}
        }
    }
    let kind = match (stream, kind) {
        (Some(name), _) => Kind::Stream(name),
        (None, "json") => Kind::Json,
        (None, "csv") => Kind::Csv,
        (None, "steps") => Kind::Steps,
        (None, "errors") => Kind::Errors,
        (None, "html") => Kind::Html,
        (None, "junit") => Kind::Junit,
        (None, "markdown") => Kind::Markdown,
        (None, "failures") => Kind::Rows(RowOutput::Failures),
        (None, "saved") => Kind::Rows(RowOutput::Folder),
        (None, _) => {
            let kinds = Output::kinds().collect::<Vec<_>>().join(", ");
            let of_k6 = SampleOutput::kinds().collect::<Vec<_>>().join(", ");
            let message = format!(
                "--out `{out}`: expected json=PATH, csv=PATH, html=PATH, junit=PATH or markdown=PATH; or one \
                         of {kinds}, with the address of a receiver; or one of {of_k6}, {}; or \
                         steps=PATH or errors=PATH for a table of the summary as CSV, \
                         failures=PATH for failed requests, or saved=FOLDER for the files of `save` steps",
                dashboard::KIND
            );
            return Err(Failure::new(Exit::Invalid, message));
        }
    };
    if path.is_empty() {
        let message = format!("--out `{out}` has no path");
        return Err(Failure::new(Exit::Invalid, message));
    }
    let path = PathBuf::from(path);
    if kind == Kind::Rows(RowOutput::Failures) && path.extension().is_some_and(|end| end == "csv") {
        let message = format!(
            "--out `{out}`: failed requests are logged as JSON Lines; write failures={}, or \
             errors=PATH for a CSV file with their counts",
            path.with_extension("jsonl").display()
        );
        return Err(Failure::new(Exit::Invalid, message));
    }
    if kind != Kind::Rows(RowOutput::Folder) {
        check_writable(&path, &format!("--out `{out}`"))?;
    } else if path.exists() && !path.is_dir() {
        let message = format!("--out `{out}` names a file; name a directory, such as saved=.");
        return Err(Failure::new(Exit::Io, message));
    }
    Ok(Out { kind, path })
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
    let is_new = path.as_os_str() != "-" && (path.is_file() || !path.exists());
    if is_new && let Err(error) = rustix::fs::access(destination, rustix::fs::Access::WRITE_OK) {
        let what = format!("{subject}: cannot write to {}", destination.display());
        return Err(Failure::caused(Exit::Io, &what, &error));
    }
    if path.is_dir() {
        let message = format!("{subject} names a directory; name a file in it");
        return Err(Failure::new(Exit::Io, message));
    }
    Ok(())
}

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
        Kind::Json => out.write(&format!(
            "{:#}
",
            suite.json()
        )),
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

/// Writes the outputs of a finished job and shows its summary. `again` is the command that shows
/// the result again, without the job's ID, if it is kept.
pub(crate) fn finish(
    outs: &[Out],
    result: &JobResult,
    no_color: bool,
    again: Option<&str>,
) -> Result<Exit, Failure> {
    finish_beside(false, outs, result, no_color, again)
}

/// Like [`finish`]. With `is_taken`, standard output is reserved for the script's own summary.
pub(crate) fn finish_beside(
    is_taken: bool,
    outs: &[Out],
    result: &JobResult,
    no_color: bool,
    again: Option<&str>,
) -> Result<Exit, Failure> {
    // Show the summary even if the files cannot be written.
    let written = write(outs, result);
    let outs = if written.is_ok() { outs } else { &[] };
    let is_taken = is_taken || outs.iter().any(Out::is_stdout);
    let shown = show(outs, result, no_color, again, is_taken);
    written?;
    shown?;
    Ok(exit_of(&result.summary))
}

/// Shows the summary and the paths of the files, on standard error if standard output is taken.
fn show(
    outs: &[Out],
    result: &JobResult,
    no_color: bool,
    again: Option<&str>,
    is_taken: bool,
) -> Result<(), Failure> {
    let summary = &result.summary;
    let is_terminal =
        if is_taken { std::io::stderr().is_terminal() } else { std::io::stdout().is_terminal() };
    let mut text = if is_terminal { wrapped_summary_text(result) } else { summary_text(result) };
    let summary_length = text.len();
    for out in outs.iter().filter(|out| !out.is_stdout()) {
        let kind = match &out.kind {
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
        text.push_str(&format!(" {kind}: {}\n", path.display()));
    }
    if let Some(again) = again
        && is_terminal
        && !outs.iter().any(|out| out.kind == Kind::Html)
    {
        text.push_str(&format!(" charts:\n   {again} {} --out html=report.html\n", summary.job));
    }
    if text.len() > summary_length {
        text.insert_str(summary_length, "\nReports\n");
    }
    if !no_color && is_terminal {
        text = colored(&text, summary);
    }
    let written = if is_taken {
        std::io::stderr().write_all(text.as_bytes())
    } else {
        std::io::stdout().write_all(text.as_bytes())
    };
    match written {
        // The reader is gone, but the exit code must still reflect the job's result.
        Err(error) if is_gone(&error) => Ok(()),
        written => written.map_err(|error| Failure::caused(Exit::Io, "cannot write", &error)),
    }
}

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
fn is_gone(error: &std::io::Error) -> bool {
    const EIO: i32 = 5;
    error.kind() == std::io::ErrorKind::BrokenPipe || error.raw_os_error() == Some(EIO)
}

/// Makes the verdict bold, and colors the lines that start with a status symbol.
fn colored(text: &str, summary: &Summary) -> String {
    let color = match (summary.is_decided_by_verdict(), summary.verdict) {
        _ if summary.accepted_by().is_some() => "33",
        (true, Verdict::Passed) => "32",
        (true, Verdict::NotEvaluated) => "1",
        (true, Verdict::Inconclusive) => "33",
        (true, Verdict::Failed) | (false, _) => "31",
    };
    let mut colored = String::with_capacity(text.len() + 64);
    for (number, line) in text.lines().enumerate() {
        let color = match (number, line.trim_start().chars().next()) {
            (0, _) => format!("1;{color}"),
            (_, Some('✓')) => "32".to_owned(),
            (_, Some('✗')) => "31".to_owned(),
            (_, Some('!' | '?')) => "33".to_owned(),
            // Only headings are not indented.
            (_, Some(_)) if !line.starts_with(' ') => "1".to_owned(),
            _ => {
                colored.push_str(line);
                colored.push('\n');
                continue;
            }
        };
        colored.push_str(&format!("\u{1b}[{color}m{line}\u{1b}[0m\n"));
    }
    colored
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
