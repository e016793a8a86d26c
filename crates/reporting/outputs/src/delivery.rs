//! How the messages of all outputs reach their receivers: transports, responses, and retries.

pub(crate) mod aws;
pub(crate) mod endpoint;
pub(crate) mod failure;
pub(crate) mod grpc;
pub(crate) mod response;
pub(crate) mod send;
