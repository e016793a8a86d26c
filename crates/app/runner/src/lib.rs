//! Takes a test from its submission to its conclusion, for every command that does so.
//!
//! The caller compiles a [`Test`], and chooses where it runs:
//!
//! - [`own_nodes`] starts nodes for one test, in this process ([`local`]) or on a platform (`remote`).
//! - [`watching`] follows a job on a permanent cluster.
//! - A [`suite`] and a [`search`] run several jobs, which they submit to a cluster as a [`series`].
//!
//! All of them talk to a gate's HTTP API, and finish in [`ending`]. That adds the verdicts of the
//! script, the locustfile, and the baseline, writes the [`outputs`], and asks [`exit_rules`] for the
//! exit code. An error is a [`Failure`](exit::Failure), which is an exit code with a message.
//!
//! This crate knows no flags, and does not print. The program [installs](frontend::install) a
//! [`Frontend`](frontend::Frontend), which shows messages, progress, and summaries.

#![expect(
    clippy::missing_errors_doc,
    reason = "every error is a `Failure`, whose message explains it"
)]

pub mod browser;
mod client_verdicts;
mod compiled_test;
mod control_nodes;
pub mod cores;
pub mod ending;
pub mod exit;
pub mod exit_rules;
mod follow;
pub mod frontend;
pub mod gate;
mod k6_api;
pub mod local;
pub mod locust;
pub mod outputs;
pub mod own_nodes;
pub mod platform;
pub mod reach;
mod remote;
pub mod result_file;
#[cfg(test)]
#[path = "../../../core/results/src/sample.rs"]
mod sample;
pub mod search;
pub mod series;
pub mod signals;
pub mod suite;
mod test_log;
pub mod uploads;
pub mod watching;

pub use compiled_test::Test;
