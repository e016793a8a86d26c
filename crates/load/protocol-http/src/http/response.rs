//! The parts of a response head that the client needs, for all versions of HTTP.

use hyperscale_protocol::SERVER_TIMING_BYTES_MAX;
use hyperscale_protocol::verify::Codings;

use crate::http::redirect::Redirect;

/// The status of a response, and the headers that the client acts on.
#[derive(Debug, Default)]
pub struct Response {
    /// The status.
    pub status: u16,
    /// The compression formats in `content-encoding`.
    pub(crate) codings: Codings,
    /// Boxed: most responses have none, and each passes through several futures.
    pub(crate) rare: Option<Box<RareHeaders>>,
}

#[derive(Debug, Default)]
pub(crate) struct RareHeaders {
    location: Option<String>,
    cookies: Vec<Vec<u8>>,
    challenges: Vec<String>,
    server_timing: Vec<u8>,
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
    pub(crate) fn server_timing(&self) -> &[u8] {
        self.rare.as_ref().map_or(&[], |rare| &rare.server_timing)
    }

    /// The headers that [`Self::add_header`] records. The HTTP/1.1 scanner skips unlisted headers.
    pub(super) const HEADER_NAMES: &[&str] =
        &["location", "set-cookie", "www-authenticate", "content-encoding", "server-timing"];

    /// Records a header of any HTTP version; false if the client does not act on it.
    #[inline(always)]
    pub(crate) fn add_header(&mut self, name: &[u8], value: &[u8]) -> bool {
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
            let timing = &mut self.rare.get_or_insert_default().server_timing;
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
