//! The metrics, samples, and logs that a core records, and their reporting by window.

pub(crate) mod credentials;
pub(crate) mod examples;
pub(crate) mod extras;
pub(crate) mod failed_call;
pub(crate) mod failure_log;
pub(crate) mod iteration_series;
pub(crate) mod log;
pub(crate) mod open_requests;
mod protocol_metrics;
pub(crate) mod reporter;
pub(crate) mod responses;
mod row_waits;
pub(crate) mod sampler;
pub(crate) mod scrapes;
pub(crate) mod screenshots;
mod server_message;
pub(crate) mod slowest;
pub(crate) mod strain;
pub(crate) mod tally;
pub(crate) mod transcript;
pub(crate) mod waits;
pub(crate) mod window;
