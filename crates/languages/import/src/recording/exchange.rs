//! The part of a recording that becomes one step.

use std::borrow::Cow;

use super::format::Entry;

/// A request with its redirects and its last response.
#[derive(Debug)]
pub(crate) struct Exchange<'a> {
    /// The location in the input, such as "entry 3".
    pub(crate) place: String,
    /// The request and its redirects; never empty.
    pub(crate) hops: Vec<&'a Entry<'a>>,
    /// The body of the last response.
    pub(crate) text: Cow<'a, str>,
    /// The Unix time at which the first request began.
    pub(crate) start_ms: u64,
    /// The Unix time at which the last response ended.
    pub(crate) end_ms: u64,
}

impl<'a> Exchange<'a> {
    pub(crate) fn first(&self) -> &'a Entry<'a> {
        self.hops[0]
    }

    pub(crate) fn last(&self) -> &'a Entry<'a> {
        self.hops[self.hops.len() - 1]
    }

    pub(crate) fn status(&self) -> u16 {
        u16::try_from(self.last().response.status).unwrap_or(0)
    }

    /// The URL of the last response.
    pub(crate) fn url(&self) -> &'a str {
        self.last().request.url.split('#').next().unwrap_or_default()
    }

    /// The URL of the first request.
    pub(crate) fn first_url(&self) -> &'a str {
        &self.first().request.url
    }

    pub(crate) fn is_redirected(&self) -> bool {
        self.hops.len() > 1
    }

    /// Whether the request may have created a resource.
    pub(crate) fn is_mutation(&self) -> bool {
        !self.first().request.method.eq_ignore_ascii_case("GET")
    }

    pub(crate) fn media_type(&self) -> String {
        self.last().response.media_type()
    }

    /// Whether the server has accepted a WebSocket handshake.
    pub(crate) fn is_websocket(&self) -> bool {
        self.status() == 101
    }

    /// Whether the browser has shown the response in a tab or a frame.
    pub(crate) fn is_page(&self) -> bool {
        self.media_type().contains("html")
            && ["document", "frame"].contains(&self.first().purpose())
    }

    /// The headers of the last response.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.last().response.headers.iter().map(|header| (&*header.name, &*header.value))
    }

    /// The cookies that its responses set.
    pub(crate) fn cookies(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.hops.iter().flat_map(|hop| hop.response.cookies())
    }
}
