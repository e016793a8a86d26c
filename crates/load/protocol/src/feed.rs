//! A queue of server-sent events between a response and the script that reads them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};

use hyperscale_model::Outcome;
use hyperscale_net::Failure;

use crate::budget::KEPT_BYTES_MAX;

/// Reading pauses while more than this is queued for the script.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// A part of a response.
#[derive(Debug, PartialEq, Eq)]
pub enum FeedPart {
    /// Its headers have arrived.
    Head,
    /// The lines of an event.
    Event(Vec<String>),
}

/// The queue. The task of one VU polls both ends.
#[derive(Debug, Default)]
pub struct Feed(RefCell<State>);

#[derive(Debug, Default)]
struct State {
    /// The parts that the script has not read yet, each with its size in bytes.
    parts: VecDeque<(FeedPart, usize)>,
    /// The total size of `parts`.
    waiting_bytes: usize,
    /// The complete lines of the current event.
    lines: Vec<String>,
    /// The current, incomplete line.
    line: Vec<u8>,
    /// The size of the current event so far.
    event_bytes: usize,
    /// Whether the headers of the final response have arrived.
    has_head: bool,
    /// Whether a line has ended. Only the first line may begin with a byte order mark.
    has_line: bool,
    /// Whether the last byte was a carriage return, which a line feed may follow.
    is_after_return: bool,
    is_closed: bool,
    /// Wakes the request when the queue shrinks or is closed.
    request_waker: Option<Waker>,
}

impl Feed {
    /// The next part that has arrived.
    pub fn next(&self) -> Option<FeedPart> {
        let state = &mut *self.0.borrow_mut();
        let (part, bytes) = state.parts.pop_front()?;
        state.waiting_bytes -= bytes;
        state.wake_request();
        Some(part)
    }

    /// Ends the response, which counts as complete.
    pub fn close(&self) {
        let state = &mut *self.0.borrow_mut();
        state.is_closed = true;
        state.waiting_bytes = 0;
        state.parts.clear();
        state.wake_request();
    }

    /// Records the arrival of the headers. The body of a redirect is ignored.
    pub fn on_head(&self, status: u16) {
        let state = &mut *self.0.borrow_mut();
        state.has_head = !(300..400).contains(&status);
        if state.has_head {
            state.parts.push_back((FeedPart::Head, 0));
        }
    }

    /// Parses a chunk of the body.
    pub(crate) fn push_chunk(&self, bytes: &[u8]) {
        let state = &mut *self.0.borrow_mut();
        if !state.has_head {
            return;
        }

        for &byte in bytes {
            let is_after_return = std::mem::replace(&mut state.is_after_return, byte == b'\r');
            state.event_bytes += 1;
            match byte {
                b'\n' if is_after_return => {}
                b'\n' | b'\r' => state.end_line(),
                _ => state.line.push(byte),
            }
        }
    }

    /// Resolves to whether to read more of the body. Pending while the queue is full.
    pub fn poll_wanted(&self, cx: &Context<'_>) -> Poll<Result<bool, Failure>> {
        let state = &mut *self.0.borrow_mut();
        state.request_waker = Some(cx.waker().clone());

        if state.event_bytes > KEPT_BYTES_MAX {
            let message = format!("an event has more than {KEPT_BYTES_MAX} bytes");
            return Poll::Ready(Err(Failure::new(Outcome::Protocol, message)));
        }
        if state.waiting_bytes > WAITING_BYTES_MAX {
            return Poll::Pending;
        }
        Poll::Ready(Ok(!state.is_closed))
    }
}

impl State {
    fn wake_request(&mut self) {
        if let Some(waker) = self.request_waker.take() {
            waker.wake();
        }
    }

    fn end_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        let is_first = !std::mem::replace(&mut self.has_line, true);
        let line = match line.strip_prefix("\u{feff}".as_bytes()) {
            Some(rest) if is_first => rest,
            _ => &line,
        };
        if !line.is_empty() {
            self.lines.push(String::from_utf8_lossy(line).into_owned());
            return;
        }

        // An empty line ends the event.
        let bytes = std::mem::take(&mut self.event_bytes);
        if !self.lines.is_empty() {
            self.waiting_bytes += bytes;
            self.parts.push_back((FeedPart::Event(std::mem::take(&mut self.lines)), bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_do_not_depend_on_how_the_body_is_cut() {
        let body = "\u{feff}data: é\r\ndata: b\r\n\r\n\n: c\r\rdata: unfinished\n".as_bytes();
        let event =
            |lines: &[&str]| FeedPart::Event(lines.iter().map(|line| line.to_string()).collect());
        for size in 1..=body.len() {
            let feed = Feed::default();
            feed.on_head(302);
            feed.push_chunk(b"moved\n\n");
            feed.on_head(200);
            body.chunks(size).for_each(|part| feed.push_chunk(part));

            let parts: Vec<_> = std::iter::from_fn(|| feed.next()).collect();

            assert_eq!(parts, [FeedPart::Head, event(&["data: é", "data: b"]), event(&[": c"])]);
        }
    }

    #[test]
    fn a_response_waits_for_a_slow_script() {
        let (feed, cx) = (Feed::default(), Context::from_waker(Waker::noop()));
        feed.on_head(200);
        feed.push_chunk(&[&vec![b'x'; WAITING_BYTES_MAX][..], b"\n\n"].concat());
        assert!(feed.poll_wanted(&cx).is_pending());

        while feed.next().is_some() {}

        assert!(matches!(feed.poll_wanted(&cx), Poll::Ready(Ok(true))));
    }
}
