//! Lazy decoding of a response for checks, captures, and transcripts.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::time::Duration;

use hyperscale_expr::{
    BodyError, Json, JsonErrorKind, JsonIndex, ResponseFields, Trees, Unreadable,
};

use crate::budget::KEPT_BYTES_MAX;
use crate::charset::{BodyText, body_text, header_text};
use crate::decode;
use crate::kept::KeptResponse;
use crate::sse::{CONTENT_TYPE as EVENT_STREAM, as_json as events_as_json};

/// Returns the values of all headers with this name. This runs for each response of a script, so
/// other lines are not decoded.
fn headers<'a>(head: &'a [u8], wanted: &str) -> impl DoubleEndedIterator<Item = Cow<'a, str>> {
    // Every header follows a line feed, because the first line is the status line.
    // The position of the colon rules out most lines, without a call to compare their names.
    let candidates = memchr::memchr_iter(b'\n', head)
        .filter(move |&line_feed| head.get(line_feed + 1 + wanted.len()) == Some(&b':'));

    candidates.filter_map(move |line_feed| {
        let (name, rest) = head[line_feed + 1..].split_at_checked(wanted.len())?;
        let rest = rest.strip_prefix(b":")?;
        if !name.eq_ignore_ascii_case(wanted.as_bytes()) {
            return None;
        }

        let line_end = memchr::memchr(b'\n', rest).unwrap_or(rest.len());
        Some(header_text(rest[..line_end].trim_ascii()))
    })
}

/// The first header of a name.
fn header<'a>(head: &'a [u8], wanted: &str) -> Option<Cow<'a, str>> {
    headers(head, wanted).next()
}

/// The codings of a body, which several lines can list.
fn content_encoding(head: &[u8]) -> Option<Cow<'_, str>> {
    headers(head, "content-encoding").reduce(|first, next| format!("{first}, {next}").into())
}

impl KeptResponse {
    /// The first header of that name, whatever its case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<String> {
        header(&self.head, name).map(Cow::into_owned)
    }

    /// The text of its body, once that is decompressed.
    ///
    /// # Errors
    ///
    /// If its character set is unknown.
    pub fn text_of<'a>(&self, body: &'a [u8]) -> Result<BodyText<'a>, BodyError> {
        body_text(&headers(&self.head, "content-type").next_back().unwrap_or_default(), body)
    }
}

/// The decoded body for display, even if only a prefix was kept, and whether decoding reached its
/// end.
pub fn readable_body(kept: &KeptResponse) -> (Cow<'_, [u8]>, bool) {
    match content_encoding(&kept.head).and_then(|encoding| decode::decode(&encoding, &kept.body)) {
        Some(decoded) if !decoded.bytes.is_empty() => (Cow::Owned(decoded.bytes), decoded.is_whole),
        Some(_) | None => (Cow::Borrowed(&kept.body), true),
    }
}

/// The complete, decompressed body.
///
/// # Errors
/// If the body is truncated, too large, or cannot be decoded. A prefix or the compressed bytes are
/// never returned instead.
pub fn whole_body(kept: &KeptResponse) -> Result<Cow<'_, [u8]>, BodyError> {
    let too_large = || Err(BodyError::TooLarge { bytes_max: KEPT_BYTES_MAX });
    if kept.is_dropped {
        return Err(BodyError::NoMemory { size: kept.size });
    }
    // `size` also counts the bytes that arrived after the limit for keeping was reached.
    // The error assumes that this limit was `KEPT_BYTES_MAX`, as for a step that reads its body.
    if kept.size > kept.body.len() as u64 {
        return too_large();
    }

    let encoding = match content_encoding(&kept.head) {
        // A response to HEAD names the encoding of a body that it does not have.
        Some(encoding) if !kept.body.is_empty() => encoding,
        _ => return Ok(Cow::Borrowed(&kept.body)),
    };

    // `decode` returns `None` if the header names no supported compression. Some servers put a
    // character set or `none` there, so such a body is still accepted if it is valid UTF-8.
    let is_uncompressed = || {
        matches!(&*encoding.to_ascii_lowercase(), "" | "identity")
            || std::str::from_utf8(&kept.body).is_ok()
    };
    match decode::decode(&encoding, &kept.body) {
        // Decoding stops one byte past the limit, and also sets `is_whole` then.
        Some(decoded) if decoded.bytes.len() > KEPT_BYTES_MAX => too_large(),
        Some(decoded) if decoded.is_whole => Ok(Cow::Owned(decoded.bytes)),
        Some(decoded) if decoded.ends_early => {
            Err(BodyError::Truncated { encoding: encoding.into() })
        }
        None if is_uncompressed() => Ok(Cow::Borrowed(&kept.body)),
        Some(_) | None => Err(BodyError::Undecodable { encoding: encoding.into() }),
    }
}

/// A kept response that is parsed on demand.
pub struct ResponseView<'a> {
    kept: &'a KeptResponse,
    status: u16,
    latency: Duration,
    first_byte: Duration,
    size: u64,
    is_redirected: bool,
    body: OnceCell<Result<Cow<'a, [u8]>, BodyError>>,
    unreadable: OnceCell<(Unreadable, String)>,
    text: OnceCell<Result<BodyText<'a>, BodyError>>,
    json: OnceCell<Result<JsonIndex, BodyError>>,
    /// For an event stream: the data of its events as a JSON array.
    events: OnceCell<Option<String>>,
    /// The parsed documents for CSS selectors and XPath.
    trees: Trees,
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
        Self {
            kept,
            status,
            latency,
            first_byte,
            size: kept.size,
            is_redirected: false,
            body: OnceCell::new(),
            unreadable: OnceCell::new(),
            text: OnceCell::new(),
            json: OnceCell::new(),
            events: OnceCell::new(),
            trees: Trees::default(),
        }
    }

    /// Sets whether a redirect has led to the response.
    pub const fn set_redirected(&mut self, is_redirected: bool) {
        self.is_redirected = is_redirected;
    }

    /// The first reason why a check or a capture could not read the body. If there is one, a value
    /// that seems to be missing may in fact be in the body.
    #[must_use]
    pub fn unreadable(&self) -> Option<(Unreadable, &str)> {
        self.unreadable.get().map(|(cause, message)| (*cause, message.as_str()))
    }

    /// Records the error for [`Self::unreadable`], and returns it.
    fn mark_unreadable(&self, error: BodyError) -> BodyError {
        self.unreadable.get_or_init(|| (error.kind(), error.to_string()));
        error
    }

    fn decompressed_body(&self) -> Result<&Cow<'a, [u8]>, BodyError> {
        let read = || whole_body(self.kept).map_err(|error| self.mark_unreadable(error));
        self.body.get_or_init(read).as_ref().map_err(Clone::clone)
    }

    fn decoded_text(&self) -> Result<&BodyText<'a>, BodyError> {
        let decode = || {
            let text = match self.decompressed_body()? {
                Cow::Borrowed(body) => self.kept.text_of(body),
                Cow::Owned(body) => self.kept.text_of(body).map(|BodyText { text, has_errors }| {
                    BodyText { text: text.into_owned().into(), has_errors }
                }),
            };
            text.map_err(|error| self.mark_unreadable(error))
        };
        self.text.get_or_init(decode).as_ref().map_err(Clone::clone)
    }

    /// Returns the text to parse as JSON: the body, or an array with the events of an event stream.
    fn json_text(&self) -> Result<&str, BodyError> {
        let text = &self.decoded_text()?.text;
        let events = self.events.get_or_init(|| {
            let has_events = !starts_like_json(text) && self.declares_event_stream();
            has_events.then(|| events_as_json(text))
        });
        Ok(events.as_deref().unwrap_or(text))
    }

    /// Parses the body as JSON. Damaged JSON is also marked as unreadable, because it may contain
    /// the value that a check looks for.
    fn parse_json(&self) -> Result<JsonIndex, BodyError> {
        let text = self.json_text()?;
        let has_invalid_bytes = self.decoded_text()?.has_errors;
        let error = match JsonIndex::of(text) {
            Ok(_) if has_invalid_bytes => {
                return Err(self.mark_unreadable(BodyError::InvalidBytesInJson));
            }
            Ok(index) => return Ok(index),
            Err(error) => error,
        };

        // An empty body or an HTML page is not damaged JSON. It simply has no JSON values.
        let is_damaged_json = match error.kind {
            JsonErrorKind::Limit => {
                return Err(self.mark_unreadable(BodyError::JsonOverLimit(Box::new(error))));
            }
            JsonErrorKind::EndsEarly => starts_like_json(text),
            // Plain text can also start with a bracket, so the content type must agree.
            JsonErrorKind::Expected(_) => starts_like_json(text) && self.declares_json(),
        };
        let invalid = BodyError::InvalidJson(Box::new(error));
        Err(if is_damaged_json { self.mark_unreadable(invalid) } else { invalid })
    }

    fn declares_event_stream(&self) -> bool {
        self.header("content-type").is_some_and(|value| value.starts_with(EVENT_STREAM))
    }

    fn declares_json(&self) -> bool {
        let Some(content_type) = self.header("content-type") else { return false };
        let media_type = content_type.split(';').next().unwrap_or_default();
        let media_type = media_type.trim().to_ascii_lowercase();
        media_type.ends_with("/json") || media_type.ends_with("+json")
    }
}

impl ResponseFields for ResponseView<'_> {
    fn status(&self) -> u16 {
        self.status
    }

    fn url(&self) -> &str {
        if self.kept.has_status_line() { &self.kept.url } else { "" }
    }

    fn is_redirected(&self) -> bool {
        self.is_redirected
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

    fn body(&self) -> Result<&[u8], BodyError> {
        self.decompressed_body().map(|body| &**body)
    }

    fn text(&self) -> Result<&str, BodyError> {
        self.decoded_text().map(|decoded| &*decoded.text)
    }

    fn has_invalid_text(&self) -> bool {
        matches!(self.text.get(), Some(Ok(BodyText { has_errors: true, .. })))
    }

    fn record_unreadable(&self, cause: Unreadable, message: &str) {
        self.unreadable.get_or_init(|| (cause, message.to_owned()));
    }

    fn headers<'v>(&'v self, name: &str, each: &mut dyn FnMut(Cow<'v, str>)) {
        headers(&self.kept.head, name).for_each(each);
    }

    fn head(&self) -> &[u8] {
        &self.kept.head
    }

    fn json(&self) -> Result<Json<'_>, BodyError> {
        let index = self.json.get_or_init(|| self.parse_json()).as_ref().map_err(Clone::clone)?;
        Ok(index.root(self.json_text()?))
    }

    fn trees(&self) -> &Trees {
        &self.trees
    }

    fn cookie(&self, name: &str) -> Option<Cow<'_, str>> {
        // The cookie may have been set by a redirect. The last value wins.
        let earlier = self.kept.earlier_cookies.iter().map(|line| Cow::Borrowed(line.as_str()));
        earlier.chain(headers(&self.kept.head, "set-cookie")).rev().find_map(|line| {
            let (cookie_name, value) = line.split(';').next()?.split_once('=')?;
            (cookie_name.trim() == name).then(|| value.trim().to_owned().into())
        })
    }
}

fn starts_like_json(text: &str) -> bool {
    text.trim_ascii_start().starts_with(['{', '['])
}

#[cfg(test)]
mod tests;
