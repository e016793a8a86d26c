//! Judges the record of a run, and compares results.
//!
//! - [`judge()`] turns a [`RunRecord`](hyperscale_record::RunRecord) into its result.
//! - [`live_view`] and [`watch_thresholds`] do the same for a running job, with less work.
//! - [`compare`] says whether a run is worse than its baseline.
//! - [`conclude_trial`] and [`OverloadMonitor`] guide a search for capacity.
//!
//! # From a record to a result
//!
//! 1. The [`Timeline`] sets the facts that nodes have reported against the planned load. It gives
//!    the account of each workflow, the gaps, and the time that rates cover.
//! 2. `thresholds` evaluates each threshold. One is inconclusive if too much of its load is missing,
//!    or if requests of unknown outcome could make it fail.
//! 3. `verdict` asks what else keeps the run from passing, and combines that with the thresholds.
//! 4. `conclude` examines the metrics over time: what went wrong (`incidents`) and why (`causes`),
//!    the answer for the shape of the load (`ramp`, `spike`, `soak`), and how a trial of a search went
//!    (`capacity`).
//!
//! # What this crate does not know
//!
//! It does no I/O and reads no clock, so the same record always gets the same result. The verdict
//! does not ask for the language of a test, but reads the policies in its plan.

mod capacity;
mod causes;
mod collected;
pub mod compare;
mod conclude;
mod datacenters;
mod final_metrics;
mod generator;
mod incidents;
mod judge;
mod live;
mod period;
mod python;
mod ramp;
mod rows;
#[cfg(test)]
#[path = "../../core/results/src/sample.rs"]
mod sample;
mod saturation;
mod server_statistics;
mod soak;
mod spike;
mod statistics;
mod thresholds;
mod timeline;
mod timings;
mod verdict;
mod waits;
mod warmup;
mod workers;

pub use crate::capacity::overload::{OverloadMonitor, TrialProgress};
pub use crate::capacity::{abandon_search, conclude_trial, end_search};
pub use crate::conclude::add_analysis;
pub use crate::datacenters::describe_shortfall;
pub use crate::judge::judge;
pub use crate::live::rates::RateTracker;
pub use crate::live::recent::{RecentSummaries, WindowSummary};
pub use crate::live::{Present, live_view};
pub use crate::saturation::GeneratorSaturation;
pub use crate::thresholds::periods::{KeptPeriods, warmup_windows};
pub use crate::thresholds::{ThresholdRound, watch_thresholds};
pub use crate::timeline::{GapStart, Timeline};
pub use crate::verdict::work::load_objection;
pub use crate::verdict::{max_missing, verdict};
