//! Splits ordinary HTML into tokens, several times as fast as html5ever and without copying.
//!
//! It returns `None` for anything unusual, and its callers then leave the page to html5ever.

use std::ops::Range;

use html5ever::data::NAMED_ENTITIES;
use memchr::{memchr, memmem};

/// The number of tokens that a parser reads between two calls of its `may_continue` callback.
pub(super) const TOKENS_PER_CHECK: usize = 128;
/// Maximum attributes per tag, because callers look for duplicates in quadratic time.
const ATTRIBUTES_MAX: usize = 64;

/// A token, with the position of its name or content. Character references are not decoded.
pub(super) enum Token {
    /// Its attributes are in [`Lexer::attributes`].
    Start {
        name: Range<usize>,
        is_self_closing: bool,
    },
    End(Range<usize>),
    Text(Range<usize>),
    Comment(Range<usize>),
    /// From `<` to `>`.
    Doctype(Range<usize>),
}

/// How the content of an element is read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Markup,
    /// Text with character references, up to the end tag.
    Escapable,
    /// Text as it is, up to the end tag.
    Raw,
}

impl Content {
    /// Classifies an HTML element by its lowercase name. Returns `None` for `plaintext`, whose
    /// content never ends.
    pub(super) fn of(name: &str) -> Option<Self> {
        match name {
            "title" | "textarea" => Some(Self::Escapable),
            "script" | "style" | "xmp" | "iframe" | "noembed" | "noframes" | "noscript" => {
                Some(Self::Raw)
            }
            "plaintext" => None,
            _ => Some(Self::Markup),
        }
    }
}

/// Where a text occurs. In an attribute, `&copy=1` is not a character reference, to protect URLs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TextContext {
    Element,
    Attribute,
}

/// The position of an attribute in the page. The value excludes its quotes, and is not decoded.
#[derive(Clone)]
pub(super) struct RawAttribute {
    pub(super) name: Range<usize>,
    pub(super) value: Range<usize>,
}

/// Reads the tokens of a page. The caller keeps the position: methods take a byte offset, and
/// return what they have read together with the offset after it.
pub(super) struct Lexer<'a> {
    pub(super) text: &'a str,
    /// The attributes of the last start tag.
    pub(super) attributes: Vec<RawAttribute>,
}

// Classes of bytes, as bit flags.
const SPACE: u8 = 1;
const SLASH: u8 = 2;
const TAG_END: u8 = 4;
const EQUALS: u8 = 8;
const ENDS_NAME: u8 = SPACE | SLASH | TAG_END;

/// Whether a byte is of one of these classes.
#[inline(always)]
const fn is_in_class(classes: u8, byte: u8) -> bool {
    const TABLE: [u8; 256] = {
        let mut table = [0; 256];
        table[b' ' as usize] = SPACE;
        table[b'\t' as usize] = SPACE;
        table[b'\x0c' as usize] = SPACE;
        table[b'\n' as usize] = SPACE;
        table[b'\r' as usize] = SPACE;
        table[b'/' as usize] = SLASH;
        table[b'>' as usize] = TAG_END;
        table[b'=' as usize] = EQUALS;
        table
    };
    TABLE[byte as usize] & classes != 0
}

impl<'a> Lexer<'a> {
    pub(super) const fn new(text: &'a str) -> Self {
        Self { text, attributes: Vec::new() }
    }

    #[inline(always)]
    fn byte(&self, at: usize) -> Option<u8> {
        self.text.as_bytes().get(at).copied()
    }

    /// The offset and value of the next byte that satisfies `is_end`.
    #[inline(always)]
    fn skip_until(&self, mut at: usize, is_end: impl Fn(u8) -> bool) -> Option<(usize, u8)> {
        loop {
            match self.byte(at)? {
                byte if is_end(byte) => return Some((at, byte)),
                _ => at += 1,
            }
        }
    }

    #[inline(always)]
    fn skip_spaces(&self, from: usize) -> Option<(usize, u8)> {
        self.skip_until(from, |byte| !is_in_class(SPACE, byte))
    }

    /// The offset of the next occurrence of a byte.
    ///
    /// Most texts and values end before a call of `memchr` would pay off, so the first bytes are
    /// searched eight at a time (Mycroft's test for a zero byte).
    #[inline(always)]
    fn find(&self, mut from: usize, byte: u8) -> Option<usize> {
        const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
        for _ in 0..4 {
            let Some(chunk) = self.text.as_bytes().get(from..)?.first_chunk() else { break };
            let word = u64::from_le_bytes(*chunk) ^ (EACH_BYTE * u64::from(byte));
            let found = word.wrapping_sub(EACH_BYTE) & !word & (EACH_BYTE * 0x80);
            if found != 0 {
                return Some(from + (found.trailing_zeros() / 8) as usize);
            }
            from += 8;
        }
        Some(from + memchr(byte, self.text.as_bytes().get(from..)?)?)
    }

    /// Reads the token at `at`. A `<` that does not start a tag is text.
    #[inline(always)]
    pub(super) fn token(&mut self, at: usize) -> Option<(Token, usize)> {
        if self.byte(at)? == b'<' {
            match self.byte(at + 1) {
                Some(b'a'..=b'z' | b'A'..=b'Z') => return self.start_tag(at + 1),
                Some(b'/') if self.byte(at + 2)?.is_ascii_alphabetic() => {
                    return self.end_tag(at + 2).map(|(name, end)| (Token::End(name), end));
                }
                Some(b'/') => return None,
                Some(b'!' | b'?') => return self.declaration(at),
                _ => {}
            }
        }

        let end = self.find(at + 1, b'<').unwrap_or(self.text.len());
        Some((Token::Text(at..end), end))
    }

    /// Reads a comment or a doctype, which starts with `<!` or `<?`. `at` is the offset of the `<`.
    #[inline(never)]
    fn declaration(&self, at: usize) -> Option<(Token, usize)> {
        match &self.text.as_bytes()[at + 1..] {
            [b'!', b'-', b'-', content @ ..] => {
                let content = &content[..memmem::find(content, b"-->")?];
                // A browser also ends a comment at `<!-->`, `<!--->`, and `--!>`.
                let ends_earlier = matches!(content, [b'>', ..] | [b'-', b'>', ..])
                    || memmem::find(content, b"--!>").is_some();
                let content = at + "<!--".len()..at + "<!--".len() + content.len();
                let end = content.end + "-->".len();
                (!ends_earlier).then_some((Token::Comment(content), end))
            }
            [b'!', word @ ..] if word.get(.."doctype".len())?.eq_ignore_ascii_case(b"doctype") => {
                let end = self.find(at, b'>')? + 1;
                Some((Token::Doctype(at..end), end))
            }
            // CDATA is text in SVG and MathML, but a comment in HTML.
            [b'!', word @ ..] if word.starts_with(b"[CDATA[") => None,
            // `<?xml …?>` and `<![endif]>` are comments.
            rest => {
                let end = self.find(at, b'>')?;
                // The `?` is part of the comment, but the `!` is not.
                let start = at + 1 + usize::from(rest.starts_with(b"!"));
                Some((Token::Comment(start..end), end + 1))
            }
        }
    }

    /// Reads the content and the end tag of an element that contains only text, such as `script`.
    pub(super) fn text_content(&self, name: &str, start: usize) -> Option<(Range<usize>, usize)> {
        let bytes = &self.text.as_bytes()[start..];
        let name = name.as_bytes();
        let is_end_tag = |at: &usize| {
            // After `</` come the name and one byte that ends it.
            let found = bytes.get(at + 2..at + 3 + name.len()).and_then(<[u8]>::split_last);
            found.is_some_and(|(after, found)| {
                is_in_class(ENDS_NAME, *after) && found.eq_ignore_ascii_case(name)
            })
        };
        let length = memmem::find_iter(bytes, b"</").find(is_end_tag)?;

        // After `<!--` in a script, a `</script>` does not always end the element.
        if name == b"script" && memmem::find(&bytes[..length], b"<!--").is_some() {
            return None;
        }
        let (_, end) = self.end_tag(start + length + "</".len())?;
        Some((start..start + length, end))
    }

    /// Reads an end tag from the start of its name, and returns the range of the name.
    #[inline(always)]
    fn end_tag(&self, from: usize) -> Option<(Range<usize>, usize)> {
        let (name_end, _) = self.skip_until(from + 1, |byte| is_in_class(ENDS_NAME, byte))?;
        let (end, byte) = self.skip_spaces(name_end)?;
        (byte == b'>').then_some((from..name_end, end + 1))
    }

    /// Reads a start tag from the start of its name, and collects its attributes.
    #[inline(always)]
    fn start_tag(&mut self, from: usize) -> Option<(Token, usize)> {
        let (mut at, _) = self.skip_until(from + 1, |byte| is_in_class(ENDS_NAME, byte))?;
        let name = from..at;

        self.attributes.clear();
        let (is_self_closing, end) = loop {
            let start = match self.skip_spaces(at)? {
                (at, b'>') => break (false, at + 1),
                (at, b'/') if self.byte(at + 1)? == b'>' => break (true, at + 2),
                (_, b'/' | b'=') => return None,
                _ if self.attributes.len() == ATTRIBUTES_MAX => return None,
                (start, _) => start,
            };
            let (end, _) =
                self.skip_until(start + 1, |byte| is_in_class(ENDS_NAME | EQUALS, byte))?;
            let value;
            (value, at) = self.attribute_value(end)?;
            self.attributes.push(RawAttribute { name: start..end, value });
        };
        Some((Token::Start { name, is_self_closing }, end))
    }

    /// Reads from the end of an attribute's name. Without `=`, the value is empty.
    #[inline(always)]
    fn attribute_value(&self, from: usize) -> Option<(Range<usize>, usize)> {
        let (sign, byte) = self.skip_spaces(from)?;
        if byte != b'=' {
            return Some((sign..sign, sign));
        }
        match self.skip_spaces(sign + 1)? {
            (at, quote @ (b'"' | b'\'')) => {
                self.find(at + 1, quote).map(|end| (at + 1..end, end + 1))
            }
            (at, _) => self
                .skip_until(at, |byte| is_in_class(SPACE | TAG_END, byte))
                .map(|(end, _)| (at..end, end)),
        }
    }
}

/// Passes a text to `push` in pieces, with its character references decoded. Returns `None`,
/// possibly after some pieces, at a reference that only html5ever can decode.
pub(super) fn decode(
    mut text: &str,
    context: TextContext,
    mut push: impl FnMut(&str),
) -> Option<()> {
    while let Some(at) = memchr(b'&', text.as_bytes()) {
        let (char, length) = reference(&text[at + 1..], context)?;
        push(&text[..at]);
        push(char.encode_utf8(&mut [0; 4]));
        text = &text[at + 1 + length..];
    }
    push(text);
    Some(())
}

/// Decodes the reference whose `&` precedes `text`. Returns the character, and the number of bytes
/// of `text` that it replaces, which is 0 for a literal `&`.
fn reference(text: &str, context: TextContext) -> Option<(char, usize)> {
    if text.starts_with("amp;") {
        return Some(('&', "amp;".len()));
    }

    let length = text.bytes().take_while(u8::is_ascii_alphanumeric).count();
    match text.as_bytes().get(length) {
        Some(b'#') if length == 0 => numeric_reference(text),
        // The table has two code points per name, of which the second is usually 0 for none.
        Some(b';') if length > 0 => match NAMED_ENTITIES.get(&text[..=length])? {
            (code @ 1.., 0) => Some((char::from_u32(*code)?, length + 1)),
            _ => None,
        },
        Some(b'=') if context == TextContext::Attribute => Some(('&', 0)),
        // In an attribute, only a whole word can be a name, so `&utm_source` is literal text.
        _ if context == TextContext::Attribute && !NAMED_ENTITIES.contains_key(&text[..length]) => {
            Some(('&', 0))
        }
        // Some names, such as `lt`, need no semicolon, but all have at least two letters.
        _ => (length < 2).then_some(('&', 0)),
    }
}

/// Like [`reference()`], for a text that starts with `#`, such as `#43;` or `#x2B;`.
#[inline(always)]
fn numeric_reference(text: &str) -> Option<(char, usize)> {
    /// Enough for the highest code point, `#1114111;`.
    const BYTES_MAX: usize = 10;

    let end = text.bytes().take(BYTES_MAX).position(|byte| byte == b';')?;
    let number = &text[1..end];
    let (digits, radix) = match number.strip_prefix(['x', 'X']) {
        Some(hex) => (hex, 16),
        None => (number, 10),
    };
    let code = u32::from_str_radix(digits, radix).ok()?;

    // Rust accepts a sign, but HTML does not. HTML also maps some control characters to others.
    if digits.starts_with('+') || !matches!(code, 0x20..0x7f | 0xa0..) {
        return None;
    }
    Some((char::from_u32(code)?, end + 1))
}
