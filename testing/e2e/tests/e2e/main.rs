//! End-to-end tests with real processes, sockets, signals, and disks.
//!
//! Every test starts what it needs, waits for conditions instead of fixed times, and always stops
//! what it has started. `HYPERSCALE_E2E=long` selects the long runs under faults that guard a
//! release.

#![expect(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "tests may fail, and print their measurements"
)]

mod applications;
mod attempts;
mod bad_input;
mod baselines;
mod capacity;
mod chaos;
#[cfg(target_os = "linux")]
mod clock;
#[cfg(unix)]
mod comparing;
mod conclusions;
mod connection_errors;
mod connections;
mod conservation;
mod drawn_work;
mod estimates;
mod event_loop;
mod everyday;
mod evidence;
mod exchanges;
mod failover_cleanup;
mod failover_commands;
mod failover_gaps;
mod failover_identity;
mod failover_placement;
mod faults;
mod first_hour;
mod gates;
mod generated;
mod generator;
mod growing;
mod importing;
mod jobs;
mod join_tokens;
mod k6_cli;
mod k6_outputs;
mod keys;
mod language;
mod large_data;
mod libraries;
mod locustfiles;
mod machines;
mod managers;
mod many_vus;
mod origins;
mod others;
mod overload;
mod own_ports;
mod packages;
mod page_modules;
mod pages;
mod parquet_files;
mod partial;
mod playground;
mod plugins;
mod pods;
mod private_values;
mod readme;
mod receivers;
mod recovery;
#[cfg(unix)]
mod repeating;
mod safety;
mod samples;
mod saving;
mod script_protocols;
mod scripts;
mod server_metrics;
mod sharing;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod slow_disk;
mod soak;
mod stack;
mod stalls;
mod stores;
mod two_builds;
// The `openssl` program of macOS is LibreSSL, which lacks options that these tests need.
#[cfg(target_os = "linux")]
mod tls_backends;
mod together;
mod traces;
mod upgrade;
mod verdicts;
mod voters;
mod web_steps;
mod wire;
mod worker_routes;

/// The path of the program under test.
const HYPERSCALE: &str = env!("CARGO_BIN_EXE_hyperscale-e2e");
