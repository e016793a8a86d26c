//! Clients for message brokers: Kafka, MQTT, NATS, and AMQP.
//!
//! The steps of all brokers work alike: they subscribe, publish, and receive. The module `broker`
//! implements this once, together with reconnects and message metrics. The other modules each
//! implement the trait `Broker` for one wire protocol.
//!
//! - `BrokerProtocol` adapts a `Broker` to [`hyperscale_protocol::Protocol`].
//! - A `Peer` runs the steps of one virtual user (VU) against one server.
//! - `ConnectionState` is shared by those steps and the background task that reads from the server.
//!
//! When a step publishes, a `Stamper` adds a header with the time and a sequence number. At the
//! consumer, the background task puts the message into the inbox of its subscription. When a step
//! takes it from there, a `DeliveryCounter` derives latency, losses, and duplicates from the
//! header.
//!
//! Libraries only encode and decode; this crate does the I/O, so that no reconnect or resend goes
//! unmeasured. It must not depend on the engine, which decides about step timeouts and retries.

mod amqp;
mod broker;
mod kafka;
mod mqtt;
mod nats;
#[cfg(test)]
mod tests;

use hyperscale_protocol::Registered;

pub use crate::amqp::PROTOCOL as AMQP;
pub use crate::kafka::PROTOCOL as KAFKA;
#[cfg(feature = "kafka")]
pub use crate::kafka::producer::{KafkaAddress, KafkaAddressError, KafkaProducer};

/// The registry entry for `mqtt` steps.
pub static MQTT: Registered = Registered::of::<broker::BrokerProtocol<mqtt::Mqtt>>();

/// The registry entry for `nats` steps.
pub static NATS: Registered = Registered::of::<broker::BrokerProtocol<nats::Nats>>();
