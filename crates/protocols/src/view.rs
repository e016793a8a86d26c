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

/// A kept response, parsed as far as somebody asks.
pub struct ResponseView<'a> {
    kept: &'a KeptResponse,
    status: u16,
    latency: Duration,
    first_byte: Duration,
    size: u64,
    body: OnceCell<Option<Vec<u8>>>,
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
        Self { kept, status, latency, first_byte, size, body, json }
    }

    fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        headers(&self.kept.head)
    }

    /// The body as its author wrote it, if it came in an encoding that can be undone. What cannot
    /// be read is shown as it came.
    fn decode(&self) -> Option<Vec<u8>> {
        let decoded = decode::decode(self.header("content-encoding")?, &self.kept.body)?;
        decoded.is_whole.then_some(decoded.bytes)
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
        let body = self.body.get_or_init(|| self.decode()).as_deref().unwrap_or(&self.kept.body);
        if body.len() > KEPT_BYTES_MAX || self.kept.size > self.kept.body.len() as u64 {
            return Err(format!(
                "the body is too large: checks and captures read at most {KEPT_BYTES_MAX} bytes"
            ));
        }
        Ok(body)
    }

    fn header(&self, name: &str) -> Option<&str> {
        self.headers().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    fn json(&self) -> Result<&serde_json::Value, String> {
        let read = || {
            let body = self.body()?;
            let bytes = body.len();
            if bytes > JSON_BYTES_MAX {
                return Err(format!(
                    "the body has {bytes} bytes; the maximum for JSON is {JSON_BYTES_MAX}"
                ));
            }
            serde_json::from_slice(body).map_err(|error| match self.header("content-encoding") {
                Some(encoding) if self.body.get().is_none_or(Option::is_none) => {
                    format!("cannot decode the body from `{encoding}`")
                }
                Some(_) | None => format!("the body is not valid JSON: {error}"),
            })
        };
        self.json.get_or_init(read).as_ref().map_err(Clone::clone)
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
