//! One window of one attempt, as sent from worker to gate.

use std::time::Duration;

use hyperscale_model::{AttemptId, DeltaSeq, Outcome};
use serde::{Deserialize, Serialize};

use crate::stats::entry;
use crate::{
    Figures, LoadCounts, PendingRequests, Reading, ScreenshotPiece, SlowRequest, SparseHistogram,
    StepIndex, Strain,
};

/// The metrics of one attempt in one interval of job time.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
// RENAME: WindowStats
pub struct WindowFigures {
    /// Counts and histograms.
    #[serde(rename = "figures")]
    // RENAME: stats
    pub figures: Figures<SparseHistogram>,
    /// The subsets of `stats` that were due in other windows, sorted by window number.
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
    /// Screenshots that scripts have saved. A worker sends each piece in a separate delta.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub screenshots: Vec<ScreenshotPiece>,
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
    // RENAME: stats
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

    /// Merges more metrics of the same attempt: those of another core if `same_window` is set, and
    /// otherwise those of a later window.
    pub fn join(&mut self, other: Self, same_window: bool) {
        self.figures.merge(&other.figures);
        for (window, stats) in &other.due_elsewhere {
            entry(&mut self.due_elsewhere, *window).merge(stats);
        }
        self.busiest_core = self.busiest_core.max(other.busiest_core);
        self.strain.join(other.strain);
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

        self.exchanges.extend(other.exchanges);
        self.slowest.extend(other.slowest);
        self.readings.extend(other.readings);
        self.screenshots.extend(other.screenshots);

        // The merged window must still fit into one frame.
        Exchange::trim_to_limits(&mut self.exchanges);
        SlowRequest::trim_to_limits(&mut self.slowest, SlowRequest::PER_DELTA_MAX);
        Reading::limit(&mut self.readings);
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

    /// Whether both exchanges belong to the same step and have the same outcome.
    #[must_use]
    // RENAME: is_same_failure
    pub fn is_like(&self, other: &Self) -> bool {
        (self.step, self.outcome) == (other.step, other.outcome)
    }

    /// Whether to keep its screenshot: it must differ from the others in step or outcome, and fit
    /// the limit. Half of the limit is reserved for outcomes that have no screenshot yet.
    #[must_use]
    pub fn adds_screenshot(&self, others: &[Self]) -> bool {
        if !self.has_screenshot() {
            return false;
        }

        let mut with_screenshot = others.iter().filter(|other| other.has_screenshot());
        let is_new_outcome = with_screenshot.clone().all(|other| other.outcome != self.outcome);
        let limit = if is_new_outcome { Self::SCREENSHOTS_MAX } else { Self::SCREENSHOTS_MAX / 2 };

        with_screenshot.clone().count() < limit && !with_screenshot.any(|other| other.is_like(self))
    }

    const fn has_screenshot(&self) -> bool {
        !self.screenshot.is_empty()
    }

    /// Trims to the limits of one delta, preferring useful screenshots, then earlier exchanges.
    pub fn trim_to_limits(exchanges: &mut Vec<Self>) {
        for index in 0..exchanges.len() {
            let exchange = &exchanges[index];
            if exchange.has_screenshot() && !exchange.adds_screenshot(&exchanges[..index]) {
                exchanges[index].screenshot = String::new();
            }
        }

        while exchanges.len() > Self::PER_DELTA_MAX {
            let least_useful = exchanges.iter().rposition(|exchange| !exchange.has_screenshot());
            exchanges.remove(least_useful.unwrap_or_default());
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
