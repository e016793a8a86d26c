//! Follows an event stream over several responses.
//!
//! A server that gives its events IDs may end a response before the reply. The client then asks for
//! the rest with a `GET` request, which does not run the tool again.

use std::time::{Duration, Instant};

use hyperscale_protocol::sse::Listener;

use crate::mcp::reply::Reply;

/// The delay of the official client, if the server sends no `retry` field.
const DELAY_DEFAULT: Duration = Duration::from_secs(1);
/// Prevents a busy loop with a server that ends every response at once.
const DELAY_MIN: Duration = Duration::from_millis(10);

/// Where and when a stream continues.
#[derive(Default)]
pub(super) struct StreamPosition {
    /// Empty if the stream cannot be resumed.
    pub(super) last_event_id: String,
    retry: Option<Duration>,
}

impl StreamPosition {
    /// Moves past the complete events of a response. Returns whether the position has changed.
    pub(super) fn advance(&mut self, body: &str) -> bool {
        let body = body.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");

        let mut latest_id = self.last_event_id.as_str();
        let mut completed_id = latest_id;
        for line in body.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            let (field, value) = line.split_once(':').unwrap_or((line, ""));
            let value = value.strip_prefix(' ').unwrap_or(value);
            match field {
                "id" => latest_id = value,
                "retry" if let Ok(millis) = value.parse::<u32>() => {
                    self.retry = Some(Duration::from_millis(millis.into()));
                }
                _ if line.is_empty() => completed_id = latest_id,
                _ => {}
            }
        }

        let completed_id = completed_id.to_owned();
        let has_moved = completed_id != self.last_event_id;
        self.last_event_id = completed_id;
        has_moved
    }

    pub(super) fn delay(&self) -> Duration {
        self.retry.unwrap_or(DELAY_DEFAULT).max(DELAY_MIN)
    }
}

/// Ends a resumed stream at the reply, because a server may leave that stream open.
#[derive(Debug)]
pub(super) struct ReplyListener {
    pub(super) request_id: u64,
    pub(super) has_reply: bool,
}

impl Listener for ReplyListener {
    fn on_event(&mut self, data: &[u8], _at: Instant) {
        self.has_reply |= Reply::find(&String::from_utf8_lossy(data), self.request_id).is_some();
    }

    fn is_finished(&self) -> bool {
        self.has_reply
    }

    fn values(&self) -> Vec<(usize, f64)> {
        Vec::new()
    }

    fn silence(&self, _now: Instant) -> Option<(usize, Duration)> {
        None
    }
}
