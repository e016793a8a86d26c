//! Reads JSON in place, without building a tree.
//!
//! One pass validates a text and records a span for each list and object, which says where it ends.
//! A lookup can then skip nested values in one step. Values are slices of the text, so numbers keep
//! their exact digits.

#[cfg(target_arch = "x86_64")]
mod avx2;
mod blocks;
mod scan;

use std::borrow::Cow;

pub use scan::{JsonError, JsonErrorKind};

/// Where the lists and objects of a valid JSON text end, in the order in which they begin.
#[derive(Debug, Default)]
pub struct JsonIndex(Vec<scan::Span>);

/// A value within valid JSON.
#[derive(Debug, Clone, Copy)]
pub struct Json<'a> {
    /// The whole document.
    text: &'a str,
    index: &'a JsonIndex,
    start: usize,
    end: usize,
    /// The number of lists and objects that begin before this value. If the value is a list or an
    /// object, this is the index of its own span.
    span_index: usize,
}

/// [`blocks::spans`] with the widest vectors that the processor has.
fn fastest_spans(text: &[u8]) -> Option<Vec<scan::Span>> {
    #[cfg(target_arch = "x86_64")]
    if let Some(spans) = avx2::reader() {
        return spans(text);
    }
    blocks::spans(text)
}

impl JsonIndex {
    /// Validates a text.
    ///
    /// # Errors
    ///
    /// If it is not JSON.
    pub fn of(text: &str) -> Result<Self, JsonError> {
        let bytes = text.as_bytes();
        if let Some(spans) = fastest_spans(bytes) {
            return Ok(Self(spans));
        }

        // The vectorized scanner neither locates errors nor accepts a scalar as the whole text.
        let mut spans = Vec::new();
        match scan::scan(bytes, &mut spans) {
            Ok(_) => Ok(Self(spans)),
            Err(error) => Err(error.with_line_and_column(bytes)),
        }
    }

    #[inline]
    fn span(&self, span_index: usize) -> Option<&scan::Span> {
        self.0.get(span_index)
    }

    /// The top-level value. `text` must be the text from which this index was built.
    #[must_use]
    pub fn root<'a>(&'a self, text: &'a str) -> Json<'a> {
        let start = scan::skip_whitespace(text.as_bytes(), 0);
        Json { text, index: self, start, end: text.trim_ascii_end().len(), span_index: 0 }
    }
}

impl<'a> Json<'a> {
    /// The JSON source of this value, including any quotes or brackets.
    #[must_use]
    pub fn text(self) -> &'a str {
        self.text.get(self.range()).unwrap_or_default()
    }

    /// Its position in the document.
    #[must_use]
    pub const fn range(self) -> std::ops::Range<usize> {
        self.start..self.end
    }

    #[inline]
    fn first_byte(self) -> u8 {
        self.text.as_bytes().get(self.start).copied().unwrap_or_default()
    }

    /// Whether it is a list.
    #[inline]
    #[must_use]
    pub fn is_list(self) -> bool {
        self.first_byte() == b'['
    }

    /// Whether it is an object.
    #[inline]
    #[must_use]
    pub fn is_object(self) -> bool {
        self.first_byte() == b'{'
    }

    /// The unescaped content, if this value is a string.
    #[must_use]
    pub fn string(self) -> Option<Cow<'a, str>> {
        Some(unescape(self.text().strip_prefix('"')?.strip_suffix('"')?))
    }

    /// The items of a list or the members of an object; nothing for other values.
    #[must_use]
    pub fn children(self) -> Children<'a> {
        let at = if self.is_list() || self.is_object() { self.start + 1 } else { self.end };
        Children { parent: self, at, span_index: self.span_index + 1 }
    }
}

/// The name of a member, with its escapes; empty for the items of a list.
#[derive(Debug, Clone, Copy)]
pub struct Key<'a>(&'a str);

impl<'a> Key<'a> {
    /// Whether it is this name.
    #[inline]
    #[must_use]
    pub fn is(self, name: &str) -> bool {
        // Escapes only make a text longer.
        self.0.len() >= name.len() && self.text() == name
    }

    /// The unescaped name.
    #[inline]
    #[must_use]
    pub fn text(self) -> Cow<'a, str> {
        unescape(self.0)
    }
}

/// Decodes the content of a valid JSON string. An unpaired surrogate becomes U+FFFD.
#[must_use]
pub fn unescape(escaped: &str) -> Cow<'_, str> {
    let Some((plain, mut after_backslash)) = escaped.split_once('\\') else {
        return escaped.into();
    };
    let mut text = String::with_capacity(escaped.len());
    text.push_str(plain);

    // Adjacent `\u` escapes are decoded together, because two of them can form a surrogate pair.
    let mut utf16_units = Vec::new();
    loop {
        let (letter, rest) = after_backslash.split_at_checked(1).unwrap_or_default();
        let rest = if letter == "u" {
            let (digits, rest) = rest.split_at_checked(4).unwrap_or_default();
            utf16_units.extend(u16::from_str_radix(digits, 16).ok());
            if let Some(next) = rest.strip_prefix('\\')
                && next.starts_with('u')
            {
                after_backslash = next;
                continue;
            }
            let chars = char::decode_utf16(utf16_units.drain(..));
            text.extend(chars.map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER)));
            rest
        } else {
            text.push_str(unescape_letter(letter));
            rest
        };

        let Some((plain, next)) = rest.split_once('\\') else {
            text.push_str(rest);
            return text.into();
        };
        text.push_str(plain);
        after_backslash = next;
    }
}

/// The meaning of the character after a backslash, other than `u`.
#[inline(always)]
fn unescape_letter(letter: &str) -> &str {
    match letter {
        "b" => "\u{8}",
        "f" => "\u{c}",
        "n" => "\n",
        "r" => "\r",
        "t" => "\t",
        literal => literal,
    }
}

/// Iterates over a list or an object. The text is valid, so punctuation is skipped unchecked.
#[derive(Debug, Clone)]
pub struct Children<'a> {
    parent: Json<'a>,
    /// The offset after the last bracket or comma that was read.
    at: usize,
    /// The index of the span of the next child that is a list or an object.
    span_index: usize,
}

impl<'a> Iterator for Children<'a> {
    type Item = (Key<'a>, Json<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let Json { text, index, .. } = self.parent;
        let bytes = text.as_bytes();
        let mut start = scan::skip_whitespace(bytes, self.at);
        // The parent's last byte is its closing bracket.
        if start + 1 >= self.parent.end {
            return None;
        }

        let mut key = Key("");
        if self.parent.is_object() {
            // `string` starts after the opening quote, and returns the offset after the closing
            // one.
            let end = scan::string(bytes, start + 1).ok()?;
            key = Key(text.get(start + 1..end - 1)?);
            let colon = scan::skip_whitespace(bytes, end);
            start = scan::skip_whitespace(bytes, colon + 1);
        }

        let span_index = self.span_index;
        let end = match bytes.get(start)? {
            b'[' | b'{' => {
                let span = index.span(span_index)?;
                // `next` is the first span after this child, so its nested spans are skipped.
                self.span_index = span.next as usize;
                span.end as usize
            }
            _ => scan::scalar(bytes, start).ok()?,
        };

        // Skip the comma or the closing bracket.
        self.at = scan::skip_whitespace(bytes, end) + 1;
        Some((key, Json { text, index, start, end, span_index }))
    }
}
