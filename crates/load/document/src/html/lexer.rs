//! Splits ordinary HTML into tokens, several times as fast as html5ever and without copying.
//!
//! It returns `None` for anything unusual, and its callers then leave the page to html5ever.

use std::ops::Range;

use html5ever::data::NAMED_ENTITIES;
use memchr::{memchr, memmem};

/// Tokens after which a parser asks whether it may continue.
pub(super) const STEP_TOKENS: usize = 128;
/// Looking for duplicates takes quadratic time.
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
    /// By the name of an HTML element in lower case; `None` if the content has no end.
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

/// Its methods take a position, and also return the one after what they have read.
pub(super) struct Lexer<'a> {
    pub(super) text: &'a str,
    /// The names and values of the last start tag.
    pub(super) attributes: Vec<(Range<usize>, Range<usize>)>,
}

const SPACE: u8 = 1;
const SLASH: u8 = 2;
const CLOSE: u8 = 4;
const EQUALS: u8 = 8;
const ENDS_NAME: u8 = SPACE | SLASH | CLOSE;

/// Whether a byte is of one of these classes.
#[inline(always)]
const fn is(classes: u8, byte: u8) -> bool {
    const TABLE: [u8; 256] = {
        let mut table = [0; 256];
        (table[b' ' as usize], table[b'\t' as usize], table[b'\x0c' as usize]) =
            (SPACE, SPACE, SPACE);
        (table[b'\n' as usize], table[b'\r' as usize]) = (SPACE, SPACE);
        (table[b'/' as usize], table[b'>' as usize], table[b'=' as usize]) = (SLASH, CLOSE, EQUALS);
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

    /// The first byte for which `is_end` holds, after its position.
    #[inline(always)]
    fn until(&self, mut at: usize, is_end: impl Fn(u8) -> bool) -> Option<(usize, u8)> {
        loop {
            match self.byte(at)? {
                byte if is_end(byte) => return Some((at, byte)),
                _ => at += 1,
            }
        }
    }

    #[inline(always)]
    fn after_spaces(&self, from: usize) -> Option<(usize, u8)> {
        self.until(from, |byte| !is(SPACE, byte))
    }

    /// Most texts and values end before a call of `memchr` would pay off, so the first bytes are
    /// searched eight at a time (Mycroft's test for a zero byte).
    #[inline(always)]
    fn find(&self, mut from: usize, byte: u8) -> Option<usize> {
        const EACH: u64 = u64::MAX / 0xff;
        for _ in 0..4 {
            let Some(chunk) = self.text.as_bytes().get(from..)?.first_chunk() else { break };
            let word = u64::from_le_bytes(*chunk) ^ (EACH * u64::from(byte));
            let found = word.wrapping_sub(EACH) & !word & (EACH * 0x80);
            if found != 0 {
                return Some(from + (found.trailing_zeros() / 8) as usize);
            }
            from += 8;
        }
        Some(from + memchr(byte, self.text.as_bytes().get(from..)?)?)
    }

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

    #[inline(never)]
    fn declaration(&self, at: usize) -> Option<(Token, usize)> {
        match &self.text.as_bytes()[at + 1..] {
            [b'!', b'-', b'-', content @ ..] => {
                let content = &content[..memmem::find(content, b"-->")?];
                let ends_earlier = matches!(content, [b'>', ..] | [b'-', b'>', ..])
                    || memmem::find(content, b"--!>").is_some();
                let content = at + "<!--".len()..at + "<!--".len() + content.len();
                let end = content.end + "-->".len();
                (!ends_earlier).then_some((Token::Comment(content), end))
            }
            [b'!', word @ ..] if word.get(..7)?.eq_ignore_ascii_case(b"doctype") => {
                let end = self.find(at, b'>')? + 1;
                Some((Token::Doctype(at..end), end))
            }
            [b'!', word @ ..] if word.starts_with(b"[CDATA[") => None,
            // `<?xml …?>` and `<![endif]>` are comments.
            rest => {
                let end = self.find(at, b'>')?;
                Some((Token::Comment(at + 1 + usize::from(rest.starts_with(b"!"))..end), end + 1))
            }
        }
    }

    /// The content of an element that has no [`Content::Markup`], and the end of its end tag.
    pub(super) fn text_content(&self, name: &str, start: usize) -> Option<(Range<usize>, usize)> {
        let (bytes, name) = (&self.text.as_bytes()[start..], name.as_bytes());
        let is_end_tag = |at: &usize| {
            let found = bytes.get(at + 2..at + 3 + name.len()).and_then(<[u8]>::split_last);
            found.is_some_and(|(after, found)| {
                is(ENDS_NAME, *after) && found.eq_ignore_ascii_case(name)
            })
        };
        let length = memmem::find_iter(bytes, b"</").find(is_end_tag)?;
        // Within such a comment, an end tag may not count.
        if name == b"script" && memmem::find(&bytes[..length], b"<!--").is_some() {
            return None;
        }
        Some((start..start + length, self.end_tag(start + length + 2)?.1))
    }

    #[inline(always)]
    fn end_tag(&self, from: usize) -> Option<(Range<usize>, usize)> {
        let (name_end, _) = self.until(from + 1, |byte| is(ENDS_NAME, byte))?;
        let (end, byte) = self.after_spaces(name_end)?;
        (byte == b'>').then_some((from..name_end, end + 1))
    }

    #[inline(always)]
    fn start_tag(&mut self, from: usize) -> Option<(Token, usize)> {
        let (mut at, _) = self.until(from + 1, |byte| is(ENDS_NAME, byte))?;
        let name = from..at;
        self.attributes.clear();
        let (is_self_closing, end) = loop {
            let start = match self.after_spaces(at)? {
                (at, b'>') => break (false, at + 1),
                (at, b'/') if self.byte(at + 1)? == b'>' => break (true, at + 2),
                (_, b'/' | b'=') => return None,
                _ if self.attributes.len() == ATTRIBUTES_MAX => return None,
                (start, _) => start,
            };
            let (end, _) = self.until(start + 1, |byte| is(ENDS_NAME | EQUALS, byte))?;
            let value;
            (value, at) = self.value(end)?;
            self.attributes.push((start..end, value));
        };
        Some((Token::Start { name, is_self_closing }, end))
    }

    /// The value of an attribute, from the end of its name on.
    #[inline(always)]
    fn value(&self, from: usize) -> Option<(Range<usize>, usize)> {
        let (sign, byte) = self.after_spaces(from)?;
        if byte != b'=' {
            return Some((sign..sign, sign));
        }
        match self.after_spaces(sign + 1)? {
            (at, quote @ (b'"' | b'\'')) => {
                self.find(at + 1, quote).map(|end| (at + 1..end, end + 1))
            }
            (at, _) => {
                self.until(at, |byte| is(SPACE | CLOSE, byte)).map(|(end, _)| (at..end, end))
            }
        }
    }
}

/// Passes a text to `push` in pieces, with its character references decoded.
pub(super) fn decode(mut text: &str, is_attribute: bool, mut push: impl FnMut(&str)) -> Option<()> {
    while let Some(at) = memchr(b'&', text.as_bytes()) {
        let (char, length) = reference(&text[at + 1..], is_attribute)?;
        push(&text[..at]);
        push(char.encode_utf8(&mut [0; 4]));
        text = &text[at + 1 + length..];
    }
    push(text);
    Some(())
}

/// What an `&` before this text stands for, and how many bytes belong to it.
fn reference(text: &str, is_attribute: bool) -> Option<(char, usize)> {
    if text.starts_with("amp;") {
        return Some(('&', "amp;".len()));
    }
    let length = text.bytes().take_while(u8::is_ascii_alphanumeric).count();
    match text.as_bytes().get(length) {
        Some(b'#') if length == 0 => {
            let end = text.bytes().take(10).position(|byte| byte == b';')?;
            let number = &text[1..end];
            let (digits, radix) =
                number.strip_prefix(['x', 'X']).map_or((number, 10), |hex| (hex, 16));
            let code =
                u32::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with('+'))?;
            // Control characters are replaced by others.
            let is_plain = matches!(code, 0x20..0x7f | 0xa0..);
            char::from_u32(code).filter(|_| is_plain).map(|char| (char, end + 1))
        }
        Some(b';') if length > 0 => match NAMED_ENTITIES.get(&text[..=length])? {
            (code @ 1.., 0) => Some((char::from_u32(*code)?, length + 1)),
            _ => None,
        },
        Some(b'=') if is_attribute => Some(('&', 0)),
        // No name has only one letter.
        _ => (length < 2).then_some(('&', 0)),
    }
}
