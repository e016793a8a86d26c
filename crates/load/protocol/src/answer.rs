//! The output parameter of a call.

use std::time::{Duration, Instant};

use crate::kept::{Keep, KeptResponse};
use crate::notes::Notes;
use crate::script::{Event, EventKind};
use crate::trace::{InterruptPolicy, Trace};

/// Maximum length of a skipped message in the error message of a timeout.
const SKIPPED_BYTES: usize = 200;

/// The results of a call. The caller owns them, so they survive if the call is cancelled.
#[derive(Debug)]
pub struct Answer<'a> {
    /// Timings and byte counts.
    pub trace: &'a Trace,
    /// Selects the responses to keep.
    pub keep: Keep,
    /// The response, if it is kept.
    pub kept: &'a mut KeptResponse,
    /// The transcript, if one is being recorded.
    pub notes: Option<&'a mut Notes>,
    /// Samples of the protocol's own metrics, each with the metric's index in the protocol's table.
    pub values: Vec<(usize, f64)>,
    /// The server's reason for rejecting the request, or what a timeout should add to its message.
    pub reason: String,
    /// Delay between the arrival of the response and the moment when it was noticed.
    pub late: Option<Duration>,
}

impl<'a> Answer<'a> {
    /// Creates an empty result.
    pub fn new(
        trace: &'a Trace,
        keep: Keep,
        kept: &'a mut KeptResponse,
        notes: Option<&'a mut Notes>,
    ) -> Self {
        Self { trace, keep, kept, notes, values: Vec::new(), reason: String::new(), late: None }
    }

    /// Takes the samples of the protocol's own metrics, even if the call was cancelled.
    ///
    /// This ends an event stream. If none of its events has matched, [`Self::reason`] says so.
    #[inline(always)]
    pub fn take_values(&mut self) -> Vec<(usize, f64)> {
        let mut values = std::mem::take(&mut self.values);
        if let Some(events) = self.kept.events.take() {
            let events = events.borrow();
            values.extend(events.values());

            // An error status is the better explanation, whatever the body contains.
            let is_accepted = self.trace.status.get().is_none_or(|status| status < 300);
            if is_accepted && self.reason.is_empty() {
                self.reason = events.describe_mismatch().unwrap_or_default();
            }
        }
        values
    }

    /// Whether there are samples that have not been taken.
    #[must_use]
    pub const fn has_values(&self) -> bool {
        self.kept.events.is_some() || !self.values.is_empty()
    }

    /// Discards the samples of an interrupted call, unless they are valid without its end.
    pub fn on_interrupt(&mut self, now: Instant) {
        let keeps_samples = match self.trace.rare().interrupt_policy.take() {
            Some(InterruptPolicy(keeps_samples)) => keeps_samples(now),
            // Protocols that track their side effects keep their samples valid at every `await`.
            None => self.trace.effect.get().is_some(),
        };
        if !keeps_samples {
            self.values.clear();
        }
    }

    /// For an unfinished event stream, the index of the pending metric and the time spent waiting
    /// for the next event, which is a lower bound for it. Call this before [`Self::take_values`],
    /// which ends the stream.
    #[must_use]
    pub fn last_silence(&self, now: Instant) -> Option<(usize, Duration)> {
        self.kept.events.as_ref()?.borrow().silence(now)
    }

    /// Whether the response is read: by checks and captures, or with `--debug`.
    pub fn needs_body(&self) -> bool {
        matches!(self.keep, Keep::All(limit) if limit > 0)
    }

    /// Stores a message as the response, unless none is kept. `head` consists of `name: value`
    /// lines.
    pub fn keep_message(&mut self, head: &str, body: &[u8]) {
        let limit = match self.keep {
            Keep::All(limit) | Keep::Failed(limit) => limit,
            Keep::Nothing => return,
        };

        self.kept.clear();
        // An empty line takes the place of the status line.
        self.kept.head.push(b'\n');
        self.kept.head.extend_from_slice(head.as_bytes());
        self.kept.add(Some(limit), body);
    }

    /// Notes a message that is not the awaited one, so that a timeout can show it.
    pub fn skip(&mut self, message: &[u8]) {
        let text = String::from_utf8_lossy(&message[..message.len().min(SKIPPED_BYTES)]);
        let ellipsis = if message.len() > SKIPPED_BYTES { "…" } else { "" };
        self.reason = format!("the last message was `{text}{ellipsis}`");
    }

    /// Stores an event of a script's connection as the response.
    pub fn keep_event(&mut self, connection: u64, kind: EventKind, body: &[u8]) {
        self.keep_message("", body);
        self.kept.event = Some(Event { connection, kind });
    }
}
