//! The types in which results are stored and sent, with the sums that fill them.
//!
//! - [`LiveView`] is a snapshot of a running job.
//! - [`Summary`] has the totals of a finished job. It is the JSON output that scripts read.
//! - [`JobResult`] adds the plan and the metrics over time, and so has all that a report shows.
//! - [`Comparison`] says whether a run is worse than its baseline.
//!
//! `hyperscale-analysis` derives all of these from the record of a run. Afterward, a client can lower
//! the verdict with a [`ClientVerdict`], for example because of a regression.
//!
//! # Two clocks
//!
//! *Job time* counts from the start of the job. *Test time* leaves out the ranges in which the job
//! waited, ran its setup, or was paused ([`IdleView`]). Series and events use job time, and a threshold's `during`
//! uses test time.
//!
//! # What this crate does not know
//!
//! It does no I/O, reads no clock, and does not decide whether a run was good.

// The tests of other crates share the file `sample.rs`.
#[cfg(test)]
extern crate self as hyperscale_results;

mod account;
mod annotations;
mod answers;
mod breakdown;
mod brief;
mod charts;
mod claim;
mod client_verdict;
mod clue;
mod comparison;
mod conclusion;
mod connections;
mod error_rows;
mod errors;
mod format;
mod generator;
mod idle;
mod incident;
mod live;
mod load_curve;
mod load_limit;
mod number;
mod objection;
mod period;
mod result;
#[cfg(test)]
mod sample;
mod servers;
mod stages;
mod standard_metrics;
mod status;
mod step_summary;
mod summary;
mod tested;
mod threshold;
mod tool_exit;
mod totals;
mod views;
mod vus;
mod warmup;
mod workers;

pub use hyperscale_metrics::{LoadCause, OwnLimit};
pub use hyperscale_model::EventRecord;

pub use crate::account::{
    AccountRemark, AccountUnit, AccountView, LimitView, LoadShape, MissingView, StallView,
    account_sentences, counts_as_missing, percent,
};
pub use crate::annotations::{Annotation, AnnotationContent, RunOutcome, notes_as_events};
pub use crate::answers::{Soak, SoakPeriod, Spike, SpikeOutcome};
pub use crate::breakdown::{
    ServerTiming, SlowView, mean_request_us, micros, phases_us, server_timing,
};
pub use crate::charts::planned::script_tags;
pub use crate::charts::schedule::Schedule;
pub use crate::charts::{
    ChartDatacenter, ChartLoad, ChartPlan, ChartStep, ChartWindow, Charts, Limit, LoadUnit,
    PlannedStep, Share, metrics_over_time,
};
pub use crate::claim::{Claim, KEY_FINDINGS_MAX};
pub use crate::client_verdict::{ClientPart, ClientVerdict};
pub use crate::clue::{Clue, ErrorRate, MainFailure, MetricChange, Phase, TimingChange};
pub use crate::comparison::{
    Change, Comparison, ComparisonOutcome, Interval, Mismatch, MismatchKind, short_percent,
    signed_percent,
};
pub use crate::conclusion::Conclusion;
pub use crate::connections::ConnectionSummary;
pub use crate::errors::ErrorSummary;
pub use crate::format::{
    aligned_duration, amount, bytes, count, decimal, duration, job_time, length, moment, plain,
    pluralize, rate, rounded_amount, share, shortened, shortened_name, us, utc,
};
pub use crate::generator::GeneratorView;
pub use crate::idle::{DatacenterSkew, IdleView, workflows_without_requests};
pub use crate::incident::{Episode, Incident, IncidentEnd, LatencyRise, Symptom};
pub use crate::live::{
    CurrentStats, ExampleView, LiveStep, LiveView, ScaleView, in_flight, live_rate,
};
pub use crate::load_curve::LoadCurve;
pub use crate::load_limit::{Bottleneck, Capacity, LoadScale, Ramp, RampEnd, RampUnit};
pub use crate::number::{millis, nine_digits};
pub use crate::objection::{FailureSubject, Failures, Objection};
pub use crate::period::{PeriodStats, iteration_seconds, mean_iteration_seconds};
pub use crate::result::{JobResult, RESULT_FORMAT, SeriesPoint};
pub use crate::servers::{
    Cause, CauseKind, Layer, ServerMetric, ServerSummary, StatementSummary, server_in_words,
    shortened_statement, statement_in_words,
};
pub use crate::stages::{StageLoad, StageView};
pub use crate::standard_metrics::{
    is_response_time, is_script_failure_rate, is_script_request_metric, is_standard_metric,
    selects_some_requests, without_tags,
};
pub use crate::status::RunStatus;
pub use crate::step_summary::StepSummary;
pub use crate::summary::{
    AfterWarmup, Better, CheckSummary, MeasuredJob, SUMMARY_SCHEMA, SetupAndTeardown, Summary,
    ToolExit, checks_of, client_name, describe_end, never_ran, steps_of, stopped_by, totals_of,
};
pub use crate::tested::EffectiveTest;
pub use crate::threshold::{
    FailedPeriod, ThresholdView, covers_step, is_about_failures, is_failed_by_step, is_lower_bound,
    latency_limit, metric_label, metric_source, needs_whole_run, threshold_label, threshold_scope,
};
pub use crate::totals::{Latency, MetricSummary, Totals};
pub use crate::views::{DatacenterFigures, GapView, Recipients, RowsView};
pub use crate::workers::WorkerSummary;

/// Reports do not mention a shorter time without load.
pub const IDLE_SHOWN_MS: u64 = 2_000;
