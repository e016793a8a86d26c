//! AMQP 0.9.1, as RabbitMQ implements it.

#[cfg(feature = "amqp")]
mod arguments;
#[cfg(feature = "amqp")]
mod client;
#[cfg(feature = "amqp")]
mod envelope;
#[cfg(feature = "amqp")]
mod error;
#[cfg(feature = "amqp")]
mod frames;
#[cfg(feature = "amqp")]
mod handshake;
#[cfg(feature = "amqp")]
mod options;
#[cfg(feature = "amqp")]
mod properties;
#[cfg(feature = "amqp")]
mod reader;
pub(crate) mod spec;

hyperscale_protocol::optional!("amqp", crate::broker::BrokerProtocol<client::Amqp>, spec::SPEC);
