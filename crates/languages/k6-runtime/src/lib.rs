//! Runs k6 scripts in the engine. This crate sends a script's requests over the connections of its
//! VU, with k6's redirects, cookies, error codes, and metrics.
//!
//! [`K6Runtime`] runs whole scripts. It is also the language of `script` steps in YAML tests.
//!
//! The crate `script` runs JavaScript, and does no I/O. This crate connects it to the engine:
//!
//! 1. Before the load, each core reads a script into a `Source`, and prepares a `ScriptOp` for each
//!    function that the workflow calls.
//! 2. Each VU runs the init code once, which gives it a `ScriptVu`: its instance of the script.
//! 3. `call` calls a function, such as that of an iteration. Whenever the script needs I/O, it
//!    suspends, and `drive` performs the operation with `http`, `protocol_call`, or `operations`.
//! 4. For metrics, logs, and other services that never wait, the script calls its `VuHost`.
//!
//! The engine decides when iterations start, and the crate `k6` bundles scripts on the client.

mod call;
mod cookies;
mod drive;
mod error;
mod host;
mod http;
mod http_metrics;
mod init;
mod metadata;
mod meters;
mod moves;
mod op;
mod operations;
mod protocol_call;
mod rate_limit;
mod request_cache;
mod request_parts;
mod runtime;
mod samples;
mod script_steps;
mod settings;
mod setup_data;
mod source;
mod urls;
mod vu_numbers;

pub use crate::runtime::K6Runtime;
