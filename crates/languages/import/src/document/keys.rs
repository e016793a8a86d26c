//! Renders a request as the keys of its step.

use std::collections::BTreeMap;

use hyperscale_plan::CaptureFrom;

use super::mapping::Mapping;
use crate::capture::{Capture, Check, Otherwise, Source};
use crate::expression::without_parentheses;
use crate::fields::is_grouped_by_name;
use crate::json_template::JsonTemplate;
use crate::names::label;
use crate::request::{Auth, Body, Part, Request, Submission};
use crate::step::Sql;
use crate::text::Text;
use crate::yaml::Yaml;

/// The methods that have a key of their own, as in `get: /path`.
const SHORTHAND_METHODS: [&str; 7] = ["GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"];

/// Adds an HTTP request to the keys of its step.
pub(super) fn with_request(step: Mapping, request: &Request) -> Mapping {
    let step = match &request.submit {
        Some(submission) => step.with("submit", render_submission(submission)),
        None => with_method_and_url(step, request).with("query", render_fields(&request.query)),
    };
    let step = step
        .with("headers", render_fields(&request.headers))
        .with("auth", request.auth.as_ref().map(render_auth));

    let step = match &request.submit {
        Some(submission) => with_changed_fields(step, &request.body, &submission.cleared),
        None => with_body(step, &request.body),
    };
    let step = step
        .with("redirects", request.redirects.map(Yaml::plain))
        .with("resources", request.has_resources.then(|| Yaml::plain(true)));
    with_common_keys(step, request)
}

fn render_submission(submission: &Submission) -> Yaml {
    let selector = Yaml::literal(&submission.selector);
    if submission.added.is_empty() {
        return selector;
    }
    Mapping::of("css", selector).with("add", render_fields(&submission.added)).into_block()
}

/// Adds the fields that a `submit` step fills in, and an empty list for each field that it clears.
fn with_changed_fields(step: Mapping, body: &Body, cleared: &[String]) -> Mapping {
    let cleared = cleared.iter().map(|name| (name, Yaml::plain("[]")));
    match body {
        Body::Form(fields) => {
            let fields = fields.iter().map(|(name, value)| (name, render_text(value)));
            step.with("form", group_by_name(fields.chain(cleared)))
        }
        Body::Multipart(parts) => {
            let parts = parts.iter().map(|(name, part)| (name, render_part(part)));
            step.with("multipart", group_by_name(parts.chain(cleared)))
        }
        other => with_body(step, other),
    }
}

fn with_method_and_url(step: Mapping, request: &Request) -> Mapping {
    let url = render_text(&request.url);
    if SHORTHAND_METHODS.contains(&request.method.as_str()) {
        step.with(&request.method.to_lowercase(), url)
    } else {
        step.with("http", Yaml::map([("method", Yaml::literal(&request.method)), ("url", url)]))
    }
}

/// Adds the body even if it is empty, because `json: {}` is not the same as no body.
fn with_body(step: Mapping, body: &Body) -> Mapping {
    match body {
        Body::None => step,
        Body::Json(json) => step.with_required("json", render_json(json)),
        Body::Form(fields) => step.with_required("form", render_form(fields)),
        Body::Multipart(parts) => {
            let parts = parts.iter().map(|(name, part)| (name, render_part(part)));
            step.with_required("multipart", group_by_name(parts))
        }
        Body::Text(text) => step.with_required("text", render_text(text)),
        Body::File(path) => step.with_required("file", Yaml::path(path)),
    }
}

/// Adds an SQL statement to the keys of its step.
pub(super) fn with_sql(step: Mapping, request: &Request, sql: &Sql) -> Mapping {
    let mut keys = Mapping::default();
    for (name, value) in &sql.connection {
        keys = keys.with(name, render_text(value));
    }
    let keys = keys
        .with("query", Yaml::literal(&sql.query))
        .with("params", Yaml::List(sql.params.iter().map(render_json).collect()));

    with_common_keys(step.with("sql", keys.into_block()), request)
}

/// Adds the keys that the requests of all protocols have.
fn with_common_keys(step: Mapping, request: &Request) -> Mapping {
    let captures = request.captures.iter().map(|capture| (&capture.name, render_capture(capture)));
    step.with("timeout", request.timeout_ms.map(Yaml::millis))
        .with_all(&request.keys)
        .with("check", one_or_list(request.checks.iter().map(render_check).collect()))
        .with("capture", Yaml::map(captures))
}

/// Returns the steps of a WebSocket connection: connect, send, and close. `new_step` provides the
/// first keys of each step.
pub(super) fn websocket_steps(
    request: &Request,
    messages: &[Text],
    mut new_step: impl FnMut() -> Mapping,
) -> Vec<Yaml> {
    let connect = Mapping::of("connect", render_text(&url_with_query(request)))
        .with("headers", render_fields(&request.headers));
    let handshake = new_step()
        .with("websocket", connect.into_map())
        .with("auth", request.auth.as_ref().map(render_auth));

    let mut steps = vec![handshake];
    for message in messages {
        steps.push(new_step().with("websocket", Yaml::map([("send", render_text(message))])));
    }
    steps.push(new_step().with("websocket", Yaml::map([("close", Yaml::plain(true))])));
    steps.into_iter().map(Mapping::into_block).collect()
}

/// Puts the query parameters of a request back into its URL.
fn url_with_query(request: &Request) -> Text {
    let mut url = request.url.clone();
    for (index, (name, value)) in request.query.iter().enumerate() {
        let separator = if index == 0 { "?" } else { "&" };
        let name = Text::from(name.as_str()).encoded();
        let value = Text::placeholder(format!("url_encode({})", value.expression()));
        url = url.and(separator).and(name).and("=").and(value);
    }
    url
}

fn render_text(text: &Text) -> Yaml {
    Yaml::Text(text.to_template())
}

/// Renders the value of a key that takes an expression without `${…}`, such as `when`.
pub(super) fn render_expression(expr: &str) -> Yaml {
    Yaml::Text(without_parentheses(expr).to_owned())
}

pub(super) fn render_fields(fields: &[(String, Text)]) -> Yaml {
    group_by_name(fields.iter().map(|(name, value)| (name, render_text(value))))
}

/// Renders a form as a mapping or, if that would reorder its fields, as a list of single fields.
fn render_form(fields: &[(String, Text)]) -> Yaml {
    if is_grouped_by_name(fields) {
        render_fields(fields)
    } else {
        Yaml::List(fields.chunks(1).map(render_fields).collect())
    }
}

pub(super) fn render_json(json: &JsonTemplate) -> Yaml {
    match json {
        JsonTemplate::Plain(written) => Yaml::plain(written),
        JsonTemplate::Text(text) => render_text(text),
        JsonTemplate::Typed(expr) => render_text(&Text::placeholder(expr.clone())),
        JsonTemplate::List(items) => Yaml::List(items.iter().map(render_json).collect()),
        JsonTemplate::Map(members) => {
            Yaml::map(members.iter().map(|(key, value)| (key, render_json(value))))
        }
    }
}

pub(super) fn render_auth(auth: &Auth) -> Yaml {
    match auth {
        Auth::Bearer(token) => Yaml::map([("bearer", render_text(token))]),
        Auth::Scheme { name, keys } => {
            let keys = keys.iter().map(|(key, value)| (*key, render_text(value)));
            Yaml::map([(*name, Yaml::map(keys))])
        }
    }
}

fn render_part(part: &Part) -> Yaml {
    let (keys, content_type) = match part {
        Part::Text { text, content_type: None } => return render_text(text),
        Part::Text { text, content_type } => (Mapping::of("text", render_text(text)), content_type),
        Part::File { path, filename, content_type } => {
            let content = match path {
                Some(path) => Mapping::of("file", Yaml::path(path)),
                None => Mapping::of("text", Yaml::literal("")),
            };
            (content.with("filename", Yaml::literal(filename)), content_type)
        }
    };
    keys.with("content_type", content_type.as_deref().map(render_label)).into_map()
}

/// Renders text from the input that has to be a single short line.
fn render_label(text: &str) -> Yaml {
    Yaml::literal(&label(text))
}

fn render_capture(capture: &Capture) -> Yaml {
    let keys = capture_source(&capture.from).with("index", capture.index.map(Yaml::plain));
    let keys = match &capture.otherwise {
        Otherwise::Fail => keys,
        Otherwise::Text(text) => keys.with("default", Yaml::literal(text)),
        Otherwise::Null => keys.with("default", Yaml::plain("null")),
        Otherwise::False => keys.with("default", Yaml::plain(false)),
        Otherwise::EmptyList => keys.with("default", Yaml::plain("[]")),
        Otherwise::Keep => keys.with("keep", Yaml::plain(true)),
    };
    keys.into_map()
}

fn capture_source(source: &Source) -> Mapping {
    let (key, value) = match source {
        Source::Value(expr) => ("value", render_expression(expr)),
        Source::Response(CaptureFrom::Json(path)) => ("json", Yaml::literal(path)),
        Source::Response(CaptureFrom::Css(selector)) => ("css", Yaml::literal(selector)),
        Source::Response(CaptureFrom::Xpath(path)) => ("xpath", Yaml::literal(path)),
        Source::Response(CaptureFrom::Regex(regex)) => ("regex", Yaml::literal(regex)),
        Source::Response(CaptureFrom::Header(name)) => ("header", Yaml::literal(name)),
        Source::Response(CaptureFrom::HeaderRegex(name, regex)) => {
            return Mapping::of("header", Yaml::literal(name)).with("regex", Yaml::literal(regex));
        }
        Source::Response(CaptureFrom::Cookie(name)) => ("cookie", Yaml::literal(name)),
        Source::Response(CaptureFrom::Status) => ("status", Yaml::plain(true)),
        Source::Response(CaptureFrom::Url) => ("url", Yaml::plain(true)),
        Source::Response(_) => ("body", Yaml::plain(true)),
    };
    Mapping::of(key, value)
}

/// Renders a check as its condition alone, or as a mapping if it has further keys.
fn render_check(check: &Check) -> Yaml {
    let condition = render_expression(&check.condition);
    if check.name.is_none() && !check.is_after_capture {
        return condition;
    }

    Mapping::default()
        .with("name", check.name.as_deref().map(render_label))
        .with("expect", condition)
        .with("after_capture", check.is_after_capture.then(|| Yaml::plain(true)))
        .into_map()
}

/// Returns a mapping in the order of first occurrence, in which a repeated name has a list.
fn group_by_name<'a>(pairs: impl Iterator<Item = (&'a String, Yaml)>) -> Yaml {
    let mut groups: Vec<(&String, Vec<Yaml>)> = Vec::new();
    let mut index_by_name = BTreeMap::new();

    for (name, value) in pairs {
        let index = *index_by_name.entry(name).or_insert(groups.len());
        match groups.get_mut(index) {
            Some((_, values)) => values.push(value),
            None => groups.push((name, vec![value])),
        }
    }
    Yaml::map(groups.into_iter().map(|(name, values)| (name, one_or_list(values))))
}

fn one_or_list(mut values: Vec<Yaml>) -> Yaml {
    if values.len() == 1 { values.remove(0) } else { Yaml::List(values) }
}
