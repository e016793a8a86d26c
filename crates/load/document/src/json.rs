//! JSON, read where it lies. One pass validates a text and notes where its lists and objects end;
//! paths then jump over what they do not need, and numbers keep their digits.

#[cfg(target_arch = "x86_64")]
mod avx2;
mod blocks;
mod scan;

use std::borrow::Cow;

pub use scan::{JsonError, JsonFault};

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
    /// The number of lists and objects that begin before it.
    number: usize,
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
        let (bytes, mut index) = (text.as_bytes(), Self::default());
        if let Some(spans) = fastest_spans(bytes) {
            return Ok(Self(spans));
        }
        let Err((at, fault)) = scan::scan(bytes, &mut index.0) else { return Ok(index) };
        let fault = if at < bytes.len() { fault } else { JsonFault::EndsEarly };
        let before = &bytes[..at.min(bytes.len())];
        let lines = before.split(|&byte| byte == b'\n');
        let (line, last) = lines.fold((0, 0), |(count, _), line| (count + 1, line.len()));
        Err(JsonError { fault, line, column: last + 1 })
    }

    /// The end of a list or an object, and the number of the next one after that.
    #[inline]
    fn span(&self, number: usize) -> Option<(usize, usize)> {
        self.0.get(number).map(|span| (span.end as usize, span.next as usize))
    }

    /// The whole value of the text that this index was made of.
    #[must_use]
    pub fn root<'a>(&'a self, text: &'a str) -> Json<'a> {
        let start = scan::after_blanks(text.as_bytes(), 0);
        Json { text, index: self, start, end: text.trim_ascii_end().len(), number: 0 }
    }
}

impl<'a> Json<'a> {
    /// Its text.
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
    fn first(self) -> u8 {
        self.text.as_bytes().get(self.start).copied().unwrap_or_default()
    }

    /// Whether it is a list.
    #[inline]
    #[must_use]
    pub fn is_list(self) -> bool {
        self.first() == b'['
    }

    /// Whether it is an object.
    #[inline]
    #[must_use]
    pub fn is_object(self) -> bool {
        self.first() == b'{'
    }

    /// The text that it stands for, if it is a string.
    #[must_use]
    pub fn string(self) -> Option<Cow<'a, str>> {
        Some(unescape(self.text().strip_prefix('"')?.strip_suffix('"')?))
    }

    /// The items of a list or the members of an object; nothing for other values.
    #[must_use]
    pub fn children(self) -> Children<'a> {
        let at = if self.is_list() || self.is_object() { self.start + 1 } else { self.end };
        Children { parent: self, at, number: self.number + 1 }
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

    /// The text that it stands for.
    #[inline]
    #[must_use]
    pub fn text(self) -> Cow<'a, str> {
        unescape(self.0)
    }
}

/// The text that the content of a valid string stands for. Half of a surrogate pair becomes U+FFFD.
#[must_use]
pub fn unescape(escaped: &str) -> Cow<'_, str> {
    let Some((first, mut rest)) = escaped.split_once('\\') else { return escaped.into() };
    let mut text = String::with_capacity(escaped.len());
    text.push_str(first);
    let mut units = Vec::new();
    loop {
        let (escape, after) = rest.split_at_checked(1).unwrap_or_default();
        let after = if escape == "u" {
            let (digits, after) = after.split_at_checked(4).unwrap_or_default();
            units.extend(u16::from_str_radix(digits, 16).ok());
            if let Some(next) = after.strip_prefix('\\').filter(|next| next.starts_with('u')) {
                rest = next;
                continue;
            }
            let chars = char::decode_utf16(units.drain(..));
            text.extend(chars.map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER)));
            after
        } else {
            text.push_str(match escape {
                "b" => "\u{8}",
                "f" => "\u{c}",
                "n" => "\n",
                "r" => "\r",
                "t" => "\t",
                itself => itself,
            });
            after
        };
        let Some((plain, next)) = after.split_once('\\') else {
            text.push_str(after);
            return text.into();
        };
        text.push_str(plain);
        rest = next;
    }
}

/// What a list or an object contains.
#[derive(Debug, Clone)]
pub struct Children<'a> {
    parent: Json<'a>,
    at: usize,
    number: usize,
}

impl<'a> Iterator for Children<'a> {
    type Item = (Key<'a>, Json<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        let Json { text, index, .. } = self.parent;
        let bytes = text.as_bytes();
        let mut start = scan::after_blanks(bytes, self.at);
        if start + 1 >= self.parent.end {
            return None;
        }
        let mut key = Key("");
        if self.parent.is_object() {
            let end = scan::string(bytes, start + 1).ok()?;
            key = Key(text.get(start + 1..end - 1)?);
            start = scan::after_blanks(bytes, scan::after_blanks(bytes, end) + 1);
        }
        let number = self.number;
        let end = match bytes.get(start)? {
            b'[' | b'{' => {
                let end;
                (end, self.number) = index.span(number)?;
                end
            }
            _ => scan::scalar(bytes, start).ok()?,
        };
        self.at = scan::after_blanks(bytes, end) + 1;
        Some((key, Json { text, index, start, end, number }))
    }
}
