//! Splits paths and JSON texts, which have the same rules for brackets, strings and escapes.

use std::borrow::{Borrow, Cow};

use hyperscale_document::json::{JsonErrorKind, JsonIndex, unescape};
use serde::de::IgnoredAny;

/// The characters that end a step of a path.
pub(super) const SEPARATORS: [char; 2] = ['.', '|'];

/// A member of an object, or an item of an array.
pub(super) struct Child<'a> {
    /// The key with its quotes and escapes. It is empty for the item of an array.
    pub(super) key: &'a str,
    pub(super) value: &'a str,
}

/// Iterates over an object or an array that has no whitespace around it.
pub(super) fn children(json: &str) -> impl Iterator<Item = Child<'_>> {
    let is_object = json.starts_with('{');
    let content = json.strip_prefix(['{', '[']).and_then(|rest| rest.strip_suffix(['}', ']']));

    comma_separated(content.unwrap_or_default().trim_ascii()).filter_map(move |part| {
        let (key, value) = if is_object { split_unnested(part, b':')? } else { ("", part) };
        Some(Child { key: key.trim_ascii(), value: value.trim_ascii() })
    })
}

/// Splits a text at the commas that are outside of brackets and strings.
pub(super) fn comma_separated(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        if text.is_empty() {
            return None;
        }
        let (part, rest) = split_unnested(text, b',').unwrap_or((text, ""));
        text = rest;
        Some(part)
    })
}

/// Splits a text at the first ASCII `separator` that is outside of brackets and strings.
pub(super) fn split_unnested(text: &str, separator: u8) -> Option<(&str, &str)> {
    let at = find_unnested(text, |byte| byte == separator)?;
    Some((&text[..at], &text[at + 1..]))
}

/// Splits a text that starts with a bracket or a quote after the one that closes it.
pub(super) fn split_enclosed(text: &str) -> Option<(&str, &str)> {
    let last = match text.as_bytes().first()? {
        b'"' => closing_quote(text.as_bytes(), 0)?,
        b'(' | b'[' | b'{' => 1 + find_unnested(&text[1..], |byte| b")]}".contains(&byte))?,
        _ => return None,
    };
    Some(text.split_at(last + 1))
}

/// Finds the first wanted byte that is not escaped, and is outside of brackets and strings.
pub(super) fn find_unnested(text: &str, is_wanted: impl Fn(u8) -> bool) -> Option<usize> {
    let bytes = text.as_bytes();
    let mut depth = 0_usize;
    let mut at = 0;
    loop {
        match *bytes.get(at)? {
            byte if depth == 0 && is_wanted(byte) => return Some(at),
            b'\\' => at += 1,
            b'"' => at = closing_quote(bytes, at)?,
            b'(' | b'[' | b'{' => depth += 1,
            b')' | b']' | b'}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        at += 1;
    }
}

fn closing_quote(bytes: &[u8], opening: usize) -> Option<usize> {
    let mut at = opening + 1;
    loop {
        match bytes.get(at)? {
            b'"' => return Some(at),
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
}

/// Returns the text that a JSON string stands for, or `None` for other values.
pub(super) fn string_of(json: &str) -> Option<Cow<'_, str>> {
    Some(unescape(json.strip_prefix('"')?.strip_suffix('"')?))
}

/// Writes a text as a JSON string.
pub(super) fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// Joins JSON values into an array.
pub(super) fn array_of<T: Borrow<str>>(items: impl IntoIterator<Item = T>) -> String {
    let items: Vec<T> = items.into_iter().collect();
    format!("[{}]", items.join(","))
}

/// Whether a text is JSON, of any depth.
pub(super) fn is_json(text: &str) -> bool {
    match JsonIndex::of(text) {
        Ok(_) => true,
        Err(error) => {
            error.kind == JsonErrorKind::Limit && serde_json::from_str::<IgnoredAny>(text).is_ok()
        }
    }
}
