//! One window of one attempt, as sent from worker to gate.

use std::time::Duration;

use hyperscale_model::{AttemptId, DeltaSeq, Outcome};
use serde::{Deserialize, Serialize};

use crate::figures::entry;
use crate::{
    Figures, LoadCounts, PendingRequests, Reading, ScreenshotPiece, SlowRequest, SparseHistogram,
    StepIndex, Strain,
};

/// The metrics of one attempt in one interval of job time.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct WindowFigures {
    /// Counts and histograms.
    pub figures: Figures<SparseHistogram>,
    /// The subsets of `figures` that were due in other windows, sorted by window number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub due_elsewhere: Vec<(u64, Figures<SparseHistogram>)>,
    /// Active VUs at the end of the window.
    pub vus: u32,
    /// Utilization of the busiest core, in thousandths.
    pub busiest_core: u16,
    /// Examples of failed requests.
    pub exchanges: Vec<Exchange>,
    /// Limits that slowed the most constrained core.
    #[serde(default)]
    pub strain: Strain,
    /// Load accounting. Nodes before 0.2.0 neither send nor forward this and later fields.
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
    /// Set in the last window of the attempt.
    #[serde(default)]
    pub is_last: bool,
    /// Requests that are now among the slowest of their steps.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slowest: Vec<SlowRequest>,
    /// Values scraped from the target's own metrics.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readings: Vec<Reading>,
    /// What scripts have saved. A worker sends each piece in a delta of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub screenshots: Vec<ScreenshotPiece>,
}

/// [`WindowFigures`] with its position in the attempt and in job time.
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
    pub figures: WindowFigures,
}

impl WindowFigures {
    /// Whether there is nothing to report.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.figures == Figures::default()
            && self.exchanges.is_empty()
            && self.screenshots.is_empty()
            && self.vus == 0
            && self.load.is_none()
    }

    /// Merges another core's or a later window's metrics of the same attempt.
    pub fn join(&mut self, later: Self, same_window: bool) {
        self.figures.merge(&later.figures);
        for (window, figures) in &later.due_elsewhere {
            entry(&mut self.due_elsewhere, *window).merge(figures);
        }
        self.vus = if same_window { self.vus + later.vus } else { later.vus };
        self.busiest_core = self.busiest_core.max(later.busiest_core);
        self.strain.join(later.strain);
        if let Some(load) = &later.load {
            self.load.get_or_insert_default().join(load, same_window);
        }
        (self.in_flight, self.oldest, self.is_last) = match same_window {
            true => (
                self.in_flight + later.in_flight,
                self.oldest.max(later.oldest),
                self.is_last && later.is_last,
            ),
            false => (later.in_flight, later.oldest, later.is_last),
        };
        if same_window {
            self.pending.merge(&later.pending);
        } else {
            self.pending = later.pending;
        }
        self.exchanges.extend(later.exchanges);
        Exchange::trim_to_limits(&mut self.exchanges);
        self.slowest.extend(later.slowest);
        SlowRequest::trim_to_limits(&mut self.slowest, SlowRequest::PER_DELTA_MAX);
        self.readings.extend(later.readings);
        Reading::limit(&mut self.readings);
        self.screenshots.extend(later.screenshots);
    }
}

/// An example of a failed request and its response, with secrets masked and bodies truncated.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(schemars::JsonSchema))]
pub struct Exchange {
    /// Index of the step in the plan.
    #[cfg_attr(feature = "schemas", schemars(with = "u16"))]
    pub step: StepIndex,
    /// The kind of failure.
    #[cfg_attr(feature = "schemas", schemars(with = "String"))]
    pub outcome: Outcome,
    /// Start of the request, as `secs` and `nanos` since the start of the job.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub at: Duration,
    /// Duration, as `secs` and `nanos`.
    #[cfg_attr(feature = "schemas", schemars(with = "hyperscale_model::opaque::Object"))]
    pub latency: Duration,
    /// The request as text.
    pub request: String,
    /// The response as text, as far as it was received.
    pub answer: String,
    /// The error message.
    pub error: String,
    /// A browser screenshot, as a JPEG in base64.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub screenshot: String,
}

impl Exchange {
    /// Maximum number of exchanges in one delta.
    pub const PER_DELTA_MAX: usize = 32;
    /// Requests and responses are truncated to this size.
    pub const TEXT_BYTES_MAX: usize = 4_096;
    /// Maximum size of a screenshot.
    pub const SCREENSHOT_BYTES_MAX: usize = 48_000;
    /// Screenshots per delta or result: with all texts, they must fit into one frame.
    pub const SCREENSHOTS_MAX: usize = 8;

    /// Whether both are failures of one step with one outcome.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        (self.step, self.outcome) == (other.step, other.outcome)
    }

    /// Whether to keep its screenshot: it must differ from the others in step or outcome, and fit
    /// the limit. Half of the limit is reserved for outcomes that have no screenshot yet.
    #[must_use]
    pub fn adds_screenshot(&self, others: &[Self]) -> bool {
        let shown = || others.iter().filter(|other| !other.screenshot.is_empty());
        let is_new = shown().all(|other| other.outcome != self.outcome);
        let room = if is_new { Self::SCREENSHOTS_MAX } else { Self::SCREENSHOTS_MAX / 2 };
        !self.screenshot.is_empty()
            && shown().count() < room
            && !shown().any(|other| other.is_like(self))
    }

    /// Trims to the limits of one delta, preferring useful screenshots, then earlier exchanges.
    pub fn trim_to_limits(all: &mut Vec<Self>) {
        for at in 0..all.len() {
            if !all[at].screenshot.is_empty() && !all[at].adds_screenshot(&all[..at]) {
                all[at].screenshot = String::new();
            }
        }
        while all.len() > Self::PER_DELTA_MAX {
            let last = all.iter().rposition(|exchange| exchange.screenshot.is_empty());
            all.remove(last.unwrap_or_default());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delta_keeps_few_screenshots_and_one_of_each_outcome() {
        let example = |step, outcome, screenshot: &str| Exchange {
            step: StepIndex(step),
            outcome,
            at: Duration::ZERO,
            latency: Duration::ZERO,
            request: String::new(),
            answer: String::new(),
            error: String::new(),
            screenshot: screenshot.to_owned(),
        };
        let mut all = vec![example(0, Outcome::Timeout, ""); Exchange::PER_DELTA_MAX];
        all.extend([0, 0, 1, 2, 3, 4].map(|step| example(step, Outcome::Timeout, "t")));
        all.push(example(0, Outcome::Reset, "r"));

        Exchange::trim_to_limits(&mut all);

        let shown: String = all.iter().map(|it| &*it.screenshot).collect();
        assert_eq!((all.len(), &*shown), (Exchange::PER_DELTA_MAX, "ttttr"));
    }
}
