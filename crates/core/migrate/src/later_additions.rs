//! The parts of plans that need a worker of revision 2. An earlier one would ignore some of them,
//! and fail on the others.
//!
//! This list is frozen. Later additions are capabilities, which the compilers derive.

use hyperscale_plan::expr::{Expr, Function, Value};
use hyperscale_plan::{Action, Call, CaptureFrom, JsonTemplate, Plan, Step, walk};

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
pub fn later_addition_in(plan: &Plan) -> Option<String> {
    let mut found = None;
    for workflow in &plan.workflows {
        found = found.or_else(|| workflow.load.recording().map(|_| "replay".to_owned()));
        walk::steps(workflow, &mut |step| found = found.take().or_else(|| of_step(step)));
        walk::expressions(workflow, &mut |expr| found = found.take().or_else(|| of_expr(expr)));
    }
    found.map(|name| format!("`{name}`"))
}

fn of_step(step: &Step) -> Option<String> {
    let key = match &step.action {
        Action::PauseFor(_) => "pause",
        Action::ForEach { .. } => "for_each",
        Action::Clear(_) => "clear",
        Action::Retried { .. } => "retry",
        Action::Request(it)
            if it.retry.iter().flat_map(|it| &it.on).any(|on| is_error_code(on)) =>
        {
            "retry"
        }
        Action::Request(it) if it.checks.iter().any(|it| it.is_late) => "after_capture",
        Action::Request(it) if it.captures.iter().any(|it| it.keeps) => "keep",
        Action::Request(it)
            if it.captures.iter().any(|it| matches!(it.from, CaptureFrom::Value(_))) =>
        {
            "value"
        }
        Action::Request(it) if it.retry.as_ref().is_some_and(|it| it.retry_after.is_some()) => {
            "retry_after"
        }
        Action::Request(it) if it.captures.iter().any(|it| it.from == CaptureFrom::Bytes) => {
            "bytes"
        }
        Action::Request(it) => of_call(&it.call)?,
        _ => return None,
    };
    Some(key.to_owned())
}

/// Whether a value of `on` is neither an outcome nor a status of HTTP.
fn is_error_code(on: &str) -> bool {
    on.len() > 3 && !on.contains(|c: char| c.is_ascii_lowercase())
}

fn of_call(call: &Call) -> Option<&str> {
    if PROTOCOLS.contains(&&*call.protocol) {
        return Some(&call.protocol);
    }
    let (_, added) = KEYS.iter().find(|(name, _)| *name == call.protocol)?;
    let of_part = |(_, part): &(String, JsonTemplate)| has(part, "file_from");
    let has_chosen_part = matches!(&call.keys, JsonTemplate::Object(keys) if keys.iter().any(|(key, parts)| {
        matches!(parts, JsonTemplate::Object(parts) if key == "multipart" && parts.iter().any(of_part))
    }));
    let key = added.iter().copied().find(|key| has(&call.keys, key));
    let closes = matches!(&call.keys, JsonTemplate::Object(keys) if call.protocol == "http" && keys.iter().any(|(key, headers)| {
        matches!(headers, JsonTemplate::Object(all) if key == "headers" && all.iter().any(|it| it.0.eq_ignore_ascii_case("connection")))
    }));
    let key = key.or(has_chosen_part.then_some("file")).or(closes.then_some("connection"))?;
    Some(match key {
        "options" => "like`, `charset`, `cache` or `cookies",
        "url_files" => "sslrootcert",
        _ => key.trim_end_matches("_from"),
    })
}

fn has(object: &JsonTemplate, key: &str) -> bool {
    match object {
        JsonTemplate::Object(keys) => keys.iter().any(|(known, _)| known == key),
        JsonTemplate::Constant(text) => {
            serde_json::from_str(text).is_ok_and(|keys: serde_json::Value| keys.get(key).is_some())
        }
        JsonTemplate::Text(_) | JsonTemplate::Placeholder(_) | JsonTemplate::List(_) => false,
    }
}

fn of_expr(expr: &Expr) -> Option<String> {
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
