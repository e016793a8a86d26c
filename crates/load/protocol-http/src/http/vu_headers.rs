//! The headers that differ between VUs. They are added when a request is sent, so that all VUs can
//! share the prepared request.

use crate::http::request::PreparedRequest;
use crate::http::traceparent;
use crate::http2;

/// The values of the headers that a VU adds to a request.
pub(super) struct VuHeaders {
    pub(super) cookies: Option<Vec<u8>>,
    /// A digest response or an OAuth token.
    pub(super) authorization: Option<String>,
    pub(super) traceparent: Option<Box<str>>,
}

impl VuHeaders {
    pub(super) const fn is_empty(&self) -> bool {
        self.cookies.is_none() && self.authorization.is_none() && self.traceparent.is_none()
    }

    /// Returns the HTTP/1.1 request with these headers.
    pub(super) fn to_http1(&self, prepared: &PreparedRequest) -> Vec<u8> {
        let mut bytes = prepared.to_bytes(self.cookies.as_deref(), self.authorization.as_deref());

        // Splicing also works for requests that another client has serialized.
        if let Some(value) = &self.traceparent
            && let Some(head_end) = bytes.windows(4).position(|window| window == b"\r\n\r\n")
        {
            let line = ["\r\n", traceparent::NAME, ": ", value];
            bytes.splice(head_end..head_end, line.into_iter().flat_map(str::bytes));
        }
        bytes
    }

    /// Returns the HTTP/2 or HTTP/3 request with these headers.
    #[inline]
    pub(super) fn to_http2(&self, prepared: &PreparedRequest) -> http2::Request {
        let mut request =
            prepared.http2_with(None, self.cookies.as_deref(), self.authorization.as_deref());
        if let Some(value) = self.traceparent.as_deref() {
            request.fields.push((traceparent::NAME.into(), value.into()));
        }
        request
    }
}
