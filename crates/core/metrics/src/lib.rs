//! Metrics that merge exactly.
//!
//! A **metric** has a name, a kind and a unit; a **series** is a metric with one set of tags. One
//! table defines the built-in metrics ([`BuiltIn`]); a test and its protocols add others at run
//! time.
//!
//! A core records into a [`Recorder`] and emits sparse [`Figures`] for each window. The worker
//! numbers them as [`Delta`]s. Receivers deduplicate them ([`Watermark`]) and add them up, in any
//! order. Percentiles are computed last, from the merged counts: they are never averaged.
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
mod buckets;
mod cause;
mod charts;
mod delta;
mod figures;
mod fixed;
mod histogram;
mod judge;
mod load_counts;
mod merge;
mod metric;
mod names;
pub mod otlp;
mod overdue;
mod pending;
mod phases;
pub mod protobuf;
mod recorder;
mod samples;
mod scraped;
mod screenshots;
mod series;
mod shortfalls;
mod slowest;
mod strain;
mod threshold;
mod timeline;
mod watermark;

pub use account::{Account, AttemptKey, AttemptTotals, Evidence, Interruption, LoadMeasure};
pub use cause::{CauseDescription, LoadCause, OwnLimit, Side};
pub use charts::{ChartCell, ChartPoint, ChartSource, CoarseHistogram};
pub use delta::{Delta, Exchange, WindowFigures};
pub use figures::{CheckCounts, Figures, PartKey, Sample, StepFigures};
pub use fixed::Fixed;
pub use histogram::{Histogram, InvalidHistogram, SparseHistogram};
pub use judge::{
    DatacenterMetrics, ThresholdResult, ToSparse, judge, of_requests, of_series, read,
};
pub use load_counts::{Leftover, LoadCounts, vu_micros};
pub use merge::Merge;
pub use metric::{BuiltIn, Definition, FlowMetric, MetricKind, Source, Unit};
pub use names::{CheckIndex, CheckName, Names, StepIndex, StepName, series_of_script};
pub use overdue::{Overdue, Progress, Unfinished};
pub use pending::PendingRequests;
pub use phases::{Phases, ServerTime, Spent};
pub use recorder::{PartIndex, Recorder, SeriesIndex};
pub use samples::{
    SampleBatch, SampleBuffer, SampleMetric, SampleSink, SampleTags, SampleUnit, SampleValue,
    SampledTest, TagWriter,
};
pub use scraped::{Reading, Scraped, TargetMetrics};
pub use screenshots::{Screenshot, ScreenshotPiece, Screenshots};
pub use series::{AllSeries, Gauge, SERIES_MAX, SeriesKey, Tags, Values};
pub use shortfalls::{Shortfall, Shortfalls};
pub use slowest::SlowRequest;
pub use strain::{Strain, Unmeasured};
pub use threshold::{
    Aggregate, Comparison, DatacenterFilter, Filter, Threshold, matches_any, matches_pattern,
};
pub use timeline::{Period, Point, Shift, Stretch, Timeline};
pub use watermark::{Arrival, Watermark};

/// The counter of a script's warnings, whose tag `error` has their text.
pub const SCRIPT_WARNINGS: &str = "script_warnings";
/// Counts the requests of a locustfile. The tag `path` is `direct`, `prepared`, or `python`.
pub const LOCUST_REQUESTS: &str = "locust_requests";
/// Counts the requests whose latency Python has measured, with their name in the tag `request`.
pub const TIMED_IN_PYTHON: &str = "timed_in_python";
/// Counts the tasks that were cut during an overdue wait which no request covers, such as in an own
/// client. It has the tag `workflow`.
pub const STUCK_TASKS: &str = "stuck_tasks";
/// A gauge of the job time, in seconds, at which the users of a class have ended on a core.
pub const USERS_ENDED: &str = "users_ended";
