//! Runs k6 scripts in the engine. This crate sends a script's requests over the connections of its
//! VU, with k6's redirects, cookies, error codes, and metrics.
//!
//! [`K6Runtime`] runs whole scripts. Test files call single functions with [`call_script`].

mod call;
mod calls;
mod cookies;
mod host;
mod http;
mod http_metrics;
mod metadata;
mod meters;
mod numbers;
mod op;
mod operations;
mod request_cache;
mod runtime;
mod samples;
mod source;
mod urls;

pub use crate::call::{call_script, prepare_script};
pub use crate::host::ScriptVu;
pub use crate::http_metrics::{sample_call, sample_step};
pub use crate::op::ScriptOp;
pub use crate::runtime::K6Runtime;
pub use crate::source::{SharedByCores, Sources};
