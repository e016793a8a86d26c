//! The paths of URLs as k6 encodes them.

use std::borrow::Cow;

/// Characters that k6 never encodes in a path, and those that it leaves if nothing else must be
/// encoded.
const PLAIN: &[u8] = b"$&+,/:;=@-_.~";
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
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || PLAIN.contains(byte);
    let end = url.find(['?', '#']).unwrap_or(url.len());
    let Some((start, _)) = url[..end].match_indices('/').nth(2) else { return url.into() };
    let mut path = &url.as_bytes()[start..end];
    // A line break at the end, as from a file, is dropped later.
    if path.iter().all(|byte| is_plain(byte) || TOLERATED.contains(byte) || byte.is_ascii_control())
    {
        return url.into();
    }
    let mut sent = url[..start].to_owned();
    while let [first, rest @ ..] = path {
        let digit = |at: usize| char::from(*rest.get(at)?).to_digit(16);
        let escaped = digit(0).zip(digit(1)).filter(|_| *first == b'%');
        let escaped = escaped.and_then(|(high, low)| u8::try_from(high * 16 + low).ok());
        path = &rest[if escaped.is_some() { 2 } else { 0 }..];
        match escaped.unwrap_or(*first) {
            byte if is_plain(&byte) => sent.push(byte.into()),
            byte => sent += &format!("%{byte:02X}"),
        }
    }
    (sent + &url[end..]).into()
}
