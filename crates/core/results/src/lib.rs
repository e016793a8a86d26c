//! Turns the metrics of a job into its result and its verdict.
//!
//! - [`LiveView`] is a snapshot of a running job.
//! - [`Summary`] has the totals of a finished job. It is the JSON output that scripts read.
//! - [`JobResult`] adds the plan and the metrics over time, and so has all that a report shows.
//! - [`Comparison`] says whether a run is worse than its baseline.
//!
//! # From metrics to a result
//!
//! When a job ends, its gate takes these steps:
//!
//! 1. The [`timeline`] sets the facts that nodes have reported against the planned load. It gives
//!    the account of each workflow, the gaps, and the time that rates cover.
//! 2. [`Evidence::assess`] evaluates each threshold. A threshold is inconclusive if too much of its
//!    load is missing, or if requests of unknown outcome could make it fail.
//! 3. [`verdict()`] combines the thresholds and the load into the job's verdict.
//! 4. [`Summary::build`] adds up the metrics.
//! 5. [`JobResult::add_analysis`] examines the metrics over time: when latency rose (`findings`),
//!    up to which load a ramp passed (`ramp`), and how a trial of a capacity search went
//!    (`capacity`).
//!
//! Afterwards, a client can lower the verdict with a [`ClientVerdict`], for example because
//! [`compare::compare`] has found a regression.
//!
//! # Two clocks
//!
//! *Job time* counts from the start of the job. *Test time* leaves out the ranges in which the job
//! waited, ran its setup, or was paused ([`IdleView`]). Series and events use job time, and a threshold's `during`
//! uses test time.
//!
//! # What this crate does not know
//!
//! It does no I/O and reads no clock. The verdict does not ask for the language of a test, but
//! reads the policies in its plan. Results contain sentences, but their layout is left to
//! `hyperscale-report`.

// The tests of other crates share the file `sample.rs`.
#[cfg(test)]
extern crate self as hyperscale_results;

mod account;
mod annotations;
mod breakdown;
mod brief;
mod capacity;
mod causes;
mod charts;
mod client_verdict;
pub mod compare;
mod comparison;
mod conclude;
mod conclusion;
mod connections;
mod error_rows;
mod errors;
mod findings;
mod format;
mod generator;
mod idle;
mod input;
mod live;
mod load_curve;
mod load_limit;
mod number;
mod period;
mod python;
mod ramp;
mod result;
#[cfg(test)]
mod sample;
mod saturation;
mod server_statistics;
mod servers;
mod standard_metrics;
mod statistics;
mod status;
mod step_summary;
mod summary;
mod tested;
mod threshold;
pub mod timeline;
mod tool_exit;
mod totals;
mod verdict;
mod views;
mod waits;
mod warmup;
mod worker_statistics;
mod workers;

pub use hyperscale_metrics::{LoadCause, OwnLimit};

pub use crate::account::{
    AccountRemark, AccountUnit, AccountView, LimitView, LoadShape, MissingView, StallView,
    account_sentences, unreached_peak,
};
pub use crate::annotations::{Annotation, AnnotationContent, RunOutcome, notes_as_events};
pub use crate::breakdown::{ServerTiming, SlowView};
pub use crate::capacity::overload::{OverloadMonitor, TrialProgress};
pub use crate::capacity::{abandon_search, conclude_trial, end_search, exact_rate, trial_text};
pub use crate::charts::planned::script_tags;
pub use crate::charts::schedule::Schedule;
pub use crate::charts::{
    ChartDatacenter, ChartLoad, ChartPlan, ChartStep, ChartWindow, Charts, Limit, LoadUnit,
    PlannedStep, Share, metrics_over_time,
};
pub use crate::client_verdict::{ClientPart, ClientVerdict};
pub use crate::comparison::{
    Change, Comparison, Interval, Mismatch, MismatchKind, short_percent, signed_percent,
};
pub use crate::conclusion::Conclusion;
pub use crate::connections::ConnectionSummary;
pub use crate::errors::ErrorSummary;
pub use crate::findings::KEY_FINDINGS_MAX;
pub use crate::format::{
    aligned_duration, amount, bytes, count, decimal, duration, job_time, length, moment, plain,
    pluralize, rate, rounded_amount, share, shortened, shortened_name, us, utc,
};
pub use crate::generator::GeneratorView;
pub use crate::idle::{DatacenterSkew, IdleView, workflows_without_requests};
pub use crate::input::SummaryInput;
pub use crate::live::{
    CurrentStats, ExampleView, LiveStep, LiveView, ScaleView, in_flight, live_rate,
};
pub use crate::load_limit::{Bottleneck, Capacity, Ramp, RampEnd, RampUnit};
pub use crate::number::{millis, nine_digits};
pub use crate::period::PeriodStats;
pub use crate::result::{EventRecord, JobResult, RESULT_FORMAT, SeriesPoint};
pub use crate::saturation::GeneratorSaturation;
pub use crate::servers::{Cause, CauseKind, ServerMetric, ServerSummary, StatementSummary};
pub use crate::standard_metrics::is_standard_metric;
pub use crate::statistics::{count_rise, share_rise};
pub use crate::status::RunStatus;
pub use crate::step_summary::StepSummary;
pub use crate::summary::{
    AfterWarmup, Better, CheckSummary, SUMMARY_SCHEMA, Summary, ToolExit, client_name, stopped_by,
};
pub use crate::tested::EffectiveTest;
pub use crate::threshold::{
    ThresholdView, is_failed_by_step, is_implicit_threshold, is_request_name_guard,
    required_request_name, threshold_label, threshold_scope,
};
pub use crate::timeline::{StageLoad, StageView};
pub use crate::totals::{Latency, MetricSummary, Totals};
pub use crate::verdict::assessment::{Assessment, Doubt};
pub use crate::verdict::estimate::Estimate;
pub use crate::verdict::evidence::{DatacenterLoad, Evidence};
pub use crate::verdict::failures::UnjudgedFailures;
pub use crate::verdict::load::{SentLoad, VuStalls};
pub use crate::verdict::{max_missing, verdict};
pub use crate::views::{DatacenterFigures, GapView, RowsView, rows_views};
pub use crate::waits::{Hang, RunWaits};
pub use crate::warmup::Coverage;
pub use crate::worker_statistics::{JobNames, WorkerFindings, WorkerStatistics};
pub use crate::workers::WorkerSummary;

/// Reports do not mention a shorter time without load.
pub const IDLE_SHOWN_MS: u64 = 2_000;
