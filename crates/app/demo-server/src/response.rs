//! The response for each path.

use std::io::Write;
use std::time::Duration;

use crate::count::Counters;
use crate::{REQUEST_BYTES_MAX, Request, shop};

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

pub(crate) fn respond(
    counters: &Counters,
    request: &Request,
    (head, body): (&[u8], &[u8]),
    any_path: bool,
    output: &mut Vec<u8>,
) -> Delivery {
    let path = request.path.split('?').next().unwrap_or_default();
    let is_head = request.method == "HEAD";
    match path {
        "/_target/stats" => {
            let stats = serde_json::to_vec(&counters.stats()).unwrap_or_default();
            write(output, 200, &[("content-type", "application/json")], &stats, is_head);
            return Delivery::Now;
        }
        "/_target/reset" => {
            if request.method == "POST" {
                counters.reset();
            }
            write(output, if request.method == "POST" { 204 } else { 405 }, &[], b"", is_head);
            return Delivery::Now;
        }
        _ => counters.request(request.len),
    }
    let before = output.len();
    let mut segments = path.trim_matches('/').split('/');
    let (first, second) = (segments.next().unwrap_or_default(), segments.next());
    let number = second.and_then(|text| text.parse::<u64>().ok());
    match (first, number) {
        ("", _) => write(output, 200, &[], b"ok", is_head),
        ("bytes", Some(bytes)) => {
            let bytes = usize::try_from(bytes).unwrap_or(usize::MAX).min(REQUEST_BYTES_MAX);
            write(output, 200, &[], &vec![b'x'; bytes], is_head);
        }
        ("delay", Some(millis)) => return Delivery::After(Duration::from_millis(millis)),
        ("status", Some(status)) => {
            let status = u16::try_from(status).unwrap_or(500).clamp(200, 999);
            write(output, status, &[], b"", is_head);
        }
        ("json", _) => {
            write(output, 200, &[("content-type", "application/json")], JSON, is_head);
        }
        ("graphql", _) => {
            let body = br#"{"data":{"product":{"id":7,"price":9.5}}}"#;
            write(output, 200, &[("content-type", "application/json")], body, is_head);
        }
        ("events", Some(events)) => {
            let mut body = String::new();
            (0..events.min(EVENTS_MAX)).for_each(|event| body += &format!("data: {event}\n\n"));
            body += "data: [DONE]\n\n";
            let kind = [("content-type", "text/event-stream")];
            write(output, 200, &kind, body.as_bytes(), is_head);
        }
        ("v1", _) if path == "/v1/chat/completions" => {
            let events = [
                r#"{"choices":[{"delta":{"role":"assistant","content":""}}]}"#,
                r#"{"choices":[{"delta":{"content":"Hello"}}]}"#,
                r#"{"choices":[{"delta":{"content":" there"},"finish_reason":"stop"}]}"#,
                r#"{"choices":[],"usage":{"prompt_tokens":1,"completion_tokens":2}}"#,
                "[DONE]",
            ];
            let body = events.map(|event| format!("data: {event}\n\n")).concat();
            write(output, 200, &[("content-type", "text/event-stream")], body.as_bytes(), is_head);
        }
        ("echo", _) => write(output, 200, &[], body, is_head),
        ("headers", _) => write(output, 200, &[], head, is_head),
        ("cookie", _) => {
            let cookie = format!("target={}; Path=/", second.unwrap_or_default());
            write(output, 200, &[("set-cookie", &cookie)], b"ok", is_head);
        }
        ("redirect", Some(left)) => {
            let to = match left.checked_sub(1) {
                Some(left) if left > 0 => format!("/redirect/{left}"),
                _ => "/".to_owned(),
            };
            write(output, 302, &[("location", &to)], b"", is_head);
        }
        ("stall", _) => return Delivery::Never,
        ("reset", _) => return Delivery::Reset,
        _ if any_path => write(output, 200, &[("content-type", "application/json")], JSON, is_head),
        ("shop", _) => {
            let (status, json) = shop::respond(&request.method, path, head, body);
            let headers = [("content-type", "application/json"), ("www-authenticate", "Bearer")];
            let headers = if status == 401 { &headers[..] } else { &headers[..1] };
            write(output, status, headers, json.to_string().as_bytes(), is_head);
        }
        _ => write(output, 404, &[], b"no such path", is_head),
    }
    if request.promises_keep_alive
        && let Some(line) = output[before..].iter().position(|&byte| byte == b'\n')
    {
        let at = before + line + 1;
        output.splice(at..at, *b"connection: keep-alive\r\n");
    }
    counters.response(output.len() - before);
    Delivery::Now
}

/// Writes the minimal response that follows a delay.
pub(crate) fn empty(counters: &Counters, output: &mut Vec<u8>) {
    let before = output.len();
    write(output, 200, &[], b"ok", false);
    counters.response(output.len() - before);
}

fn write(output: &mut Vec<u8>, status: u16, headers: &[(&str, &str)], body: &[u8], is_head: bool) {
    let mut head = Vec::with_capacity(128);
    let written = write_head(&mut head, status, headers, body.len());
    debug_assert!(written.is_ok(), "writing into memory does not fail");
    output.extend_from_slice(&head);
    if !is_head && !matches!(status, 204 | 304) {
        output.extend_from_slice(body);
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
