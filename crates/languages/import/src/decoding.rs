//! Removes the escapes from a whole text, so that a value is found however it was written.

use std::ops::Range;

use hyperscale_document::html;

use crate::text::percent_decoded;

/// The length of the longest character reference in HTML.
const REFERENCE_BYTES_MAX: usize = 33;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Encoding {
    /// Percent-encoding.
    Url,
    /// Character references.
    Html,
    /// The escapes in a string of JSON or JavaScript.
    Json,
}

/// The escapes of JavaScript that JSON lacks, each with its equivalent in JSON.
pub(crate) const JAVASCRIPT_ESCAPES: [(&str, &str); 2] = [("\\x", "\\u00"), ("\\'", "'")];

impl Encoding {
    /// Decodes a value as `url_decode`, `html_decode`, or `json_decode` does in a test.
    pub(crate) fn decode(self, text: &str) -> Option<String> {
        match self {
            Self::Url => percent_decoded(text),
            Self::Html => Some(html::unescape(text)),
            Self::Json => serde_json::from_str(&format!("\"{text}\"")).ok(),
        }
    }

    const fn escape_character(self) -> char {
        match self {
            Self::Url => '%',
            Self::Html => '&',
            Self::Json => '\\',
        }
    }

    /// Returns the length of the escape at the start of a text, if that escape is valid.
    fn escape_length(self, text: &str) -> Option<usize> {
        match self {
            Self::Url => {
                // In UTF-8, the first byte gives the number of bytes in the character.
                let first_byte = u8::from_str_radix(text.get(1..3)?, 16).ok()?;
                Some("%00".len() * first_byte.leading_ones().max(1) as usize)
            }
            Self::Html => {
                let name = text.bytes().take(REFERENCE_BYTES_MAX).skip(1);
                let length =
                    name.take_while(|byte| byte.is_ascii_alphanumeric() || *byte == b'#').count();
                text[1 + length..].starts_with(';').then_some(length + "&;".len())
            }
            Self::Json => Some(match text.as_bytes() {
                [_, b'u', b'd' | b'D', b'8' | b'9' | b'a' | b'b' | b'A' | b'B', ..] => {
                    r"\ud800\udc00".len()
                }
                [_, b'u', ..] => r"\u0000".len(),
                [_, b'x', ..] => r"\x00".len(),
                _ => r"\n".len(),
            }),
        }
    }

    fn decode_escape(self, escape: &str) -> Option<String> {
        for (javascript, json) in JAVASCRIPT_ESCAPES {
            if let Some(digits) = escape.strip_prefix(javascript) {
                return self.decode(&format!("{json}{digits}"));
            }
        }
        self.decode(escape)
    }
}

/// A decoded text, whose positions can be traced back to the original. Invalid escapes are kept.
pub(crate) struct Decoded {
    pub(crate) text: String,
    escape_ends: Vec<EscapeEnd>,
}

/// The offset after an escape, in both texts.
struct EscapeEnd {
    decoded: usize,
    original: usize,
}

impl Decoded {
    pub(crate) fn new(original: &str, encoding: Encoding) -> Self {
        let mut text = String::with_capacity(original.len());
        let mut escape_ends = Vec::new();
        let mut copied_until = 0;

        for (offset, _) in original.match_indices(encoding.escape_character()) {
            let rest = &original[offset..];
            if offset >= copied_until
                && let Some(length) = encoding.escape_length(rest)
                && let Some(escape) = rest.get(..length)
                && let Some(character) = encoding.decode_escape(escape)
            {
                text.push_str(&original[copied_until..offset]);
                text.push_str(&character);
                copied_until = offset + length;
                escape_ends.push(EscapeEnd { decoded: text.len(), original: copied_until });
            }
        }

        text.push_str(&original[copied_until..]);
        Self { text, escape_ends }
    }

    pub(crate) fn original_range(&self, range: Range<usize>) -> Range<usize> {
        self.original_offset(range.start)..self.original_offset(range.end)
    }

    fn original_offset(&self, offset: usize) -> usize {
        let count = self.escape_ends.partition_point(|end| end.decoded <= offset);
        self.escape_ends[..count].last().map_or(offset, |end| end.original + offset - end.decoded)
    }
}

/// A text after some decodings, or none.
pub(crate) struct Reading<'a> {
    pub(crate) text: &'a str,
    /// The encodings that were removed, outermost first.
    pub(crate) encodings: &'a [Encoding],
    layers: &'a [&'a Decoded],
}

impl Reading<'_> {
    pub(crate) fn original_range(&self, mut range: Range<usize>) -> Range<usize> {
        for layer in self.layers.iter().rev() {
            range = layer.original_range(range);
        }
        range
    }
}

/// Visits a text as it is, then without each of its encodings, and then without each pair of them.
/// JSON in an HTML attribute is an example of a pair.
pub(crate) fn each_reading(text: &str, mut visit: impl FnMut(&Reading<'_>)) {
    visit(&Reading { text, encodings: &[], layers: &[] });

    let outer_layers: Vec<_> = decodings(text).collect();
    for (encoding, layer) in &outer_layers {
        visit(&Reading { text: &layer.text, encodings: &[*encoding], layers: &[layer] });
    }

    for (outer_encoding, outer) in &outer_layers {
        for (inner_encoding, inner) in decodings(&outer.text) {
            let encodings = [*outer_encoding, inner_encoding];
            visit(&Reading { text: &inner.text, encodings: &encodings, layers: &[outer, &inner] });
        }
    }
}

/// Returns the decodings that change a text.
fn decodings(text: &str) -> impl Iterator<Item = (Encoding, Decoded)> {
    [Encoding::Html, Encoding::Json, Encoding::Url]
        .into_iter()
        .filter(move |encoding| text.contains(encoding.escape_character()))
        .map(move |encoding| (encoding, Decoded::new(text, encoding)))
        .filter(|(_, decoded)| !decoded.escape_ends.is_empty())
}
