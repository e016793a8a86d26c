//! One window of one attempt, as sent from worker to manager.
//!
//! A *window* is one reporting interval of job time. An *attempt* is one run of a shard, which is a
//! part of a workflow's load, on the cores of one worker.

use std::time::Duration;

use hyperscale_model::{AttemptId, DeltaSeq, NodeId};
use serde::{Deserialize, Serialize};

use crate::stats::entry;
use crate::{
    ErrorTable, Exchange, LoadCounts, LongWaits, PendingRequests, Reading, RowBatch,
    ScreenshotPiece, SlowRequest, SparseHistogram, Stats, Strain,
};

/// The metrics of one attempt in one interval of job time.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct WindowStats {
    /// Counts and histograms.
    #[serde(rename = "figures")]
    pub stats: Stats<SparseHistogram>,
    /// The subsets of `stats` that were due in other windows, sorted by window number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub due_elsewhere: Vec<(u64, Stats<SparseHistogram>)>,
    /// Active VUs at the end of the window.
    pub vus: u32,
    /// Utilization of the busiest core, in thousandths.
    pub busiest_core: u16,
    /// Examples of failed requests.
    pub exchanges: Vec<Exchange>,
    /// Failed requests by cause.
    #[serde(default, skip_serializing_if = "ErrorTable::is_empty")]
    pub errors: ErrorTable,
    /// Limits that slowed the most constrained core.
    #[serde(default)]
    pub strain: Strain,
    /// Load accounting. A checkpoint from before 0.2.0 lacks this and later fields.
    #[serde(default)]
    pub load: Option<LoadCounts>,
    /// Requests in flight at the end of the window.
    #[serde(default)]
    pub in_flight: u32,
    /// Age of the oldest request in flight.
    #[serde(default)]
    pub oldest: Duration,
    /// The requests that wait for their response, if a threshold with `abort` needs them.
    #[serde(default, skip_serializing_if = "PendingRequests::is_empty")]
    pub pending: PendingRequests,
    /// The long waits that ended in the window.
    #[serde(default, skip_serializing_if = "LongWaits::is_empty")]
    pub long_waits: LongWaits,
    /// Set in the last window of the attempt.
    #[serde(default)]
    pub is_last: bool,
    /// Requests that are now among the slowest of their steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slowest: Vec<SlowRequest>,
    /// Values scraped from the target's own metrics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readings: Vec<Reading>,
    /// Screenshots that scripts have saved. A worker sends each piece in a separate delta.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub screenshots: Vec<ScreenshotPiece>,
    /// Saved values and failed requests, for the client's files.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub saved_rows: Vec<RowBatch>,
    /// The worker that ran the attempt. The manager sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker: Option<Box<WorkerLabel>>,
}

/// Identifies the worker that recorded some metrics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerLabel {
    /// ID of the worker.
    pub id: NodeId,
    /// Its name, which may be empty or shared with other workers.
    pub name: String,
}

/// [`WindowStats`] with its position in the attempt and in job time.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Delta {
    /// The attempt that produced it.
    pub attempt: AttemptId,
    /// Sequence number within the attempt.
    pub seq: DeltaSeq,
    /// The number of its first window, counted from the job's start.
    pub window: u64,
    /// Number of windows that it spans; more than 1 under backpressure.
    pub span: u32,
    /// The metrics of these windows.
    #[serde(rename = "figures")]
    pub stats: WindowStats,
}

impl WindowStats {
    /// Whether there is nothing to report.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.stats == Stats::default()
            && self.exchanges.is_empty()
            && self.errors.is_empty()
            && self.screenshots.is_empty()
            && self.saved_rows.is_empty()
            && self.vus == 0
            && self.load.is_none()
    }

    /// Merges more metrics of the same attempt: those of another core if `same_window` is set, and
    /// otherwise those of a later window.
    pub fn join(&mut self, other: Self, same_window: bool) {
        self.stats.merge(&other.stats);
        for (window, stats) in &other.due_elsewhere {
            entry(&mut self.due_elsewhere, *window).merge(stats);
        }
        self.busiest_core = self.busiest_core.max(other.busiest_core);
        self.strain.join(other.strain);
        self.long_waits.merge(&other.long_waits);
        if let Some(load) = &other.load {
            self.load.get_or_insert_default().join(load, same_window);
        }

        // These fields are a snapshot from the end of the window. The snapshots of cores add up,
        // whereas a later snapshot replaces an earlier one.
        if same_window {
            self.vus += other.vus;
            self.in_flight += other.in_flight;
            self.oldest = self.oldest.max(other.oldest);
            self.is_last &= other.is_last;
            self.pending.merge(&other.pending);
        } else {
            self.vus = other.vus;
            self.in_flight = other.in_flight;
            self.oldest = other.oldest;
            self.is_last = other.is_last;
            self.pending = other.pending;
        }

        self.errors.merge(other.errors);
        self.exchanges.extend(other.exchanges);
        self.slowest.extend(other.slowest);
        self.readings.extend(other.readings);
        self.screenshots.extend(other.screenshots);
        for batch in other.saved_rows {
            batch.add_to(&mut self.saved_rows);
        }

        // The merged window must still fit into one frame.
        Exchange::trim_to_limits(&mut self.exchanges);
        SlowRequest::trim_to_limits(&mut self.slowest, SlowRequest::PER_DELTA_MAX);
        Reading::trim_to_limit(&mut self.readings);
    }
}
