//! Runs k6 scripts in the engine. This crate sends a script's requests over the connections of its
//! VU, with k6's redirects, cookies, error codes, and metrics.
//!
//! [`K6Runtime`] runs whole scripts. It is also the language of `script` steps in YAML tests.

mod call;
mod cookies;
mod host;
mod http;
mod http_metrics;
mod metadata;
mod meters;
mod op;
mod operations;
mod protocol_call;
mod request_cache;
mod runtime;
mod samples;
mod script_steps;
mod source;
mod urls;
mod vu_numbers;

pub use crate::runtime::K6Runtime;
