//! A JSON-RPC request, in the form that each revision needs.
//!
//! Without a session, a request repeats the revision and the client's capabilities in its `_meta`. It
//! also copies its method, its name, and some arguments into headers, by which proxies route it.

use std::collections::BTreeMap;

use base64::Engine as _;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::mcp::revision::{STATELESS, WITH_SESSIONS};

pub(super) const TOOL_CALL: &str = "tools/call";
pub(super) const VERSION_HEADER: &str = "mcp-protocol-version";
/// These enclose a header value that is not plain text.
const BASE64_PREFIX: &str = "=?base64?";
const BASE64_SUFFIX: &str = "?=";

pub(super) type Headers = Vec<(String, String)>;

pub(super) struct Message {
    pub(super) method: String,
    /// JSON as the test wrote it, because parsing could round its numbers.
    params: String,
}

impl Message {
    pub(super) fn new(method: &str, params: String) -> Self {
        Self { method: method.to_owned(), params }
    }

    pub(super) fn initialize() -> Self {
        let params = json!({ "protocolVersion": WITH_SESSIONS, "capabilities": {}, "clientInfo": client_info() });
        Self::new("initialize", params.to_string())
    }

    pub(super) fn body_in_session(&self, id: u64) -> String {
        self.body(id, &self.params)
    }

    pub(super) fn stateless_body(&self, id: u64) -> String {
        // The server reports parameters that are not an object.
        let Ok(members) = serde_json::from_str::<BTreeMap<String, &RawValue>>(&self.params) else {
            return self.body_in_session(id);
        };

        let mut meta = json!({
            "io.modelcontextprotocol/protocolVersion": STATELESS,
            "io.modelcontextprotocol/clientInfo": client_info(),
            "io.modelcontextprotocol/clientCapabilities": {},
        });
        let mut params = String::from("{");
        for (name, value) in members {
            if name != "_meta" {
                params += &format!("{}:{value},", Value::from(name));
            } else if let Ok(Value::Object(given)) = serde_json::from_str(value.get()) {
                given.into_iter().for_each(|(name, value)| meta[name] = value);
            }
        }
        self.body(id, &format!(r#"{params}"_meta":{meta}}}"#))
    }

    fn body(&self, id: u64, params: &str) -> String {
        let method = Value::from(self.method.as_str());
        format!(r#"{{"jsonrpc":"2.0","id":{id},"method":{method},"params":{params}}}"#)
    }

    pub(super) fn stateless_headers(&self, mirrored: &MirroredArguments) -> Headers {
        let mut headers = vec![
            (VERSION_HEADER.to_owned(), STATELESS.to_owned()),
            ("mcp-method".to_owned(), self.method.clone()),
        ];

        let params: Value = serde_json::from_str(&self.params).unwrap_or_default();
        let name = match self.method.as_str() {
            TOOL_CALL | "prompts/get" => params["name"].as_str(),
            "resources/read" => params["uri"].as_str(),
            _ => None,
        };
        if let Some(name) = name {
            headers.push(("mcp-name".to_owned(), header_value(name)));
        }
        if let Some(tool) = name.filter(|_| self.method == TOOL_CALL) {
            headers.extend(mirrored.headers(tool, &params["arguments"]));
        }
        headers
    }
}

fn client_info() -> Value {
    json!({ "name": "hyperscale", "version": env!("CARGO_PKG_VERSION") })
}

/// The arguments that tools want in headers too, as their schemas say with `x-mcp-header`.
#[derive(Clone, Default, PartialEq)]
pub(super) struct MirroredArguments(BTreeMap<String, Vec<MirroredArgument>>);

#[derive(Clone, PartialEq)]
struct MirroredArgument {
    /// The names of the properties that lead to the value.
    path: Vec<String>,
    header: String,
}

impl MirroredArguments {
    /// Adds the tools in a result of `tools/list`.
    pub(super) fn add_tools(&mut self, result: &Value) {
        for tool in result["tools"].as_array().into_iter().flatten() {
            let mut arguments = Vec::new();
            collect_arguments(&tool["inputSchema"], &[], &mut arguments);

            if let Some(name) = tool["name"].as_str().filter(|_| !arguments.is_empty()) {
                self.0.insert(name.to_owned(), arguments);
            }
        }
    }

    fn headers(&self, tool: &str, arguments: &Value) -> Headers {
        let mut headers = Headers::new();
        for MirroredArgument { path, header } in self.0.get(tool).into_iter().flatten() {
            let text = match path.iter().fold(arguments, |parent, name| &parent[name]) {
                Value::String(text) => header_value(text),
                value @ (Value::Number(_) | Value::Bool(_)) => value.to_string(),
                Value::Null | Value::Array(_) | Value::Object(_) => continue,
            };
            headers.push((header.clone(), text));
        }
        headers
    }
}

/// The JSON parser limits the depth of the schema, and with it this recursion.
fn collect_arguments(schema: &Value, path: &[String], found: &mut Vec<MirroredArgument>) {
    for (name, property) in schema["properties"].as_object().into_iter().flatten() {
        let path = [path, std::slice::from_ref(name)].concat();
        collect_arguments(property, &path, found);

        if let Some(suffix) = property["x-mcp-header"].as_str() {
            found.push(MirroredArgument {
                path,
                header: format!("mcp-param-{}", suffix.to_lowercase()),
            });
        }
    }
}

fn header_value(text: &str) -> String {
    let is_printable = text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    let looks_encoded = text.starts_with(BASE64_PREFIX) && text.ends_with(BASE64_SUFFIX);
    if is_printable && text.trim() == text && !looks_encoded {
        return text.to_owned();
    }

    let encoded = base64::engine::general_purpose::STANDARD.encode(text);
    format!("{BASE64_PREFIX}{encoded}{BASE64_SUFFIX}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stateless_request_keeps_the_numbers_and_the_metadata_of_the_test() {
        let params = r#"{"_meta":{"progressToken":7},"name":"pay","arguments":{"id":1.50}}"#;

        let body = Message::new(TOOL_CALL, params.to_owned()).stateless_body(3);

        let meta = &serde_json::from_str::<Value>(&body).unwrap()["params"]["_meta"];
        assert!(body.contains(r#""arguments":{"id":1.50}"#), "{body}");
        assert_eq!(meta["progressToken"], 7);
        assert_eq!(meta["io.modelcontextprotocol/protocolVersion"], STATELESS);
    }

    #[test]
    fn text_that_a_header_would_change_is_encoded() {
        let cases = [
            ("us west", "us west"),
            (" padded ", "=?base64?IHBhZGRlZCA=?="),
            ("a\r\nb: c", "=?base64?YQ0KYjogYw==?="),
            ("é", "=?base64?w6k=?="),
            ("=?base64?x?=", "=?base64?PT9iYXNlNjQ/eD89?="),
        ];

        for (text, expected) in cases {
            assert_eq!(header_value(text), expected);
        }
    }
}
