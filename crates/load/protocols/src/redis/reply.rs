//! Parses replies in Redis's wire formats, RESP2 and RESP3.
//!
//! A reply is a sequence of tokens. Each token begins with a line whose first byte gives its type.
//! RESP3 types other than maps are read as their RESP2 equivalents.

use hyperscale_protocol::KEPT_BYTES_MAX;
use serde_json::Value;

/// The prefix of RESP3 pushes, which the server can send at any time.
pub(super) const PUSH: &[u8] = b">";
/// Maximum nesting of aggregates, which protects the stack.
const DEPTH_MAX: usize = 32;
/// Maximum length of the first line of a token. Longer strings are length-prefixed.
const LINE_BYTES_MAX: usize = 64 << 10;
/// Maximum length of the input that an error message quotes.
const QUOTED_BYTES_MAX: usize = 20;
/// The bytes with which a token can begin.
const TYPE_BYTES: &[u8] = b"+-:$*_#,(!=%~>|";

/// A scalar, or the header of an aggregate.
#[derive(Debug, PartialEq)]
pub(super) enum Token<'a> {
    Text(&'a [u8]),
    Error(&'a [u8]),
    Number(i64),
    Null,
    /// The number of values that follow.
    Aggregate(Shape, u64),
}

#[derive(Debug, PartialEq)]
pub(super) enum Shape {
    List,
    /// Names and values in turn.
    Map,
    /// Names and values that describe the last value, which is the reply.
    Attributes,
}

/// The server's bytes are not a reply that the client can read.
#[derive(Debug, thiserror::Error)]
#[cfg_attr(test, derive(PartialEq))]
pub(super) enum ReplyError {
    #[error("`{}` does not begin a Redis reply", .start.escape_ascii())]
    Malformed { start: Box<[u8]> },
    #[error("the reply has more than {KEPT_BYTES_MAX} bytes")]
    TooLarge,
    #[error("the reply has more than {DEPTH_MAX} lists within each other")]
    TooDeep,
}

impl ReplyError {
    #[cold]
    fn malformed(bytes: &[u8]) -> Self {
        Self::Malformed { start: bytes[..bytes.len().min(QUOTED_BYTES_MAX)].into() }
    }
}

/// Returns the first token and its length in bytes, or `None` if more input is needed.
pub(super) fn first_token(bytes: &[u8]) -> Result<Option<(Token<'_>, usize)>, ReplyError> {
    // The type is checked first, because a server of another protocol may never end the line.
    let malformed = || ReplyError::malformed(bytes);
    if bytes.first().is_some_and(|kind| !TYPE_BYTES.contains(kind)) {
        return Err(malformed());
    }

    let Some(line_feed) = bytes.iter().take(LINE_BYTES_MAX).position(|&byte| byte == b'\n') else {
        return if bytes.len() < LINE_BYTES_MAX { Ok(None) } else { Err(malformed()) };
    };
    let [kind, text @ .., b'\r'] = &bytes[..line_feed] else { return Err(malformed()) };
    let line_length = line_feed + 1;
    let length =
        || parse_integer(text).and_then(|number| u64::try_from(number).ok()).ok_or_else(malformed);

    let token = match kind {
        // A simple string, a floating-point number, or a big integer.
        b'+' | b',' | b'(' => Token::Text(text),
        b'-' => Token::Error(text),
        b':' => Token::Number(parse_integer(text).ok_or_else(malformed)?),
        // A boolean becomes 0 or 1.
        b'#' => Token::Number((text == b"t").into()),
        b'_' => Token::Null,
        // All remaining types have a length. RESP2 writes null as the length -1.
        _ if text == b"-1" => Token::Null,
        // An array, a set, or a push.
        b'*' | b'~' | b'>' => Token::Aggregate(Shape::List, length()?),
        // These two lengths count pairs. Attributes also include the value that they describe.
        b'%' => Token::Aggregate(Shape::Map, 2 * length()?),
        b'|' => Token::Aggregate(Shape::Attributes, 2 * length()? + 1),
        // A bulk string (`$`), a bulk error (`!`), or a verbatim string (`=`).
        _ => return bulk_token(*kind, bytes, line_length, length()?),
    };
    Ok(Some((token, line_length)))
}

/// Completes a token whose first line announces `length` bytes of content, which begin at `start`.
fn bulk_token(
    kind: u8,
    bytes: &[u8],
    start: usize,
    length: u64,
) -> Result<Option<(Token<'_>, usize)>, ReplyError> {
    let Ok(length @ ..=KEPT_BYTES_MAX) = usize::try_from(length) else {
        return Err(ReplyError::TooLarge);
    };
    let end = start + length + b"\r\n".len();
    let Some(content) = bytes.get(start..end) else { return Ok(None) };

    let malformed = || ReplyError::malformed(bytes);
    let content = content.strip_suffix(b"\r\n").ok_or_else(malformed)?;
    let token = match kind {
        b'!' => Token::Error(content),
        // A verbatim string begins with three letters for its format, and a colon.
        b'=' => Token::Text(content.get(b"txt:".len()..).ok_or_else(malformed)?),
        _ => Token::Text(content),
    };
    Ok(Some((token, end)))
}

fn parse_integer(text: &[u8]) -> Option<i64> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// The tokens of a value that is known to be complete.
pub(super) fn tokens(mut bytes: &[u8]) -> impl Iterator<Item = Token<'_>> {
    std::iter::from_fn(move || {
        let (token, length) = first_token(bytes).ok()??;
        bytes = &bytes[length..];
        Some(token)
    })
}

/// Finds the end of a value incrementally.
pub(super) struct Scan {
    /// The number of bytes scanned so far. In the end, it is the length of the value.
    pub(super) length: usize,
    missing_tokens: u64,
    /// The first error in the value, at any depth.
    pub(super) error: Option<String>,
}

impl Scan {
    pub(super) const fn new() -> Self {
        Self { length: 0, missing_tokens: 1, error: None }
    }

    /// Continues the scan. `bytes` must begin at the start of the value each time.
    pub(super) fn is_complete(&mut self, bytes: &[u8]) -> Result<bool, ReplyError> {
        while self.missing_tokens > 0 {
            let Some((token, length)) = first_token(&bytes[self.length..])? else {
                return Ok(false);
            };
            self.length += length;
            self.missing_tokens -= 1;
            match token {
                Token::Aggregate(_, count) => {
                    self.missing_tokens = self.missing_tokens.saturating_add(count)
                }
                Token::Error(text) => {
                    self.error.get_or_insert_with(|| String::from_utf8_lossy(text).into_owned());
                }
                Token::Text(_) | Token::Number(_) | Token::Null => {}
            }
        }
        Ok(true)
    }
}

/// Converts a complete reply to JSON.
pub(super) fn to_json(mut bytes: &[u8]) -> Result<Value, ReplyError> {
    take_value(&mut bytes, 0)
}

/// Converts the first value, and advances `bytes` past it.
fn take_value(bytes: &mut &[u8], depth: usize) -> Result<Value, ReplyError> {
    if depth > DEPTH_MAX {
        return Err(ReplyError::TooDeep);
    }
    let Some((token, length)) = first_token(bytes)? else { return Ok(Value::Null) };
    *bytes = &bytes[length..];

    Ok(match token {
        Token::Text(text) | Token::Error(text) => String::from_utf8_lossy(text).into(),
        Token::Number(number) => number.into(),
        Token::Null => Value::Null,
        Token::Aggregate(shape, count) => {
            let values = (0..count).map(|_| take_value(bytes, depth + 1));
            let mut values = values.collect::<Result<Vec<_>, _>>()?.into_iter();
            let to_key = |key: Value| key.as_str().map_or_else(|| key.to_string(), str::to_owned);
            match shape {
                Shape::List => values.collect(),
                Shape::Map => {
                    std::iter::from_fn(|| values.next().map(to_key).zip(values.next())).collect()
                }
                Shape::Attributes => values.next_back().unwrap_or_default(),
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// Parses bytes that arrive in two parts, and returns the reply and the number of excess
    /// bytes.
    fn read(bytes: &[u8], cut: usize) -> Result<Option<(Value, usize)>, ReplyError> {
        let mut scan = Scan::new();
        if !scan.is_complete(&bytes[..cut])? && !scan.is_complete(bytes)? {
            return Ok(None);
        }
        Ok(Some((to_json(bytes)?, bytes.len() - scan.length)))
    }

    #[test]
    fn replies_are_the_same_however_they_are_cut() {
        let rows: [(&[u8], Value); 11] = [
            (b"+OK\r\n", json!("OK")),
            (b":-7\r\n", json!(-7)),
            (b"$5\r\na\r\nbc\r\n", json!("a\r\nbc")),
            (b"$-1\r\n", json!(null)),
            (b"*0\r\n", json!([])),
            (b"*3\r\n$1\r\na\r\n*2\r\n:1\r\n*-1\r\n-ERR x\r\n", json!(["a", [1, null], "ERR x"])),
            (b"$0\r\n\r\n", json!("")),
            (b"%2\r\n+a\r\n#t\r\n:2\r\n_\r\n", json!({ "a": 1, "2": null })),
            (b"~3\r\n,1.5\r\n(123\r\n!3\r\nERR\r\n", json!(["1.5", "123", "ERR"])),
            (b"=6\r\ntxt:hi\r\n", json!("hi")),
            (b"|1\r\n+ttl\r\n:3\r\n*1\r\n:7\r\n", json!([7])),
        ];
        for (bytes, wanted) in rows {
            for cut in 0..=bytes.len() {
                assert_eq!(read(bytes, cut), Ok(Some((wanted.clone(), 0))), "cut at {cut}");
            }
            assert_eq!(read(&bytes[..bytes.len() - 1], 0), Ok(None));
        }
    }

    #[test]
    fn invalid_replies_are_rejected_at_once() {
        let rows: [&[u8]; 6] = [
            b"HTTP/1.1 400",
            b":x\r\n",
            b"*-2\r\n",
            b"$99999999999\r\n",
            b"$1\r\nabc\r\n",
            b"+a\n",
        ];
        for bytes in rows {
            assert!(read(bytes, 0).is_err(), "{}", bytes.escape_ascii());
        }
        assert!(read(&b"*1\r\n".repeat(100_000), 0) == Ok(None));
        let deep = [b"*1\r\n".repeat(100_000), b":1\r\n".to_vec()].concat();
        assert!(read(&deep, 0).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_parser_panic(
            bytes in proptest::collection::vec(
                prop_oneof![prop::sample::select(b"*$%|=!".to_vec()), Just(b'\r'), Just(b'\n'), b'0'..=b'9', any::<u8>()],
                0..100,
            ),
            cut in 0usize..100,
        ) {
            let cut = cut.min(bytes.len());
            let (whole, cut) = (read(&bytes, 0), read(&bytes, cut));
            prop_assert!(whole == cut || whole.is_err() || cut.is_err());
        }
    }
}
