//! A streaming parser for server-sent events. It measures their number, the time to the first, and
//! the gaps between them.

mod json;

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use hyperscale_model::Outcome;
use hyperscale_net::{Failure, clock};
use serde::{Deserialize, Serialize};

use crate::pace::Pace;
use crate::spec::MetricSpec;
use crate::sse::json::has;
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

/// The media type of an event stream.
pub const CONTENT_TYPE: &str = "text/event-stream";
/// Only this prefix of a line is searched for the `until` text.
const LINE_BYTES_MAX: usize = 64 << 10;
/// The longest event whose data is read.
const DATA_BYTES_MAX: usize = 4 << 20;
/// Bytes that a failure shows of an event.
const ERROR_BYTES_MAX: usize = 300;
/// Maximum number of gaps recorded per response.
const GAPS_MAX: usize = 100_000;

/// Consumes events for a protocol on top of SSE, and computes that protocol's metrics.
pub trait Listener: std::fmt::Debug {
    /// Receives the data of an event, with its arrival time.
    fn on_event(&mut self, data: &[u8], at: Instant);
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
    /// Whether the current event has data, and whether it contains the `until` text.
    has_data: bool,
    has_end: bool,
    /// Whether the current event has the type `error`.
    is_error: bool,
    /// The data of the first such event.
    error: Option<String>,
    /// Whether an event of the type `next` has arrived, and none of the type `complete` after it.
    awaits_complete: bool,
    count: u64,
    last: Instant,
    first: Option<f64>,
    gaps: Vec<f64>,
    /// Shared with the trace of the call.
    pub pace: Option<Rc<Pace>>,
    /// Whether the limit is reached.
    pub(crate) is_over: bool,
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
            has_end: false,
            is_error: false,
            error: None,
            awaits_complete: false,
            count: 0,
            last: clock::now(),
            first: None,
            gaps: Vec::new(),
            pace: None,
            is_over: false,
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
        let (listener, pace) = (self.listener.take(), self.pace.take());
        pace.iter().for_each(|pace| pace.restart());
        *self = Self { last: self.last, listener, pace, ..Self::new(&self.limit) };
    }

    /// Parses a chunk of the body.
    pub(crate) fn take(&mut self, bytes: &[u8]) {
        for &byte in bytes {
            let is_after_return = std::mem::replace(&mut self.is_after_return, byte == b'\r');
            match byte {
                _ if self.is_over => return,
                b'\n' if is_after_return => {}
                b'\n' | b'\r' => self.end_line(),
                _ if self.line.len() < LINE_BYTES_MAX => self.line.push(byte),
                _ if !self.reads_data() => {}
                _ if self.line.len() < DATA_BYTES_MAX => self.line.push(byte),
                _ => self.is_too_long = true,
            }
        }
    }

    /// Takes the data of an event that has arrived in another way, such as over a WebSocket.
    /// Returns whether the limit is reached.
    pub fn take_event(&mut self, data: &str) -> bool {
        self.has_end |= self.limit.until.as_ref().is_some_and(|until| data.contains(until));
        self.end_event();
        self.is_over
    }

    fn end_line(&mut self) {
        const MARK: &[u8] = "\u{feff}".as_bytes();
        if std::mem::take(&mut self.is_first_line) && self.line.starts_with(MARK) {
            self.line.drain(..MARK.len());
        }
        if self.line.is_empty() {
            if std::mem::take(&mut self.has_data) {
                self.end_event();
            }
            self.is_error = false;
            return;
        }
        if let Some(kind) = self.line.strip_prefix(b"event:") {
            self.is_error = kind.trim_ascii() == b"error";
            match kind.trim_ascii() {
                b"next" => self.awaits_complete = true,
                b"complete" => self.awaits_complete = false,
                _ => {}
            }
        }
        let data = self.line.strip_prefix(b"data");
        if let Some(text) = data.filter(|text| matches!(text, [] | [b':', ..])) {
            self.has_data = true;
            if self.reads_data() {
                self.is_too_long |= self.data.len() > DATA_BYTES_MAX;
                self.data.extend(text.iter().skip(1).chain(b"\n").filter(|_| !self.is_too_long));
            } else if self.data.is_empty() {
                self.data.extend(text.iter().skip(1).take(ERROR_BYTES_MAX));
            }
            self.has_end |= self.limit.until.as_ref().is_some_and(|until| {
                text.windows(until.len()).any(|part| part == until.as_bytes())
            });
        }
        self.line.clear();
    }

    fn end_event(&mut self) {
        let now = clock::now();
        // A step can wait for an error with `until`.
        if self.is_error && !self.has_end {
            let data = self.data.trim_ascii();
            self.error =
                Some(String::from_utf8_lossy(&data[..data.len().min(ERROR_BYTES_MAX)]).into());
            self.is_over = true;
            return;
        }
        self.listener.iter().for_each(|it| it.borrow_mut().on_event(self.data.trim_ascii(), now));
        let counts = self.listener.is_none()
            && self.limit.having.as_ref().is_none_or(|pointer| has(&self.data, pointer));
        self.data.clear();
        if let Some(pace) = self.pace.as_ref().filter(|_| counts || self.listener.is_some()) {
            pace.on_event(now);
        }
        if !counts {
            (self.skipped, self.is_over) = (self.skipped + 1, self.has_end);
            return;
        }
        let took = now.saturating_duration_since(std::mem::replace(&mut self.last, now));
        let took = took.as_secs_f64();
        self.count += 1;
        match self.first {
            None => self.first = Some(took),
            Some(_) if self.gaps.len() < GAPS_MAX => self.gaps.push(took),
            Some(_) => {}
        }
        self.is_over = self.has_end || self.limit.count.is_some_and(|count| self.count >= count);
    }

    /// Samples, each with its index in [`METRICS`] or in the listener's metrics.
    pub(crate) fn values(&self) -> impl Iterator<Item = (usize, f64)> {
        // Beyond 2^53 events the count is rounded.
        #[expect(clippy::cast_precision_loss, reason = "exact for every count that can occur")]
        let count = (self.count > 0).then_some((0, self.count as f64));
        let first = self.first.map(|first| (1, first));
        let from_listener = self.listener.iter().flat_map(|listener| listener.borrow().values());
        count
            .into_iter()
            .chain(first)
            .chain(self.gaps.iter().map(|gap| (2, *gap)))
            .chain(from_listener)
    }

    /// See [`crate::Answer::last_silence`].
    pub(crate) fn silence(&self, now: Instant) -> Option<(usize, Duration)> {
        if let Some(listener) = &self.listener {
            return listener.borrow().silence(now);
        }
        let metric = if self.first.is_some() { 2 } else { 1 };
        (!self.is_over).then(|| (metric, now.saturating_duration_since(self.last)))
    }

    /// Checks a response that has ended against the limit.
    ///
    /// # Errors
    /// If the server sent an error, an event was too long, none matched `having`, or the response ended before the limit.
    pub fn check(&self) -> Result<(), Failure> {
        let EventLimit { until, count, .. } = &self.limit;
        if let Some(data) = &self.error {
            return Err(Failure::new(
                Outcome::Rejected,
                format!("the server sent the event `error`: {data}"),
            ));
        }
        if self.is_too_long {
            let message = format!("an event has more than {DATA_BYTES_MAX} bytes");
            return Err(Failure::new(Outcome::Protocol, message));
        }
        if self.limit.having.is_some() && self.count == 0 {
            let message = match self.limit.having.as_deref() {
                Some(EventLimit::ANY_RESULT) => "the response has no result".to_owned(),
                _ => format!("none of {} events has what `having` names", self.skipped),
            };
            return Err(Failure::new(Outcome::CheckFailed, message));
        }
        let wanted = match (until, count) {
            _ if self.is_over => return Ok(()),
            (None, None) if self.awaits_complete && self.limit.reads_graphql() => {
                "the event `complete`".to_owned()
            }
            (None, None) => return Ok(()),
            (Some(until), _) => format!("an event with `{until}`"),
            (None, Some(count)) => format!("event {count}"),
        };
        let message = format!("the response ended after {} events, before {wanted}", self.count);
        Err(Failure::new(Outcome::Reset, message))
    }
}

/// The condition that ends the reading of an event stream. By default, it is read to its end.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct EventLimit {
    /// Until an event contains this text.
    pub until: Option<String>,
    /// Until this number of events has arrived.
    pub count: Option<u64>,
    /// Only events with a value at this JSON pointer count. In a plan it is a separate key, so that
    /// earlier releases reject it instead of ignoring it.
    #[serde(skip)]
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
