//! Message properties other than the headers.

use amq_protocol::protocol::basic::AMQPProperties as Properties;
use amq_protocol::types::ShortString;
use bytes::Bytes;
use hyperscale_protocol::{Keys, PrepareError};

use crate::amqp::error::AmqpKeyError;
use crate::amqp::frames::SHORT_STRING_BYTES_MAX;

const TRANSIENT_DELIVERY: u8 = 1;
const PERSISTENT_DELIVERY: u8 = 2;

type Getter = fn(&Properties) -> &Option<ShortString>;
type Setter = fn(Properties, ShortString) -> Properties;

/// The properties that users can set, by name, except for the number `priority`.
const STRING_PROPERTIES: [(&str, Getter, Setter); 8] = [
    ("app_id", Properties::app_id, Properties::with_app_id),
    ("content_encoding", Properties::content_encoding, Properties::with_content_encoding),
    ("content_type", Properties::content_type, Properties::with_content_type),
    ("correlation_id", Properties::correlation_id, Properties::with_correlation_id),
    ("expiration", Properties::expiration, Properties::with_expiration),
    ("message_id", Properties::message_id, Properties::with_message_id),
    ("reply_to", Properties::reply_to, Properties::with_reply_to),
    ("type", Properties::kind, Properties::with_type),
];

/// The properties that a step publishes with.
pub(super) fn read(keys: &Keys<'_>) -> Result<Properties, PrepareError> {
    let mode =
        if keys.flag_or_false("persistent") { PERSISTENT_DELIVERY } else { TRANSIENT_DELIVERY };
    let mut properties = Properties::default().with_delivery_mode(mode);
    if keys.0.get("json").is_some() {
        properties = properties.with_content_type("application/json".into());
    }

    for (name, value) in keys.pairs("properties") {
        properties = with_property(properties, name, value)?;
    }
    Ok(properties)
}

fn with_property(
    properties: Properties,
    name: &str,
    value: String,
) -> Result<Properties, PrepareError> {
    if let Some((name, _, set)) = STRING_PROPERTIES.iter().find(|(known, ..)| *known == name) {
        if value.len() > SHORT_STRING_BYTES_MAX {
            return Err(AmqpKeyError::PropertyTooLong { name }.into());
        }
        return Ok(set(properties, value.into()));
    }

    if name == "priority" {
        let priority =
            value.parse().map_err(|_invalid| PrepareError::must_be(name, "from 0 to 255"))?;
        return Ok(properties.with_priority(priority));
    }

    let known = STRING_PROPERTIES.iter().map(|(name, ..)| *name).chain(["priority"]).collect();
    Err(AmqpKeyError::UnknownProperty { name: name.to_owned(), known }.into())
}

/// The properties of a received message, as headers.
pub(super) fn as_headers(properties: &Properties) -> impl Iterator<Item = (String, Bytes)> {
    let strings = STRING_PROPERTIES
        .into_iter()
        .filter_map(|(name, get, _)| Some((name, get(properties).as_ref()?.to_string())));
    let priority = properties.priority().map(|number| ("priority", number.to_string()));
    strings.chain(priority).map(|(name, value)| (name.to_owned(), value.into()))
}
