//! The paths of URLs as k6 encodes them.

use std::borrow::Cow;

use percent_encoding::percent_encode_byte;

/// Characters that k6 never encodes in a path.
const PLAIN: &[u8] = b"$&+,/:;=@-_.~";
/// Characters that k6 encodes only if the path has another character that must be encoded.
const TOLERATED: &[u8] = b"!'()*[]%";

/// A URL as k6 has it in responses and in tags.
pub(crate) fn as_k6_shows(url: &str) -> String {
    let mut shown = as_k6_sends(url).into_owned();
    let scheme = shown.find("://").unwrap_or(0);
    shown[..scheme].make_ascii_lowercase();
    shown
}

/// k6 sends a path as it is written if all of it is valid. Otherwise it decodes the path, and
/// encodes it anew.
pub(crate) fn as_k6_sends(url: &str) -> Cow<'_, str> {
    // The path begins at the third slash, after `scheme://host`.
    let end = url.find(['?', '#']).unwrap_or(url.len());
    let Some((start, _)) = url[..end].match_indices('/').nth(2) else { return url.into() };
    let mut path = &url.as_bytes()[start..end];

    // A line break at the end, as from a file, is dropped later.
    let is_valid =
        |byte: &u8| is_plain(*byte) || TOLERATED.contains(byte) || byte.is_ascii_control();
    if path.iter().all(is_valid) {
        return url.into();
    }

    let mut sent = url[..start].to_owned();
    while let [first, rest @ ..] = path {
        let (byte, rest) = split_percent_escape(path).unwrap_or((*first, rest));
        if is_plain(byte) {
            sent.push(byte.into());
        } else {
            sent.push_str(percent_encode_byte(byte));
        }
        path = rest;
    }
    (sent + &url[end..]).into()
}

#[inline]
fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || PLAIN.contains(&byte)
}

/// If a path begins with an escape such as `%2F`, returns its byte and the rest of the path.
fn split_percent_escape(path: &[u8]) -> Option<(u8, &[u8])> {
    let [b'%', high, low, rest @ ..] = path else { return None };
    let byte = char::from(*high).to_digit(16)? * 16 + char::from(*low).to_digit(16)?;
    Some((u8::try_from(byte).ok()?, rest))
}
