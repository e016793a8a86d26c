//! The response for each path.

use std::io::Write;
use std::time::Duration;

use crate::count::Counters;
use crate::request::{REQUEST_BYTES_MAX, Request};
use crate::shop;

/// The timing of a response.
pub(crate) enum Delivery {
    /// It is already in the output buffer.
    Now,
    /// A minimal response is due after this delay.
    After(Duration),
    /// No response is sent.
    Never,
    /// No response is sent, and the connection is reset.
    Reset,
}

/// Maximum number of events in a response.
const EVENTS_MAX: u64 = 10_000;

const JSON: &[u8] =
    br#"{"id":7,"name":"seven","items":[{"id":1,"price":9.5},{"id":2,"price":3}],"ok":true}"#;

const GRAPHQL: &[u8] = br#"{"data":{"product":{"id":7,"price":9.5}}}"#;

const JSON_TYPE: (&str, &str) = ("content-type", "application/json");
const EVENT_STREAM_TYPE: (&str, &str) = ("content-type", "text/event-stream");

/// Counts a request, and appends its response to `output` if that is due now. `head` and `body` are
/// the bytes of the request. The caller carries out any other `Delivery`, because it owns the
/// connection.
pub(crate) fn respond(
    counters: &Counters,
    request: &Request,
    head: &[u8],
    body: &[u8],
    any_path: bool,
    output: &mut Vec<u8>,
) -> Delivery {
    let path = request.path.split('?').next().unwrap_or_default();
    let start = output.len();
    let mut writer = ResponseWriter { output, omits_body: request.method == "HEAD" };

    // Requests that read or reset the counters are not counted themselves.
    match path {
        "/_target/stats" => {
            let stats = serde_json::to_vec(&counters.stats()).unwrap_or_default();
            writer.write(200, &[JSON_TYPE], &stats);
            return Delivery::Now;
        }
        "/_target/reset" => {
            if request.method == "POST" {
                counters.reset();
                writer.write(204, &[], b"");
            } else {
                writer.write(405, &[], b"");
            }
            return Delivery::Now;
        }
        _ => counters.count_request(request.len),
    }

    let delivery = route(&request.method, path, head, body, any_path, &mut writer);
    if matches!(delivery, Delivery::Now) {
        // An HTTP/1.0 client that has asked for keep-alive needs a header that confirms it.
        if request.promises_keep_alive {
            insert_keep_alive_header(output, start);
        }
        counters.count_response(output.len() - start);
    }
    delivery
}

/// Writes the response for a path, or returns that it is delayed or withheld. The first segment of
/// the path selects the behavior, and the second is its argument, as in `/bytes/100`.
///
/// With `any_path`, unknown paths and those of the shop get the response of `/json`.
fn route(
    method: &str,
    path: &str,
    head: &[u8],
    body: &[u8],
    any_path: bool,
    writer: &mut ResponseWriter<'_>,
) -> Delivery {
    let mut segments = path.trim_matches('/').split('/');
    let behavior = segments.next().unwrap_or_default();
    let argument = segments.next();
    let number = argument.and_then(|text| text.parse::<u64>().ok());

    match (behavior, number) {
        ("", _) => writer.write(200, &[], b"ok"),
        ("bytes", Some(bytes)) => {
            let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).min(REQUEST_BYTES_MAX);
            writer.write(200, &[], &vec![b'x'; bytes]);
        }
        ("status", Some(status)) => {
            let status = u16::try_from(status).unwrap_or(500).clamp(200, 999);
            writer.write(status, &[], b"");
        }
        ("json", _) => writer.write(200, &[JSON_TYPE], JSON),
        ("graphql", _) => writer.write(200, &[JSON_TYPE], GRAPHQL),
        ("events", Some(count)) => writer.write_numbered_events(count),
        ("v1", _) if path == "/v1/chat/completions" => writer.write_chat_completion(),
        ("echo", _) => writer.write(200, &[], body),
        ("headers", _) => writer.write(200, &[], head),
        ("cookie", _) => {
            let cookie = format!("target={}; Path=/", argument.unwrap_or_default());
            writer.write(200, &[("set-cookie", &cookie)], b"ok");
        }
        ("redirect", Some(count)) => writer.write_redirect(count),

        ("delay", Some(millis)) => return Delivery::After(Duration::from_millis(millis)),
        ("stall", _) => return Delivery::Never,
        ("reset", _) => return Delivery::Reset,

        // The examples in the manual rely on `--any-path` for their made-up paths.
        _ if any_path => writer.write(200, &[JSON_TYPE], JSON),
        // The shop is the sample application that `hyperscale demo` tests.
        ("shop", _) => writer.write_shop_response(&shop::respond(method, path, head, body)),
        _ => writer.write(404, &[], b"no such path"),
    }
    Delivery::Now
}

/// Inserts the header that keeps an HTTP/1.0 connection open, after the status line of the response
/// that begins at `start`.
fn insert_keep_alive_header(output: &mut Vec<u8>, start: usize) {
    if let Some(line_end) = output[start..].iter().position(|&byte| byte == b'\n') {
        let headers_start = start + line_end + 1;
        output.splice(headers_start..headers_start, *b"connection: keep-alive\r\n");
    }
}

/// Writes the minimal response that follows a delay.
pub(crate) fn write_delayed(counters: &Counters, request: &Request, output: &mut Vec<u8>) {
    let start = output.len();
    ResponseWriter { output, omits_body: request.method == "HEAD" }.write(200, &[], b"ok");
    if request.promises_keep_alive {
        insert_keep_alive_header(output, start);
    }
    counters.count_response(output.len() - start);
}

/// Appends a response to the output buffer of a connection.
struct ResponseWriter<'a> {
    output: &'a mut Vec<u8>,
    /// Set for a HEAD request.
    omits_body: bool,
}

impl ResponseWriter<'_> {
    fn write(&mut self, status: u16, headers: &[(&str, &str)], body: &[u8]) {
        let written = write_head(self.output, status, headers, body.len());
        debug_assert!(written.is_ok(), "writing into memory does not fail");
        if !self.omits_body && !matches!(status, 204 | 304) {
            self.output.extend_from_slice(body);
        }
    }

    fn write_numbered_events(&mut self, count: u64) {
        let mut body = String::new();
        for number in 0..count.min(EVENTS_MAX) {
            body += &format!("data: {number}\n\n");
        }
        body += "data: [DONE]\n\n";
        self.write(200, &[EVENT_STREAM_TYPE], body.as_bytes());
    }

    /// Writes a stream of two tokens in OpenAI's format.
    fn write_chat_completion(&mut self) {
        let events = [
            r#"{"choices":[{"delta":{"role":"assistant","content":""}}]}"#,
            r#"{"choices":[{"delta":{"content":"Hello"}}]}"#,
            r#"{"choices":[{"delta":{"content":" there"},"finish_reason":"stop"}]}"#,
            r#"{"choices":[],"usage":{"prompt_tokens":1,"completion_tokens":2}}"#,
            "[DONE]",
        ];
        let body = events.map(|event| format!("data: {event}\n\n")).concat();
        self.write(200, &[EVENT_STREAM_TYPE], body.as_bytes());
    }

    /// Writes the first of `count` redirects, the last of which leads to `/`.
    fn write_redirect(&mut self, count: u64) {
        let location = if count > 1 { format!("/redirect/{}", count - 1) } else { "/".to_owned() };
        self.write(302, &[("location", &location)], b"");
    }

    fn write_shop_response(&mut self, response: &shop::Response) {
        let headers: &[_] = match response.status {
            401 => &[JSON_TYPE, ("www-authenticate", "Bearer")],
            _ => &[JSON_TYPE],
        };
        self.write(response.status, headers, response.body.to_string().as_bytes());
    }
}

fn write_head(
    head: &mut Vec<u8>,
    status: u16,
    headers: &[(&str, &str)],
    body_len: usize,
) -> std::io::Result<()> {
    write!(head, "HTTP/1.1 {status} -\r\n")?;
    if status != 204 {
        write!(head, "content-length: {body_len}\r\n")?;
    }
    for (name, value) in headers {
        write!(head, "{name}: {value}\r\n")?;
    }
    head.extend_from_slice(b"\r\n");
    Ok(())
}
