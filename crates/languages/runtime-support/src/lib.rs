//! What the runtimes of all test languages share, so that none of them imports another.
//!
//! - Outputs of samples use k6's metric names for every language. [`K6Metric`] lists the names, and
//!   [`sample_call`] turns a finished request into such samples.
//! - A step of a YAML test can call a JavaScript function. The YAML runtime sees only the trait
//!   [`ScriptLanguage`], which the k6 runtime implements.

mod k6_metric;
mod request_samples;
mod script_steps;

pub use crate::k6_metric::{K6_METRICS, K6Metric};
pub use crate::request_samples::{request_timings, sample_call, sample_step, timing_metrics};
pub use crate::script_steps::{
    LocalFuture, RenderJson, ScriptFunction, ScriptLanguage, ScriptLoader, SharedScriptState,
};
