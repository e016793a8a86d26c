//! What one attempt has reported so far: when it ran, and what it sent.
//!
//! Checkpoints store these types, so their fields are part of the data format.

use std::time::Duration;

use hyperscale_model::DeltaSeq;
use serde::{Deserialize, Serialize};

pub use self::iteration_waits::IterationWaits;
use crate::{
    AttemptTotals, DeltaSummary, LoadCause, LoadCounts, PendingRequests, Watermark, WorkerLabel,
};

mod iteration_waits;

/// Maximum separate stalls per attempt; later ones extend the last.
const STALLS_MAX: usize = 100;

/// Progress and totals of one attempt. Times are job times.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AttemptProgress {
    /// The deltas that were counted.
    pub watermark: Watermark,
    /// Iterations that ran to their end.
    pub iterations: u64,
    /// Start of its first window.
    #[serde(default)]
    pub since: Duration,
    /// End of its newest window.
    pub until: Duration,
    /// The worker that runs it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<WorkerLabel>,
    /// Active VUs in its newest window.
    pub vus: u32,
    /// Last delta that was acknowledged to the manager.
    pub acknowledged: DeltaSeq,
    /// The load that it has covered.
    #[serde(default)]
    pub reported: AttemptTotals,
    /// The periods in which it had no execution lease.
    #[serde(default)]
    pub stalls: Vec<Stall>,
    /// The periods in which it had no leased iterations.
    #[serde(default, skip_serializing_if = "IterationWaits::is_empty")]
    pub iteration_waits: IterationWaits,
    /// Whether its last window has arrived.
    #[serde(default)]
    pub has_ended: bool,
    /// Its requests in its newest window.
    #[serde(default)]
    pub newest: NewestWindow,
    /// End of the last window in which an iteration ended.
    #[serde(default)]
    pub active_until: Duration,
    /// The requests in flight at the end of its newest window.
    #[serde(skip)]
    pub pending: PendingRequests,
}

/// A period, in job time, in which an attempt had no lease.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Stall {
    /// Its start.
    pub from: Duration,
    /// Its end.
    pub to: Duration,
    /// The load that was due in it.
    pub missing: u64,
}

/// Activity of an attempt in its newest window.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub struct NewestWindow {
    /// The job's time at its end.
    pub until: Duration,
    /// Requests started per second.
    pub rate: f64,
    /// Requests in flight at its end, and the age of the oldest.
    pub open: (u32, Duration),
}

impl AttemptProgress {
    /// Adds the attempt's next delta, which has this length and lasts until `end`.
    pub fn add(&mut self, delta: &DeltaSummary, end: Duration, length: Duration) {
        self.iterations += delta.iterations;

        // A large window comes as several deltas, of which only the first has the VUs. An attempt's
        // last window can have the same end as the window before it.
        if end > self.until || (end == self.until && delta.is_last) {
            self.until = end;
            self.vus = delta.vus;
        }

        let is_first = delta.seq == DeltaSeq::NONE.next();
        if is_first {
            self.since = end.saturating_sub(length);
        }
        if self.worker.is_none() {
            self.worker.clone_from(&delta.worker);
        }

        let micros = u64::try_from(length.as_micros()).unwrap_or(u64::MAX);
        self.reported.add(delta, is_first, micros);
        if delta.iterations + delta.iterations_cut > 0 {
            self.active_until = self.active_until.max(end);
        }
        self.has_ended |= delta.is_last;

        // A large window comes as several deltas, of which only the first has these requests.
        if end != self.newest.until || delta.is_last {
            self.pending.clone_from(&delta.pending);
        }
        self.newest.add(delta, end, length);
        self.iteration_waits.add(delta, end.saturating_sub(length), length);
        if let Some(counts) = &delta.load {
            self.record_stall(counts, end, length);
        }
    }

    /// Whether any delta was counted.
    #[must_use]
    pub fn has_reported(&self) -> bool {
        self.watermark.contiguous() > DeltaSeq::NONE
    }

    /// Records the time without a lease in a window, and the load that was missed because of it.
    fn record_stall(&mut self, counts: &LoadCounts, end: Duration, length: Duration) {
        let lasted = counts.without_lease;
        let missing = counts.missing_for(LoadCause::NoLeader);
        if lasted.is_zero() {
            // Load that is reported only after a stall still belongs to that stall.
            if let Some(last) = self.stalls.last_mut() {
                last.missing += missing;
            }
            return;
        }

        // The last stall continues if it lasted until this window began, give or take half a
        // window.
        let is_full = self.stalls.len() == STALLS_MAX;
        if let Some(last) = self.stalls.last_mut()
            && (is_full || last.to + length * 3 / 2 >= end)
        {
            last.to += lasted;
            last.missing += missing;
        } else {
            self.stalls.push(Stall { from: end.saturating_sub(lasted), to: end, missing });
        }
    }
}

impl NewestWindow {
    /// Adds a delta that lasts until `end`. A large window comes as several deltas, of which only
    /// the first has the requests in flight.
    #[expect(clippy::cast_precision_loss, reason = "counts stay below 2^53")]
    fn add(&mut self, window: &DeltaSummary, end: Duration, length: Duration) {
        let rate = window.active as f64 / length.as_secs_f64().max(1e-3);
        if end == self.until && !window.is_last {
            self.rate += rate;
        } else {
            *self = Self { until: end, rate, open: (window.in_flight, window.oldest) };
        }
    }
}
