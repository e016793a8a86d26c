//! The destinations of `--out`, and the reports that are written to them when a job has ended.

mod parsing;

use std::io::Write as _;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyperscale_outputs::{InvalidDestination, Output, SampleOutput};
use hyperscale_page::html;
use hyperscale_plan::SavedFile;
use hyperscale_report::{Suite, csv, errors_csv, junit, markdown, stages_csv, steps_csv};
use hyperscale_results::JobResult;
use hyperscale_system::files::{
    OutputFile, Readers, check_device, check_directory_writable, check_names, check_not_in_use,
    is_device, is_reader_gone, note_input,
};

pub use self::parsing::{check_requests, parse, parse_for_test, with_kind};
use crate::exit::{Exit, Failure};
use crate::frontend::report;
use crate::outputs::dashboard::{self, Page};
use crate::outputs::history;

/// One destination of `--out`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Out {
    kind: Kind,
    path: PathBuf,
    /// Keeps other outputs away from its file.
    claim: Option<OutputFile>,
}

impl Out {
    const fn new(kind: Kind, path: PathBuf) -> Self {
        Self { kind, path, claim: None }
    }

    /// A file that the k6 script's own code writes, because of `flag`.
    pub(super) fn of_script(flag: &'static str, path: &str) -> Self {
        Self::new(Kind::OfScript(flag), path.into())
    }

    /// The same output, to another file.
    pub(super) fn moved_to(&self, file: OutputFile) -> Self {
        Self { kind: self.kind.clone(), path: file.path().to_owned(), claim: Some(file) }
    }

    pub(super) const fn of_saved_file(file: SavedFile, path: PathBuf) -> Self {
        Self::new(Kind::Rows(RowOutput::Values(file)), path)
    }

    /// Its file, or the address of its backend.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether it is the JSON summary, which can be the baseline of a later run.
    pub(super) fn is_summary(&self) -> bool {
        self.kind == Kind::Json
    }

    /// The rows that it receives, if any.
    pub(crate) const fn rows(&self) -> Option<&RowOutput> {
        match &self.kind {
            Kind::Rows(rows) => Some(rows),
            _ => None,
        }
    }

    /// Whether it receives saved values or failed requests.
    pub const fn has_rows(&self) -> bool {
        matches!(self.kind, Kind::Rows(_))
    }

    /// Whether it is the file of a `save` step.
    pub const fn is_saved_file(&self) -> bool {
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
    pub const fn is_streaming(&self) -> bool {
        matches!(self.kind, Kind::Stream(_) | Kind::Samples(_) | Kind::Page(_))
    }

    /// The file that it writes, if any.
    pub(super) fn file(&self) -> Option<&Path> {
        let has_file = match &self.kind {
            Kind::Samples(output) => output.file().is_some(),
            Kind::Stream(kind) => Output::parse(kind, &self.path.to_string_lossy())
                .is_some_and(|output| output.is_ok_and(|output| output.is_file())),
            Kind::Page(_) => false,
            Kind::Rows(rows) => *rows != RowOutput::Folder,
            Kind::OfScript(_)
            | Kind::Json
            | Kind::Csv
            | Kind::Steps
            | Kind::Stages
            | Kind::Errors
            | Kind::Html
            | Kind::Junit
            | Kind::Markdown
            | Kind::Record => true,
        };
        (has_file && !self.is_stdout() && !is_device(&self.path)).then_some(&self.path)
    }

    /// The file whose content it replaces. Streams of metrics append to theirs.
    pub(super) fn replaced_file(&self) -> Option<&Path> {
        self.file().filter(|_| !matches!(self.kind, Kind::Stream(_)))
    }

    /// What messages call it.
    fn name(&self) -> String {
        let kind = match &self.kind {
            Kind::OfScript(flag) => return (*flag).to_owned(),
            Kind::Rows(RowOutput::Values(file)) => return format!("`save` to {:?}", file.name),
            Kind::Rows(RowOutput::Failures) => "failures",
            Kind::Rows(RowOutput::Folder) => "saved",
            Kind::Samples(output) => output.kind(),
            Kind::Stream(kind) => kind,
            Kind::Page(_) => dashboard::KIND,
            Kind::Json => "json",
            Kind::Csv => "csv",
            Kind::Steps => "steps",
            Kind::Stages => "stages",
            Kind::Errors => "errors",
            Kind::Html => "html",
            Kind::Junit => "junit",
            Kind::Markdown => "markdown",
            Kind::Record => "record",
        };
        format!("the output `{kind}`")
    }

    /// The name of its content and its path, if a summary lists it among the reports.
    pub(crate) fn listed_file(&self) -> Option<(&str, &Path)> {
        let content = match &self.kind {
            _ if self.is_stdout() => return None,
            Kind::Samples(output) if output.file().is_some() => output.kind(),
            Kind::Stream(_)
            | Kind::Samples(_)
            | Kind::Page(_)
            | Kind::Rows(_)
            | Kind::OfScript(_) => return None,
            Kind::Html => "report",
            Kind::Json => "summary",
            Kind::Csv => "series",
            Kind::Steps => "steps",
            Kind::Stages => "stages",
            Kind::Errors => "errors",
            Kind::Junit => "junit",
            Kind::Markdown => "markdown",
            Kind::Record => "record",
        };
        Some((content, &self.path))
    }

    pub(crate) fn is_html_report(&self) -> bool {
        self.kind == Kind::Html
    }

    /// Whether its file is replaced at the end of the test, and not written in place.
    fn is_written_atomically(&self) -> bool {
        !self.is_streaming() && !self.is_stdout() && !is_device(&self.path)
    }

    pub(super) fn write(&self, content: impl AsRef<[u8]>) -> Result<(), Failure> {
        let written = if self.is_stdout() {
            std::io::stdout().write_all(content.as_ref())
        } else {
            // Rows have values from the target's responses, such as the tokens of test accounts.
            let readers = if self.has_rows() { Readers::OnlyOwner } else { Readers::Usual };
            OutputFile::claimed(&self.path)?.replace(content.as_ref(), readers)
        };
        match written {
            Err(error) if self.is_stdout() && is_reader_gone(&error) => Ok(()),
            written => written.map_err(|error| Failure::cannot_write(&self.path, &error)),
        }
    }

    /// The outputs of single samples.
    pub fn sampling(outs: &[Self]) -> impl Iterator<Item = &SampleOutput> {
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
    pub fn streaming(outs: &[Self]) -> impl Iterator<Item = Result<Output, InvalidDestination>> {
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
    Stages,
    Errors,
    Html,
    Junit,
    Markdown,
    /// The facts of the run, from which it can be judged again.
    Record,
    /// Streams metrics while the test runs. The path is the address of the metrics backend.
    Stream(&'static str),
    /// Records each measurement in one of k6's formats. The path is empty unless it writes a file.
    Samples(Box<SampleOutput>),
    /// The live page of `k6-web-dashboard`. The path is empty.
    Page(Page),
    Rows(RowOutput),
    /// The file of this flag of k6, which is written with the script's log or summary.
    OfScript(&'static str),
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

/// Claims the files of outputs, and refuses one that is an input or another output. Call it once the
/// test is compiled. `test` is what the command line names, or empty.
pub fn claim(outs: Vec<Out>, test: &str) -> Result<Vec<Out>, Failure> {
    history::database_path().into_iter().for_each(note_input);

    // A URL may contain a password.
    let of_test = if Path::new(test).is_file() { format!(" of {test}") } else { String::new() };

    let mut claimed: Vec<Out> = Vec::new();
    for mut out in outs {
        if let Some(path) = out.file() {
            let claim = Some(OutputFile::claim(path, &format!("{}{of_test}", out.name()))?);
            // An output has one name, and so one claim, however often it is given.
            match claimed.iter().find(|earlier| earlier.claim == claim) {
                Some(earlier) if earlier.kind == out.kind => continue,
                Some(_) => {
                    let message = format!("only one --out can go to `{}`", path.display());
                    return Err(Failure::invalid(message));
                }
                None => out.claim = claim,
            }
        }
        claimed.push(out);
    }
    Ok(claimed)
}

/// Checks a path before the test, so that it does not fail after an hour of load. Each message
/// begins with `subject`.
pub(super) fn check_writable(path: &Path, subject: &str) -> Result<(), Failure> {
    // Standard output and devices are written in place, so their directory need not be writable.
    if path.as_os_str() == "-" {
        return Ok(());
    }
    if is_device(path) {
        return check_device(path).map_err(|error| Failure::caused(Exit::Io, subject, &error));
    }

    check_names(path).map_err(|error| Failure::caused(Exit::Io, subject, &error))?;
    if path.is_dir() {
        let message = format!("{subject} names a directory; name a file in it");
        return Err(Failure::new(Exit::Io, message));
    }

    let directory = path.parent().filter(|directory| !directory.as_os_str().is_empty());
    if let Some(directory) = directory.filter(|directory| !directory.is_dir()) {
        let message = format!(
            "{subject}: the directory {} does not exist; create it first",
            directory.display()
        );
        return Err(Failure::new(Exit::Io, message));
    }

    // Even an existing file needs a writable directory, because its new version is written
    // beside it.
    let destination = directory.unwrap_or(Path::new("."));
    if let Err(error) = check_directory_writable(destination) {
        let what = format!("{subject}: cannot write to {}", destination.display());
        return Err(Failure::caused(Exit::Io, &what, &error));
    }

    check_not_in_use(path).map_err(|error| Failure::caused(Exit::Io, subject, &error))
}

/// Writes the reports among `outs`.
pub fn write(outs: &[Out], result: &JobResult) -> Result<(), Failure> {
    write_each(outs, |out| {
        let text = match out.kind {
            Kind::Stream(_)
            | Kind::Samples(_)
            | Kind::Page(_)
            | Kind::Rows(_)
            | Kind::OfScript(_) => return Ok(()),
            Kind::Json => {
                let mut text = serde_json::to_string_pretty(&result.summary)
                    .map_err(|error| Failure::internal("cannot write the summary", &error))?;
                text.push('\n');
                text
            }
            Kind::Csv => csv(result),
            Kind::Steps => steps_csv(result),
            Kind::Stages => stages_csv(result),
            Kind::Errors => errors_csv(result),
            Kind::Html => html(result),
            Kind::Junit => junit(result),
            Kind::Markdown => markdown(result),
            Kind::Record => return out.write(record_file(result)?),
        };
        out.write(text)
    })
}

fn record_file(result: &JobResult) -> Result<Vec<u8>, Failure> {
    let Some(encoded) = &result.record else {
        let message = "this run has no record, because it is very large or older than 0.4.0; \
                       write its summary with --out json instead";
        return Err(Failure::new(Exit::Io, message));
    };
    STANDARD.decode(encoded).map_err(|error| Failure::internal("cannot read the record", &error))
}

/// Writes every output, even after one has failed. Returns the last failure, and prints the others.
fn write_each(outs: &[Out], write: impl Fn(&Out) -> Result<(), Failure>) -> Result<(), Failure> {
    let mut last_failure = None;
    for failure in outs.iter().filter_map(|out| write(out).err()) {
        if let Some(earlier) = last_failure.replace(failure) {
            report(&earlier);
        }
    }
    last_failure.map_or(Ok(()), Err)
}

/// The kinds of outputs that have one file for a whole suite.
pub(crate) const SUITE_KINDS: [&str; 3] = ["json", "junit", "markdown"];

/// Writes outputs of the [`SUITE_KINDS`].
pub(crate) fn write_suite(outs: &[Out], suite: &Suite) -> Result<(), Failure> {
    write_each(outs, |out| match out.kind {
        Kind::Json => out.write(format!("{:#}\n", suite.json())),
        Kind::Junit => out.write(suite.junit()),
        Kind::Markdown => out.write(suite.markdown()),
        Kind::Csv
        | Kind::Steps
        | Kind::Stages
        | Kind::Errors
        | Kind::Html
        | Kind::Record
        | Kind::Stream(_)
        | Kind::Samples(_)
        | Kind::Page(_)
        | Kind::Rows(_)
        | Kind::OfScript(_) => Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn a_link_whose_target_cannot_be_created_is_refused_before_the_test() {
        for target in ["missing/target.json", "link.json"] {
            let directory = tempfile::tempdir().unwrap();
            let link = directory.path().join("link.json");
            std::os::unix::fs::symlink(target, &link).unwrap();

            let failure = parse(&[format!("json={}", link.display())]).unwrap_err();

            assert_eq!(failure.exit(), Exit::Io, "{target}");
        }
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
    fn an_output_that_fails_does_not_prevent_the_others() {
        let removed = tempfile::tempdir().unwrap();
        let kept = tempfile::tempdir().unwrap();
        let json = format!("json={}/suite.json", removed.path().display());
        let junit = format!("junit={}/suite.xml", kept.path().display());
        let outs = parse(&[json, junit]).unwrap();
        drop(removed);

        let written = write_suite(&outs, &Suite { tests: Vec::new(), skipped: Vec::new() });

        assert_eq!(written.unwrap_err().exit(), Exit::Io);
        assert!(kept.path().join("suite.xml").is_file());
    }

    #[test]
    fn reports_go_to_a_path_with_spaces_and_to_the_null_device() {
        let directory = tempfile::Builder::new().prefix("my reports").tempdir().unwrap();
        let path = directory.path().join("last run.xml");
        let flags = [format!("junit={}", path.display()), "json=/dev/null".to_owned()];

        let outs = parse(&flags).unwrap();
        assert!(is_device(outs[1].path()), "it would be replaced");
        write_suite(&outs, &Suite { tests: Vec::new(), skipped: Vec::new() }).unwrap();

        assert!(path.is_file());
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[cfg(windows)]
    #[test]
    fn a_file_that_windows_would_not_write_is_refused_before_the_test() {
        use std::os::windows::fs::OpenOptionsExt as _;

        let directory = tempfile::tempdir().unwrap();
        let open = directory.path().join("open.csv");
        let _spreadsheet =
            std::fs::File::options().write(true).create_new(true).share_mode(0).open(open).unwrap();

        for (name, reason) in [
            ("open.csv", "open in another program"),
            ("run-12:30.csv", "does not allow the file name"),
            ("nul.csv", "does not allow the file name"),
        ] {
            let flag = format!("csv={}", directory.path().join(name).display());

            let failure = parse(&[flag]).unwrap_err();

            assert!(failure.message().contains(reason), "{failure}");
        }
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
