//! Requests and replies in the form that HTTP/2 and HTTP/3 share.

use crate::http::response::Response;
use crate::payload::Payload;

/// A request as a list of fields and a body.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    /// The request's index in each connection's cache of header blocks; `None` if it varies.
    pub(crate) index: Option<usize>,
    /// Lowercase names and their values. The first field is `:method`.
    pub(crate) fields: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) body: Payload,
    /// Whether more of the body follows, as in a streaming gRPC call.
    pub(crate) is_open: bool,
}

impl Request {
    pub(super) fn field_slices(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.fields.iter().map(|(name, value)| (name.as_slice(), value.as_slice()))
    }
}

/// A completed response. Its body, if the step keeps it, is in the caller's `Answer`.
#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) response: Response,
    /// The gRPC status and message, from the headers or the trailers.
    pub(crate) grpc: Option<(u32, String)>,
    pub(crate) has_body: bool,
}

/// Whether a header is sent as a field: `host` becomes `:authority`, and servers reject
/// connection-specific headers (RFC 9113, section 8.2.2).
pub(crate) fn is_allowed_header(name: &str, value: &str) -> bool {
    const HTTP1_ONLY: [&str; 5] =
        ["host", "connection", "keep-alive", "proxy-connection", "upgrade"];
    !HTTP1_ONLY.iter().any(|other| name.eq_ignore_ascii_case(other))
        && (!name.eq_ignore_ascii_case("te") || value == "trailers")
}
