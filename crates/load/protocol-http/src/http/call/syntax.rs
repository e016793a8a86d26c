//! The methods and headers that a request may have.

use std::ops::RangeInclusive;

const METHOD_BYTES: RangeInclusive<usize> = 1..=32;
const HEADER_NAME_BYTES: RangeInclusive<usize> = 1..=256;

/// Headers that control message framing or the connection. Only the engine writes them, to prevent
/// request smuggling.
const CONNECTION_HEADERS: [&str; 3] = ["content-length", "transfer-encoding", "connection"];

/// Whether all characters are those of a token (RFC 9110, section 5.6.2).
fn is_token(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte))
}

/// Whether text can be a request's method.
pub fn is_method(text: &str) -> bool {
    METHOD_BYTES.contains(&text.len()) && is_token(text)
}

/// Whether text can be a header's name.
pub fn is_header_name(text: &str) -> bool {
    HEADER_NAME_BYTES.contains(&text.len()) && is_token(text)
}

/// Whether a header belongs to the connection, so that no test may set it.
pub fn is_connection_header(name: &str) -> bool {
    CONNECTION_HEADERS.iter().any(|fixed| fixed.eq_ignore_ascii_case(name))
}

/// Whether a header is `connection: close`, the only connection header that a step may set.
pub fn is_close(name: &str, value: Option<&str>) -> bool {
    name.eq_ignore_ascii_case("connection")
        && value.is_some_and(|value| value.eq_ignore_ascii_case("close"))
}
