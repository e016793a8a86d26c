//! Finds the response to a request among the JSON-RPC messages of a body.

use hyperscale_protocol::sse;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

/// Bytes that a failure shows of the server's message.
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
}

impl Reply {
    /// Reads a body that is one message, or a stream of events with notifications before it.
    pub(super) fn find(body: &str, id: u64) -> Option<Self> {
        let list = match body.trim_start().starts_with('{') {
            true => format!("[{body}]"),
            false => sse::as_json(body),
        };
        let all: Vec<&RawValue> = serde_json::from_str(&list).ok()?;
        let mut all =
            all.iter().filter_map(|it| serde_json::from_str::<Message<'_>>(it.get()).ok());
        all.find_map(|message| match message {
            // A server that cannot read a request does not know its ID.
            Message { error: Some(error), .. } if message.id == id || message.id.is_null() => {
                let fields: Value = serde_json::from_str(error.get()).unwrap_or_default();
                let text = shown(fields["message"].as_str().unwrap_or(error.get()));
                let failure = Some(match &fields["code"] {
                    Value::Null => format!("error: {text}"),
                    code => format!("error {code}: {text}"),
                });
                Some(Self { json: error.get().to_owned(), failure })
            }
            Message { result: Some(result), .. } if message.id == id => {
                Some(Self { json: result.get().to_owned(), failure: failure_of_tool(result.get()) })
            }
            _ => None,
        })
    }
}

fn failure_of_tool(result: &str) -> Option<String> {
    let ToolResult { content, .. } =
        serde_json::from_str(result).ok().filter(|it: &ToolResult<'_>| it.is_error)?;
    let content: Value =
        content.and_then(|it| serde_json::from_str(it.get()).ok()).unwrap_or_default();
    Some(format!(
        "the tool returned `isError`: {}",
        shown(content[0]["text"].as_str().unwrap_or(result))
    ))
}

fn shown(text: &str) -> &str {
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
            Some(Reply { json: r#"{"n":1.50}"#.to_owned(), failure: None })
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
    }
}
