//! What a test of a recording has sent and received when it ran.

use std::borrow::Cow;

use hyperscale_plan::WholeExchange;

use crate::multipart;
use crate::request::{Body, Request};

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

fn headers(head: &str) -> impl Iterator<Item = (&str, &str)> {
    head.lines().skip(1).filter_map(|line| line.split_once(':')).map(|(name, it)| (name, it.trim()))
}

impl Replayed {
    fn head(&self) -> &str {
        self.exchange.head.utf8_chunks().next().map_or("", |it| it.valid())
    }

    pub(crate) fn status(&self) -> u16 {
        self.head().split_whitespace().nth(1).and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    pub(crate) fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        headers(self.head())
    }

    pub(crate) fn text(&self) -> Cow<'_, str> {
        let kind = self.headers().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        let body = hyperscale_protocol::body_text(kind.map_or("", |it| it.1), &self.exchange.body);
        body.map(|it| it.text).unwrap_or_default()
    }

    /// The request, split into its fields as a recorded one is.
    pub(crate) fn request(&self) -> Request {
        let sent = String::from_utf8_lossy(&self.exchange.request);
        let (head, body) = sent.split_once("\r\n\r\n").unwrap_or((&sent, ""));
        let (mut request, target) =
            (Request::default(), head.split(' ').nth(1).unwrap_or_default());
        let origin = if target.starts_with('/') { "http://host" } else { "" };
        request.set_url(&format!("{origin}{target}").as_str().into());
        // A header that a step cannot set has no recorded value.
        headers(head).for_each(|(name, value)| drop(request.add_header(name, value.into())));
        match multipart::split(
            request.header("content-type").map_or("", |it| it.literal_prefix()),
            body,
        ) {
            Some(parts) => {
                request.body = Body::Form(
                    parts.iter().map(|it| (it.name.to_owned(), it.content.into())).collect(),
                );
            }
            None => request.set_body(body.into(), ""),
        }
        request
    }
}
