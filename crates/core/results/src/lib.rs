//! A job's result, load account, and verdict.
//!
//! [`Summary`] is what scripts read (schema 1), [`JobResult`] holds everything that a report shows,
//! and [`LiveView`] is a snapshot of a running job. All of them are plain data, and the rules here
//! are pure functions. `hyperscale-report` renders them.

// The tests of `hyperscale-report` share the file `sample.rs`.
#[cfg(test)]
extern crate self as hyperscale_results;

mod account;
mod annotations;
mod breakdown;
mod capacity;
mod charts;
mod client_verdict;
pub mod compare;
mod comparison;
mod conclude;
mod findings;
mod format;
mod generator;
mod idle;
mod input;
mod live;
mod load_limit;
mod number;
mod period;
mod python;
mod ramp;
mod result;
#[cfg(test)]
mod sample;
mod saturation;
mod statistics;
mod step_summary;
mod summary;
mod totals;
mod verdict;
mod views;
mod warmup;

pub use hyperscale_metrics::{LoadCause, OwnLimit};

pub use crate::account::{
    AccountRemark, AccountUnit, AccountView, LimitView, LoadShape, MissingView, account_sentences,
};
pub use crate::annotations::{Mark, Remark, RunOutcome, notes_as_events};
pub use crate::breakdown::{ServerTiming, SlowView};
pub use crate::capacity::overload::{Overload, TrialProgress};
pub use crate::capacity::{conclude_trial, end_search, exact_rate, trial_text};
pub use crate::charts::{
    ChartDatacenter, ChartPlan, ChartStep, ChartWindow, Charts, Limit, LoadUnit, PlannedLoad,
    PlannedStep, ScaleChange, Schedule, Share, metrics_over_time, script_tags,
};
pub use crate::client_verdict::ClientVerdict;
pub use crate::comparison::{Change, Comparison, Mismatch, MismatchKind, short_percent};
pub use crate::format::{
    aligned_duration, amount, bytes, count, decimal, duration, job_time, length, many, plain, rate,
    share, shortened, shortened_name, us, utc,
};
pub use crate::generator::GeneratorView;
pub use crate::idle::{DatacenterSkew, IdleView, workflows_without_requests};
pub use crate::input::SummaryInput;
pub use crate::live::{
    ExampleView, LiveStep, LiveView, ScaleView, ThresholdView, in_flight, live_rate,
    threshold_label, threshold_scope,
};
pub use crate::load_limit::{Capacity, Ramp, RampUnit};
pub use crate::number::{millis, nine_digits};
pub use crate::period::Stretch;
pub use crate::result::{EventRecord, JobResult, RESULT_FORMAT, SeriesPoint};
pub use crate::saturation::Limited;
pub use crate::statistics::{count_rise, share_rise};
pub use crate::step_summary::StepSummary;
pub use crate::summary::{AfterWarmup, Better, CheckSummary, SUMMARY_SCHEMA, Summary, stopped_by};
pub use crate::totals::{Latency, MetricSummary, Totals};
pub use crate::verdict::evidence::{Assessment, DatacenterLoad, Doubt, Evidence};
pub use crate::verdict::failures::UnjudgedFailures;
pub use crate::verdict::load::{SentLoad, VuStalls};
pub use crate::verdict::{max_missing, verdict};
pub use crate::views::{DatacenterFigures, GapView, RowsView, gap_view, rows_views};

/// Reports do not mention a shorter time without load.
pub const IDLE_SHOWN_MS: u64 = 2_000;
