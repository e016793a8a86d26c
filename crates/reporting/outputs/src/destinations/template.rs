//! User-written HTTP request templates, for systems without a dedicated output and for
//! notifications.

use std::collections::BTreeSet;

use hyper::Method;
use hyper::header::{AUTHORIZATION, CONTENT_LENGTH, HeaderMap, HeaderName, HeaderValue};
use serde_json::{Value, json};

use crate::delivery::aws::Signer;
use crate::delivery::send::Transport;
use crate::destinations::json::{STEP_FIELDS, rows};
use crate::live::batch::{AlreadySent, Batch, Counts};
use crate::live::rows::id;
use crate::{Format, OutputKind, OutputParts};

/// Sends metrics each second.
pub(crate) const HTTP: OutputKind =
    OutputKind { name: "http", open: |destination| open(destination, false) };
/// Sends the result when a test has ended.
pub(crate) const WEBHOOK: OutputKind =
    OutputKind { name: "webhook", open: |destination| open(destination, true) };

const EXAMPLE: &str = "write `POST https://HOST/PATH`, headers, an empty line, and the body";

/// Placeholders that also apply to metric rows.
const OF_ALL_ROWS: [&str; 8] = ["at", "run", "test", "labels", "tags", "id", "row", "seconds"];

/// Placeholders in addition to the fields of rows.
const ADDED: [&str; 6] = ["new_requests", "new_failed", "id", "row", "rows", "seconds"];

struct Template {
    body: String,
    /// Whether values are escaped as JSON.
    is_json: bool,
    is_for_end: bool,
    /// Set if the body has fields that rows of metrics lack.
    is_for_steps: bool,
    /// Whether the receiver takes one document in a request.
    is_single: bool,
}

/// The lines of a request before its body, without comments, and the body.
fn split(text: &str) -> Option<(String, &str)> {
    let (mut head, mut rest) = (String::new(), text);
    loop {
        let line;
        (line, rest) = rest.split_once('\n')?;
        match line.trim() {
            "" if head.is_empty() => {}
            "" => return Some((head, rest)),
            comment if comment.starts_with('#') || comment.starts_with("//") => {}
            line => head.push_str(&format!("{line}\n")),
        }
    }
}

/// Reads a request in the `.http` format of editors: method and URL, headers, an empty line, and
/// the body.
fn open(destination: &str, is_for_end: bool) -> Result<OutputParts, String> {
    let text = hyperscale_charset::read(destination)
        .map_err(|error| format!("cannot read `{destination}`, a file with a request: {error}"))?;
    let wrong = |what: &str| format!("{destination}: {what}; {EXAMPLE}");
    let (head, body) = split(&text).ok_or_else(|| wrong("there is no body"))?;
    let (head, unset) = with_environment(&head, false);
    if head.contains("${") {
        return Err(wrong("only values such as ${env.NAME} can stand before the body"));
    }
    let mut lines = head.lines();
    let (method, url) = lines
        .next()
        .and_then(|line| line.trim().split_once([' ', '\t']))
        .ok_or_else(|| wrong("the first line has no method and URL"))?;
    let method = Method::from_bytes(method.as_bytes())
        .map_err(|_invalid| wrong(&format!("unknown method `{method}`")))?;
    // The URL may be a secret, so errors do not quote it.
    let versioned =
        url.rsplit_once([' ', '\t']).filter(|(_, version)| version.starts_with("HTTP/"));
    let url = versioned.map_or(url, |(url, _)| url);
    let url = Transport::url(url.trim()).map_err(|_why| wrong("the URL is invalid"))?;
    // Do not send the credential that is meant for other receivers.
    let mut transport = Transport::http_as(None, url, &[("content-type", "application/json")])?;
    let mut kind = String::new();
    if let Transport::Http { method: known, headers, signer, .. } = &mut transport {
        *known = method;
        let mut given = HeaderMap::new();
        for line in lines {
            let parsed = line.split_once(':').and_then(|(name, value)| {
                let name = HeaderName::from_bytes(name.trim().as_bytes()).ok()?;
                Some((name, HeaderValue::from_str(value.trim()).ok()?))
            });
            let (name, value) =
                parsed.ok_or_else(|| wrong("a line before the body is not a header"))?;
            given.append(name, value);
        }
        // A copied request has the length of another body.
        given.remove(CONTENT_LENGTH);
        headers.extend(given);
        let authorization = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let asked = authorization.and_then(Signer::from_authorization).transpose();
        *signer = asked.map_err(|why| format!("{destination}: {why}"))?.map(Box::new);
        kind = headers["content-type"].to_str().unwrap_or_default().to_owned();
    }
    let is_json = kind.contains("json");
    let is_single = kind.starts_with("application/x-amz-json-");
    let (mut body, also_unset) = with_environment(body, is_json);
    // The body is repeated for each row, and each copy must start a new line.
    if !is_for_end && !body.ends_with('\n') {
        body.push('\n');
    }
    if let Some(name) = unset.union(&also_unset).next() {
        return Err(format!(
            "{destination}: the environment variable {name} is not set, or is not valid UTF-8"
        ));
    }
    let (mut unknown, mut is_for_steps) = (None, false);
    if !is_for_end {
        fill(&body, is_json, |name| {
            let first = name.split('.').next().unwrap_or_default();
            is_for_steps |= !OF_ALL_ROWS.contains(&first);
            if !STEP_FIELDS.contains(&first) && !ADDED.contains(&name) {
                unknown = Some(name.to_owned());
            }
            None
        });
    }
    if let Some(name) = unknown {
        let known = [&STEP_FIELDS[..], &ADDED[..ADDED.len() - 1]].concat().join(", ");
        return Err(format!(
            "{destination}: unknown name `{name}`; there are {known}, and seconds"
        ));
    }
    Ok((Box::new(Template { body, is_json, is_for_end, is_for_steps, is_single }), transport))
}

/// Substitutes `${env.NAME}`. Also returns the names that are unset or not UTF-8.
fn with_environment(text: &str, is_json: bool) -> (String, BTreeSet<String>) {
    let mut unset = BTreeSet::new();
    let filled = fill(text, is_json, |name| {
        let name = name.strip_prefix("env.")?;
        match std::env::var(name) {
            Ok(value) => Some(Value::from(value)),
            Err(_unset_or_no_text) => {
                unset.insert(name.to_owned());
                None
            }
        }
    });
    (filled, unset)
}

/// Substitutes placeholders. Those without a value stay as written, so that users notice them.
fn fill(text: &str, is_json: bool, mut value: impl FnMut(&str) -> Option<Value>) -> String {
    let mut filled = String::with_capacity(text.len());
    let mut is_quoted = false; // Whether the position is inside a JSON string.
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("${") {
        let Some((name, after)) = after.split_once('}') else { break };
        filled.push_str(before);
        let quotes = before.replace("\\\\", "").replace("\\\"", "").matches('"').count();
        is_quoted ^= quotes % 2 == 1;
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match value(name.trim()) {
            None => filled.push_str(&format!("${{{name}}}")),
            Some(value) if !is_json => filled.push_str(&text(&value)),
            Some(value) if is_quoted => {
                let quoted = Value::from(text(&value)).to_string();
                filled.push_str(&quoted[1..quoted.len() - 1]);
            }
            Some(value) => filled.push_str(&value.to_string()),
        }
        rest = after;
    }
    filled + rest
}

/// Looks up a dotted name such as `labels.commit`. A missing label or tag is empty; a missing
/// failure or check counts 0.
fn find(value: &Value, name: &str) -> Option<Value> {
    let found = name.split('.').try_fold(value, |value, part| value.get(part)).cloned();
    found.or_else(|| match name.split_once('.')?.0 {
        "labels" | "tags" => Some(json!("")),
        "failures" | "checks" => Some(json!(0)),
        _ => None,
    })
}

impl Format for Template {
    fn adds(&self) -> bool {
        ["new_requests", "new_failed"].iter().any(|name| self.body.contains(name))
    }

    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        if self.is_for_end {
            return Vec::new();
        }
        if self.body.contains("${rows}") {
            let all: Value = rows(batch).collect();
            let body = fill(&self.body, self.is_json, |name| (name == "rows").then(|| all.clone()));
            return vec![body.into_bytes()];
        }
        let is_wanted = |row: &Value| {
            row.get("step").is_some() || !self.is_for_steps && row.get("metric").is_some()
        };
        let bodies = rows(batch).enumerate().filter(|(_, row)| is_wanted(row)).map(|(at, row)| {
            // Step rows come first. A batch that the previous owner gate has sent has no new
            // requests.
            let new = batch
                .steps
                .get(at)
                .map(|step| &step.more)
                .filter(|_| batch.sent == AlreadySent::Nothing);
            fill(&self.body, self.is_json, |name| match name {
                "new_requests" => Some(new.map_or(0, |new| new.requests).into()),
                "new_failed" => Some(new.map_or(0, Counts::all_failed).into()),
                "id" => Some(id(&row).into()),
                "row" => Some(row.clone()),
                "seconds" => Some(json!(batch.at / 1_000)),
                _ => find(&row, name),
            })
        });
        if self.is_single {
            return bodies.map(String::into_bytes).collect();
        }
        vec![bodies.collect::<String>().into_bytes()]
    }

    fn end(&mut self, summary: &Value) -> Vec<Vec<u8>> {
        if !self.is_for_end {
            return Vec::new();
        }
        vec![fill(&self.body, self.is_json, |name| find(summary, name)).into_bytes()]
    }
}
