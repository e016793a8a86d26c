//! Message brokers: Kafka, MQTT, NATS, and AMQP.
//!
//! Each implements the trait `Broker`. Steps, inboxes, and the counting of lost messages are
//! shared.

mod amqp;
mod broker;
mod kafka;
mod mqtt;
mod nats;

use hyperscale_protocol::Registered;

pub use crate::amqp::PROTOCOL as AMQP;
pub use crate::kafka::PROTOCOL as KAFKA;
#[cfg(feature = "kafka")]
pub use crate::kafka::producer::{KafkaAddress, KafkaProducer};

/// The entry for the registry.
pub static MQTT: Registered = Registered::of::<broker::BrokerProtocol<mqtt::Mqtt>>();

/// The entry for the registry.
pub static NATS: Registered = Registered::of::<broker::BrokerProtocol<nats::Nats>>();
