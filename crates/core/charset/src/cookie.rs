//! The text of cookies as k6 reads and writes it, which is stricter than browsers are.

/// Whether a text can be the name of a cookie or of a header (RFC 9110, section 5.6.2).
#[must_use]
pub fn is_token(name: &[u8]) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    !name.is_empty() && name.iter().all(is_allowed)
}

/// A value without one pair of quotes around it.
#[must_use]
pub const fn unquoted(value: &[u8]) -> &[u8] {
    match value {
        [b'"', inner @ .., b'"'] => inner,
        _ => value,
    }
}

const fn is_harmless(byte: u8) -> bool {
    !byte.is_ascii_control() && !matches!(byte, b'"' | b';' | b'\\')
}

/// The value of a cookie in a header; `None` if k6 ignores the cookie.
#[must_use]
pub fn read<'a>(name: &[u8], value: &'a [u8]) -> Option<&'a [u8]> {
    let value = unquoted(value);
    let is_valid = value.is_ascii() && value.iter().copied().all(is_harmless);
    (is_valid && is_token(name)).then_some(value)
}

/// Appends a value to a header, without unsafe bytes, and quoted if it has a space or a comma.
pub fn write(value: &[u8], is_ascii_only: bool, header: &mut Vec<u8>) {
    let is_kept = |byte: &&u8| is_harmless(**byte) && (byte.is_ascii() || !is_ascii_only);
    let quote = value.iter().any(|byte| matches!(byte, b' ' | b',')).then_some(&b'"');
    header.extend(quote.into_iter().chain(value.iter().filter(is_kept)).chain(quote));
}
