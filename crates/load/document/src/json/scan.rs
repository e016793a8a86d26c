//! Validates and indexes a JSON text byte by byte (RFC 8259), and finds its first error.

/// Deepest nesting: values are built and written by recursion.
pub(super) const DEPTH_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    /// The byte after its bracket.
    pub(super) end: u32,
    /// The number of lists and objects that begin before its end. While it is open, the number of
    /// the one around it.
    pub(super) next: u32,
}

/// The kind of a JSON error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JsonFault {
    /// It ends within a value.
    #[error("it ends too early")]
    EndsEarly,
    /// An unexpected byte, with a description of what was expected.
    #[error("expected {0}")]
    Expected(&'static str),
    /// The text exceeds the limit on depth or size.
    #[error("it has more than {DEPTH_MAX} levels, or more than 4 GiB")]
    Limit,
}

/// A JSON error with its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{fault} at line {line} column {column}")]
pub struct JsonError {
    /// The kind of error.
    pub fault: JsonFault,
    /// The line, from 1.
    pub line: usize,
    /// The byte of the line, from 1.
    pub column: usize,
}

/// The offset after the scanned token, or the offset and kind of an error.
type ScanResult = Result<usize, (usize, JsonFault)>;

#[cold]
const fn expected(at: usize, what: &'static str) -> ScanResult {
    Err((at, JsonFault::Expected(what)))
}

#[expect(clippy::cast_possible_truncation, reason = "the length is checked first")]
pub(super) fn scan(bytes: &[u8], spans: &mut Vec<Span>) -> ScanResult {
    if u32::try_from(bytes.len()).is_err() {
        return Err((0, JsonFault::Limit));
    }
    // One bit for each open level, set for objects; the lowest is the innermost.
    let (mut objects, mut depth, mut open) = (0u128, 0, 0u32);
    let mut at = after_blanks(bytes, 0);
    loop {
        match bytes.get(at) {
            Some(b'"') => at = string(bytes, at + 1)?,
            Some(&bracket @ (b'[' | b'{')) => {
                if depth == DEPTH_MAX {
                    return Err((at, JsonFault::Limit));
                }
                spans.push(Span { end: 0, next: open });
                open = spans.len() as u32 - 1;
                (objects, depth) = (objects << 1 | u128::from(bracket == b'{'), depth + 1);
                at = after_blanks(bytes, at + 1);
                // In ASCII, each closing bracket is two after its opening one.
                if bytes.get(at) != Some(&(bracket + 2)) {
                    if bracket == b'{' {
                        at = key(bytes, at)?;
                    }
                    continue;
                }
            }
            _ => at = scalar(bytes, at)?,
        }
        loop {
            at = after_blanks(bytes, at);
            let is_object = objects & 1 == 1;
            match bytes.get(at) {
                None if depth == 0 => return Ok(at),
                _ if depth == 0 => return expected(at, "the end"),
                Some(b',') => {
                    at = after_blanks(bytes, at + 1);
                    if is_object {
                        at = key(bytes, at)?;
                    }
                    break;
                }
                Some(&bracket) if bracket == if is_object { b'}' } else { b']' } => {
                    at += 1;
                    let closed = Span { end: at as u32, next: spans.len() as u32 };
                    open = std::mem::replace(&mut spans[open as usize], closed).next;
                    (objects, depth) = (objects >> 1, depth - 1);
                }
                _ => return expected(at, if is_object { "`,` or `}`" } else { "`,` or `]`" }),
            }
        }
    }
}

#[inline(always)]
pub(super) fn after_blanks(bytes: &[u8], mut at: usize) -> usize {
    while matches!(bytes.get(at), Some(&byte) if byte <= b' ' && b" \n\r\t".contains(&byte)) {
        at += 1;
    }
    at
}

/// From the name of a member to its value.
#[inline(always)]
fn key(bytes: &[u8], at: usize) -> ScanResult {
    if bytes.get(at) != Some(&b'"') {
        return expected(at, "a name in quotes");
    }
    let at = after_blanks(bytes, string(bytes, at + 1)?);
    if bytes.get(at) != Some(&b':') {
        return expected(at, "`:`");
    }
    Ok(after_blanks(bytes, at + 1))
}

/// From the byte after the opening quote. Eight bytes at a time are searched for a quote, a
/// backslash or a control character (Mycroft's test for a byte below a value).
#[inline(always)]
pub(super) fn string(bytes: &[u8], mut at: usize) -> ScanResult {
    const EACH: u64 = u64::MAX / 0xff;
    loop {
        if let Some(chunk) = bytes.get(at..).and_then(<[u8]>::first_chunk) {
            let word = u64::from_le_bytes(*chunk);
            // Flipping one bit moves the quote right behind the control characters.
            let quote_or_control = (word ^ (EACH * 2)).wrapping_sub(EACH * 0x21);
            let backslash = (word ^ (EACH * u64::from(b'\\'))).wrapping_sub(EACH);
            let found = (quote_or_control | backslash) & !word & (EACH * 0x80);
            if found == 0 {
                at += 8;
                continue;
            }
            at += (found.trailing_zeros() / 8) as usize;
        }
        match bytes.get(at) {
            Some(b'"') => return Ok(at + 1),
            Some(b'\\') => at = escape(bytes, at + 1)?,
            Some(0..0x20) | None => return expected(at, "text without control characters"),
            Some(_) => at += 1,
        }
    }
}

pub(super) fn escape(bytes: &[u8], at: usize) -> ScanResult {
    match bytes.get(at) {
        Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => Ok(at + 1),
        Some(b'u') => match (at + 1..at + 5).find(|at| !bytes.get(*at).is_some_and(is_hex)) {
            Some(wrong) => expected(wrong, "a hexadecimal digit"),
            None => Ok(at + 5),
        },
        _ => expected(at, "an escape sequence"),
    }
}

const fn is_hex(byte: &u8) -> bool {
    byte.is_ascii_hexdigit()
}

/// Any value but a list and an object.
#[inline(always)]
pub(super) fn scalar(bytes: &[u8], at: usize) -> ScanResult {
    match bytes.get(at) {
        Some(b'"') => string(bytes, at + 1),
        Some(b'0'..=b'9') => number(bytes, at),
        Some(b'-') => number(bytes, at + 1),
        Some(b't') => word(bytes, at, b"true"),
        Some(b'f') => word(bytes, at, b"false"),
        Some(b'n') => word(bytes, at, b"null"),
        _ => expected(at, "a value"),
    }
}

#[inline(always)]
fn word(bytes: &[u8], at: usize, word: &[u8]) -> ScanResult {
    match bytes.get(at..at + word.len()) {
        Some(found) if found == word => Ok(at + word.len()),
        None if word.starts_with(&bytes[at..]) => expected(bytes.len(), "a value"),
        _ => expected(at, "a value"),
    }
}

#[inline(always)]
fn number(bytes: &[u8], at: usize) -> ScanResult {
    let mut at = if bytes.get(at) == Some(&b'0') { at + 1 } else { digits(bytes, at)? };
    if bytes.get(at) == Some(&b'.') {
        at = digits(bytes, at + 1)?;
    }
    if matches!(bytes.get(at), Some(b'e' | b'E')) {
        at = digits(bytes, at + 1 + usize::from(matches!(bytes.get(at + 1), Some(b'+' | b'-'))))?;
    }
    Ok(at)
}

#[inline(always)]
fn digits(bytes: &[u8], start: usize) -> ScanResult {
    let mut at = start;
    while bytes.get(at).is_some_and(u8::is_ascii_digit) {
        at += 1;
    }
    if at == start { expected(at, "a digit") } else { Ok(at) }
}
