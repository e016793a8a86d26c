//! Validates and indexes a JSON text byte by byte (RFC 8259), and finds its first error.
//!
//! Each function that is named after a token takes the offset `at` from which to read, and returns
//! the offset after the token.

/// Maximum nesting depth. Callers process values recursively, and the scanners keep one bit per
/// level in a `u128`.
pub(super) const DEPTH_MAX: usize = 128;

/// The extent of a list or an object. Spans are stored in the order of their opening brackets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    /// The offset after the closing bracket.
    pub(super) end: u32,
    /// The index of the first span that begins after `end`. Until the closing bracket is found,
    /// this holds the index of the enclosing span instead, so that the open spans form a stack.
    pub(super) next: u32,
}

/// The kind of a JSON error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JsonErrorKind {
    /// The text ends within a value.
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
#[error("{kind} at line {line} column {column}")]
pub struct JsonError {
    /// The kind of error.
    pub kind: JsonErrorKind,
    /// The line, from 1.
    pub line: usize,
    /// The byte of the line, from 1.
    pub column: usize,
}

/// An error at a byte offset.
pub(super) struct ScanError {
    offset: usize,
    kind: JsonErrorKind,
}

impl ScanError {
    /// Locates the error in the text that was scanned.
    pub(super) fn with_line_and_column(self, bytes: &[u8]) -> JsonError {
        let kind = if self.offset < bytes.len() { self.kind } else { JsonErrorKind::EndsEarly };
        let before = &bytes[..self.offset.min(bytes.len())];

        let mut line = 0;
        let mut last_line_length = 0;
        for text in before.split(|&byte| byte == b'\n') {
            line += 1;
            last_line_length = text.len();
        }
        JsonError { kind, line, column: last_line_length + 1 }
    }
}

/// The offset after the scanned token.
type ScanResult = Result<usize, ScanError>;

#[cold]
const fn expected(at: usize, what: &'static str) -> ScanResult {
    Err(ScanError { offset: at, kind: JsonErrorKind::Expected(what) })
}

/// The lists and objects that are open at the current offset.
struct Nesting<'a> {
    spans: &'a mut Vec<Span>,
    /// One bit per level, which is set for an object. The lowest bit is the innermost level.
    object_levels: u128,
    depth: usize,
    /// The index of the innermost open span.
    innermost: u32,
}

#[expect(clippy::cast_possible_truncation, reason = "`scan` checks the length of the text")]
impl Nesting<'_> {
    #[inline(always)]
    fn open(&mut self, bracket: u8) {
        self.spans.push(Span { end: 0, next: self.innermost });
        self.innermost = self.spans.len() as u32 - 1;
        self.object_levels = self.object_levels << 1 | u128::from(bracket == b'{');
        self.depth += 1;
    }

    #[inline(always)]
    fn close(&mut self, end: usize) {
        let closed = Span { end: end as u32, next: self.spans.len() as u32 };
        self.innermost = std::mem::replace(&mut self.spans[self.innermost as usize], closed).next;
        self.object_levels >>= 1;
        self.depth -= 1;
    }

    #[inline(always)]
    const fn is_in_object(&self) -> bool {
        self.object_levels & 1 == 1
    }
}

/// Validates a whole text, and adds a span for each of its lists and objects. Lookups use the spans
/// to skip nested values. This is the fallback for texts that the faster vectorized scanner
/// rejects: invalid JSON, and a single scalar.
pub(super) fn scan(bytes: &[u8], spans: &mut Vec<Span>) -> ScanResult {
    if u32::try_from(bytes.len()).is_err() {
        return Err(ScanError { offset: 0, kind: JsonErrorKind::Limit });
    }

    let mut nesting = Nesting { spans, object_levels: 0, depth: 0, innermost: 0 };
    let mut at = skip_whitespace(bytes, 0);
    'value: loop {
        // A value starts here. Read a scalar, or descend to the first value of a list or an object.
        match bytes.get(at) {
            Some(b'"') => at = string(bytes, at + 1)?,
            Some(&bracket @ (b'[' | b'{')) => {
                if nesting.depth == DEPTH_MAX {
                    return Err(ScanError { offset: at, kind: JsonErrorKind::Limit });
                }
                nesting.open(bracket);
                at = skip_whitespace(bytes, at + 1);

                // In ASCII, each closing bracket is two after its opening one.
                let is_empty = bytes.get(at) == Some(&(bracket + 2));
                if !is_empty {
                    if bracket == b'{' {
                        at = key(bytes, at)?;
                    }
                    continue 'value;
                }
            }
            _ => at = scalar(bytes, at)?,
        }

        // Read closing brackets until a comma announces another value, or the text ends.
        loop {
            at = skip_whitespace(bytes, at);
            let is_object = nesting.is_in_object();
            let closing_bracket = if is_object { b'}' } else { b']' };
            match bytes.get(at) {
                None if nesting.depth == 0 => return Ok(at),
                _ if nesting.depth == 0 => return expected(at, "the end"),
                Some(b',') => {
                    at = skip_whitespace(bytes, at + 1);
                    if is_object {
                        at = key(bytes, at)?;
                    }
                    continue 'value;
                }
                Some(&byte) if byte == closing_bracket => {
                    at += 1;
                    nesting.close(at);
                }
                _ => return expected(at, if is_object { "`,` or `}`" } else { "`,` or `]`" }),
            }
        }
    }
}

#[inline(always)]
pub(super) fn skip_whitespace(bytes: &[u8], mut at: usize) -> usize {
    while matches!(bytes.get(at), Some(&byte) if byte <= b' ' && b" \n\r\t".contains(&byte)) {
        at += 1;
    }
    at
}

/// Reads the name of a member and its colon, up to the start of the value.
#[inline(always)]
fn key(bytes: &[u8], at: usize) -> ScanResult {
    if bytes.get(at) != Some(&b'"') {
        return expected(at, "a name in quotes");
    }
    let at = skip_whitespace(bytes, string(bytes, at + 1)?);
    if bytes.get(at) != Some(&b':') {
        return expected(at, "`:`");
    }
    Ok(skip_whitespace(bytes, at + 1))
}

/// Reads a string. `at` is the offset after its opening quote.
#[inline(always)]
pub(super) fn string(bytes: &[u8], mut at: usize) -> ScanResult {
    const EACH_BYTE: u64 = 0x0101_0101_0101_0101;
    loop {
        // Skip to the next quote, backslash, or control character, eight bytes at a time.
        // Subtracting N sets the high bit of a byte that is below N, and `!word` excludes the bytes
        // in which that bit was already set (Mycroft's test).
        if let Some(chunk) = bytes.get(at..).and_then(<[u8]>::first_chunk) {
            let word = u64::from_le_bytes(*chunk);
            // Flipping one bit turns the quote into 0x20, directly above the control characters.
            let quote_or_control = (word ^ (EACH_BYTE * 2)).wrapping_sub(EACH_BYTE * 0x21);
            let backslash = (word ^ (EACH_BYTE * u64::from(b'\\'))).wrapping_sub(EACH_BYTE);
            let found = (quote_or_control | backslash) & !word & (EACH_BYTE * 0x80);
            if found == 0 {
                at += 8;
                continue;
            }
            at += (found.trailing_zeros() / 8) as usize;
        }

        match bytes.get(at) {
            Some(b'"') => return Ok(at + 1),
            Some(b'\\') => at = escape(bytes, at + 1)?,
            // At the end of the text, `with_line_and_column` changes this to `EndsEarly`.
            Some(0..0x20) | None => return expected(at, "text without control characters"),
            // The bytes come from a `str`, so their UTF-8 needs no validation.
            Some(_) => at += 1,
        }
    }
}

/// Reads an escape sequence. `at` is the offset after its backslash.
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

/// Reads any value other than a list or an object.
#[inline(always)]
pub(super) fn scalar(bytes: &[u8], at: usize) -> ScanResult {
    match bytes.get(at) {
        Some(b'"') => string(bytes, at + 1),
        Some(b'0'..=b'9') => number(bytes, at),
        Some(b'-') => number(bytes, at + 1),
        Some(b't') => literal(bytes, at, b"true"),
        Some(b'f') => literal(bytes, at, b"false"),
        Some(b'n') => literal(bytes, at, b"null"),
        _ => expected(at, "a value"),
    }
}

/// Reads `true`, `false`, or `null`.
#[inline(always)]
fn literal(bytes: &[u8], at: usize, word: &[u8]) -> ScanResult {
    match bytes.get(at..at + word.len()) {
        Some(found) if found == word => Ok(at + word.len()),
        // An error at the end of the text is reported as a truncated text.
        None if word.starts_with(&bytes[at..]) => expected(bytes.len(), "a value"),
        _ => expected(at, "a value"),
    }
}

/// Reads a number. `at` is the offset after its sign, if it has one.
#[inline(always)]
fn number(bytes: &[u8], at: usize) -> ScanResult {
    let mut at = if bytes.get(at) == Some(&b'0') { at + 1 } else { digits(bytes, at)? };
    if bytes.get(at) == Some(&b'.') {
        at = digits(bytes, at + 1)?;
    }
    if matches!(bytes.get(at), Some(b'e' | b'E')) {
        let has_sign = matches!(bytes.get(at + 1), Some(b'+' | b'-'));
        at = digits(bytes, at + 1 + usize::from(has_sign))?;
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
