//! Reads and validates the keys of an `mqtt` step.

use hyperscale_protocol::{Keys, PrepareError};

use crate::broker::step::{Message, Step};
use crate::mqtt::filter;

const DEFAULT_KEEP_ALIVE_SECONDS: u16 = 60;
const QOS_MAX: u8 = 2;
/// An MQTT string has a 16-bit length.
const STRING_BYTES_MAX: usize = 65_535;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V3,
    V5,
}

/// The keys that identify a connection.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Login {
    pub(super) version: Version,
    pub(super) client_id: Option<String>,
    /// In seconds.
    pub(super) keep_alive: u16,
    pub(super) will: Option<Will>,
}

/// The message that the broker publishes if the connection is lost. Only scripts can set it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Will {
    pub(super) topic: String,
    pub(super) payload: String,
    pub(super) qos: u8,
    pub(super) retains: bool,
}

pub(crate) struct Options {
    pub(super) qos: u8,
    pub(super) retains: bool,
    /// Whether the step subscribes to the topic to which it publishes.
    pub(super) is_round_trip: bool,
    /// The filter from which a script unsubscribes.
    pub(super) unsubscribe: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum MqttKeyError {
    #[error("invalid will: {0}")]
    MalformedWill(serde_json::Error),
    #[error("invalid topic filter: `+` is a whole level, and `#` the last one")]
    InvalidFilter,
    #[error("the topic of `publish` cannot be empty, or have `+` or `#`")]
    InvalidTopic,
    #[error("`headers` need MQTT 5, and have up to {STRING_BYTES_MAX} bytes each")]
    UnsupportedHeaders,
}

impl From<MqttKeyError> for PrepareError {
    fn from(error: MqttKeyError) -> Self {
        Self::protocol(error)
    }
}

/// Reads MQTT's own keys, and checks the topics and headers of `step`.
pub(super) fn read(keys: &Keys<'_>, step: &mut Step) -> Result<(Login, Options), PrepareError> {
    let version = match keys.number("version")? {
        Some(3_u8) => Version::V3,
        Some(5) | None => Version::V5,
        Some(_) => return Err(PrepareError::must_be("version", "3 or 5")),
    };
    let will = read_will(keys)?;
    let qos = keys.number("qos")?.unwrap_or(1);
    if qos > QOS_MAX || will.as_ref().is_some_and(|will| will.qos > QOS_MAX) {
        return Err(PrepareError::must_be("qos", "0, 1, or 2"));
    }

    if let Some(filter) = &step.subscribe
        && !(rumqttc::valid_filter(filter) && is_valid_string(filter))
    {
        return Err(MqttKeyError::InvalidFilter.into());
    }
    if let Some(message) = &mut step.publish {
        check_message(message, version)?;
        // MQTT 3 has no headers. A stamp changes the payload there, so the user must ask for it.
        // The stamp has the time and a sequence number, for measuring latency and losses.
        message.is_stamped &= version == Version::V5 || keys.flag_or_false("stamp");
    }

    let keep_alive = keys.number("keep_alive")?.unwrap_or(DEFAULT_KEEP_ALIVE_SECONDS);
    let login = Login { version, client_id: keys.text("client_id"), keep_alive, will };
    // A step that subscribes to its own topic waits for its own message, not a retained one.
    let is_round_trip = match (&step.subscribe, &step.publish) {
        (Some(filter), Some(message)) => filter::matches(filter, &message.topic),
        _ => false,
    };
    let options = Options {
        qos,
        is_round_trip,
        retains: keys.flag_or_false("retain"),
        unsubscribe: keys.text("unsubscribe"),
    };
    Ok((login, options))
}

/// Scripts pass the fields of the will as a list.
fn read_will(keys: &Keys<'_>) -> Result<Option<Will>, MqttKeyError> {
    let fields: Option<(String, String, u8, bool)> =
        serde_json::from_value(keys.0["will"].clone()).map_err(MqttKeyError::MalformedWill)?;
    Ok(fields.map(|(topic, payload, qos, retains)| Will { topic, payload, qos, retains }))
}

fn check_message(message: &Message, version: Version) -> Result<(), MqttKeyError> {
    let topic = &message.topic;
    if topic.is_empty() || rumqttc::has_wildcards(topic) || !is_valid_string(topic) {
        return Err(MqttKeyError::InvalidTopic);
    }

    for (name, value) in &message.headers {
        if version != Version::V5 || !is_valid_string(name) || !is_valid_string(value) {
            return Err(MqttKeyError::UnsupportedHeaders);
        }
    }
    Ok(())
}

fn is_valid_string(text: &str) -> bool {
    text.len() <= STRING_BYTES_MAX && !text.contains('\0')
}
