//! Apache Kafka, and compatible brokers.

#[cfg(feature = "kafka")]
mod batches;
#[cfg(feature = "kafka")]
mod client;
#[cfg(feature = "kafka")]
mod cluster;
#[cfg(feature = "kafka")]
mod consumer;
#[cfg(feature = "kafka")]
mod decode;
#[cfg(feature = "kafka")]
mod group;
#[cfg(feature = "kafka")]
pub(crate) mod producer;
pub(crate) mod spec;

hyperscale_protocol::optional!("kafka", crate::broker::BrokerProtocol<client::Kafka>, spec::SPEC);
