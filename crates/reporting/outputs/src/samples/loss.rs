//! Accounts for the samples that an output has not delivered.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use crate::delivery::stats::DeliveryStats;
use crate::samples::totals::SERIES_MAX;

/// The reason why an output lacks samples.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LossCause {
    /// The output's queue was full.
    Backlog,
    /// The samples would have exceeded the limit on the number of series.
    Series,
    /// The values are infinite or NaN.
    NotFinite,
    /// The file or backend failed, or timed out.
    Undelivered,
    /// The output is still running, and may yet deliver the samples.
    Pending,
}

/// Samples that an output lacks for one reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// The output, without credentials.
    pub output: String,
    /// The number of samples; 0 if only the end of the output is missing.
    pub samples: u64,
    /// Why the samples are missing.
    pub cause: LossCause,
    /// The last error of its file or backend.
    pub error: Option<String>,
}

impl Loss {
    /// The reason for [`LossCause::NotFinite`]. Workers report only the reason of a loss.
    pub const NOT_FINITE: &'static str = "their values are not finite";
    /// The reason for [`LossCause::Pending`] if the output has had no error.
    pub const ON_THEIR_WAY: &'static str = "they were still on their way";

    /// Describes the cause for the user.
    #[must_use]
    pub fn reason(&self) -> String {
        match (self.cause, &self.error) {
            (LossCause::Backlog, None) => "the output is slower than the load".to_owned(),
            (LossCause::Backlog, Some(error)) => format!("its queue was full; {error}"),
            (LossCause::Series, _) => format!(
                "the output keeps at most {SERIES_MAX} series; give requests with varying URLs a \
                 `name` tag"
            ),
            (LossCause::NotFinite, _) => Self::NOT_FINITE.to_owned(),
            (LossCause::Undelivered, Some(error)) => error.clone(),
            (LossCause::Undelivered, None) => "the output did not finish in time".to_owned(),
            (LossCause::Pending, Some(error)) => error.clone(),
            (LossCause::Pending, None) => Self::ON_THEIR_WAY.to_owned(),
        }
    }
}

/// Counts an output's samples. Each sample is `not_finite`, `backlog`, or `queued`. A queued sample
/// later also counts as `over_series_limit`, or as sent or dropped in `delivery`.
#[derive(Debug, Default)]
pub(super) struct SampleCounters {
    /// The current size of the queue.
    pub(super) queued_bytes: AtomicUsize,
    /// Samples that have ever entered the queue.
    pub(super) queued: AtomicU64,
    /// Samples that did not fit into the queue.
    pub(super) backlog: AtomicU64,
    pub(super) not_finite: AtomicU64,
    pub(super) over_series_limit: AtomicU64,
    pub(super) delivery: DeliveryStats,
}

impl SampleCounters {
    pub(super) fn new(output_name: String) -> Self {
        Self { delivery: DeliveryStats::new(output_name), ..Self::default() }
    }

    /// Returns all samples whose delivery is not confirmed, by cause. Those without an outcome are
    /// pending while the output runs, and undelivered once it `has_ended`.
    pub(super) fn losses(&self, has_ended: bool) -> Vec<Loss> {
        // `dropped` counts the samples whose delivery to the file or backend has failed.
        let over_limit = self.over_series_limit.load(SeqCst);
        let dropped = self.delivery.dropped.load(SeqCst);
        let sent = self.delivery.sent.load(SeqCst);
        // A core counts a batch only after it has queued it, so `queued` can lag behind the rest.
        let unresolved = self.queued.load(SeqCst).saturating_sub(over_limit + dropped + sent);
        let pending = if has_ended { 0 } else { unresolved };

        // `Backlog` samples found the output's queue full. `Series` samples needed a new series
        // beyond the limit.
        let counts = [
            (LossCause::Backlog, self.backlog.load(SeqCst)),
            (LossCause::Series, over_limit),
            (LossCause::NotFinite, self.not_finite.load(SeqCst)),
            (LossCause::Undelivered, dropped + unresolved - pending),
            (LossCause::Pending, pending),
        ];

        // A missing end, such as a gzip trailer, is reported even though it contains no samples.
        let has_lost_end = self.delivery.has_lost_end.load(SeqCst);
        let lost_end_cause = if has_ended { LossCause::Undelivered } else { LossCause::Pending };

        let mut losses = Vec::new();
        for (cause, samples) in counts {
            if samples > 0 || (has_lost_end && cause == lost_end_cause) {
                let output = self.delivery.output_name.clone();
                losses.push(Loss { output, samples, cause, error: self.delivery.last_error() });
            }
        }
        losses
    }
}
