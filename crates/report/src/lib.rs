//! What people see of a job.
//!
//! [`Summary`] is what scripts read (schema 1), [`JobResult`] holds everything that a report shows,
//! [`LiveView`] is the job as it runs. All of them are data: whoever shows them needs no cluster.

mod account;
mod breakdown;
mod capacity;
mod charts;
mod compare;
mod csv;
mod failures;
mod findings;
mod generator;
mod idle;
mod junit;
mod live;
mod messages;
mod outline;
mod own_charts;
mod ramp;
mod result;
mod runs;
#[cfg(test)]
mod sample;
mod step_summary;
mod stretch;
mod summary;
mod terminal;
mod verdict;

pub use account::{AccountUnit, AccountView, LimitView, MissingView};
pub use breakdown::{ServerTiming, SlowView};
pub use capacity::{Capacity, Overload, conclude_trial, end_search, exact_rate, trial_text};
pub use charts::{
    ChartPlace, ChartPlan, ChartStep, ChartWindow, Charts, Limit, LoadUnit, PlannedLoad,
    PlannedStep, Schedule, Share, Turn, metrics_over_time,
};
pub use compare::{Change, Comparison, Flaw, Side, Tolerance, compare, usual_change};
pub use csv::{csv, csv_field};
pub use failures::flow_lines;
pub use generator::{GeneratorView, Limited};
pub use hyperscale_metrics::{LoadCause, OwnLimit};
pub use idle::{Apart, IdleView};
pub use junit::junit;
pub use live::{
    ExampleView, LiveStep, LiveView, ScaleView, ThresholdView, in_flight, live_rate,
    threshold_label, threshold_scope,
};
pub use messages::{messages, messages_with};
pub use outline::{
    Assumptions, DataOutline, Estimate, Outline, Point, WorkflowOutline, outline,
    workflows_without_requests,
};
pub use ramp::{Ramp, RampUnit};
pub use result::{EventRecord, JobResult, RESULT_FORMAT, SeriesPoint};
pub use runs::{Mark, Remark, RunOutcome, notes_as_events};
pub use step_summary::StepSummary;
pub use summary::{
    CheckSummary, DatacenterFigures, GapView, Latency, MetricSummary, RowsView, SUMMARY_SCHEMA,
    Summary, SummaryInput, Totals, gap_view, rows_views, stopped_by,
};
pub use terminal::{
    aligned_duration, bytes, count, duration, headline, job_time, many, metric_text, plain, rate,
    share, shortened, summary_text, threshold_value, utc,
};
pub use verdict::verdict;
