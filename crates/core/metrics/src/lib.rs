//! Load test metrics that merge exactly, whichever core, worker, or datacenter recorded them.
//!
//! A **metric** has a name, a kind, and a unit. A **series** is a metric with one set of tags.
//! Every test has the [`BuiltIn`] metrics, and a test and its protocols add others at run time.
//!
//! Job time is divided into **windows** of equal length, and metrics flow window by window:
//!
//! 1. Each core counts its requests in its own [`Recorder`], without locks. At the end of a window,
//!    the recorder returns its counts and histograms as [`Stats`].
//! 2. The worker merges the windows of its cores, and sends them as a numbered [`Delta`].
//! 3. The manager merges the deltas of its workers into a [`Batch`].
//! 4. Deltas are resent until they are acknowledged, so the gate recognizes duplicates with a
//!    [`Watermark`]. It adds the other batches to the job's totals and its [`JobSeries`].
//! 5. [`evaluate`] compares the merged metrics with a [`Threshold`], and an [`Account`] compares
//!    the actual load with the planned load.
//!
//! This crate does no I/O, reads no clock, and knows neither plans nor the protocols under test.
//!
//! All histograms have the same buckets, and sums are [fixed-point numbers](Fixed), so the order of
//! merging does not matter. Percentiles are computed from the merged counts, and never averaged:
//!
//! ```
//! use hyperscale_metrics::Histogram;
//! use std::time::Duration;
//!
//! let (mut a, mut b) = (Histogram::new(), Histogram::new());
//! a.record(Duration::from_millis(1));
//! b.record(Duration::from_millis(3));
//! a.merge(&b.to_sparse());
//! assert_eq!(a.percentile(100.0), Duration::from_millis(3));
//! ```

mod account;
mod attempt_progress;
mod batch;
mod bounded_histogram;
mod buckets;
mod cause;
mod charts;
mod deliveries;
mod delta;
mod errors;
mod evaluation;
mod exchange;
mod fixed;
mod histogram;
mod job_errors;
mod job_series;
mod load_counts;
mod long_waits;
mod merge;
mod metric;
mod names;
mod ordinary_duration;
pub mod otlp;
mod overdue;
mod path_patterns;
mod pending;
mod phases;
mod plain_requests;
mod point;
pub mod protobuf;
mod query;
mod recorder;
mod samples;
mod saved_rows;
mod scraped;
mod screenshots;
mod series;
mod shortfalls;
mod slowest;
mod stats;
mod strain;
mod threshold;
mod time_series;
mod watermark;

pub use account::{
    Account, AccountInputs, AttemptKey, AttemptTotals, Interruption, LoadMeasure, Loss, Losses,
};
pub use attempt_progress::{AttemptProgress, IterationWaits, NewestWindow, Stall};
pub use batch::{Batch, DeltaSummary, RequestCounts, RequestTally, latency_buckets_max};
pub use bounded_histogram::BoundedHistogram;
pub use cause::{CauseDescription, LoadCause, OwnLimit, Side};
pub use charts::{ChartCell, ChartPoint, ChartSource, CoarseHistogram};
pub use deliveries::{Audience, DeliveryLog, ListenerChanges, Reach, SentMessage, TrackedMessage};
pub use delta::{Delta, WindowStats, WorkerLabel};
pub use errors::{ErrorCause, ErrorExample, ErrorGroup, ErrorRow, ErrorTable, Occurrences};
pub use evaluation::{ThresholdResult, evaluate};
pub use exchange::Exchange;
pub use fixed::Fixed;
pub use histogram::{Histogram, InvalidHistogram, SparseHistogram};
pub use job_errors::JobErrors;
pub use job_series::JobSeries;
pub use load_counts::{BRIEF_WAITS_COUNT_FROM, Leftover, LoadCounts, vu_micros};
pub use long_waits::{
    CoreWaits, IntervalWaits, LONG_WAIT, LongWaits, Neighbors, RequestName, RequestOrder, Severity,
    VuWaits, WAIT_MIN, WaitEnd, WaitKind, WaitLadder, WaitSource,
};
pub use merge::Merge;
pub use metric::{BuiltIn, Definition, FlowMetric, MetricKind, Source, Unit};
pub use names::{
    CheckIndex, CheckName, Names, StepIndex, StepName, series_of_script, successes_of_script_metric,
};
pub use overdue::{OverdueClassifier, RequestProgress, Unfinished};
pub use path_patterns::{PartRenames, PathPatterns, RenameParts};
pub use pending::PendingRequests;
pub use phases::{PhaseTotals, Phases, ServerTime};
pub use point::{DueTimeCorrection, Point};
pub use query::{
    AddToHistogram, DatacenterMetrics, combined_times, read_metric, request_values, series_values,
};
pub use recorder::{Recorder, SeriesIndex, StepPartIndex};
pub use samples::{
    SampleBatch, SampleBuffer, SampleMetric, SampleSink, SampleTags, SampleUnit, SampleValue,
    SampledTest, TagWriter,
};
pub use saved_rows::{RowBatch, RowBudget, RowDestination, SavedRows};
pub use scraped::{
    Measure, ObservedServer, Reading, Scraped, SeriesName, ServerDoubt, ServerResult, ServerSeries,
    StatementCost, TargetMetrics, label_value,
};
pub use screenshots::{Screenshot, ScreenshotPiece, Screenshots};
pub use series::{AllSeries, Gauge, SERIES_MAX, SeriesKey, Tags, Values};
pub use shortfalls::{Shortfall, Shortfalls};
pub use slowest::SlowRequest;
pub use stats::{AttemptResult, CheckCounts, OldBuildStats, PartKey, Sample, Stats, StepStats};
pub use strain::{Strain, TimedResponses, Unmeasured};
pub use threshold::{
    Aggregate, Comparison, DatacenterFilter, Filter, Threshold, matches_any, matches_pattern,
};
pub use time_series::{IntervalData, TimeSeries};
pub use watermark::{Arrival, Watermark};

/// Start and end, in job time.
pub type Period = (std::time::Duration, std::time::Duration);

/// Counts the warnings of a script. The tag `error` has the warning's text.
pub const SCRIPT_WARNINGS: &str = "script_warnings";

/// The counter through which a warning with this text reaches the report.
#[must_use]
pub fn warning_series(text: &str) -> SeriesKey {
    let tags = [("error", text)].into_iter().collect();
    SeriesKey { metric: SCRIPT_WARNINGS.to_owned(), tags, unit: Unit::NONE }
}
/// Counts the requests of a locustfile. The tag `path` is `direct`, `prepared`, or `python`.
pub const LOCUST_REQUESTS: &str = "locust_requests";
/// Counts the requests whose latency Python has measured, with their name in the tag `request`.
pub const TIMED_IN_PYTHON: &str = "timed_in_python";
/// Counts the tasks that were interrupted during an overdue wait outside of any request, for
/// example in a custom client. It has the tag `workflow`.
pub const STUCK_TASKS: &str = "stuck_tasks";
/// A gauge of the job time, in seconds, at which the users of a class have ended on a core.
pub const USERS_ENDED: &str = "users_ended";
