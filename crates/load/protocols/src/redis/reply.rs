//! Replies in RESP2 and RESP3. RESP3 types other than maps are read as their RESP2 equivalents.

use hyperscale_protocol::KEPT_BYTES_MAX;
use serde_json::Value;

/// The prefix of RESP3 pushes, which answer no command.
pub(super) const PUSH: &[u8] = b">";
/// Maximum nesting of lists.
const DEPTH_MAX: usize = 32;
/// Longer strings are length-prefixed.
const LINE_BYTES_MAX: usize = 64 << 10;

/// A scalar, or the header of an aggregate.
#[derive(Debug, PartialEq)]
pub(super) enum Piece<'a> {
    Text(&'a [u8]),
    Error(&'a [u8]),
    Number(i64),
    Null,
    /// The number of values that follow.
    Several(Shape, u64),
}

#[derive(Debug, PartialEq)]
pub(super) enum Shape {
    List,
    /// Names and values in turn.
    Map,
    /// Names and values that describe the last value, which is the reply.
    Attributes,
}

/// The first piece and its length, if all of it is there.
pub(super) fn piece(bytes: &[u8]) -> Result<Option<(Piece<'_>, usize)>, String> {
    let invalid = || {
        let begin = &bytes[..bytes.len().min(20)];
        format!("`{}` does not begin a Redis reply", begin.escape_ascii())
    };
    if bytes.first().is_some_and(|kind| !b"+-:$*_#,(!=%~>|".contains(kind)) {
        return Err(invalid());
    }
    let Some(end) = bytes.iter().take(LINE_BYTES_MAX).position(|&byte| byte == b'\n') else {
        return if bytes.len() < LINE_BYTES_MAX { Ok(None) } else { Err(invalid()) };
    };
    let line = bytes[..end].strip_suffix(b"\r").and_then(<[u8]>::split_first);
    let (kind, text) = line.ok_or_else(invalid)?;
    let number = || str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
    let length = || number().and_then(|number| u64::try_from(number).ok()).ok_or_else(invalid);
    let end = end + 1;
    let piece = match kind {
        b'+' | b',' | b'(' => Piece::Text(text),
        b'-' => Piece::Error(text),
        b':' => Piece::Number(number().ok_or_else(invalid)?),
        b'#' => Piece::Number((text == b"t").into()),
        b'_' => Piece::Null,
        _ if text == b"-1" => Piece::Null,
        b'*' | b'~' | b'>' => Piece::Several(Shape::List, length()?),
        b'%' => Piece::Several(Shape::Map, 2 * length()?),
        b'|' => Piece::Several(Shape::Attributes, 2 * length()? + 1),
        _ => {
            let length = usize::try_from(length()?).ok().filter(|length| *length <= KEPT_BYTES_MAX);
            let length =
                length.ok_or_else(|| format!("the reply has more than {KEPT_BYTES_MAX} bytes"))?;
            let Some(text) = bytes.get(end..end + length + 2) else { return Ok(None) };
            let text = text.strip_suffix(b"\r\n").ok_or_else(invalid)?;
            let piece = match kind {
                b'!' => Piece::Error(text),
                // Its format comes first, as in `txt:`.
                b'=' => Piece::Text(text.get(4..).ok_or_else(invalid)?),
                _ => Piece::Text(text),
            };
            return Ok(Some((piece, end + length + 2)));
        }
    };
    Ok(Some((piece, end)))
}

/// The pieces of a value that is known to be whole.
pub(super) fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = Piece<'_>> {
    std::iter::from_fn(move || {
        let (piece, length) = piece(bytes).ok()??;
        bytes = &bytes[length..];
        Some(piece)
    })
}

/// Finds the end of a value incrementally.
pub(super) struct Scan {
    pub(super) at: usize,
    missing: u64,
    /// The first error in it, at any depth.
    pub(super) error: Option<String>,
}

impl Scan {
    pub(super) const fn new() -> Self {
        Self { at: 0, missing: 1, error: None }
    }

    pub(super) fn is_whole(&mut self, bytes: &[u8]) -> Result<bool, String> {
        while self.missing > 0 {
            let Some((piece, length)) = piece(&bytes[self.at..])? else { return Ok(false) };
            self.at += length;
            self.missing -= 1;
            match piece {
                Piece::Several(_, count) => self.missing = self.missing.saturating_add(count),
                Piece::Error(text) => {
                    self.error.get_or_insert_with(|| String::from_utf8_lossy(text).into_owned());
                }
                Piece::Text(_) | Piece::Number(_) | Piece::Null => {}
            }
        }
        Ok(true)
    }
}

/// Consumes a complete reply as JSON.
pub(super) fn value(bytes: &mut &[u8], depth: usize) -> Result<Value, String> {
    if depth > DEPTH_MAX {
        return Err(format!("the reply has more than {DEPTH_MAX} lists within each other"));
    }
    let Some((piece, length)) = piece(bytes)? else { return Ok(Value::Null) };
    *bytes = &bytes[length..];
    Ok(match piece {
        Piece::Text(text) | Piece::Error(text) => String::from_utf8_lossy(text).into(),
        Piece::Number(number) => number.into(),
        Piece::Null => Value::Null,
        Piece::Several(shape, count) => {
            let values = (0..count).map(|_| value(bytes, depth + 1));
            let mut values = values.collect::<Result<Vec<_>, _>>()?.into_iter();
            let name = |name: Value| name.as_str().map_or_else(|| name.to_string(), str::to_owned);
            match shape {
                Shape::List => values.collect(),
                Shape::Map => {
                    std::iter::from_fn(|| values.next().map(name).zip(values.next())).collect()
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

    /// Parses bytes that arrive in two pieces, and returns the reply and the number of excess
    /// bytes.
    fn read(bytes: &[u8], cut: usize) -> Result<Option<(Value, usize)>, String> {
        let mut scan = Scan::new();
        if !scan.is_whole(&bytes[..cut])? && !scan.is_whole(bytes)? {
            return Ok(None);
        }
        Ok(Some((value(&mut &bytes[..], 0)?, bytes.len() - scan.at)))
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
