//! One HTTP/1.1 connection: a request out, its response in, parsed in place.
//!
//! Bytes are read into a buffer that all connections of a core share; only a response that arrives
//! in pieces needs memory of its own, and only for its head. Bodies are counted and dropped unless
//! somebody asks to keep them.

use std::cell::RefCell;
use std::io;
use std::mem::MaybeUninit;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, Origin, Peer, Stream, clock};

use super::HttpSettings;
use crate::answer::{Answer, Keep, KeptResponse, Trace};

/// The largest head of a response.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// Most headers of a response.
const HEADERS_MAX: usize = 256;
/// How long a body waits for `100 Continue`, as in curl.
const CONTINUE_WAIT: Duration = Duration::from_secs(1);

/// What came back.
#[derive(Debug, Default)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// Where a redirect points.
    pub location: Option<String>,
    /// Cookies that it sets, as they came.
    pub cookies: Vec<String>,
    /// The authentication that a 401 asks for.
    pub challenges: Vec<String>,
}

/// A connection to an origin, kept alive as long as both sides want.
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    peer: Rc<Peer>,
    /// Where it leads.
    pub origin: Rc<Origin>,
    opened: Instant,
    last_used: Instant,
    requests: u64,
    is_reusable: bool,
}

/// How the end of a body is known (RFC 9112, section 6.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Framing {
    Length(u64),
    Chunked(Chunk),
    UntilClose,
}

/// Where in a chunked body the reader stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Chunk {
    Size {
        value: u64,
        digits: u32,
        is_extension: bool,
    },
    Data {
        left: u64,
    },
    DataEnd,
    /// In the trailer; `line` is the length of the line so far.
    Trailer {
        line: u32,
    },
    Done,
}

struct Head {
    status: u16,
    framing: Framing,
    is_keep_alive: bool,
    location: Option<String>,
    cookies: Vec<String>,
    challenges: Vec<String>,
    len: usize,
}

impl Connection {
    /// A connection that was just opened.
    #[must_use]
    pub fn new(stream: Stream, origin: &Rc<Origin>) -> Self {
        let now = clock::now();
        Self {
            peer: Rc::new(stream.peer()),
            stream,
            origin: Rc::clone(origin),
            opened: now,
            last_used: now,
            requests: 0,
            is_reusable: true,
        }
    }

    /// Whether another request may be sent.
    #[must_use]
    pub const fn is_reusable(&self) -> bool {
        self.is_reusable
    }

    /// Whether the server has closed it.
    pub(crate) fn is_closed(&self) -> bool {
        self.stream.is_closed()
    }

    /// Whether it may carry another request now, by the limits of the plan.
    #[must_use]
    pub fn is_usable(&self, settings: &HttpSettings) -> bool {
        let is_within = |since: Instant, max: Option<Duration>| {
            max.is_none_or(|max| clock::now().saturating_duration_since(since) < max)
        };
        self.is_reusable
            && settings.max_requests.is_none_or(|max| self.requests < max)
            && is_within(self.opened, settings.max_age)
            && is_within(self.last_used, settings.idle)
    }

    /// Sends a request and reads its response to the end. `held_back` is a body that is sent only after
    /// the server has answered `expect: 100-continue`.
    ///
    /// # Errors
    ///
    /// With the outcome `reset` or `protocol`.
    pub async fn exchange(
        &mut self,
        request: &[u8],
        mut held_back: &[u8],
        is_head: bool,
        scratch: &RefCell<Box<[u8]>>,
        answer: &mut Answer<'_>,
    ) -> Result<Response, Failure> {
        let Answer { trace, keep, kept, .. } = answer;
        let is_first = self.requests == 0;
        self.requests += 1;
        // Whatever goes wrong, or whoever drops this future: a response may still be on its way.
        self.is_reusable = false;
        let lost = |error: &io::Error, has_response: bool| Failure {
            is_stale: !is_first && !has_response,
            ..Failure::new(Outcome::Reset, error.to_string())
        };
        self.stream.write(request).await.map_err(|error| lost(&error, false))?;
        trace.peer.replace(Some(Rc::clone(&self.peer)));
        trace.sent(request.len());
        if matches!(keep, Keep::All(_)) {
            trace.sent_at.set(Some(clock::now()));
        }
        kept.clear();
        let (mut has_response, mut is_wanted) = (false, false);
        // Only a response whose head comes in pieces needs this.
        let mut pieces: Vec<u8> = Vec::new();
        let (head, mut framing, mut rest_len, limit) = loop {
            let read = if held_back.is_empty() {
                self.stream.read(scratch).await
            } else {
                Box::pin(self.send_if_wanted(&mut held_back, is_wanted, scratch, trace)).await
            };
            let read = read.map_err(|error| lost(&error, has_response))?;
            if read == 0 {
                return Err(Failure {
                    is_stale: !is_first && !has_response,
                    ..Failure::new(Outcome::Reset, "the connection was closed before the response")
                });
            }
            trace.received(read);
            has_response = true;
            let buffer = scratch.borrow();
            let bytes = if pieces.is_empty() {
                &buffer[..read]
            } else {
                pieces.extend_from_slice(&buffer[..read]);
                &pieces
            };
            // Interim responses come first; the real one may follow in the same bytes.
            let mut begin = 0;
            let whole = loop {
                match parse_head(&bytes[begin..], is_head)? {
                    Some(head) if head.status < 200 => {
                        is_wanted |= head.status == 100;
                        begin += head.len;
                    }
                    other => break other,
                }
            };
            if let Some(head) = whole {
                trace.status.set(Some(head.status));
                let limit = keep.limit(head.status);
                if limit.is_some() {
                    kept.head.extend_from_slice(&bytes[begin..begin + head.len]);
                }
                let mut framing = head.framing;
                let left = consume(&mut framing, &bytes[begin + head.len..], kept, limit)?;
                break (head, framing, left, limit);
            }
            if pieces.is_empty() {
                pieces.extend_from_slice(&buffer[begin..read]);
            } else {
                pieces.drain(..begin);
            }
            if pieces.len() > HEAD_BYTES_MAX {
                let message = format!("the response headers have more than {HEAD_BYTES_MAX} bytes");
                return Err(Failure::new(Outcome::Protocol, message));
            }
        };
        while !is_done(framing) && !kept.is_over() {
            let read = self.stream.read(scratch).await.map_err(|error| lost(&error, true))?;
            if read == 0 {
                if framing == Framing::UntilClose {
                    break;
                }
                let message = "the connection was closed before the end of the response";
                return Err(Failure::new(Outcome::Reset, message));
            }
            trace.received(read);
            rest_len = consume(&mut framing, &scratch.borrow()[..read], kept, limit)?;
        }
        if rest_len > 0 && !kept.is_over() {
            let message = "unexpected data after the response";
            return Err(Failure::new(Outcome::Protocol, message));
        }
        self.is_reusable = head.is_keep_alive
            && is_done(framing)
            && head.framing != Framing::UntilClose
            && held_back.is_empty();
        self.last_used = trace.first_byte.get().unwrap_or(self.last_used);
        let Head { status, location, cookies, challenges, .. } = head;
        Ok(Response { status, location, cookies, challenges })
    }

    /// Sends the body if the server wants it or stays silent (RFC 9110, section 10.1.1), then reads.
    async fn send_if_wanted(
        &mut self,
        body: &mut &[u8],
        is_wanted: bool,
        scratch: &RefCell<Box<[u8]>>,
        trace: &Trace,
    ) -> io::Result<usize> {
        if !is_wanted
            && let Ok(read) = tokio::time::timeout(CONTINUE_WAIT, self.stream.read(scratch)).await
        {
            return read;
        }
        self.stream.write(body).await?;
        trace.sent(std::mem::take(body).len());
        trace.first_byte.set(None); // The response is still to come.
        self.stream.read(scratch).await
    }
}

fn parse_head(bytes: &[u8], is_head: bool) -> Result<Option<Head>, Failure> {
    // Left unwritten: most responses have few headers, and this is done for each.
    let mut headers = [const { MaybeUninit::uninit() }; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut []);
    let parser = httparse::ParserConfig::default();
    let len = match parser.parse_response_with_uninit_headers(&mut response, bytes, &mut headers) {
        Ok(httparse::Status::Complete(len)) => len,
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(error) => {
            return Err(Failure::new(
                Outcome::Protocol,
                format!("invalid HTTP/1.1 response: {error}"),
            ));
        }
    };
    let status = response.code.unwrap_or(0);
    let mut is_keep_alive = response.version == Some(1);
    let (mut length, mut is_chunked, mut location) = (None, false, None);
    let (mut cookies, mut challenges) = (Vec::new(), Vec::new());
    for header in response.headers.iter() {
        let name = header.name;
        if name.eq_ignore_ascii_case("content-length") {
            let text = std::str::from_utf8(header.value).unwrap_or_default().trim();
            match text.parse::<u64>() {
                Ok(value) if length.is_none_or(|known| known == value) => length = Some(value),
                Ok(_) | Err(_) => {
                    let message = format!("invalid content length `{text}`");
                    return Err(Failure::new(Outcome::Protocol, message));
                }
            }
        } else if name.eq_ignore_ascii_case("transfer-encoding") {
            is_chunked = words(header.value).last().is_some_and(|word| is(word, b"chunked"));
        } else if name.eq_ignore_ascii_case("connection") {
            let has = |wanted| words(header.value).any(|word| is(word, wanted));
            is_keep_alive = (is_keep_alive || has(b"keep-alive")) && !has(b"close");
        } else if name.eq_ignore_ascii_case("location") {
            location = std::str::from_utf8(header.value).ok().map(str::to_owned);
        } else if name.eq_ignore_ascii_case("set-cookie") {
            cookies.extend(std::str::from_utf8(header.value).ok().map(str::to_owned));
        } else if status == 401 && name.eq_ignore_ascii_case("www-authenticate") {
            challenges.extend(std::str::from_utf8(header.value).ok().map(str::to_owned));
        }
    }
    let framing = if is_head || status < 200 || matches!(status, 204 | 304) {
        Framing::Length(0)
    } else if is_chunked {
        Framing::Chunked(Chunk::Size { value: 0, digits: 0, is_extension: false })
    } else {
        length.map_or(Framing::UntilClose, Framing::Length)
    };
    Ok(Some(Head { status, framing, is_keep_alive, location, cookies, challenges, len }))
}

/// The words of a header's list, compared in place: this runs for every response.
fn words(value: &[u8]) -> impl Iterator<Item = &[u8]> {
    value.split(|&byte| byte == b',').map(<[u8]>::trim_ascii)
}

fn is(word: &[u8], wanted: &[u8]) -> bool {
    word.eq_ignore_ascii_case(wanted)
}

const fn is_done(framing: Framing) -> bool {
    matches!(framing, Framing::Length(0) | Framing::Chunked(Chunk::Done))
}

/// Counts body bytes off; returns how many are left that belong to no body.
fn consume(
    framing: &mut Framing,
    bytes: &[u8],
    kept: &mut KeptResponse,
    limit: Option<usize>,
) -> Result<usize, Failure> {
    match framing {
        Framing::UntilClose => {
            kept.add(limit, bytes);
            Ok(0)
        }
        Framing::Length(left) => {
            let taken = usize::try_from(*left).unwrap_or(bytes.len()).min(bytes.len());
            *left -= taken as u64;
            kept.add(limit, &bytes[..taken]);
            Ok(bytes.len() - taken)
        }
        Framing::Chunked(chunk) => consume_chunks(chunk, bytes, kept, limit),
    }
}

fn consume_chunks(
    chunk: &mut Chunk,
    mut bytes: &[u8],
    kept: &mut KeptResponse,
    limit: Option<usize>,
) -> Result<usize, Failure> {
    let malformed = || Failure::new(Outcome::Protocol, "invalid chunked body");
    while let Some((&byte, rest)) = bytes.split_first() {
        match chunk {
            Chunk::Size { value, digits, is_extension } => {
                bytes = rest;
                match (byte, char::from(byte).to_digit(16)) {
                    (b'\n', _) if *digits > 0 => {
                        *chunk = match *value {
                            0 => Chunk::Trailer { line: 0 },
                            left => Chunk::Data { left },
                        };
                    }
                    (b'\r', _) => {}
                    (_, Some(digit)) if !*is_extension => {
                        *digits += 1;
                        if *digits > 15 {
                            return Err(malformed());
                        }
                        *value = *value << 4 | u64::from(digit);
                    }
                    (b';' | b' ' | b'\t', _) if *digits > 0 => *is_extension = true,
                    _ if *is_extension => {}
                    _ => return Err(malformed()),
                }
            }
            Chunk::Data { left } => {
                let taken = usize::try_from(*left).unwrap_or(bytes.len()).min(bytes.len());
                *left -= taken as u64;
                kept.add(limit, &bytes[..taken]);
                bytes = &bytes[taken..];
                if *left == 0 {
                    *chunk = Chunk::DataEnd;
                }
            }
            Chunk::DataEnd => {
                bytes = rest;
                match byte {
                    b'\r' => {}
                    b'\n' => *chunk = Chunk::Size { value: 0, digits: 0, is_extension: false },
                    _ => return Err(malformed()),
                }
            }
            Chunk::Trailer { line } => {
                bytes = rest;
                match byte {
                    b'\n' if *line == 0 => *chunk = Chunk::Done,
                    b'\n' => *line = 0,
                    b'\r' => {}
                    _ => *line += 1,
                }
            }
            Chunk::Done => return Ok(bytes.len()),
        }
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn chunked() -> Framing {
        Framing::Chunked(Chunk::Size { value: 0, digits: 0, is_extension: false })
    }

    /// Takes a piece of a body that keeps up to 100 bytes.
    fn consumed(
        framing: &mut Framing,
        bytes: &[u8],
        kept: &mut KeptResponse,
    ) -> Result<usize, Failure> {
        consume(framing, bytes, kept, Some(100))
    }

    #[test]
    fn responses_may_have_many_headers() {
        let many: String = (0..200).map(|at| format!("x-{at}: 1\r\n")).collect();
        let response = format!("HTTP/1.1 204 Yes\r\n{many}\r\n");

        let head = parse_head(response.as_bytes(), false).unwrap().unwrap();

        assert_eq!((head.status, head.len), (204, response.len()));
    }

    #[test]
    fn a_chunked_body_ends_at_the_same_place_however_it_is_cut() {
        let body = b"4\r\nWiki\r\n6;x=y\r\npedia \r\n0\r\nTrailer: a\r\n\r\n";
        for cut in 0..body.len() {
            let mut framing = chunked();
            let mut kept = KeptResponse::default();
            let first = consumed(&mut framing, &body[..cut], &mut kept).unwrap();
            assert!(!is_done(framing), "done after {cut} of {} bytes", body.len());
            let second = consumed(&mut framing, &body[cut..], &mut kept).unwrap();
            assert!(is_done(framing), "not done when cut at {cut}");
            assert_eq!((first, second), (0, 0));
            assert_eq!(kept.body, b"Wikipedia ", "cut at {cut}");
        }
    }

    #[test]
    fn what_is_no_http_is_a_protocol_failure() {
        let cases: [&[u8]; 4] = [
            b"SSH-2.0-x\r\n\r\n",
            b"HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n",
            b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n",
            b"HTTP/1.1 abc\r\n\r\n",
        ];
        for bytes in cases {
            let failure = parse_head(bytes, false).err().map(|failure| failure.outcome);
            assert_eq!(failure, Some(Outcome::Protocol), "{}", bytes.escape_ascii());
        }
        assert!(consumed(&mut chunked(), b"zz\r\n", &mut KeptResponse::default()).is_err());
        assert!(
            consumed(&mut chunked(), b"fffffffffffffffff\r\n", &mut KeptResponse::default())
                .is_err()
        );
    }

    #[test]
    fn framing_follows_the_rfc() {
        let rows: [(&[u8], bool, Framing, bool); 6] = [
            (b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n", false, Framing::Length(5), true),
            (b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n", true, Framing::Length(0), true),
            (b"HTTP/1.1 204 No\r\ncontent-length: 5\r\n\r\n", false, Framing::Length(0), true),
            (
                b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, Chunked\r\n\r\n",
                false,
                chunked(),
                true,
            ),
            (b"HTTP/1.0 200 OK\r\n\r\n", false, Framing::UntilClose, false),
            (
                b"HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\ncontent-length: 0\r\n\r\n",
                false,
                Framing::Length(0),
                true,
            ),
        ];
        for (bytes, is_head, framing, is_keep_alive) in rows {
            let head = parse_head(bytes, is_head).unwrap().unwrap();
            assert_eq!(head.framing, framing, "{}", bytes.escape_ascii());
            assert_eq!(head.is_keep_alive, is_keep_alive, "{}", bytes.escape_ascii());
        }
    }

    /// What a body comes to, however it is cut: an error, or whether it is whole and how many bytes
    /// follow it.
    fn read_in(framing: Framing, pieces: &[&[u8]]) -> Option<(bool, usize, Vec<u8>)> {
        let (mut framing, mut kept, mut left) = (framing, KeptResponse::default(), 0);
        for piece in pieces {
            left += consume(&mut framing, piece, &mut kept, Some(64)).ok()?;
        }
        Some((is_done(framing), left, kept.body))
    }

    proptest! {
        #[test]
        fn pro_03_no_bytes_make_the_parser_of_answers_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..300), is_head in any::<bool>(),
        ) {
            let with_status = [b"HTTP/1.1 200 OK\r\n", bytes.as_slice()].concat();
            for bytes in [bytes, with_status] {
                if let Ok(Some(head)) = parse_head(&bytes, is_head) {
                    prop_assert!(head.len <= bytes.len());
                }
            }
        }

        #[test]
        fn pro_03_damaged_answers_never_panic(
            at in 0usize..140, flip in 1u8..=255, cut in 0usize..140,
        ) {
            let mut bytes = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\
                Set-Cookie: a=b; Path=/\r\nConnection: keep-alive\r\n\r\n\
                a;x=y\r\n0123456789\r\n0\r\nx: y\r\n\r\n"
                .to_vec();
            let length = bytes.len();
            bytes[at % length] ^= flip;
            bytes.truncate(cut.max(1));
            if let Ok(Some(head)) = parse_head(&bytes, false) {
                let _read = read_in(head.framing, &[&bytes[head.len..]]);
            }
        }

        #[test]
        fn pro_02_any_cut_of_any_chunks_comes_to_the_same(
            bytes in proptest::collection::vec(
                prop::sample::select(b"0123af;xyz \r\n\r\n\r\n\xff".to_vec()), 0..60,
            ),
            cut in 0usize..60,
        ) {
            let (first, second) = bytes.split_at(cut.min(bytes.len()));
            prop_assert_eq!(read_in(chunked(), &[&bytes]), read_in(chunked(), &[first, second]));
        }
    }
}
