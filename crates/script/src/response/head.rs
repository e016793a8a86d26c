//! Reads the *head* of a response: its status line and headers, in the text form of HTTP/1.1.

use hyperscale_charset::cookie;
use rquickjs::{Ctx, Object, Result};

use crate::ask::HttpResponse;
use crate::running::vu_state;

/// The status line without the HTTP version, such as `200 OK`; empty if no response arrived.
pub(super) fn status_text(response: &HttpResponse) -> String {
    let line = response.head.split(|&byte| byte == b'\n').next().unwrap_or_default();
    let line = String::from_utf8_lossy(line);
    match line.trim().split_once(' ') {
        Some((_, text)) if text.contains(' ') => text.to_owned(),
        _ if response.status == 0 => String::new(),
        // The server sent no reason phrase, as always in HTTP/2.
        _ => {
            format!("{} {}", response.status, reason_phrase(response.status)).trim_end().to_owned()
        }
    }
}

/// The standard phrase for a common status, or an empty string.
const fn reason_phrase(status: u16) -> &'static str {
    match status {
        200 => "OK",
        201 => "Created",
        202 => "Accepted",
        204 => "No Content",
        206 => "Partial Content",
        301 => "Moved Permanently",
        302 => "Found",
        303 => "See Other",
        304 => "Not Modified",
        307 => "Temporary Redirect",
        308 => "Permanent Redirect",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        409 => "Conflict",
        422 => "Unprocessable Entity",
        429 => "Too Many Requests",
        500 => "Internal Server Error",
        502 => "Bad Gateway",
        503 => "Service Unavailable",
        504 => "Gateway Timeout",
        _ => "",
    }
}

/// The HTTP version as Go writes it.
pub(super) fn http_version(head: &[u8]) -> String {
    let version = head.split(u8::is_ascii_whitespace).next().unwrap_or_default();
    match version {
        b"HTTP/2" => "HTTP/2.0".to_owned(),
        other => String::from_utf8_lossy(other).into_owned(),
    }
}

/// Iterates over the canonical names and the values of the headers.
pub(super) fn header_fields(head: &[u8]) -> impl Iterator<Item = (String, String)> {
    head.split(|&byte| byte == b'\n').skip(1).filter_map(|line| {
        let colon = line.iter().position(|&byte| byte == b':')?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        Some((canonical_name(&text(&line[..colon])), text(&line[colon + 1..])))
    })
}

/// A header's name as Go writes it, such as `Content-Type`, which is what scripts look for. Go
/// leaves a name with invalid characters unchanged.
pub(super) fn canonical_name(name: &str) -> String {
    if !cookie::is_token(name.as_bytes()) {
        return name.to_owned();
    }

    let mut canonical = String::with_capacity(name.len());
    let mut starts_word = true;
    for letter in name.chars() {
        canonical.push(if starts_word {
            letter.to_ascii_uppercase()
        } else {
            letter.to_ascii_lowercase()
        });
        starts_word = letter == '-';
    }
    canonical
}

/// Builds `res.headers`, without the headers that Go's HTTP client removes after processing them.
pub(super) fn response_headers<'js>(ctx: &Ctx<'js>, head: &[u8]) -> Result<Object<'js>> {
    let state = vu_state(ctx)?;
    let is_shown = |(name, value): &(String, String)| match name.as_str() {
        "Transfer-Encoding" => false,
        "Connection" => !(value.eq_ignore_ascii_case("close") && state.behavior.is_k6),
        _ => true,
    };
    headers_to_js(ctx, header_fields(head).filter(is_shown))
}

/// Builds an object with one property per name. The values of a repeated header are joined.
pub(super) fn headers_to_js<'js>(
    ctx: &Ctx<'js>,
    fields: impl Iterator<Item = (String, String)>,
) -> Result<Object<'js>> {
    let mut headers: Vec<(String, String)> = Vec::new();
    for (name, value) in fields {
        match headers.iter_mut().find(|(existing, _)| *existing == name) {
            Some((_, joined)) => *joined = format!("{joined}, {value}"),
            None => headers.push((name, value)),
        }
    }

    let object = Object::new(ctx.clone())?;
    for (name, value) in headers {
        object.set(name, value)?;
    }
    Ok(object)
}
