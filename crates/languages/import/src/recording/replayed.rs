//! The traffic of a replay, which is a run of the imported test that verifies it.

use std::borrow::Cow;

use hyperscale_plan::WholeExchange;

use crate::multipart;
use crate::request::{Body, Request};
use crate::text::Text;

/// A request of a replay, with its response.
#[derive(Debug, Clone)]
pub struct Replayed {
    /// The name of its step.
    pub step: String,
    /// Its place in the input, from [`crate::Imported::places`].
    pub place: String,
    /// Whether the step has passed.
    pub has_passed: bool,
    /// What was sent and received.
    pub exchange: WholeExchange,
}

impl Replayed {
    /// Returns the status line and the headers, up to the first byte that is not UTF-8.
    fn response_head(&self) -> &str {
        self.exchange.head.utf8_chunks().next().map_or("", |chunk| chunk.valid())
    }

    /// Returns the status of the response, or 0 if there was none.
    pub(crate) fn status(&self) -> u16 {
        let code = self.response_head().split_whitespace().nth(1);
        code.and_then(|code| code.parse().ok()).unwrap_or(0)
    }

    /// Returns the headers of the response.
    pub(crate) fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        parse_headers(self.response_head())
    }

    /// Returns the body of the response, or an empty string if it cannot be decoded.
    pub(crate) fn text(&self) -> Cow<'_, str> {
        let header = self.headers().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        let content_type = header.map_or("", |(_, value)| value);
        let body = hyperscale_protocol::body_text(content_type, &self.exchange.body);
        body.map(|body| body.text).unwrap_or_default()
    }

    /// Splits the request into fields, so that its values can be compared with the recorded ones.
    pub(crate) fn request(&self) -> Request {
        let sent = String::from_utf8_lossy(&self.exchange.request);
        let (head, body) = sent.split_once("\r\n\r\n").unwrap_or((&sent, ""));
        let mut request = Request::default();

        // The origin is not compared, so any host will do.
        let target = head.split(' ').nth(1).unwrap_or_default();
        let origin = if target.starts_with('/') { "http://host" } else { "" };
        request.set_url(&format!("{origin}{target}").as_str().into());

        for (name, value) in parse_headers(head) {
            // A header that a step cannot set has no recorded value to compare with.
            drop(request.add_header(name, value.into()));
        }

        let content_type = request.header("content-type").map_or("", Text::literal_prefix);
        if let Some(parts) = multipart::split(content_type, body) {
            // Text parts are compared in the same way as the fields of a form.
            let fields = parts.iter().map(|part| (part.name.to_owned(), part.content.into()));
            request.body = Body::Form(fields.collect());
        } else {
            request.set_body(body.into(), "");
        }
        request
    }
}

/// Returns the names and values below the first line of an HTTP/1.1 head.
fn parse_headers(head: &str) -> impl Iterator<Item = (&str, &str)> {
    let headers = head.lines().skip(1).filter_map(|line| line.split_once(':'));
    headers.map(|(name, value)| (name, value.trim()))
}
