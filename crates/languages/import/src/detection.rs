//! Recognizes the format of an input by its content.

use std::collections::BTreeMap;

use serde::Deserialize as _;
use serde_json::value::RawValue;

use crate::access_log::{self, UnknownLog};
use crate::{Format, UrlList, curl};

/// Number of lines that are searched for commands before an input is tried as a log.
const LEADING_LINES: usize = 1_000;

#[derive(Debug, thiserror::Error)]
pub(crate) enum FormatError {
    #[error("it is empty")]
    Empty,
    #[error("its JSON is broken or cut off: {0}")]
    BrokenJson(#[from] serde_json::Error),
    #[error("it is a Postman collection of version 1; export it as version 2.1")]
    OldCollection,
    #[error("it is a Postman environment; import the collection, with --postman-env")]
    Environment,
    #[error(
        "it is none of HAR, curl commands, OpenAPI, a Postman collection, a JMeter plan, a list of \
         URLs, or an access log\n  if it is meant as an access log: {0}"
    )]
    Unknown(#[from] UnknownLog),
}

pub(crate) fn format_of(text: &str) -> Result<Format, FormatError> {
    match text.trim_start().chars().next() {
        None => Err(FormatError::Empty),
        Some('{') => format_of_json(text),
        Some('<') if text.contains("<jmeterTestPlan") => Ok(Format::JMeter),
        Some(_) if UrlList::recognizes(text) => Ok(Format::UrlList),
        Some(_) => format_of_lines(text),
    }
}

/// Recognizes a text that starts with a JSON object by the members of that object. The text is
/// either one document, or a log with an object for each request.
fn format_of_json(text: &str) -> Result<Format, FormatError> {
    let mut parser = serde_json::Deserializer::from_str(text);
    let members = BTreeMap::<String, &RawValue>::deserialize(&mut parser)?;
    let has = |name: &str| members.contains_key(name);

    // Docker and Elastic also have a member `log`, but not with entries.
    let log = members.get("log").map_or("", |log| log.get());
    let document = if log.starts_with('{') && log.contains("\"entries\"") {
        Some(Format::Har)
    } else if has("openapi") || has("swagger") {
        Some(Format::OpenApi)
    } else if has("item") || has("collection") {
        Some(Format::Postman)
    } else {
        None
    };
    if let Some(format) = document {
        // Only a log may continue after its first object.
        parser.end()?;
        return Ok(format);
    }

    // One request is enough for a log. Two other exports of Postman get errors of their own.
    match access_log::recognize(text, 1) {
        Ok(()) => Ok(Format::AccessLog),
        Err(_) if has("requests") => Err(FormatError::OldCollection),
        Err(_) if has("values") => Err(FormatError::Environment),
        Err(unknown) => Err(unknown.into()),
    }
}

fn format_of_lines(text: &str) -> Result<Format, FormatError> {
    if text.lines().filter_map(openapi_version).any(|version| version.starts_with(['2', '3'])) {
        return Ok(Format::OpenApi);
    }
    let first_line = text.lines().find(|line| !line.trim().is_empty() && !line.starts_with('#'));
    if first_line.is_some_and(|line| line.starts_with("curl ")) {
        return Ok(Format::Curl);
    }

    // A container may print a curl command when it starts, and a command may post a line of a log.
    // The more frequent kind of line decides.
    let leading = text.lines().take(LEADING_LINES);
    let commands = leading.filter(|line| curl::is_command(line) && !line.contains(" HTTP/"));
    match access_log::recognize(text, commands.count() + 1) {
        Ok(()) => Ok(Format::AccessLog),
        Err(_) if text.lines().any(|line| openapi_version(line).is_some()) => Ok(Format::OpenApi),
        Err(_) if text.lines().any(curl::is_command) => Ok(Format::Curl),
        Err(unknown) => Err(unknown.into()),
    }
}

/// Returns the value in a line such as `openapi: 3.1.0`.
fn openapi_version(line: &str) -> Option<&str> {
    let (key, value) = line.split_once(':')?;
    let is_version = matches!(key.trim_matches(['"', '\'']), "openapi" | "swagger");
    is_version.then(|| value.trim_matches([' ', '"', '\'']))
}
