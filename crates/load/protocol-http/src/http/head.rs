//! The head of an HTTP/1.1 response (RFC 9112), parsed in place.
//!
//! Three parsers are tried in turn, each slower and more tolerant than the one before: `scan`,
//! httparse, and `lenient`. All of them pass their headers to a [`HeadBuilder`].

mod lenient;
mod scan;

use std::mem::MaybeUninit;

use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::{decode, sse};

use crate::http::framing::{Chunk, Framing};
use crate::http::response::Response;

/// A response with more headers than this needs the slower, lenient parser.
const HEADERS_MAX: usize = 256;

/// The status line and the headers of a response.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) response: Response,
    pub(super) framing: Framing,
    pub(super) is_keep_alive: bool,
    /// Its length on the wire.
    pub(super) len: usize,
    /// The head with one line per header, if it used obsolete syntax.
    pub(super) unfolded: Option<Vec<u8>>,
}

impl Head {
    /// Whether another response follows.
    pub(super) const fn is_interim(&self) -> bool {
        self.response.status < 200 && self.response.status != 101
    }
}

/// Parses the head at the start of `bytes`; `None` if it is not complete yet. `is_head` says
/// whether the request had the method `HEAD`.
#[inline]
pub(super) fn parse_head(bytes: &[u8], is_head: bool) -> Result<Option<Head>, Failure> {
    match scan::parse_head(bytes, is_head) {
        Some(head) => Ok(Some(head)),
        None => parse_any_head(bytes, is_head),
    }
}

/// Parses a head that may be incomplete, unusual, or invalid.
#[cold]
#[inline(never)]
fn parse_any_head(bytes: &[u8], is_head: bool) -> Result<Option<Head>, Failure> {
    // Uninitialized: most responses have few headers.
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut []);
    let parser = httparse::ParserConfig::default();
    match parser.parse_response_with_uninit_headers(&mut response, bytes, &mut headers) {
        Ok(httparse::Status::Complete(len)) => interpret(&response, len, is_head).map(Some),
        Ok(httparse::Status::Partial) => Ok(None),
        Err(_) => lenient::parse_head(bytes, is_head),
    }
}

fn interpret(
    parsed: &httparse::Response<'_, '_>,
    len: usize,
    is_head: bool,
) -> Result<Head, Failure> {
    let mut builder = HeadBuilder::new(parsed.code.unwrap_or(0), parsed.version.unwrap_or(0));
    for header in parsed.headers.iter() {
        builder.add_header(header.name.as_bytes(), header.value)?;
    }
    Ok(builder.finish(len, is_head))
}

/// Determines from the headers where the body ends, and whether the connection stays open.
struct HeadBuilder {
    response: Response,
    is_keep_alive: bool,
    is_close: bool,
    length: Option<u64>,
    coding: TransferCoding,
}

impl HeadBuilder {
    /// The headers that [`Self::add_header`] handles itself. The scanner skips unlisted headers.
    const HEADER_NAMES: &[&str] = &["content-length", "transfer-encoding", "connection"];

    #[inline]
    fn new(status: u16, minor_version: u8) -> Self {
        Self {
            response: Response { status, ..Response::default() },
            // HTTP/1.1 keeps connections open by default, and HTTP/1.0 only if a header says so.
            is_keep_alive: minor_version == 1,
            is_close: false,
            length: None,
            coding: TransferCoding::Identity,
        }
    }

    #[inline(always)]
    fn add_header(&mut self, name: &[u8], value: &[u8]) -> Result<(), Failure> {
        if is_name(name, b"content-length") {
            self.length = match (self.length, short_number(value)) {
                (None, Some(number)) => Some(number),
                _ => merge_lengths(self.length, value)?,
            };
        } else if is_name(name, b"transfer-encoding") {
            self.coding = TransferCoding::last_of(value);
        } else if is_name(name, b"connection") {
            // The usual value needs no parsing.
            if value == b"keep-alive" {
                self.is_keep_alive = true;
            } else {
                self.add_connection_options(value);
            }
        } else {
            self.add_response_header(name, value);
        }
        Ok(())
    }

    #[inline(never)]
    fn add_connection_options(&mut self, value: &[u8]) {
        self.is_keep_alive |= has_word(value, b"keep-alive");
        self.is_close |= has_word(value, b"close");
    }

    /// Keeps a header if the client acts on it, such as `location`. Few headers get here, so this
    /// stays out of the scanner's loop.
    #[inline(never)]
    fn add_response_header(&mut self, name: &[u8], value: &[u8]) {
        self.response.add_header(name, value);
    }

    /// `len` is the size of the head on the wire, and `is_head` says that the request's method was
    /// `HEAD`.
    #[inline(always)]
    fn finish(self, len: usize, is_head: bool) -> Head {
        let status = self.response.status;
        let framing = if status == 101 {
            // All further bytes belong to the protocol that the server has switched to.
            Framing::UntilClose
        } else if is_head || status < 200 || matches!(status, 204 | 304) {
            // These responses have no body, whatever their headers say (section 6.3).
            Framing::Length(0)
        } else {
            match self.coding {
                TransferCoding::Chunked => Framing::Chunked(Chunk::START),
                TransferCoding::Other => Framing::UntilClose,
                TransferCoding::Identity => {
                    self.length.map_or(Framing::UntilClose, Framing::Length)
                }
            }
        };

        let is_keep_alive = self.is_keep_alive && !self.is_close;
        Head { response: self.response, framing, is_keep_alive, len, unfolded: None }
    }
}

/// Compares a header's name with one of lowercase letters and hyphens, ignoring case. It compares
/// eight bytes at a time, and would mistake a CR for a hyphen, but no parser allows CR in a name.
#[inline(always)]
fn is_name<const LEN: usize>(name: &[u8], wanted: &[u8; LEN]) -> bool {
    const LOWERCASE_BITS: u64 = u64::from_ne_bytes([0x20; 8]);
    const { assert!(LEN >= 8 && LEN <= 24) };

    let is_equal_at = |offset: usize| {
        let found = name[offset..].first_chunk::<8>().copied().map(u64::from_ne_bytes);
        let expected = wanted[offset..].first_chunk::<8>().copied().map(u64::from_ne_bytes);
        found.map(|word| word | LOWERCASE_BITS) == expected
    };
    name.len() == LEN && is_equal_at(0) && is_equal_at(LEN - 8) && (LEN <= 16 || is_equal_at(8))
}

/// The last coding in `transfer-encoding`. Any but `Identity` overrides `content-length`.
enum TransferCoding {
    Identity,
    Chunked,
    Other,
}

impl TransferCoding {
    #[inline(never)]
    fn last_of(header: &[u8]) -> Self {
        // The usual value needs no parsing.
        if header == b"chunked" {
            return Self::Chunked;
        }

        match words(header).last() {
            Some(word) if word.eq_ignore_ascii_case(b"chunked") => Self::Chunked,
            Some(word) if !word.eq_ignore_ascii_case(b"identity") => Self::Other,
            Some(_) | None => Self::Identity,
        }
    }
}

/// Parses a `content-length` header that is repeated or unusual. A proxy may merge several headers
/// into a list (RFC 9110, section 8.6), but all values must agree.
#[cold]
fn merge_lengths(mut length: Option<u64>, header: &[u8]) -> Result<Option<u64>, Failure> {
    for word in words(header) {
        match str::from_utf8(word).unwrap_or_default().parse::<u64>() {
            Ok(number) if length.is_none_or(|known| known == number) => length = Some(number),
            Ok(_) | Err(_) => {
                return Err(invalid(format!("invalid content length `{}`", header.escape_ascii())));
            }
        }
    }
    Ok(length)
}

/// Parses up to 18 digits, which need no check for overflow. Returns `None` for any other text.
#[inline]
fn short_number(text: &[u8]) -> Option<u64> {
    if !(1..=18).contains(&text.len()) {
        return None;
    }
    text.iter()
        .try_fold(0, |number, &byte| Some(number * 10 + u64::from(char::from(byte).to_digit(10)?)))
}

fn invalid(message: String) -> Failure {
    Failure::new(Outcome::Protocol, message)
}

/// The words of a header's list, compared in place: this runs for every response.
fn words(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii)
}

/// Whether a comma-separated header value contains a word, ignoring case.
pub(crate) fn has_word(value: &[u8], wanted: &[u8]) -> bool {
    words(value).any(|word| word.eq_ignore_ascii_case(wanted))
}

/// The values of one header in a head that was kept, of any version of HTTP.
pub(crate) fn values<'a>(head: &'a [u8], name: &'a str) -> impl Iterator<Item = &'a [u8]> {
    head.split(|&byte| byte == b'\n').skip(1).filter_map(|line| {
        let (start, rest) = line.split_at_checked(name.len())?;
        let value = rest.strip_prefix(b":").filter(|_| start.eq_ignore_ascii_case(name.as_bytes()));
        value.map(<[u8]>::trim_ascii)
    })
}

/// Fails a successful response that is not a stream of events, such as a sign-in page.
pub(crate) fn check_event_stream(status: u16, head: &[u8]) -> Result<(), Failure> {
    let content_type = values(head, "content-type").next().unwrap_or_default();
    let media_type =
        content_type.split(|&byte| byte == b';').next().unwrap_or_default().trim_ascii();

    // With 204, a server says that there are no more events. A redirect that was not followed
    // counts as a success too, but is not expected to be a stream.
    if status == 204 || status >= 300 {
        return Ok(());
    }

    if media_type.eq_ignore_ascii_case(sse::CONTENT_TYPE.as_bytes()) {
        // The event parser reads the bytes as they arrive, without decompressing them. `ACCEPTED`
        // lists the compression formats that the client supports for other bodies.
        let is_compressed = |encoding: &[u8]| {
            decode::ACCEPTED.split(", ").any(|known| has_word(encoding, known.as_bytes()))
        };
        if values(head, "content-encoding").any(is_compressed) {
            let message = "compressed events cannot be read; send `accept-encoding: identity`";
            return Err(Failure::new(Outcome::Protocol, message));
        }
        return Ok(());
    }

    let found = if media_type.is_empty() {
        "none".to_owned()
    } else {
        format!("`{}`", media_type.escape_ascii())
    };
    let message = format!("expected the content type `{}`, found {found}", sse::CONTENT_TYPE);
    Err(Failure::new(Outcome::Protocol, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folded_lines_become_one_however_the_head_is_cut() {
        let bytes = b"HTTP/1.1  200 OK\r\nx-a: one\r\n \ttwo\r\nSet-Cookie : a=b;\r\n Path=/\r\n\
                      content-length:\r\n 5\r\n\r\n";
        for cut in 0..bytes.len() {
            assert!(parse_head(&bytes[..cut], false).unwrap().is_none(), "cut at {cut}");
        }

        let head = parse_head(bytes, false).unwrap().unwrap();

        assert_eq!((head.len, head.framing), (bytes.len(), Framing::Length(5)));
        assert_eq!(head.response.cookies(), [b"a=b; Path=/"]);
        assert_eq!(values(&head.unfolded.unwrap(), "X-A").collect::<Vec<_>>(), [b"one two"]);
    }

    #[test]
    fn every_byte_of_a_name_is_compared_without_case() {
        let wanted = b"transfer-encoding";
        for offset in 0..wanted.len() {
            for byte in (0..=u8::MAX).filter(|&byte| byte != b'\r') {
                let mut name = *wanted;
                name[offset] = byte;

                assert_eq!(is_name(&name, wanted), name.eq_ignore_ascii_case(wanted));
            }
        }
    }

    #[test]
    fn the_last_coding_decides_where_a_body_ends() {
        let rows = [
            ("content-length: 5, 5", Framing::Length(5)),
            ("content-length: 5\r\ntransfer-encoding: identity", Framing::Length(5)),
            ("content-length: 5\r\ntransfer-encoding: gzip", Framing::UntilClose),
        ];
        for (lines, framing) in rows {
            let bytes = format!("HTTP/1.1 200 OK\r\n{lines}\r\n\r\n");

            assert_eq!(parse_head(bytes.as_bytes(), false).unwrap().unwrap().framing, framing);
        }
    }
}
