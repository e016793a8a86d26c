//! Recognizes the writes that the server refused during the recording.

use serde_json::Value;

use crate::har::rpc;
use crate::recording::exchange::Exchange;

/// Number of later requests among which the retry after a challenge is looked for.
const RETRY_DISTANCE_MAX: usize = 50;

/// Whether the status or the top level of a JSON response reports a failure.
pub(super) fn is_refused(exchange: &Exchange<'_>) -> bool {
    if exchange.status() != 200 {
        return exchange.status() >= 400;
    }

    let reply: Value = serde_json::from_str(&exchange.text).unwrap_or_default();
    match reply.as_array() {
        // Outside of a batch of calls, a list holds records, such as the entries of a log.
        Some(batch) => rpc::operation_name(exchange).is_some() && batch.iter().any(is_error_object),
        None => is_error_object(&reply),
    }
}

/// Whether a refusal only asked for credentials, and the same call succeeded `later`.
pub(super) fn is_challenge(refused: &Exchange<'_>, later: &[Exchange<'_>]) -> bool {
    let operation = rpc::operation_name(refused);
    let mut retries = later.iter().take(RETRY_DISTANCE_MAX).filter(|retry| {
        retry.first_url() == refused.first_url()
            && retry.first().request.method == refused.first().request.method
            && rpc::operation_name(retry) == operation
            && !is_refused(retry)
    });

    // A login in two steps may ask for the password with an error object.
    let has_challenge_status = matches!(refused.status(), 401 | 407);
    retries.any(|retry| has_challenge_status || (sends_password(retry) && !sends_password(refused)))
}

fn sends_password(exchange: &Exchange<'_>) -> bool {
    exchange.first().request.post_data.as_ref().is_some_and(|data| data.text.contains("password"))
}

fn is_error_object(reply: &Value) -> bool {
    ["error", "errors"].into_iter().any(|key| holds_error(&reply[key]))
        || ["ok", "success"].into_iter().any(|key| reply[key].as_bool() == Some(false))
        || matches!(reply["status"].as_str(), Some("error" | "fail"))
}

/// Some applications fill their error member after a success too, as in `{"code": 0}`.
fn holds_error(member: &Value) -> bool {
    match member {
        Value::Null => false,
        Value::Bool(is_set) => *is_set,
        Value::Number(code) => code.as_u64() != Some(0),
        Value::String(text) => {
            !matches!(text.to_lowercase().as_str(), "" | "0" | "false" | "none" | "ok" | "success")
        }
        Value::Array(items) => !items.is_empty(),
        Value::Object(members) => members.values().any(holds_error),
    }
}
