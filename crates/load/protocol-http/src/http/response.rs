//! The head of a response, and the framing of its body.

use hyperscale_protocol::SERVER_TIMING_BYTES_MAX;
use hyperscale_protocol::verify::Codings;

use crate::http::redirect::Redirect;

/// The status of a response, and the headers that the client acts on.
#[derive(Debug, Default)]
pub struct Response {
    /// The status.
    pub status: u16,
    pub(crate) codings: Codings,
    /// Boxed: most responses have none, and each passes through several futures.
    pub(crate) rare: Option<Box<RareHeaders>>,
}

#[derive(Debug, Default)]
pub(crate) struct RareHeaders {
    location: Option<String>,
    cookies: Vec<Vec<u8>>,
    challenges: Vec<String>,
    timing: Vec<u8>,
}

impl Response {
    /// The `location` header.
    #[must_use]
    pub fn location(&self) -> Option<&str> {
        self.rare.as_ref()?.location.as_deref()
    }

    /// The raw `set-cookie` headers.
    pub(crate) fn cookies(&self) -> &[Vec<u8>] {
        self.rare.as_ref().map_or(&[], |rare| &rare.cookies)
    }

    /// The `www-authenticate` headers of a 401.
    pub(crate) fn challenges(&self) -> &[String] {
        self.rare.as_ref().map_or(&[], |rare| &rare.challenges)
    }

    /// Its `server-timing` headers, a line each.
    pub(crate) fn timing(&self) -> &[u8] {
        self.rare.as_ref().map_or(&[], |rare| &rare.timing)
    }

    /// Records a header of any HTTP version; false if the client does not act on it.
    pub(crate) fn take(&mut self, name: &[u8], value: &[u8]) -> bool {
        if name.eq_ignore_ascii_case(b"location") {
            let location = &mut self.rare.get_or_insert_default().location;
            *location = location.take().or_else(|| Redirect::location(value));
        } else if name.eq_ignore_ascii_case(b"set-cookie") {
            self.rare.get_or_insert_default().cookies.push(value.to_vec());
        } else if self.status == 401 && name.eq_ignore_ascii_case(b"www-authenticate") {
            let challenge = String::from_utf8_lossy(value).into_owned();
            self.rare.get_or_insert_default().challenges.push(challenge);
        } else if name.eq_ignore_ascii_case(b"content-encoding") {
            self.codings.add(value);
        } else if name.eq_ignore_ascii_case(b"server-timing") {
            let timing = &mut self.rare.get_or_insert_default().timing;
            if timing.len() + value.len() < SERVER_TIMING_BYTES_MAX {
                timing.reserve(value.len() + 1);
                timing.extend_from_slice(value);
                timing.push(b'\n');
            }
        } else {
            return false;
        }
        true
    }
}

/// The way in which the end of a body is determined (RFC 9112, section 6.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Framing {
    Length(u64),
    Chunked(Chunk),
    UntilClose,
}

/// The state of the chunked decoder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Chunk {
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
