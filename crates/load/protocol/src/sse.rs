//! A streaming parser for server-sent events. It measures their number, the time to the first, and
//! the gaps between them.
//!
//! An event consists of lines such as `event: TYPE` and `data: TEXT`, and ends with an empty line.
//! A step's [`EventLimit`] selects the events that count (`having`), and ends the stream early
//! (`until` and `count`).

mod json;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use serde::{Deserialize, Serialize};

use crate::matching::contains_text;
use crate::pace::Pace;
use crate::spec::MetricSpec;
use crate::sse::json::has_value_at;
pub use crate::sse::json::{as_json, pointer_of};

/// The additional metrics of a step with `events`.
pub static METRICS: [MetricSpec; 3] = [
    MetricSpec::counter(
        "events",
        "The number of server-sent events or subscription results that arrived",
    ),
    MetricSpec::time("first_event", "The time from the request to the first event"),
    MetricSpec::time("event_gap", "The time between two consecutive events"),
];

// These are indexes into `METRICS`.
const EVENTS: usize = 0;
const FIRST_EVENT: usize = 1;
const EVENT_GAP: usize = 2;

/// The media type of an event stream.
pub const CONTENT_TYPE: &str = "text/event-stream";
/// Lines are truncated to this length, unless a listener, `having`, or `until` reads their data.
const LINE_BYTES_MAX: usize = 64 << 10;
/// The longest event whose data is read.
const DATA_BYTES_MAX: usize = 4 << 20;
/// Maximum length of an event's data in an error message.
const ERROR_BYTES_MAX: usize = 300;
/// Maximum number of gaps recorded per response.
const GAPS_MAX: usize = 100_000;

/// Consumes events for a protocol on top of SSE, and computes that protocol's metrics.
pub trait Listener: std::fmt::Debug {
    /// Receives the data of an event, with its arrival time.
    fn on_event(&mut self, data: &[u8], at: Instant);
    /// Whether the listener needs no more events, so that the rest of the response is skipped.
    fn is_finished(&self) -> bool {
        false
    }
    /// The metric samples of a call that failed or was cancelled.
    fn values(&self) -> Vec<(usize, f64)>;
    /// See [`crate::Answer::last_silence`].
    fn silence(&self, now: Instant) -> Option<(usize, Duration)>;
}

/// The parser state and the timings of one response.
#[derive(Debug)]
pub struct Events {
    limit: EventLimit,
    listener: Option<Rc<RefCell<dyn Listener>>>,
    line: Vec<u8>,
    /// The data of the current event: all if a listener or `having` needs it, else its beginning.
    data: Vec<u8>,
    /// Whether an event exceeded [`DATA_BYTES_MAX`].
    is_too_long: bool,
    /// Events without a value at `having`.
    skipped: u64,
    /// Whether no line has ended yet, so that this one may begin with a byte order mark.
    is_first_line: bool,
    /// Whether the last byte was a carriage return, which a line feed may follow.
    is_after_return: bool,
    /// Whether the current event has a `data` line. Other events are ignored.
    has_data: bool,
    /// Whether the `until` text was found, so that the current event is the last.
    has_until_text: bool,
    /// Whether the current event has the type `error`.
    is_error: bool,
    /// The data of the first such event.
    error: Option<String>,
    /// Whether a `next` event has arrived without a later `complete` event. GraphQL subscriptions
    /// use these types for their results and their end.
    awaits_complete: bool,
    /// The number of events that were not skipped.
    count: u64,
    /// The arrival of the last counted event, or else the start of the request.
    last: Instant,
    /// Seconds from the request to the first counted event.
    first: Option<f64>,
    /// Seconds between consecutive counted events.
    gaps: Vec<f64>,
    /// The kernel's time for the bytes that are being parsed.
    pub(crate) arrived_at: Option<Instant>,
    /// Detects a stalled stream. It is shared with the trace of the call.
    pub pace: Option<Rc<Pace>>,
    /// Whether the limit is reached, or the server has sent an error.
    pub(crate) is_finished: bool,
}

impl Events {
    /// Creates the parser for a request that starts now.
    pub fn new(limit: &EventLimit) -> Self {
        Self {
            limit: limit.clone(),
            listener: None,
            line: Vec::new(),
            data: Vec::new(),
            is_too_long: false,
            skipped: 0,
            is_first_line: true,
            is_after_return: false,
            has_data: false,
            has_until_text: false,
            is_error: false,
            error: None,
            awaits_complete: false,
            count: 0,
            last: clock::now(),
            first: None,
            gaps: Vec::new(),
            arrived_at: None,
            pace: None,
            is_finished: false,
        }
    }

    /// Creates a parser without a limit that passes all events to a listener.
    pub fn with_listener(listener: Rc<RefCell<dyn Listener>>) -> Self {
        Self { listener: Some(listener), ..Self::new(&EventLimit::default()) }
    }

    const fn reads_data(&self) -> bool {
        self.listener.is_some() || self.limit.having.is_some()
    }

    /// Discards the body of a redirect or a challenge, but keeps the start time of the request.
    pub fn restart(&mut self) {
        let listener = self.listener.take();
        let pace = self.pace.take();
        if let Some(pace) = &pace {
            pace.restart();
        }
        *self = Self { last: self.last, listener, pace, ..Self::new(&self.limit) };
    }

    /// Parses a chunk of the body.
    pub(crate) fn push_chunk(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            let is_after_return = std::mem::replace(&mut self.is_after_return, byte == b'\r');
            if self.is_finished {
                return;
            }

            match byte {
                b'\n' if is_after_return => {}
                b'\n' | b'\r' => self.end_line(),
                _ => self.push_to_line(byte),
            }
        }
    }

    /// Appends a byte to the current line. Truncation is an error only if all data is needed.
    fn push_to_line(&mut self, byte: u8) {
        if self.line.len() < LINE_BYTES_MAX {
            self.line.push(byte);
        } else if self.reads_data() || self.limit.until.is_some() {
            if self.line.len() < DATA_BYTES_MAX {
                self.line.push(byte);
            } else {
                self.is_too_long |= self.reads_data();
            }
        }
    }

    /// Takes the data of an event that has arrived in another way, such as over a WebSocket.
    /// Returns whether the limit is reached.
    pub fn take_event(&mut self, data: &str) -> bool {
        self.has_until_text |=
            self.limit.until.as_ref().is_some_and(|until| contains_text(data.as_bytes(), until));
        self.end_event();
        self.is_finished
    }

    fn end_line(&mut self) {
        const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
        if std::mem::take(&mut self.is_first_line) && self.line.starts_with(BYTE_ORDER_MARK) {
            self.line.drain(..BYTE_ORDER_MARK.len());
        }

        if self.line.is_empty() {
            if std::mem::take(&mut self.has_data) {
                self.end_event();
            }
            self.is_error = false;
            return;
        }

        self.read_type_field();
        self.read_data_field();
        self.line.clear();
    }

    /// Processes the current line if it is an `event` field.
    fn read_type_field(&mut self) {
        let Some(event_type) = self.line.strip_prefix(b"event:") else { return };
        let event_type = event_type.trim_ascii();

        self.is_error = event_type == b"error";
        match event_type {
            b"next" => self.awaits_complete = true,
            b"complete" => self.awaits_complete = false,
            _ => {}
        }
    }

    /// Processes the current line if it is a `data` field. Without a value, the colon is optional.
    fn read_data_field(&mut self) {
        let Some(after_name @ ([] | [b':', ..])) = self.line.strip_prefix(b"data") else { return };
        let value = after_name.get(1..).unwrap_or_default();
        self.has_data = true;

        if self.reads_data() {
            self.is_too_long |= self.data.len() > DATA_BYTES_MAX;
            if !self.is_too_long {
                self.data.extend(value.iter().chain(b"\n"));
            }
        } else if self.data.is_empty() {
            // The event may turn out to be an error, whose message quotes the start of the data.
            self.data.extend(value.iter().take(ERROR_BYTES_MAX));
        }

        if let Some(until) = &self.limit.until {
            // One space after the colon belongs to the syntax, and not to the data.
            let data = value.strip_prefix(b" ").unwrap_or(value);
            self.has_until_text |= contains_text(data, until);
        }
    }

    /// Handles a complete event, which fails the stream, goes to the listener, or is measured here.
    fn end_event(&mut self) {
        let now = self.arrived_at.unwrap_or_else(clock::now);

        // An error event is not a failure if the step waits for it with `until`.
        if self.is_error && !self.has_until_text {
            let data = self.data.trim_ascii();
            let excerpt = &data[..data.len().min(ERROR_BYTES_MAX)];
            self.error = Some(String::from_utf8_lossy(excerpt).into());
            self.is_finished = true;
            return;
        }

        if let Some(listener) = &self.listener {
            // A listener computes its own metrics, so the event is not counted here.
            listener.borrow_mut().on_event(self.data.trim_ascii(), now);
            // After an oversized event the call fails anyway, so there is nothing to wait for.
            let is_finished = listener.borrow().is_finished() || self.is_too_long;
            self.record_progress(now);
            self.skip_event();
            self.is_finished |= is_finished;
        } else if self.matches_having() {
            self.record_progress(now);
            self.count_event(now);
        } else {
            self.skip_event();
        }
        self.data.clear();
    }

    fn matches_having(&self) -> bool {
        self.limit.having.as_ref().is_none_or(|pointer| has_value_at(&self.data, pointer))
    }

    fn record_progress(&self, now: Instant) {
        if let Some(pace) = &self.pace {
            pace.on_event(now);
        }
    }

    /// Leaves an event out of the metrics. It can still end the stream with the `until` text.
    fn skip_event(&mut self) {
        self.skipped += 1;
        self.is_finished = self.has_until_text;
    }

    fn count_event(&mut self, now: Instant) {
        let seconds = now.saturating_duration_since(self.last).as_secs_f64();
        self.last = now;
        match self.first {
            None => self.first = Some(seconds),
            Some(_) if self.gaps.len() < GAPS_MAX => self.gaps.push(seconds),
            Some(_) => {}
        }

        self.count += 1;
        self.is_finished =
            self.has_until_text || self.limit.count.is_some_and(|count| self.count >= count);
    }

    /// Samples, each with its index in [`METRICS`] or in the listener's metrics.
    pub(crate) fn values(&self) -> impl Iterator<Item = (usize, f64)> {
        // Beyond 2^53 events the count is rounded.
        #[expect(clippy::cast_precision_loss, reason = "exact for every count that can occur")]
        let count = (self.count > 0).then_some((EVENTS, self.count as f64));
        let first = self.first.map(|first| (FIRST_EVENT, first));
        let from_listener = self.listener.iter().flat_map(|listener| listener.borrow().values());
        count
            .into_iter()
            .chain(first)
            .chain(self.gaps.iter().map(|gap| (EVENT_GAP, *gap)))
            .chain(from_listener)
    }

    /// See [`crate::Answer::last_silence`].
    pub(crate) fn silence(&self, now: Instant) -> Option<(usize, Duration)> {
        if let Some(listener) = &self.listener {
            return listener.borrow().silence(now);
        }
        let metric = if self.first.is_some() { EVENT_GAP } else { FIRST_EVENT };
        (!self.is_finished).then(|| (metric, now.saturating_duration_since(self.last)))
    }

    /// Checks a response that has ended against the limit.
    ///
    /// # Errors
    /// If the server sent an error, an event was too long, no event matched `having`, or the
    /// response ended before the limit.
    pub fn check(&self) -> Result<(), Failure> {
        if let Some(data) = &self.error {
            let message = format!("the server sent the event `error`: {data}");
            return Err(Failure::new(Outcome::Rejected, message));
        }
        if self.is_too_long {
            let message = format!("an event has more than {DATA_BYTES_MAX} bytes");
            return Err(Failure::new(Outcome::Protocol, message));
        }

        if let Some(pointer) = &self.limit.having
            && self.count == 0
        {
            let message = match pointer.as_str() {
                EventLimit::ANY_RESULT => "the response has no result".to_owned(),
                _ => format!("none of {} events has a value at the `having` path", self.skipped),
            };
            return Err(Failure::new(Outcome::CheckFailed, message));
        }

        if let Some(mismatch) = self.describe_mismatch() {
            let message = format!("no matching message before the response ended; {mismatch}");
            return Err(Failure::new(Outcome::Reset, message));
        }

        let Some(awaited) = self.awaited_event() else { return Ok(()) };
        let message = format!("the response ended after {} events, before {awaited}", self.count);
        Err(Failure::new(Outcome::Reset, message))
    }

    /// Says what the events so far lack, if some have arrived and none has matched.
    pub(crate) fn describe_mismatch(&self) -> Option<String> {
        let received = self.count + self.skipped;
        if self.is_finished || received == 0 {
            return None;
        }

        let wanted = match &self.limit.until {
            Some(until) => format!("`{until}`"),
            None if self.limit.having.is_some() && self.count == 0 => {
                "the awaited value".to_owned()
            }
            None => return None,
        };
        Some(format!("no event contained {wanted} ({received} received)"))
    }

    /// Describes the event that the step still waits for, or returns `None` if the stream may end.
    fn awaited_event(&self) -> Option<String> {
        if self.is_finished {
            None
        } else if let Some(until) = &self.limit.until {
            Some(format!("an event with `{until}`"))
        } else if let Some(count) = self.limit.count {
            Some(format!("event {count}"))
        } else if self.awaits_complete && self.limit.reads_graphql() {
            Some("the event `complete`".to_owned())
        } else {
            None
        }
    }
}

/// The condition that ends the reading of an event stream. By default, it is read to its end.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EventLimit {
    /// Until an event contains this text.
    pub until: Option<String>,
    /// Until this number of events has arrived.
    pub count: Option<u64>,
    /// Only events with a value at this JSON pointer count.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub having: Option<String>,
}

impl EventLimit {
    /// The value of `having` that leaves out events without JSON, such as the one with which GraphQL
    /// ends a stream.
    pub const ANY_RESULT: &str = "";

    /// Whether the events are GraphQL results, which have their values under `data`.
    fn reads_graphql(&self) -> bool {
        self.having.as_deref().is_some_and(|pointer| {
            pointer == Self::ANY_RESULT || pointer.split('/').nth(1) == Some("data")
        })
    }
}

#[cfg(test)]
mod tests;
