//! Reads and validates the keys of an `amqp` step.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use amq_protocol::types::FieldTable;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::{Keys, PrepareError};

use crate::amqp::envelope::Envelope;
use crate::amqp::error::AmqpKeyError;
use crate::amqp::frames::SHORT_STRING_BYTES_MAX;
use crate::amqp::{arguments, properties};
use crate::broker::step::Step;

/// The queue of RabbitMQ's direct reply-to, and the beginning of the routing keys that reach it.
pub(super) const DIRECT_REPLY: &str = "amq.rabbitmq.reply-to";
const DEFAULT_PREFETCH: u16 = 20;

/// The keys that identify a connection.
#[derive(Clone, PartialEq)]
pub(crate) struct Login {
    /// Whether the broker confirms messages. This is a mode of the whole channel.
    pub(super) uses_confirms: bool,
}

pub(crate) struct Options {
    /// Empty for the default exchange, whose routing keys are the names of queues.
    pub(super) exchange: String,
    /// Gives the messages to each exchange their own sequence numbers.
    pub(super) exchange_hash: u64,
    pub(super) creates_queue: bool,
    /// Present if the step publishes.
    pub(super) envelope: Option<Envelope>,
    /// The number of messages that the broker may send before a step receives them.
    pub(super) prefetch: u16,
    /// The arguments of the queue that the step creates, or of its binding.
    pub(super) arguments: FieldTable,
    pub(super) consumer_arguments: FieldTable,
}

impl Options {
    pub(super) fn read(
        keys: &Keys<'_>,
        url: &ServerUrl,
        step: &Step,
    ) -> Result<Self, PrepareError> {
        let exchange = keys.text("exchange").unwrap_or_default();
        // The URL's path names the virtual host.
        check_name_lengths(step, &exchange, &url.path)?;

        // `create` declares the queue that the step's topic names. With an exchange, the topic is a
        // routing key instead, and a subscriber gets a temporary queue that is bound to that key.
        let creates_queue = keys.flag_or_false("create");
        if creates_queue && !exchange.is_empty() {
            return Err(AmqpKeyError::CreateWithExchange.into());
        }
        let binds_queue = !exchange.is_empty() && step.subscribe.is_some();
        if keys.0.get("arguments").is_some() && !creates_queue && !binds_queue {
            return Err(AmqpKeyError::UnusedArguments.into());
        }

        Ok(Self {
            envelope: read_envelope(keys, step, &exchange)?,
            exchange_hash: BuildHasherDefault::<DefaultHasher>::new().hash_one(&exchange),
            exchange,
            creates_queue,
            arguments: arguments::read(keys, "arguments")?,
            consumer_arguments: arguments::read(keys, "consumer_arguments")?,
            prefetch: keys.number("prefetch")?.unwrap_or(DEFAULT_PREFETCH),
        })
    }
}

fn check_name_lengths(step: &Step, exchange: &str, virtual_host: &str) -> Result<(), PrepareError> {
    if let Some(message) = &step.publish {
        check_name_length(&message.topic)?;
        for (name, _) in &message.headers {
            check_name_length(name)?;
        }
    }
    if let Some(topic) = &step.subscribe {
        check_name_length(topic)?;
    }
    check_name_length(exchange)?;
    check_name_length(virtual_host)
}

fn check_name_length(name: &str) -> Result<(), PrepareError> {
    if name.len() > SHORT_STRING_BYTES_MAX {
        return Err(AmqpKeyError::NameTooLong.into());
    }
    Ok(())
}

/// Validates the properties. If the step publishes, this encodes the frames before the payload.
fn read_envelope(
    keys: &Keys<'_>,
    step: &Step,
    exchange: &str,
) -> Result<Option<Envelope>, PrepareError> {
    let mut properties = properties::read(keys)?;
    let Some(message) = &step.publish else { return Ok(None) };
    if step.subscribe.as_deref() == Some(DIRECT_REPLY) && properties.reply_to().is_none() {
        properties = properties.with_reply_to(DIRECT_REPLY.into());
    }

    // RabbitMQ returns a mandatory direct reply even if it has delivered it.
    let is_mandatory = keys.flag_or_true("mandatory") && !message.topic.starts_with(DIRECT_REPLY);
    let envelope = Envelope::new(message, exchange, is_mandatory, &properties)
        .map_err(|cause| AmqpKeyError::UnencodableMessage { cause })?;
    Ok(Some(envelope))
}
