//! Finds the response to a request among the JSON-RPC messages of a body.

use hyperscale_protocol::sse;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// The maximum length of the server's message in a failure.
const SHOWN_BYTES: usize = 300;

#[derive(Deserialize)]
struct Message<'a> {
    #[serde(default)]
    id: Value,
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    #[serde(borrow)]
    error: Option<&'a RawValue>,
}

#[derive(Deserialize)]
struct ToolResult<'a> {
    #[serde(default, rename = "isError")]
    is_error: bool,
    #[serde(default, rename = "resultType")]
    result_type: Value,
    #[serde(borrow)]
    content: Option<&'a RawValue>,
}

/// A response of the server.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reply {
    /// Its `result`, or else its `error`.
    pub(super) json: String,
    /// The message of an error, or of a tool that has failed.
    pub(super) failure: Option<String>,
    pub(super) error_code: Option<i64>,
}

impl Reply {
    /// Finds the reply to request `id`. The body is either a single message, or an event stream in
    /// which other messages may precede the reply.
    pub(super) fn find(body: &str, id: u64) -> Option<Self> {
        let is_single_message = body.trim_start().starts_with('{');
        let list = if is_single_message { format!("[{body}]") } else { sse::as_json(body) };
        let entries: Vec<&RawValue> = serde_json::from_str(&list).ok()?;

        for entry in entries {
            let Ok(message) = serde_json::from_str::<Message<'_>>(entry.get()) else { continue };

            // A server that cannot parse a request sends an error without an ID.
            if let Some(error) = message.error
                && (message.id == id || message.id.is_null())
            {
                return Some(Self::from_error(error.get()));
            }
            if let Some(result) = message.result
                && message.id == id
            {
                return Some(Self::from_result(result.get()));
            }
        }
        None
    }

    fn from_result(result: &str) -> Self {
        Self { json: result.to_owned(), failure: tool_failure(result), error_code: None }
    }

    fn from_error(error: &str) -> Self {
        let fields: Value = serde_json::from_str(error).unwrap_or_default();
        let text = truncate(fields["message"].as_str().unwrap_or(error));
        let failure = match &fields["code"] {
            Value::Null => format!("error: {text}"),
            code => format!("error {code}: {text}"),
        };
        Self { json: error.to_owned(), failure: Some(failure), error_code: fields["code"].as_i64() }
    }
}

/// A tool reports its own failure as a result with `isError`, not as a JSON-RPC error.
fn tool_failure(result: &str) -> Option<String> {
    let ToolResult { is_error, result_type, content } = serde_json::from_str(result).ok()?;
    if result_type == "input_required" {
        return Some(
            "the call is unfinished: the server asks for input, which Hyperscale does not give"
                .to_owned(),
        );
    }
    if !is_error {
        return None;
    }

    let content: Value =
        content.and_then(|raw| serde_json::from_str(raw.get()).ok()).unwrap_or_default();
    let text = truncate(content[0]["text"].as_str().unwrap_or(result));
    Some(format!("the tool returned `isError`: {text}"))
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(SHOWN_BYTES)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_response_to_the_request_counts() {
        let stream = "id: 0\ndata: \n\ndata: {\"id\":7,\"method\":\"ping\"}\n\n\
                      data: {\"id\":6,\"result\":{\"isError\":true}}\n\ndata: {\"id\":7,\"result\":{\"n\":1.50}}\n\n";
        let failure = |body| Reply::find(body, 7).unwrap().failure.unwrap();

        assert_eq!(
            Reply::find(stream, 7),
            Some(Reply { json: r#"{"n":1.50}"#.to_owned(), failure: None, error_code: None })
        );
        assert_eq!(
            [Reply::find(stream, 8), Reply::find("<html>", 7), Reply::find("{", 7)],
            [None, None, None]
        );
        assert_eq!(
            failure(r#"{"id":null,"error":{"code":-32700,"message":"no"}}"#),
            "error -32700: no"
        );
        assert_eq!(
            failure(r#"{"id":7,"result":{"content":[{"text":"no"}],"isError":true}}"#),
            "the tool returned `isError`: no"
        );
        assert!(
            failure(r#"{"id":7,"result":{"resultType":"input_required"}}"#).contains("unfinished")
        );
    }
}
