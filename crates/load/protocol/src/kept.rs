//! The part of a response that is kept for checks, captures, and error examples.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use crate::budget::{BodyBudget, Reservation, SMALL_BODY_BYTES};
use crate::feed::Feed;
use crate::script::Event;
use crate::sse::Events;
use crate::verify::{Codings, Verifier};

/// Minimum to keep of an error response, if it is kept: the text of an HTML page follows a long
/// `<head>`.
pub(crate) const PAGE_BYTES: usize = SMALL_BODY_BYTES;

/// Body capacity that a VU may retain after a failure.
pub(crate) const IDLE_BYTES_MAX: usize = 16 << 10;

/// A response as received.
#[derive(Debug, Default)]
pub struct KeptResponse {
    /// The status line and the headers.
    pub head: Vec<u8>,
    /// The body without chunked framing, still compressed.
    pub body: Vec<u8>,
    /// Bytes of the body, kept or not.
    pub size: u64,
    /// Whether the body was dropped because there is no memory left for it.
    pub is_dropped: bool,
    /// The URL of an HTTP response, if all responses of its step are kept.
    pub url: String,
    /// The `set-cookie` headers of the redirects that led to it.
    pub earlier_cookies: Vec<String>,
    /// Whether those redirects ended at another origin than that of the request.
    pub has_left_origin: bool,
    /// The parser for the body, if it is an event stream.
    pub events: Option<Rc<RefCell<Events>>>,
    /// Forwards the events of the body to a script. Applies to all requests until it is removed.
    pub feed: Option<Rc<Feed>>,
    /// An event on one of a script's connections.
    pub event: Option<Event>,
    /// The budget reserved for `body`.
    pub reservation: Reservation,
    /// Whether compressed bodies are verified, kept or not.
    pub verifies: bool,
    /// Verifies the current body, if it is compressed and `verifies` is set.
    pub verifier: Option<Box<Verifier>>,
}

/// Selects the responses to keep, with a body limit in bytes. Error pages may exceed the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keep {
    /// No responses.
    Nothing,
    /// Responses with a status of 400 or above.
    Failed(usize),
    /// All responses.
    All(usize),
}

impl Keep {
    /// The body limit for a response with this status; `None` if it is not kept.
    #[inline]
    pub fn limit(self, status: u16) -> Option<usize> {
        match self {
            Self::All(limit @ 1..) | Self::Failed(limit @ 1..) if status >= 400 => {
                Some(limit.max(PAGE_BYTES))
            }
            Self::All(limit) => Some(limit),
            Self::Failed(limit) => (status >= 400).then_some(limit),
            Self::Nothing => None,
        }
    }
}

impl KeptResponse {
    /// Returns the time that the server asks the client to wait before it tries again.
    #[must_use]
    pub fn retry_delay(&self) -> Option<std::time::Duration> {
        hyperscale_net::parse_retry_after(
            &self.header("retry-after")?,
            self.header("date").as_deref(),
        )
    }

    /// Whether this is an HTTP response.
    #[must_use]
    pub fn has_status_line(&self) -> bool {
        self.head.starts_with(b"HTTP/")
    }

    /// The status in its status line.
    pub fn status(&self) -> Option<u16> {
        if !self.has_status_line() {
            return None;
        }
        let code = self.head.split(u8::is_ascii_whitespace).nth(1)?;
        std::str::from_utf8(code).ok()?.parse().ok()
    }

    /// Creates an empty response whose body is charged to `budget` if it is large.
    #[must_use]
    pub fn new(budget: &Arc<BodyBudget>) -> Self {
        Self { reservation: Reservation::new(budget), ..Self::default() }
    }

    /// Creates an empty response with the same settings and budget.
    pub fn empty_like(&self) -> Self {
        Self {
            reservation: Reservation { budget: self.reservation.budget.clone(), bytes: 0 },
            ..self.empty_like_unbudgeted()
        }
    }

    /// Like [`Self::empty_like`], for bodies that are too small to need the budget.
    pub fn empty_like_unbudgeted(&self) -> Self {
        Self { events: self.events.clone(), verifies: self.verifies, ..Self::default() }
    }

    /// Call when the headers of the final response have arrived. Partial content (206) is not
    /// verified, because a range of a compressed body cannot be decoded.
    #[inline]
    pub fn begin_body(&mut self, status: u16, codings: Codings) {
        if self.verifies && status != 206 {
            self.verifier = Verifier::of(codings);
        }
    }

    /// Copies a small response, without charging the budget.
    pub fn copy(&mut self, other: &Self) {
        self.clear();
        self.head.extend_from_slice(&other.head);
        self.body.extend_from_slice(&other.body);
        self.size = other.size;
        self.is_dropped = other.is_dropped;
    }

    /// Gives the events in the next bytes the kernel's time of arrival, if there is one.
    #[inline]
    pub fn note_arrival(&self, arrived_at: Option<std::time::Instant>) {
        if let Some(events) = &self.events {
            events.borrow_mut().arrived_at = arrived_at;
        }
    }

    /// Counts a chunk of the body, and passes it to the event parser, the feed, and the verifier.
    /// `limit` is the maximum length of the whole stored body. With `None`, nothing is stored.
    pub fn add(&mut self, limit: Option<usize>, bytes: &[u8]) {
        self.size += bytes.len() as u64;

        // The streaming consumers see every chunk, even if the body is not kept.
        if let Some(events) = &self.events {
            events.borrow_mut().push_chunk(bytes);
        }
        if let Some(feed) = &self.feed {
            feed.push_chunk(bytes);
        }
        if let Some(verifier) = &mut self.verifier {
            verifier.push_chunk(bytes);
        }

        let Some(limit) = limit else { return };
        if self.is_dropped {
            return;
        }

        // A small body needs no reservation, so only a large one can be dropped.
        let bytes = &bytes[..bytes.len().min(limit.saturating_sub(self.body.len()))];
        let length = self.body.len() + bytes.len();
        // The reservation covers twice the length, so it changes only when the vector must grow.
        if length > self.body.capacity() && !self.reservation.reserve_for_body(length) {
            // The memory that all VUs share is exhausted. Checks cannot use a partial body, so the
            // part that has already arrived is freed too.
            self.body = Vec::new();
            self.reservation.release();
            self.is_dropped = true;
            return;
        }
        self.body.extend_from_slice(bytes);
    }

    /// Whether the event stream has reached its limit, so the rest of the body can be skipped.
    pub fn has_reached_event_limit(&self) -> bool {
        self.events.as_ref().is_some_and(|events| events.borrow().is_finished)
    }

    /// Clears the response. Small buffers keep their capacity.
    #[inline]
    pub fn clear(&mut self) {
        self.free_large();
        self.head.clear();
        self.earlier_cookies.clear();
        self.has_left_origin = false;
        self.body.clear();
        self.size = 0;
        self.is_dropped = false;
        self.verifier = None;
    }

    /// Frees the buffer of an error page: all VUs may get one at the same time.
    pub fn free_error_page(&mut self) {
        if self.body.capacity() > IDLE_BYTES_MAX {
            self.body = Vec::new();
        }
    }

    /// Frees a large body and releases its reservation.
    #[inline]
    pub fn free_large(&mut self) {
        if self.reservation.bytes > 0 {
            self.body = Vec::new();
            self.reservation.release();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_bodies_share_a_budget_and_give_it_back() {
        let budget = Arc::new(BodyBudget::new(1 << 20));
        let left = || budget.0.load(std::sync::atomic::Ordering::Relaxed);
        let (mut first, mut second) = (KeptResponse::new(&budget), KeptResponse::new(&budget));
        let keep = |kept: &mut KeptResponse, bytes: usize| {
            let size = kept.size;
            (0..bytes / 1_000).for_each(|_| kept.add(Some(16 << 20), &[b'x'; 1_000]));
            (kept.is_dropped, kept.size - size)
        };

        assert_eq!(keep(&mut second, 60_000), (false, 60_000));
        assert_eq!(left(), 1 << 20, "small ones are free");
        assert_eq!(keep(&mut first, 400_000), (false, 400_000));
        assert_eq!(keep(&mut second, 600_000), (true, 600_000), "there is no room for both");
        assert_eq!(second.body.capacity(), 0);
        first.clear();
        assert_eq!(left(), 1 << 20);
        second.clear();
        assert_eq!(keep(&mut second, 400_000), (false, 400_000));
        drop(second);
        assert_eq!(left(), 1 << 20);
    }
}
