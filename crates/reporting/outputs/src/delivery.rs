//! How the messages of all outputs reach their backends: transports, responses, and retries.

pub(crate) mod aws;
pub(crate) mod connection;
pub(crate) mod endpoint;
pub(crate) mod failure;
mod grpc;
pub(crate) mod http;
mod idle;
pub(crate) mod response;
pub(crate) mod stats;
pub(crate) mod transport;
mod udp;

/// Maximum number of one-second batches that wait for a live output (15 minutes).
pub(crate) const QUEUED_SECONDS_MAX: usize = 900;
