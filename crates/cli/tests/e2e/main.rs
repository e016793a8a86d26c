//! End-to-end tests of the main jobs, with real processes, sockets, and files.
//!
//! They are part of `cargo test`, so they must be quick and need no other software. All other
//! end-to-end tests are in `testing/e2e`. Tests that start the nodes of a cluster run only on Unix.

#![expect(clippy::unwrap_used, reason = "a test may fail")]

mod baselines;
mod commands;
mod data_files;
mod demo;
mod env_files;
#[cfg(unix)]
mod failover;
mod importing;
mod k6_extensions;
mod k6_results;
mod kept_files;
mod lifecycle;
#[cfg(unix)]
mod local_tokens;
mod lost_metrics;
#[cfg(unix)]
mod missing_browser;
#[cfg(unix)]
mod node_commands;
#[cfg(unix)]
mod records;
mod redirection;
mod releases;
#[cfg(unix)]
mod reports;
mod schemas;
mod script_steps;
mod smoke;
mod summaries;
mod url_lists;
mod verdicts;
#[cfg(windows)]
mod windows;
