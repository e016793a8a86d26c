//! User-written HTTP request templates, for systems without a dedicated output and for
//! notifications.
//!
//! The `http` output fills in the body once for each row of a second, with the fields that the
//! `jsonl` output would write. The `webhook` output fills it in once, with the summary of the test.

mod placeholders;
mod request_file;

use serde_json::{Value, json};

use crate::delivery::transport::Transport;
use crate::destinations::template::placeholders::{Escaping, fill};
use crate::destinations::template::request_file::{RequestFile, RequestFileError};
use crate::destinations::{OutputKind, OutputParts};
use crate::live::batch::{AlreadySent, Batch};
use crate::live::counts::Counts;
use crate::live::format::Format;
use crate::live::rows::{self, STEP_FIELDS};

/// Sends metrics each second.
pub(crate) const HTTP: OutputKind = OutputKind { name: "http", open: |path| Ok(open_http(path)?) };
/// Sends the result when a test has ended.
pub(crate) const WEBHOOK: OutputKind =
    OutputKind { name: "webhook", open: |path| Ok(open_webhook(path)?) };

/// Placeholders that have a value for custom metrics as well as for steps.
const COMMON_PLACEHOLDERS: [&str; 8] =
    ["at", "run", "test", "labels", "tags", "id", "row", "seconds"];

/// Placeholders in addition to the fields of rows.
const COMPUTED_PLACEHOLDERS: [&str; 6] =
    ["new_requests", "new_failed", "id", "row", "rows", "seconds"];

#[derive(Debug, thiserror::Error)]
enum TemplateError {
    #[error("cannot read the request template `{path}`: {source}")]
    Unreadable { path: String, source: std::io::Error },
    #[error("{path}: {source}")]
    Invalid { path: String, source: RequestFileError },
    #[error(
        "{path}: unknown name `{name}`; expected one of: {}, {}",
        STEP_FIELDS.join(", "),
        COMPUTED_PLACEHOLDERS.join(", ")
    )]
    UnknownPlaceholder { path: String, name: String },
}

fn open_http(path: &str) -> Result<OutputParts, TemplateError> {
    let RequestFile { endpoint, content_type, escaping, mut body } = read_request(path)?;
    // The body is repeated for each row, and each copy must start a new line.
    if !body.ends_with('\n') {
        body.push('\n');
    }

    let names = placeholders::names(&body);
    if let Some(name) = names.iter().copied().rfind(|name| !is_known_placeholder(name)) {
        return Err(TemplateError::UnknownPlaceholder {
            path: path.to_owned(),
            name: name.to_owned(),
        });
    }

    let template = RowTemplate {
        includes_metrics: names.iter().all(|name| COMMON_PLACEHOLDERS.contains(&root_field(name))),
        // The JSON APIs of AWS take only one document in a request.
        needs_request_per_row: content_type.starts_with("application/x-amz-json-"),
        takes_many_rows: content_type.contains("ndjson") && !names.contains(&"rows"),
        body,
        escaping,
    };
    Ok(OutputParts { format: Box::new(template), transport: Transport::Http(endpoint) })
}

fn open_webhook(path: &str) -> Result<OutputParts, TemplateError> {
    let RequestFile { endpoint, escaping, body, .. } = read_request(path)?;
    let webhook = Webhook { body, escaping };
    Ok(OutputParts { format: Box::new(webhook), transport: Transport::Http(endpoint) })
}

fn read_request(path: &str) -> Result<RequestFile, TemplateError> {
    let text = hyperscale_system::files::open_input(path)
        .and_then(hyperscale_charset::read_from)
        .map_err(|source| TemplateError::Unreadable { path: path.to_owned(), source })?;
    RequestFile::parse(&text)
        .map_err(|source| TemplateError::Invalid { path: path.to_owned(), source })
}

fn is_known_placeholder(name: &str) -> bool {
    STEP_FIELDS.contains(&root_field(name)) || COMPUTED_PLACEHOLDERS.contains(&name)
}

/// Returns the first part of a dotted name, such as `labels` for `labels.commit`.
fn root_field(name: &str) -> &str {
    name.split('.').next().unwrap_or_default()
}

struct RowTemplate {
    body: String,
    escaping: Escaping,
    /// Whether custom metrics are sent, which requires that they have all fields of the body.
    includes_metrics: bool,
    needs_request_per_row: bool,
    /// Whether the backend is known to take several copies of the body in a request. A test with
    /// one step can also use an API that takes only one document.
    takes_many_rows: bool,
}

impl Format for RowTemplate {
    /// A user who asks for increases has a backend that adds them up.
    fn accumulates(&self) -> bool {
        ["new_requests", "new_failed"].iter().any(|name| self.body.contains(name))
    }

    fn can_join(&self) -> bool {
        self.takes_many_rows && !self.needs_request_per_row
    }

    fn needs_parallel_requests(&self) -> bool {
        self.needs_request_per_row
    }

    /// Returns the request bodies for one second. Late data makes the same second appear again, and
    /// `increase` then has only the requests that were added.
    fn encode(&mut self, batch: &Batch) -> Vec<Vec<u8>> {
        // This placeholder is an array of all rows, so the body is not repeated.
        if placeholders::names(&self.body).contains(&"rows") {
            let rows: Value = rows::from_batch(batch).collect();
            let fields = json!({
                "rows": rows,
                "at": batch.end_ms,
                "seconds": batch.end_ms / 1_000,
                "test": batch.run.test,
                "run": batch.run.job,
                "labels": batch.run.labels,
            });
            let body = fill(&self.body, self.escaping, |name| {
                // A field of a single row, such as `failures.dns`, must not default to 0 here.
                fields.get(root_field(name))?;
                find_field(&fields, name)
            });
            return vec![body.into_bytes()];
        }

        let mut bodies = Vec::new();
        for stats in &batch.steps {
            // The requests that another gate has sent before a failover are not new.
            let increase = (batch.already_sent == AlreadySent::No).then_some(&stats.increase);
            bodies.push(self.fill_row(batch, &rows::step_row(batch, stats), increase));
        }
        // A custom metric has no requests, so its increase is `None`.
        if self.includes_metrics {
            for metric in &batch.metrics {
                bodies.push(self.fill_row(batch, &rows::metric_row(batch, metric), None));
            }
        }

        self.takes_many_rows |= bodies.len() > 1;
        if self.needs_request_per_row { bodies } else { vec![bodies.concat()] }
    }
}

impl RowTemplate {
    /// Returns the body for one row. `increase` has the requests that the backend has not seen yet.
    fn fill_row(&self, batch: &Batch, row: &Value, increase: Option<&Counts>) -> Vec<u8> {
        let body = fill(&self.body, self.escaping, |name| match name {
            "new_requests" => Some(increase.map_or(0, |increase| increase.requests).into()),
            "new_failed" => Some(increase.map_or(0, Counts::failed_requests).into()),
            "id" => Some(rows::id(row).into()),
            "row" => Some(row.clone()),
            "seconds" => Some(json!(batch.end_ms / 1_000)),
            _ => find_field(row, name),
        });
        body.into_bytes()
    }
}

struct Webhook {
    body: String,
    escaping: Escaping,
}

impl Format for Webhook {
    fn encode(&mut self, _batch: &Batch) -> Vec<Vec<u8>> {
        Vec::new()
    }

    fn encode_end(&mut self, summary: &Value) -> Vec<Vec<u8>> {
        vec![fill(&self.body, self.escaping, |name| find_field(summary, name)).into_bytes()]
    }
}

/// Looks up a dotted name such as `labels.commit`. A missing label or tag is empty, and a missing
/// failure or check counts as 0.
fn find_field(object: &Value, name: &str) -> Option<Value> {
    if let Some(value) = name.split('.').try_fold(object, |value, part| value.get(part)) {
        return Some(value.clone());
    }

    match name.split_once('.')? {
        ("labels" | "tags", _) => Some(json!("")),
        ("failures" | "checks", _) => Some(json!(0)),
        _ => None,
    }
}
