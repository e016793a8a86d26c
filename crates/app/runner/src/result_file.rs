//! Reads a run from a file: the summary of `--out json`, or a full result, of any release.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use hyperscale_analysis::compare::ComparedRun;
use hyperscale_migrate::ReadError;
use hyperscale_results::{JobResult, Latency, SUMMARY_SCHEMA, Summary};
use hyperscale_system::files::open_input;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::exit::{Exit, Failure};

const FILE_MIB_MAX: u64 = 256;
/// Upper bound of a plausible latency: one year, in microseconds.
const LATENCY_MICROS_MAX: f64 = 3.2e13;

/// A run in a file.
#[derive(Debug)]
pub enum StoredRun {
    /// What `--out json` writes.
    Summary(Box<Summary>),
    /// What the API returns.
    Result(Box<JobResult>),
}

impl StoredRun {
    /// The run as a comparison takes it.
    pub fn as_compared_run(&self) -> ComparedRun<'_> {
        match self {
            Self::Summary(summary) => ComparedRun::Summary(summary),
            Self::Result(result) => ComparedRun::Result(result),
        }
    }
}

/// Why the contents of a file are not a run.
#[derive(Debug, thiserror::Error)]
enum ResultFileError {
    #[error("it is empty")]
    Empty,
    #[error("it has more than {FILE_MIB_MAX} MiB")]
    TooLarge,
    /// The file has another format, which the string describes.
    #[error("it is {0}")]
    Other(&'static str),
    #[error(transparent)]
    Encoding(hyperscale_charset::DecodeError),
    #[error("it ends in the middle of its JSON, so it was cut off")]
    Truncated,
    #[error("it is not valid JSON: {0}")]
    Syntax(serde_json::Error),
    #[error("it has schema {0}, which needs a later release of Hyperscale")]
    Newer(u32),
    #[error("its contents are invalid: {0}")]
    Shape(#[from] serde_json::Error),
    #[error("{0}")]
    Result(#[from] ReadError),
    #[error("the metrics of `{0}` contradict each other")]
    Inconsistent(String),
}

/// The JSON files in a folder, sorted by name, or else the path itself.
pub fn files_at(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let name = path.display();
    let unreadable = |error: std::io::Error| {
        Failure::new(Exit::Io, format!("cannot read the folder {name}: {error}"))
    };
    let mut files = Vec::new();
    for entry in std::fs::read_dir(path).map_err(unreadable)? {
        let file = entry.map_err(unreadable)?.path();
        if file.extension().is_some_and(|extension| extension == "json") {
            files.push(file);
        }
    }

    if files.is_empty() {
        let message =
            format!("the folder {name} has no .json files; `--out json=FILE` saves a run");
        return Err(Failure::new(Exit::Io, message));
    }
    files.sort();
    Ok(files)
}

/// Returns the run in a file, if it has one. Unlike [`read`], this does not make it an input.
pub(crate) fn peek(path: &Path) -> Option<StoredRun> {
    parse(&File::open(path).and_then(read_limited).ok()?).ok()
}

/// Reads one byte more than a result may have, so that a larger file is recognized.
fn read_limited(file: File) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take((FILE_MIB_MAX << 20) + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads the run in a file of this or an earlier release.
pub fn read(path: &Path) -> Result<StoredRun, Failure> {
    let name = path.display();
    let bytes = open_input(path).and_then(read_limited).map_err(|error| {
        let hint = match error.kind() {
            std::io::ErrorKind::NotFound => format!("; a run with `--out json={name}` creates it"),
            _ => String::new(),
        };
        Failure::new(Exit::Io, format!("cannot read the result file {name}: {error}{hint}"))
    })?;

    parse(&bytes).map_err(|why| {
        let expected = "expected a file that `--out json=FILE` wrote";
        Failure::invalid(format!("cannot compare with {name}: {why}; {expected}"))
    })
}

/// Recognizes a full result or a summary by its top-level keys. Formats that users may confuse with
/// them get their own errors.
fn parse(bytes: &[u8]) -> Result<StoredRun, ResultFileError> {
    #[derive(Deserialize)]
    struct Version {
        schema: u32,
    }

    if bytes.len() as u64 > FILE_MIB_MAX << 20 {
        return Err(ResultFileError::TooLarge);
    }
    let text = decode(bytes)?;
    let text = text.trim();

    let keys = top_level_keys(text)?;
    let has = |key| keys.contains_key(key);
    let stored = if has("summary") && has("plan") {
        // This also converts a result from the format of an earlier release.
        StoredRun::Result(hyperscale_migrate::result_from_json(text.as_bytes())?.into())
    } else if has("schema") && has("job") {
        let Version { schema } = serde_json::from_str(text)?;
        if schema > SUMMARY_SCHEMA {
            return Err(ResultFileError::Newer(schema));
        }
        StoredRun::Summary(hyperscale_migrate::summary_from_json(text.as_bytes())?.into())
    } else if has("root_group") {
        return Err(ResultFileError::Other("a summary in the format of k6"));
    } else if has("headline") {
        return Err(ResultFileError::Other("the output of `compare`"));
    } else {
        return Err(ResultFileError::Other("JSON, but not a result of Hyperscale"));
    };

    check_consistency(stored.as_compared_run().summary())?;
    Ok(stored)
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, ResultFileError> {
    match bytes {
        // These are the signatures of gzip and ZIP.
        [0x1f, 0x8b, ..] | [b'P', b'K', 3, 4, ..] => {
            Err(ResultFileError::Other("a compressed archive"))
        }
        _ if bytes.starts_with(b"SQLite format 3") => Err(ResultFileError::Other("a database")),
        _ => Ok(hyperscale_charset::decode(bytes).map_err(ResultFileError::Encoding)?.text),
    }
}

/// The keys of the one JSON object that a file must have.
fn top_level_keys(text: &str) -> Result<BTreeMap<String, IgnoredAny>, ResultFileError> {
    match text.chars().next() {
        None => return Err(ResultFileError::Empty),
        Some('{') => {}
        Some('<') => return Err(ResultFileError::Other("HTML or XML")),
        Some('[') => return Err(ResultFileError::Other("a list, not a single run")),
        Some(_) => return Err(ResultFileError::Other("text or CSV, not JSON")),
    }

    let mut objects = serde_json::Deserializer::from_str(text).into_iter();
    match (objects.next().ok_or(ResultFileError::Empty)?, objects.next()) {
        (Ok(keys), None) => Ok(keys),
        (Ok(_), Some(Ok(_))) => {
            Err(ResultFileError::Other("several JSON documents, not a single run"))
        }
        (Err(error), _) if error.is_eof() => Err(ResultFileError::Truncated),
        (Err(error), _) | (_, Some(Err(error))) => Err(ResultFileError::Syntax(error)),
    }
}

/// Rejects metrics that no run can produce, such as percentiles that are out of order.
fn check_consistency(summary: &Summary) -> Result<(), ResultFileError> {
    let is_consistent = |latency: &Latency| {
        let Latency { min, p50, p90, p95, p99, p99_9, max, .. } = *latency;
        [0.0, min, p50, p90, p95, p99, p99_9, max, LATENCY_MICROS_MAX].is_sorted()
    };

    let after_warmup = summary.after_warmup.iter().flat_map(|period| &period.steps);
    let steps = summary.steps.iter().chain(after_warmup);
    let steps = steps.map(|step| (step.name.as_str(), is_consistent(&step.latency_us)));
    let others = [
        ("totals", summary.totals.failed <= summary.totals.requests),
        ("lag_us", is_consistent(&summary.lag_us)),
    ];

    match steps.chain(others).find(|(_, is_consistent)| !is_consistent) {
        Some((name, _)) => Err(ResultFileError::Inconsistent(name.to_owned())),
        None => Ok(()),
    }
}
