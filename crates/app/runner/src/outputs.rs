//! Where the results of a test go: the destinations of `--out`, the history, and the baseline.
//!
//! There are four kinds of output. [`files`] parses all of them, and writes the reports at the end
//! of a job. `stream` exports aggregated metrics while the job runs. `samples` records each
//! single measurement, as k6 does. `row_files` writes the values of `save` steps and the log of
//! failed requests, which arrive as rows in the result.
//!
//! Each output [claims](files::claim) its file before the load, so it cannot be an input or another
//! output. [`keeping`] decides whether a result deserves to replace saved rows or a baseline.

pub mod baseline;
pub mod dashboard;
mod earlier_files;
pub mod files;
pub mod history;
pub mod keeping;
pub mod recent_runs;
pub mod row_files;
mod row_formats;
pub mod row_paths;
pub mod samples;
pub mod screenshots;
mod statsd;
pub(crate) mod stream;
pub mod worker_samples;
