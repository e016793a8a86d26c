//! A response as checks, captures and people look at it.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::time::Duration;

use hyperscale_expr::ResponseFields;

use crate::answer::{KEPT_BYTES_MAX, KeptResponse};
use crate::decode;

/// The largest body that is read as JSON: as a tree it takes up to thirty times as much memory, and
/// a path over it some tenths of a second, in which the core does nothing else.
const JSON_BYTES_MAX: usize = 2 << 20;

/// The headers of a response.
fn headers(head: &[u8]) -> impl Iterator<Item = (&str, &str)> {
    // Line by line: one header that is no UTF-8 must not hide the others.
    head.split(|&byte| byte == b'\n').skip(1).filter_map(|line| {
        let (name, value) = std::str::from_utf8(line).ok()?.split_once(':')?;
        Some((name.trim(), value.trim()))
    })
}

/// The first header of a name. This runs for each response of a script, so other lines are not decoded.
fn header<'a>(head: &'a [u8], wanted: &str) -> Option<&'a str> {
    head.split(|&byte| byte == b'\n').skip(1).find_map(|line| {
        let (name, rest) = line.split_at_checked(wanted.len())?;
        let value =
            rest.strip_prefix(b":").filter(|_| name.eq_ignore_ascii_case(wanted.as_bytes()))?;
        std::str::from_utf8(value).ok().map(str::trim)
    })
}

impl KeptResponse {
    /// The first header of that name, whatever its case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<String> {
        header(&self.head, name).map(str::to_owned)
    }
}

/// What a person can read of a body of which perhaps only the beginning was kept, and whether
/// decoding came to its end.
pub fn readable_body(kept: &KeptResponse) -> (Cow<'_, [u8]>, bool) {
    match header(&kept.head, "content-encoding")
        .and_then(|encoding| decode::decode(encoding, &kept.body))
    {
        Some(decoded) if !decoded.bytes.is_empty() => (Cow::Owned(decoded.bytes), decoded.is_whole),
        Some(_) | None => (Cow::Borrowed(&kept.body), true),
    }
}

/// Why a body cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unreadable {
    /// It is beyond a limit of Hyperscale.
    TooLarge,
    /// The worker has no memory left for it.
    NoMemory,
    /// Its compressed form ends too early.
    CutOff,
    /// It is not what its headers or its first bytes announce.
    Broken,
}

/// The body as its author wrote it.
///
/// # Errors
///
/// The cause, also in words. Neither the beginning of a body nor its compressed bytes pass for it.
pub fn whole_body(kept: &KeptResponse) -> Result<Cow<'_, [u8]>, (Unreadable, String)> {
    let too_large = || {
        let why = format!(
            "the body is too large: checks and captures read at most {KEPT_BYTES_MAX} bytes"
        );
        Err((Unreadable::TooLarge, why))
    };
    if kept.is_dropped {
        let why = format!("the worker has no memory left for this response of {} bytes", kept.size);
        return Err((Unreadable::NoMemory, why));
    }
    if kept.size > kept.body.len() as u64 {
        return too_large();
    }
    // The response to HEAD names the encoding of a body that it does not have.
    let encoding = header(&kept.head, "content-encoding").filter(|_| !kept.body.is_empty());
    let Some(encoding) = encoding else { return Ok(Cow::Borrowed(&kept.body)) };
    let is_plain = || {
        // Some servers put a character set here, or `none`.
        matches!(&*encoding.to_ascii_lowercase(), "" | "identity")
            || std::str::from_utf8(&kept.body).is_ok()
    };
    match decode::decode(encoding, &kept.body) {
        Some(decoded) if decoded.bytes.len() > KEPT_BYTES_MAX => too_large(),
        Some(decoded) if decoded.is_whole => Ok(Cow::Owned(decoded.bytes)),
        Some(decoded) if decoded.ends_early => Err((
            Unreadable::CutOff,
            format!("cannot decode the body from `{encoding}`: it is cut off"),
        )),
        None if is_plain() => Ok(Cow::Borrowed(&kept.body)),
        Some(_) | None => {
            Err((Unreadable::Broken, format!("cannot decode the body from `{encoding}`")))
        }
    }
}

/// A kept response, parsed as far as somebody asks.
pub struct ResponseView<'a> {
    kept: &'a KeptResponse,
    status: u16,
    latency: Duration,
    first_byte: Duration,
    size: u64,
    body: OnceCell<Result<Cow<'a, [u8]>, String>>,
    unreadable: OnceCell<(Unreadable, String)>,
    json: OnceCell<Result<serde_json::Value, String>>,
}

impl<'a> ResponseView<'a> {
    /// A view of what was kept, with the status and the times of the exchange.
    #[must_use]
    pub fn new(
        kept: &'a KeptResponse,
        status: u16,
        latency: Duration,
        first_byte: Duration,
    ) -> Self {
        let size = kept.size;
        let (body, json) = (OnceCell::new(), OnceCell::new());
        Self { kept, status, latency, first_byte, size, body, unreadable: OnceCell::new(), json }
    }

    fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        headers(&self.kept.head)
    }

    /// The first reason why a check or a capture could not read the body. A value that such a body
    /// seems to lack may be in it.
    #[must_use]
    pub fn unreadable(&self) -> Option<(Unreadable, &str)> {
        self.unreadable.get().map(|(cause, why)| (*cause, why.as_str()))
    }

    fn refuse(&self, cause: Unreadable, why: String) -> String {
        self.unreadable.get_or_init(|| (cause, why.clone()));
        why
    }

    fn parse(&self) -> Result<serde_json::Value, String> {
        let body = self.body()?;
        let bytes = body.len();
        if bytes > JSON_BYTES_MAX {
            let why =
                format!("the body has {bytes} bytes; the maximum for JSON is {JSON_BYTES_MAX}");
            return Err(self.refuse(Unreadable::TooLarge, why));
        }
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii_end();
        serde_json::from_slice(body).map_err(|error| {
            let why = format!("the body is not valid JSON: {error}");
            let is_declared = self.header("content-type").is_some_and(|kind| {
                let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
                kind.ends_with("/json") || kind.ends_with("+json")
            });
            let is_begun = matches!(body.trim_ascii_start().first(), Some(b'{' | b'['));
            // Skipping values has no limit on their depth or on the size of numbers.
            if serde_json::from_slice::<serde::de::IgnoredAny>(body).is_ok() {
                self.refuse(Unreadable::TooLarge, format!("cannot read the JSON: {error}"))
            } else if is_begun && (is_declared || error.is_eof()) {
                self.refuse(Unreadable::Broken, why)
            } else {
                why // It is something else, such as an empty body or a page, and has no JSON values.
            }
        })
    }
}

impl ResponseFields for ResponseView<'_> {
    fn status(&self) -> u16 {
        self.status
    }

    fn latency(&self) -> Duration {
        self.latency
    }

    fn first_byte(&self) -> Duration {
        self.first_byte
    }

    fn size(&self) -> u64 {
        self.size
    }

    fn body(&self) -> Result<&[u8], String> {
        let read = || whole_body(self.kept).map_err(|(cause, why)| self.refuse(cause, why));
        self.body.get_or_init(read).as_deref().map_err(Clone::clone)
    }

    fn note_limit(&self, why: &str) {
        self.refuse(Unreadable::TooLarge, why.to_owned());
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    fn json(&self) -> Result<&serde_json::Value, String> {
        self.json.get_or_init(|| self.parse()).as_ref().map_err(Clone::clone)
    }

    fn cookie(&self, name: &str) -> Option<&str> {
        (self.headers())
            .filter(|(known, _)| known.eq_ignore_ascii_case("set-cookie"))
            .map(|(_, value)| value)
            .chain(self.kept.earlier_cookies.iter().rev().map(String::as_str))
            .filter_map(|value| value.split(';').next()?.split_once('='))
            .find(|(known, _)| known.trim() == name)
            .map(|(_, value)| value.trim())
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_expr::CompiledCapture;
    use hyperscale_model::SplitMix;
    use hyperscale_plan::{CaptureFrom, CaptureIndex};
    use proptest::prelude::*;

    use super::*;

    fn kept(head: &[u8], body: &[u8]) -> KeptResponse {
        let mut kept = KeptResponse::default();
        (kept.head, kept.body, kept.size) = (head.to_vec(), body.to_vec(), body.len() as u64);
        kept
    }

    #[test]
    fn a_header_that_is_no_text_does_not_hide_the_others() {
        let kept = kept(b"HTTP/1.1 200 OK\r\nx-name: Andr\xe9\r\nx-id: 7\r\n\r\n", b"");
        let view = ResponseView::new(&kept, 200, Duration::ZERO, Duration::ZERO);

        assert_eq!(view.header("x-id"), Some("7"));
        assert_eq!(view.header("x-name"), None);
    }

    #[test]
    fn a_body_that_cannot_be_read_is_told_from_one_without_the_value() {
        use Unreadable::{Broken, CutOff, TooLarge};
        let cause = |headers: &str, body: &[u8], path: &str| {
            let kept = kept(format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n").as_bytes(), body);
            let view = ResponseView::new(&kept, 200, Duration::ZERO, Duration::ZERO);
            let capture = CompiledCapture::new(&CaptureFrom::Json(path.to_owned())).unwrap();
            let found = capture.extract(&view, CaptureIndex::First, &mut SplitMix::new(1));
            (found.is_some(), view.unreadable().map(|(cause, _)| cause))
        };
        let nested = |depth, inner: &str| "[".repeat(depth) + inner + &"]".repeat(depth);
        let json = format!(r#"{{"a":1,"b":"{}"}}"#, "0123456789".repeat(30));
        for encoding in ["gzip", "deflate", "br", "zstd"] {
            let header = format!("content-encoding: {encoding}");
            let whole = decode::encode(encoding, json.as_bytes()).unwrap();
            assert_eq!(cause(&header, &whole, "$.a"), (true, None), "{encoding}");
            let cut = kept(format!("\n{header}\n").as_bytes(), &whole[..whole.len() - 9]);
            assert!(matches!(whole_body(&cut), Err((Broken | CutOff, _))), "{encoding}");
            assert_eq!(cause(&header, b"", "$.a"), (false, None), "{encoding}");
        }
        let frames = [&b"{\"a\""[..], b":1}"].map(|part| decode::encode("zstd", part).unwrap());
        let wide = nested(100, &("1,".repeat(50_000) + "1"));
        let rows: [(&str, &[u8], &str, _); 9] = [
            ("content-encoding: zstd", &frames.concat(), "$.a", (true, None)),
            ("content-encoding: utf-8", json.as_bytes(), "$.a", (true, None)),
            ("content-encoding: compress", b"\x1f\x9d\x90", "$.a", (false, Some(Broken))),
            ("", b"\xef\xbb\xbf{\"a\":1}", "$.a", (true, None)),
            ("", b"<html>", "$.a", (false, None)),
            ("", b"{\"a\":1,", "$.a", (false, Some(Broken))),
            ("content-type: application/json", b"{\"a\":1}x", "$.a", (false, Some(Broken))),
            ("", &nested(200, "1").into_bytes(), "$[0]", (false, Some(TooLarge))),
            ("", wide.as_bytes(), "$..a..b", (false, Some(TooLarge))),
        ];
        for (number, (headers, body, path, expected)) in rows.into_iter().enumerate() {
            assert_eq!(cause(headers, body, path), expected, "row {number}");
        }
    }

    proptest! {
        #[test]
        fn pro_03_no_answer_makes_looking_at_it_panic(
            head in proptest::collection::vec(any::<u8>(), 0..200),
            encoding in prop::sample::select(vec!["gzip", "deflate", "br", "zstd", ""]),
            body in proptest::collection::vec(any::<u8>(), 0..300),
        ) {
            let head = [
                format!("HTTP/1.1 200 OK\r\ncontent-encoding: {encoding}\r\n").as_bytes(),
                &head,
            ]
            .concat();
            let kept = kept(&head, &body);
            let view = ResponseView::new(&kept, 200, Duration::ZERO, Duration::ZERO);
            let (mut random, all) = (SplitMix::new(1), CaptureIndex::All);
            for from in [
                CaptureFrom::Json("$..*".to_owned()),
                CaptureFrom::Regex("(\\w+)=".to_owned()),
                CaptureFrom::Header("x".to_owned()),
                CaptureFrom::Cookie("x".to_owned()),
                CaptureFrom::Body,
            ] {
                let capture = CompiledCapture::new(&from).unwrap();
                let _found = capture.extract(&view, all, &mut random);
            }
        }
    }
}
