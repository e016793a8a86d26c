//! Imports an access log, as its mix of paths at its average rate or as a replay of each request.
//!
//! Like every importer, this one reads its input, selects what a test can send, and fills a
//! [`Test`]. Each line ends up either in the test or in the report.
//!
//! 1. [`reader`] turns each line into an [`entry::Entry`], which is the same for all formats. It
//!    removes what collectors have added ([`envelope`]), and tries the parsers [`json`], [`w3c`],
//!    and [`quoted`].
//! 2. [`selection`] decides which entries the test sends, and reports all other lines.
//! 3. [`patterns`] groups the URLs into steps, and [`mix`] or [`replay`] writes the workflow.
//!
//! To support another log with named fields, add its names to the table in [`fields`].

mod client;
mod entry;
mod envelope;
mod fields;
mod json;
mod mix;
mod patterns;
mod quoted;
mod reader;
mod replay;
mod selection;
mod time;
mod w3c;

use self::entry::{Content, LineError};
use self::patterns::PatternCounter;
use self::reader::LogReader;
use self::replay::Rows;
pub(crate) use self::replay::{ReplayTooLarge, use_paths_of_rows};
use self::selection::Selection;
use crate::model::Test;
use crate::yaml::Yaml;

const SUPPORTED_FORMATS: &str = "access logs can be in the common or combined format, in JSON \
    Lines, or in the format of IIS (W3C), CloudFront, AWS ALB or ELB, Envoy, or HAProxy";
const CSV_RECIPE: &str = "to replay another format, write a CSV file with the columns `time` and \
    `path`, and use `data: { log: { csv: log.csv } }`, `load: { replay: log }`, and \
    `get: \"${log.path}\"`";

/// Why a text is not accepted as an access log.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnknownLog {
    #[error("no line records a request\n  {}\n  {}", SUPPORTED_FORMATS, CSV_RECIPE)]
    NoRequests,
    #[error("line {line} has {cause}\n  {}\n  {}", SUPPORTED_FORMATS, CSV_RECIPE)]
    Unreadable { line: usize, cause: LineError },
}

/// Checks that a text has at least `requests_min` requests, among any number of other lines.
pub(crate) fn recognize(text: &str, requests_min: usize) -> Result<(), UnknownLog> {
    let mut requests = 0;
    let mut first_error = None;

    for line in LogReader::new(text) {
        match line.content {
            Content::Request(_) => requests += 1,
            Content::Unreadable(cause) if first_error.is_none() => {
                first_error = Some(UnknownLog::Unreadable { line: line.number, cause });
            }
            Content::Unreadable(_) | Content::Other => {}
        }
        if requests >= requests_min {
            return Ok(());
        }
    }
    Err(first_error.unwrap_or(UnknownLog::NoRequests))
}

/// Adds the traffic of a log to a test, as one workflow.
pub(crate) fn read(text: &str, test: &mut Test<'_>) -> Result<(), ReplayTooLarge> {
    let mut selection = Selection::new(test.options);
    let mut counter = PatternCounter::new();
    let mut rows = test.options.replay.map(Rows::new);

    for line in LogReader::new(text) {
        let Some(entry) = selection.select(line, &mut test.report) else { continue };
        counter.add(&entry.request);
        if let Some(rows) = &mut rows {
            rows.add(entry)?;
        }
    }
    selection.summarize(&mut test.report);

    let patterns = counter.into_patterns();
    let workflow = match rows {
        Some(rows) => rows.into_workflow(&patterns, test)?,
        None => mix::workflow(&patterns, selection.seconds(), test),
    };
    test.workflows.push(workflow);

    // The log already has a line for each request that a redirect led to.
    test.http.push(("redirects", Yaml::plain(0)));
    Ok(())
}
