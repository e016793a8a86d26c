//! Parses the values of `--out` and the `outputs` of a test, and checks them before any load
//! starts.

use std::path::{Path, PathBuf};

use hyperscale_outputs::{Output, SampleOutput, Variables, redact_credentials};
use hyperscale_plan::Secrets;
use hyperscale_system::files::follow_links;

use super::{Kind, Out, RowOutput, check_writable};
use crate::exit::{Exit, Failure};
use crate::frontend::say;
use crate::outputs::{dashboard, statsd};

/// The kinds of reports that the extension of a file implies.
const KINDS_BY_EXTENSION: [(&str, &str); 6] = [
    ("html", "html"),
    ("htm", "html"),
    ("json", "json"),
    ("csv", "csv"),
    ("xml", "junit"),
    ("md", "markdown"),
];

/// Completes a value of `--out` that is only a path, such as `report.html`, to `KIND=PATH`.
#[must_use]
pub fn with_kind(out: &str) -> String {
    let extension =
        Path::new(out).extension().filter(|_| !out.contains('=') && !out.contains("://"));
    let known = KINDS_BY_EXTENSION.iter().find(|(known, _)| {
        extension.is_some_and(|extension| extension.eq_ignore_ascii_case(known))
    });
    known.map_or_else(|| out.to_owned(), |(_, kind)| format!("{kind}={out}"))
}

/// Parses and checks the values of `--out`, which have the form `KIND=ARGUMENT`.
pub fn parse(outs: &[String]) -> Result<Vec<Out>, Failure> {
    parse_with(outs, &Secrets::default())
}

/// Like [`parse`], with variables that override those of the environment.
fn parse_with(outs: &[String], overrides: &Secrets) -> Result<Vec<Out>, Failure> {
    let mut parsed = Vec::new();
    for out in outs {
        let (kind, argument) = out.split_once('=').unwrap_or((out, ""));
        match parse_k6_output(kind, argument, overrides)? {
            Some(k6_outs) => parsed.extend(k6_outs),
            None => parsed.push(parse_own(out)?),
        }
    }

    if parsed.iter().filter(|out| out.is_stdout()).count() > 1 {
        let message = "only one --out can go to standard output (`-`)";
        return Err(Failure::invalid(message));
    }
    Ok(parsed)
}

/// Parses the values of `--out`, and adds the kinds and paths from the `outputs` of the file
/// `test`. A flag replaces the test's output of the same kind. The `variables` override those of the
/// environment.
pub fn parse_for_test(
    flags: &[String],
    test_outputs: &[(String, String)],
    variables: &Secrets,
    test: &str,
) -> Result<Vec<Out>, Failure> {
    let mut outs = parse_with(flags, variables)?;

    let folder = Path::new(test).parent().unwrap_or(Path::new(""));
    let mut test_flags = Vec::new();
    for (kind, path) in test_outputs {
        // For `http` and `webhook`, the path names a template for the requests that they send.
        if Output::reads_file(kind) {
            // Like every file that a test reads, a request template is relative to the test file.
            test_flags.push(format!("{kind}={}", folder.join(path).display()));
        } else {
            test_flags.push(format!("{kind}={path}"));
        }
    }
    let mut from_test = parse(&test_flags)?;
    // Streams match by name alone, so one flag replaces all of the test's backends of that kind.
    from_test.retain(|out| outs.iter().all(|from_flag| from_flag.kind != out.kind));
    outs.extend(from_test);
    Ok(outs)
}

/// Validates the request files that a test's outputs refer to.
pub fn check_requests(test: &str, outputs: &[(String, String)]) -> Result<(), Failure> {
    let requests = outputs.iter().filter(|(kind, _)| Output::reads_file(kind));
    let requests: Vec<_> = requests.cloned().collect();
    parse_for_test(&[], &requests, &Secrets::default(), test).map(drop)
}

/// Parses an output that also reads k6's environment variables: a sample output, StatsD, or the
/// dashboard, which can be both a live page and a report. Returns `None` for any other kind. A
/// sample output, such as `k6-json`, records each single measurement.
fn parse_k6_output(
    kind: &str,
    argument: &str,
    overrides: &Secrets,
) -> Result<Option<Vec<Out>>, Failure> {
    let mut variables = Variables::from_env().overridden_by(&overrides.0);
    let mut outs = Vec::new();

    if kind == dashboard::KIND {
        let dashboard = dashboard::parse(argument, &mut variables)
            .map_err(|error| invalid_output(kind, &error))?;
        if let Some(page) = dashboard.page {
            outs.push(Out::new(Kind::Page(page), PathBuf::new()));
        }
        if let Some(path) = dashboard.report_path {
            // In k6, a report that cannot be written does not fail the test.
            match check_writable(Path::new(&path), &format!("`{path}`")) {
                Ok(()) => outs.push(parse_own(&format!("html={path}"))?),
                Err(failure) => variables.warn(format!("no report is written to {failure}")),
            }
        }
    } else if kind == statsd::KIND {
        let own = statsd::translate(argument, &mut variables)
            .map_err(|error| invalid_output(kind, &error))?;
        outs.push(parse_own(&own)?);
    } else if let Some(output) = SampleOutput::parse(kind, argument, &mut variables) {
        let output = output.map_err(|error| invalid_output(kind, &error))?;
        // Its file is checked by creating it, here or on a worker, before any load.
        let path = output.file().map(Path::to_owned).unwrap_or_default();
        outs.push(Out::new(Kind::Samples(output.into()), path));
    } else {
        return Ok(None);
    }

    // Parsing has collected these warnings, for example about settings without an effect.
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

    let out = Out::new(kind, PathBuf::from(path));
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
        "stages" => Kind::Stages,
        "errors" => Kind::Errors,
        "html" => Kind::Html,
        "junit" => Kind::Junit,
        "markdown" => Kind::Markdown,
        "record" => Kind::Record,
        "failures" => Kind::Rows(RowOutput::Failures),
        "saved" => Kind::Rows(RowOutput::Folder),
        _ => return None,
    })
}

fn unknown_kind(subject: &str) -> Failure {
    let streams = Output::kinds().collect::<Vec<_>>().join(", ");
    let samples = SampleOutput::kinds().collect::<Vec<_>>().join(", ");
    Failure::invalid(format!(
        "{subject}: expected json=PATH, csv=PATH, html=PATH, junit=PATH or markdown=PATH, or one of these:\n  \
         tables as CSV: steps, stages, errors\n  \
         failed requests, and the folder for `save` steps: failures, saved\n  \
         all facts of the run, for a bug report: record\n  \
         live metrics: {streams}\n  \
         k6's formats: {samples}, {}, {}",
        statsd::KIND,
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
        _ if out.is_written_atomically() => {
            let file =
                follow_links(path).map_err(|error| Failure::caused(Exit::Io, subject, &error))?;
            check_writable(&file, subject)
        }
        _ => check_writable(path, subject),
    }
}
