//! Reads and validates the keys of a `nats` step.

use hyperscale_protocol::{Keys, PrepareError};
use watermelon_proto::headers::{HeaderName, HeaderValue};
use watermelon_proto::{QueueGroup, Subject};

use crate::broker::step::Step;
use crate::nats::error::NatsKeyError;
use crate::nats::jetstream::ConsumerOptions;

pub(crate) struct Options {
    /// A queue group or, in JetStream, the name of a durable consumer.
    pub(super) group: Option<QueueGroup>,
    /// Present if the step receives from a JetStream stream.
    pub(super) consumer: Option<ConsumerOptions>,
    /// Distinguishes the subscription from others to its subject.
    pub(super) subscription_name: String,
    pub(super) confirmation: Confirmation,
}

/// What a step waits for after it has written its message.
#[derive(PartialEq)]
pub(super) enum Confirmation {
    None,
    /// The response to a ping that follows the message.
    Pong,
    /// The reply of a service or of JetStream.
    Reply,
}

impl Options {
    pub(super) fn read(keys: &Keys<'_>, step: &Step) -> Result<Self, PrepareError> {
        check_subjects_and_headers(step)?;

        let group = keys.text("group").map(|name| name.parse::<QueueGroup>()).transpose();
        let group = group.map_err(|error| PrepareError::invalid("group", error))?;
        let consumer = ConsumerOptions::read(keys, step)?;
        let stream = consumer.as_ref().map_or("", |consumer| &consumer.stream);
        let subscription_name = format!("{stream} {}", group.as_deref().unwrap_or_default());

        let confirmation = if keys.flag_or_false("request") {
            Confirmation::Reply
        } else if keys.flag_or_true("confirm") {
            Confirmation::Pong
        } else {
            Confirmation::None
        };
        Ok(Self { group, consumer, subscription_name, confirmation })
    }
}

fn check_subjects_and_headers(step: &Step) -> Result<(), NatsKeyError> {
    if let Some(subject) = &step.subscribe {
        subject.parse::<Subject>().map_err(NatsKeyError::InvalidSubject)?;
    }
    if let Some(message) = &step.publish {
        message.topic.parse::<Subject>().map_err(NatsKeyError::InvalidSubject)?;
        for (name, value) in &message.headers {
            parse_header(name, value)?;
        }
    }
    Ok(())
}

pub(super) fn parse_header(
    name: &str,
    value: &str,
) -> Result<(HeaderName, HeaderValue), NatsKeyError> {
    let invalid_name = |cause| NatsKeyError::InvalidHeaderName { name: name.into(), cause };
    let invalid_value = |cause| NatsKeyError::InvalidHeaderValue { name: name.into(), cause };
    Ok((name.parse().map_err(invalid_name)?, value.parse().map_err(invalid_value)?))
}
