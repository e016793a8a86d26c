//! Renders the results of `hyperscale-results` as text, Markdown, JUnit, CSV, and messages for the
//! web UI.
//!
//! [`ReportView`] decides what a report says. The views for people only lay it out:
//! [`summary_text`] for the terminal, [`markdown()`] for pull requests, and [`messages()`] for the
//! web UI. The formats for programs, such as [`junit()`] and [`csv()`], read the result directly.
//! A [`Suite`] combines the results of several tests, and an [`Outline`] describes a test before it
//! runs.
//!
//! Everything here is a pure function. The crate writes no files, and evaluates no thresholds: the
//! result already has its verdict.

mod chart_order;
mod csv;
mod failures;
mod headline;
mod junit;
mod markdown;
mod messages;
mod metric_charts;
mod outline;
#[cfg(test)]
#[path = "../../../core/results/src/sample.rs"]
mod sample;
mod suite;
mod table_csv;
mod terminal;
mod view;

pub use csv::{csv, csv_field};
pub use failures::flow_lines;
pub use headline::headline;
pub use junit::junit;
pub use markdown::markdown;
pub use messages::{messages, messages_with};
pub use outline::{
    Assumptions, DataOutline, Estimate, Outline, Point, WorkflowOutline, outline, outline_with,
};
pub use suite::{SkippedTest, Suite, SuiteTest};
pub use table_csv::{errors_csv, stages_csv, steps_csv};
pub use terminal::{closing_lines, summary_text, wrapped_summary_text};
pub use view::ReportView;
pub use view::errors::error_table;
pub use view::table::Table;
pub use view::thresholds::{threshold_sign, threshold_value};
pub use view::totals::metric_text;
pub use view::warnings::summary_warnings;

pub use crate::chart_order::OrderedCharts;
