//! Renders the results of `hyperscale-results` as text, Markdown, JUnit, CSV, and messages for the
//! web page.

mod csv;
mod failures;
mod headline;
mod junit;
mod markdown;
mod messages;
mod outline;
mod own_charts;
#[cfg(test)]
#[path = "../../../core/results/src/sample.rs"]
mod sample;
mod suite;
mod terminal;

pub use csv::{csv, csv_field};
pub use failures::flow_lines;
pub use headline::headline;
pub use junit::junit;
pub use markdown::markdown;
pub use messages::{messages, messages_with};
pub use outline::{Assumptions, DataOutline, Estimate, Outline, Point, WorkflowOutline, outline};

pub use suite::{SkippedTest, Suite, SuiteTest};
pub use terminal::{metric_text, summary_text, summary_warnings, threshold_sign, threshold_value};
