//! Recognizes requests that name their operation in a JSON body, and all go to one URL.

use serde_json::Value;

use crate::recording::exchange::Exchange;

const NAME_BYTES_MAX: usize = 60;

/// Returns the JSON-RPC method or the GraphQL operation. A batch is named after its first call.
pub(super) fn operation_name(exchange: &Exchange<'_>) -> Option<String> {
    let body = json_body(exchange)?;
    let call = body.get(0).unwrap_or(&body);
    let name = json_rpc_method(call).or_else(|| call["operationName"].as_str())?;

    let is_name = name.len() <= NAME_BYTES_MAX
        && name.starts_with(char::is_alphabetic)
        && name.chars().all(|c| c.is_alphanumeric() || "._-/:".contains(c));
    // In results, a slash separates a step from its group.
    is_name.then(|| name.replace(['/', ':'], "."))
}

/// For a JSON-RPC request, returns the condition that no call has failed.
pub(super) fn no_error_condition(exchange: &Exchange<'_>) -> Option<&'static str> {
    let body = json_body(exchange)?;
    json_rpc_method(body.get(0).unwrap_or(&body))?;

    // In version 1, a success has `"error": null`.
    Some(if body.is_array() {
        r#"json("$[?@.error && @.error != null]").size() == 0"#
    } else {
        r#"json("$.error") == null"#
    })
}

fn json_rpc_method(call: &Value) -> Option<&str> {
    // Version 1 has no `jsonrpc` member.
    let is_call =
        call.get("jsonrpc").is_some() || (call.get("id").is_some() && call.get("params").is_some());
    call["method"].as_str().filter(|_| is_call)
}

fn json_body(exchange: &Exchange<'_>) -> Option<Value> {
    serde_json::from_str(&exchange.first().request.post_data.as_ref()?.text).ok()
}
