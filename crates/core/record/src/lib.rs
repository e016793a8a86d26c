//! The record of a run: all facts from which its result follows, and no conclusion.
//!
//! - [`RunRecord`] has the plan, the commands, the reports of datacenters, and the metrics.
//! - [`Statistics`] merges the batches of metrics, and counts each of them once.
//!
//! The gate that owns a job collects these facts. `hyperscale-analysis` judges them, while the job
//! runs and when it has ended. A result keeps its record as a [file](RunRecord::to_file), so that
//! the run can be judged again.
//!
//! # Size
//!
//! A record does not grow with the requests or the duration of a run. Time series get coarser, and
//! each list has a limit.
//!
//! # What this crate does not know
//!
//! It does no I/O, reads no clock, and has no rule about a good or a bad run.

mod commands;
mod file;
mod part;
mod record;
mod statistics;
mod workers;

pub use crate::commands::{Commands, Direction, DirectionEnd, Scaling};
pub use crate::file::{FileError, RECORD_FORMAT};
pub use crate::part::{DatacenterReport, LeftOut, Loss, PartOutcome, PartRecord, PartRole};
pub use crate::record::{RunEnd, RunRecord, ThresholdHistory};
pub use crate::statistics::{RunKey, Statistics};
pub use crate::workers::{Activity, CpuUsage, NodeKey, PeerGroup, Tally, Worker, WorkerStatistics};
