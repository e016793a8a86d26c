//! Apache Kafka, and compatible brokers.
//!
//! `client` runs the steps of a VU. It sends requests through a `cluster`, which knows the
//! partition leaders and keeps a `connection` to each broker in use. Every subscription is a
//! `consumer` task with connections of its own.

#[cfg(feature = "kafka")]
mod admin;
#[cfg(feature = "kafka")]
mod api;
#[cfg(feature = "kafka")]
mod batches;
#[cfg(feature = "kafka")]
pub(crate) mod client;
#[cfg(feature = "kafka")]
mod cluster;
#[cfg(feature = "kafka")]
mod connection;
#[cfg(feature = "kafka")]
mod consumer;
#[cfg(feature = "kafka")]
mod decode;
#[cfg(feature = "kafka")]
mod fetch;
#[cfg(feature = "kafka")]
mod group;
#[cfg(feature = "kafka")]
mod options;
#[cfg(feature = "kafka")]
mod partitioner;
#[cfg(feature = "kafka")]
pub(crate) mod producer;
#[cfg(feature = "kafka")]
mod retry;
pub(crate) mod spec;

hyperscale_protocol::optional!("kafka", crate::broker::BrokerProtocol<client::Kafka>, spec::SPEC);
