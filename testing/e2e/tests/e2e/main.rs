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
mod bad_input;
mod baselines;
mod capacity;
mod chaos;
mod commands;
mod conservation;
mod data_files;
mod demo;
mod drawn_work;
mod event_loop;
mod everyday;
mod evidence;
mod exchanges;
mod faults;
mod first_hour;
mod gates;
mod generated;
mod generator;
mod importing;
mod jobs;
mod k6_cli;
mod k6_outputs;
mod k6_results;
mod keys;
mod language;
mod libraries;
mod locustfiles;
mod managers;
mod many_vus;
mod others;
mod overload;
mod packages;
mod pages;
mod partial;
mod playground;
mod pods;
mod readme;
mod receivers;
mod recorder;
mod recovery;
mod releases;
mod samples;
mod script_protocols;
mod scripts;
mod sharing;
mod small_cluster;
mod soak;
mod stack;
mod stores;
mod together;
mod traces;
mod verdicts;
mod voters;
mod web_steps;
mod wire;
