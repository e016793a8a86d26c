//! Parses a head that the strict parser has rejected, with the leniency that curl and k6 share.
//!
//! They accept folded lines (RFC 9112, section 5.2), spaces in header names, any number of headers,
//! any reason phrase, and a wrong version number.

use hyperscale_net::Failure;

use crate::http::call::is_header_name;
use crate::http::head::{Head, interpret, invalid};

/// An error quotes this much of a header's name.
const QUOTED_BYTES_MAX: usize = 60;

struct StatusLine<'a> {
    minor_version: u8,
    status: u16,
    reason: &'a [u8],
}

struct Field<'a> {
    /// The name with any spaces before the colon.
    name: &'a str,
    value: Vec<u8>,
}

/// Returns `None` if the head is not complete yet.
#[cold]
pub(super) fn parse_head(bytes: &[u8], is_head: bool) -> Result<Option<Head>, Failure> {
    // A server of another protocol may never send a line break.
    let Some(mut rest) = bytes.trim_ascii_start().strip_prefix(b"HTTP/") else {
        return Err(malformed("invalid HTTP version"));
    };
    let Some(line) = take_line(&mut rest) else { return Ok(None) };
    let StatusLine { minor_version, status, reason } =
        parse_status_line(line).ok_or_else(|| malformed("invalid status line"))?;

    let mut fields = Vec::new();
    loop {
        match take_line(&mut rest) {
            None => return Ok(None),
            Some([]) => break,
            Some(line) => add_line(&mut fields, line)?,
        }
    }
    // A header with a space before its colon never contradicts a correct one about the body's end.
    if fields.iter().any(|field| is_framing(field.name)) {
        fields.retain(|field| is_framing(field.name) || !is_framing(field.name.trim_end()));
    }
    let mut headers: Vec<_> = fields
        .iter()
        .map(|field| httparse::Header {
            name: field.name.trim_end(),
            value: field.value.trim_ascii(),
        })
        .collect();

    // Later lookups expect one line per header, so the head is rebuilt in that form.
    let mut unfolded = format!("HTTP/1.{minor_version} {status} ").into_bytes();
    unfolded.extend(reason.iter().filter(|byte| !byte.is_ascii_control()));
    unfolded.extend(b"\r\n");
    for header in &headers {
        unfolded.extend([header.name.as_bytes(), b": ", header.value, b"\r\n"].concat());
    }
    unfolded.extend(b"\r\n");

    let mut response = httparse::Response::new(&mut headers);
    response.version = Some(minor_version);
    response.code = Some(status);
    let head = interpret(&response, bytes.len() - rest.len(), is_head)?;
    Ok(Some(Head { unfolded: Some(unfolded), ..head }))
}

/// Removes the first line if it is complete, and returns it without its line break.
fn take_line<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (line, rest) = bytes.split_at(memchr::memchr(b'\n', bytes)?);
    *bytes = &rest[1..];
    Some(line.strip_suffix(b"\r").unwrap_or(line))
}

/// Parses the part of the first line after `HTTP/`.
fn parse_status_line(line: &[u8]) -> Option<StatusLine<'_>> {
    let [b'1' | b'2', b'.', b'0'..=b'9', b' ', rest @ ..] = line else { return None };
    let (digits, reason) = rest.trim_ascii().split_at_checked(3)?;
    if !digits.iter().all(u8::is_ascii_digit) || !matches!(reason, [] | [b' ', ..]) {
        return None;
    }

    Some(StatusLine {
        minor_version: u8::from(!line.starts_with(b"1.0")),
        status: str::from_utf8(digits).ok()?.parse().ok()?,
        reason: reason.trim_ascii(),
    })
}

/// Adds a header, or continues the previous one if the line is indented.
fn add_line<'a>(fields: &mut Vec<Field<'a>>, line: &'a [u8]) -> Result<(), Failure> {
    let value = if matches!(line, [b' ' | b'\t', ..]) {
        line
    } else {
        let colon = memchr::memchr(b':', line).ok_or_else(|| malformed("a header has no colon"))?;
        let name = str::from_utf8(&line[..colon]).unwrap_or_default();
        if name.is_empty() || !is_header_name(&name.replace([' ', '\t'], "")) {
            return Err(malformed_header("name", &line[..colon]));
        }
        fields.push(Field { name, value: Vec::new() });
        &line[colon + 1..]
    };

    let field = fields.last_mut().ok_or_else(|| malformed("the first header is indented"))?;
    if value.iter().any(|&byte| byte.is_ascii_control() && byte != b'\t') {
        return Err(malformed_header("value", field.name.as_bytes()));
    }
    if !value.trim_ascii().is_empty() {
        field.value.push(b' ');
        field.value.extend_from_slice(value.trim_ascii());
    }
    Ok(())
}

fn is_framing(name: &str) -> bool {
    name.eq_ignore_ascii_case("content-length") || name.eq_ignore_ascii_case("transfer-encoding")
}

fn malformed_header(part: &str, name: &[u8]) -> Failure {
    let quoted = name[..name.len().min(QUOTED_BYTES_MAX)].escape_ascii();
    malformed(&format!("the header `{quoted}` has an invalid {part}"))
}

fn malformed(problem: &str) -> Failure {
    invalid(format!("invalid HTTP/1.1 response: {problem}"))
}
