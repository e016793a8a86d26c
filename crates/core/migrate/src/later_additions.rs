//! The parts of plans that need a worker of revision 2. An earlier one would ignore some of them,
//! and fail on the others.
//!
//! This list is frozen. Later additions are capabilities, which the compilers derive.

use hyperscale_plan::expr::{Expr, Function, Value};
use hyperscale_plan::{Action, Call, CaptureFrom, JsonTemplate, Plan, RequestStep, Step};

use crate::first_match::first_match;

/// The protocols that revision 2 added.
const PROTOCOLS: [&str; 3] = ["socketio", "graphql_ws", "mcp"];

/// Protocols with the keys that they have gained.
const KEYS: [(&str, &[&str]); 8] = [
    ("http", &["aws", "method_from", "base64_from", "file_from", "options"]),
    ("websocket", &["heartbeat", "keep", "authorization", "oauth2", "aws"]),
    ("grpc", &["keep", "authorization", "oauth2"]),
    ("sql", &["url_files"]),
    ("redis", &["pipeline"]),
    ("nats", &["stream"]),
    ("amqp", &["arguments", "consumer_arguments"]),
    ("llm", &["api"]),
];

/// Names a part of the test that workers before revision 2 do not know, if it has one.
#[must_use]
pub fn feature_added_in_revision_2(plan: &Plan) -> Option<String> {
    let name = plan.workflows.iter().find_map(|workflow| {
        if workflow.load.recording().is_some() {
            return Some("replay".to_owned());
        }
        first_match(workflow, addition_in_step, addition_in_expr)
    })?;
    Some(format!("`{name}`"))
}

fn addition_in_step(step: &Step) -> Option<String> {
    let key = match &step.action {
        Action::PauseFor(_) => "pause",
        Action::ForEach { .. } => "for_each",
        Action::Clear(_) => "clear",
        Action::Retried { .. } => "retry",
        Action::Request(request) => addition_in_request(request)?,
        _ => return None,
    };
    Some(key.to_owned())
}

/// Names the first new option of a request, by its key in test files.
fn addition_in_request(request: &RequestStep) -> Option<&str> {
    let RequestStep { call, checks, captures, retry, .. } = request;

    if retry.iter().flat_map(|retry| &retry.on).any(|on| is_error_code(on)) {
        Some("retry")
    } else if checks.iter().any(|check| check.runs_after_captures) {
        Some("after_capture")
    } else if captures.iter().any(|capture| capture.keeps_previous) {
        Some("keep")
    } else if captures.iter().any(|capture| matches!(capture.from, CaptureFrom::Value(_))) {
        Some("value")
    } else if retry.as_ref().is_some_and(|retry| retry.retry_after.is_some()) {
        Some("retry_after")
    } else if captures.iter().any(|capture| capture.from == CaptureFrom::Bytes) {
        Some("bytes")
    } else {
        addition_in_call(call)
    }
}

/// Whether a value of `on` is neither an outcome nor a status of HTTP.
fn is_error_code(on: &str) -> bool {
    // A status has three digits, and the name of an outcome has lowercase letters.
    on.len() > 3 && !on.contains(|c: char| c.is_ascii_lowercase())
}

/// Names the call's protocol if it is new, or else the first new feature in its keys.
fn addition_in_call(call: &Call) -> Option<&str> {
    if PROTOCOLS.contains(&&*call.protocol) {
        return Some(&call.protocol);
    }

    let (_, added) = KEYS.iter().find(|(name, _)| *name == call.protocol)?;
    if let Some(key) = added.iter().find(|key| has_key(&call.keys, key)) {
        return Some(name_in_test_file(key));
    }

    if nested_members(&call.keys, "multipart").any(|(_, part)| has_key(part, "file_from")) {
        return Some("file");
    }

    let has_connection_header = call.protocol == "http"
        && nested_members(&call.keys, "headers")
            .any(|(name, _)| name.eq_ignore_ascii_case("connection"));
    has_connection_header.then_some("connection")
}

/// Translates a key of a compiled call into what the user wrote.
fn name_in_test_file(key: &str) -> &str {
    match key {
        // The outer backticks are added later, as for every name.
        "options" => "like`, `charset`, `cache` or `cookies",
        "url_files" => "sslrootcert",
        _ => key.trim_end_matches("_from"),
    }
}

/// Returns the members of the object that `object` has under `key`.
fn nested_members<'t>(
    object: &'t JsonTemplate,
    key: &str,
) -> impl Iterator<Item = &'t (String, JsonTemplate)> {
    members(object)
        .iter()
        .filter(move |(name, _)| name == key)
        .flat_map(|(_, inner)| members(inner))
}

fn members(template: &JsonTemplate) -> &[(String, JsonTemplate)] {
    match template {
        JsonTemplate::Object(members) => members,
        _ => &[],
    }
}

fn has_key(object: &JsonTemplate, key: &str) -> bool {
    match object {
        JsonTemplate::Object(keys) => keys.iter().any(|(known, _)| known == key),
        JsonTemplate::Constant(text) => {
            serde_json::from_str(text).is_ok_and(|keys: serde_json::Value| keys.get(key).is_some())
        }
        JsonTemplate::Text(_) | JsonTemplate::Placeholder(_) | JsonTemplate::List(_) => false,
    }
}

fn addition_in_expr(expr: &Expr) -> Option<String> {
    use Function::{
        Base64Bytes, Base64Url, Bytes, Each, Find, GraphqlError, Groups, Gzip, Hash, HashBytes,
        Headers, Hex, HexBytes, Hmac, HmacBytes, Join, JsonDecode, JsonHas, JsonMatches, Max, Min,
        ReplaceMatches, Round, Row, Rows, Sequence, Slice, Stamp, Trim,
    };
    match expr {
        Expr::Literal(Value::Binary(_)) => Some("bytes".to_owned()),
        Expr::Call(GraphqlError, _) => Some("graphql".to_owned()),
        Expr::Call(Hash | Hmac, args) if args.first() == Some(&Expr::Literal("sha1".into())) => {
            Some("sha1".to_owned())
        }
        Expr::Call(
            function @ (Base64Bytes | Base64Url | Bytes | Each | HashBytes | Hex | HexBytes
            | HmacBytes | JsonDecode | Stamp | Find | Gzip | Join | Max | Min | Round
            | Slice | Trim | Sequence | Row | Rows | JsonHas | JsonMatches | Groups
            | ReplaceMatches | Headers),
            _,
        ) => serde_json::json!(function).as_str().map(|name| format!("{name}()")),
        _ => None,
    }
}
