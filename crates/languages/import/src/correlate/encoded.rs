//! Takes apart the values that a script has encoded as Base64, such as `user:id:token`.

use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use super::value::RequestValue;
use crate::text::Slot;

/// A shorter word is Base64 by chance, and a longer value is a file.
const ENCODED_BYTES: std::ops::RangeInclusive<usize> = 8..=4_096;
/// More pieces would make the expression unreadable.
const PIECES_MAX: usize = 32;
const SEPARATORS: &str = ":|,;&=\"{}[] ";

pub(super) struct Encoded {
    /// The function that encodes the pieces in a test.
    pub(super) function: &'static str,
    /// The decoded text, as its parts and the separators between them.
    pub(super) pieces: Vec<RequestValue>,
}

impl Encoded {
    /// Decodes a value. The `credentials` in it stay whole, even if they contain separators.
    pub(super) fn parse(whole: &RequestValue, credentials: &BTreeSet<String>) -> Option<Self> {
        // A word of a longer text has lost its padding.
        if whole.slot == Slot::Body || !ENCODED_BYTES.contains(&whole.value.len()) {
            return None;
        }
        let (function, bytes) = match STANDARD.decode(&whole.value) {
            Ok(bytes) => ("base64", bytes),
            Err(_) => ("base64url", URL_SAFE_NO_PAD.decode(&whole.value).ok()?),
        };
        let text = String::from_utf8(bytes).ok().filter(|text| !text.contains(char::is_control))?;

        let mut pieces = Vec::new();
        let mut rest = text.as_str();
        while !rest.is_empty() && pieces.len() < PIECES_MAX {
            let (piece, tail) = rest.split_at(piece_length(rest, credentials));
            let value = piece.to_owned();
            pieces.push(RequestValue {
                slot: Slot::Body,
                name: String::new(),
                value,
                is_encoded: false,
            });
            rest = tail;
        }
        rest.is_empty().then_some(Self { function, pieces })
    }
}

pub(super) fn is_separator(c: char) -> bool {
    SEPARATORS.contains(c)
}

/// Returns the length of the first piece of a text that is not empty.
fn piece_length(text: &str, credentials: &BTreeSet<String>) -> usize {
    let is_boundary = |rest: &str| rest.chars().next().is_none_or(is_separator);
    let leading = credentials.iter().filter(|known| {
        !known.is_empty() && text.strip_prefix(known.as_str()).is_some_and(is_boundary)
    });
    if let Some(length) = leading.map(String::len).max() {
        return length;
    }
    if text.starts_with(is_separator) {
        return text.find(|c| !is_separator(c)).unwrap_or(text.len());
    }

    // A token can be Base64 itself, and then its padding belongs to it.
    let length = text.find(is_separator).unwrap_or(text.len());
    let after_padding = text[length..].trim_start_matches('=');
    if is_boundary(after_padding) { text.len() - after_padding.len() } else { length }
}
