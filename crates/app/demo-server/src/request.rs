//! Parses HTTP/1 requests.

use std::io;

/// Maximum size of a request's head, and of its body.
pub(crate) const REQUEST_BYTES_MAX: usize = 64 << 20;
pub(crate) const HEADERS_MAX: usize = 64;

/// A whole request at the start of a buffer.
pub(crate) struct Request {
    pub(crate) method: String,
    pub(crate) path: String,
    /// Size of the request line and the headers.
    pub(crate) head_len: usize,
    /// Size of the head and the body.
    pub(crate) len: usize,
    pub(crate) is_keep_alive: bool,
    /// Whether the response must include `connection: keep-alive`; HTTP/1.0 closes otherwise.
    pub(crate) promises_keep_alive: bool,
    /// Set if the client asks for an upgrade to WebSocket.
    pub(crate) websocket_key: Option<String>,
}

/// Parses the request at the start of `bytes`. Returns `None` until its whole body has arrived.
pub(crate) fn parse(bytes: &[u8]) -> io::Result<Option<Request>> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let head_len = match request.parse(bytes) {
        Ok(httparse::Status::Complete(len)) => len,
        Ok(httparse::Status::Partial) if bytes.len() > REQUEST_BYTES_MAX => {
            return Err(invalid_request("the request is too large"));
        }
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(error) => return Err(io::Error::new(io::ErrorKind::InvalidData, error)),
    };

    let is_http_1_1 = request.version == Some(1);
    let mut is_keep_alive = is_http_1_1;
    let mut body_len = 0;
    let mut websocket_key = None;
    for header in request.headers.iter() {
        if header.name.eq_ignore_ascii_case("content-length") {
            let text = std::str::from_utf8(header.value).unwrap_or_default().trim();
            body_len =
                text.parse().map_err(|error| invalid_request(&format!("`{text}`: {error}")))?;
        } else if header.name.eq_ignore_ascii_case("connection") {
            is_keep_alive = !header.value.eq_ignore_ascii_case(b"close")
                && (is_keep_alive || header.value.eq_ignore_ascii_case(b"keep-alive"));
        } else if header.name.eq_ignore_ascii_case("sec-websocket-key") {
            websocket_key = std::str::from_utf8(header.value).ok().map(str::to_owned);
        } else if header.name.eq_ignore_ascii_case("transfer-encoding") {
            return Err(invalid_request("request bodies need a content length here"));
        }
    }

    if body_len > REQUEST_BYTES_MAX {
        return Err(invalid_request("the request is too large"));
    }
    let len = head_len + body_len;
    if bytes.len() < len {
        return Ok(None);
    }

    Ok(Some(Request {
        method: request.method.unwrap_or_default().to_owned(),
        path: path_of(request.path.unwrap_or_default()).to_owned(),
        head_len,
        len,
        is_keep_alive,
        promises_keep_alive: is_keep_alive && !is_http_1_1,
        websocket_key,
    }))
}

/// Whether `bytes` begin with an HTTP/1 request line, even if the rest of the request is invalid.
pub(crate) fn has_request_line(bytes: &[u8]) -> bool {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return false };
    let mut headers = [httparse::EMPTY_HEADER; 0];
    let mut request = httparse::Request::new(&mut headers);
    request.parse(&bytes[..=end]).is_ok() && request.version.is_some()
}

/// The path and query of a request target. A request to a proxy has an absolute URL as its target
/// (RFC 9112, section 3.2.2).
fn path_of(target: &str) -> &str {
    let Some(host_and_path) = target.strip_prefix("http://") else { return target };
    host_and_path.find('/').map_or("/", |start| &host_and_path[start..])
}

fn invalid_request(message: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.to_owned())
}
