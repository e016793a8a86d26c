//! Reads and validates the keys of a `kafka` step.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keys, PrepareError};
use kafka_protocol::records::Compression;
use serde::Deserialize;

use crate::broker::servers::read_addresses;
use crate::broker::step::{Message, Step};
use crate::kafka::admin::Admin;
use crate::kafka::api::Acks;
use crate::kafka::cluster::MissingTopic;
use crate::kafka::connection::{Login, MECHANISMS};

const COPIES_MAX: usize = 100_000;
const ACKS: [(&str, Acks); 3] =
    [("all", Acks::All), ("leader", Acks::Leader), ("none", Acks::None)];
const COMPRESSIONS: [(&str, Compression); 5] = [
    ("none", Compression::None),
    ("gzip", Compression::Gzip),
    ("snappy", Compression::Snappy),
    ("lz4", Compression::Lz4),
    ("zstd", Compression::Zstd),
];

pub(crate) struct Options {
    /// The messages that the step publishes.
    pub(super) entries: Vec<Entry>,
    pub(super) acks: Acks,
    pub(super) compression: Compression,
    pub(super) topic: TopicOptions,
    /// Distinguishes the subscription from others to its topic.
    pub(super) subscription_name: String,
    pub(super) admin: Option<Admin>,
}

impl Options {
    pub(super) fn read(keys: &Keys<'_>, step: &Step) -> Result<Self, PrepareError> {
        let topic = TopicOptions::read(keys)?;
        let entries = match &step.publish {
            Some(message) => read_entries(keys, message, topic.partition)?,
            None => Vec::new(),
        };

        Ok(Self {
            entries,
            acks: read_choice(keys, "acks", &ACKS)?,
            compression: read_choice(keys, "compression", &COMPRESSIONS)?,
            admin: Option::deserialize(&keys.0["admin"]).map_err(KafkaKeyError::InvalidTopic)?,
            subscription_name: topic.subscription_name(),
            topic,
        })
    }
}

/// Which part of a topic a step uses.
#[derive(Debug, Clone)]
pub(super) struct TopicOptions {
    pub(super) group: Option<String>,
    pub(super) partition: Option<i32>,
    /// Whether a consumer without a committed offset starts at the earliest message.
    pub(super) is_from_start: bool,
    pub(super) if_missing: MissingTopic,
}

impl TopicOptions {
    fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let group = keys.text("group");
        let partition = keys.number("partition")?;
        let is_from_start = read_choice(keys, "from", &[("latest", false), ("earliest", true)])?;
        if group.is_some() && partition.is_some() {
            return Err(KafkaKeyError::GroupWithPartition.into());
        }

        let if_missing =
            if keys.flag_or_false("create") { MissingTopic::Create } else { MissingTopic::Report };
        Ok(Self { group, partition, is_from_start, if_missing })
    }

    fn subscription_name(&self) -> String {
        match (&self.group, self.partition) {
            (Some(group), _) => group.clone(),
            (None, Some(partition)) => format!("partition {partition}"),
            (None, None) => String::new(),
        }
    }
}

/// One of the messages that a step publishes.
#[derive(Clone)]
pub(super) struct Entry {
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<(String, Bytes)>,
    /// With `None`, the client chooses the partition.
    pub(super) partition: Option<i32>,
    /// With `None`, the message gets the time at which it is published.
    pub(super) time_ms: Option<i64>,
}

/// An [`Entry`] from a script, with its bytes in base64.
#[derive(Deserialize)]
struct ScriptEntry {
    key: Option<String>,
    value: Option<String>,
    headers: Vec<(String, String)>,
    partition: Option<i32>,
    time: Option<i64>,
}

impl ScriptEntry {
    fn decode(self) -> Result<Entry, base64::DecodeError> {
        let decode = |text: String| STANDARD.decode(text).map(Bytes::from);
        let key = self.key.map(decode).transpose()?;
        let value = self.value.map(decode).transpose()?;

        let mut headers = Vec::with_capacity(self.headers.len());
        for (name, value) in self.headers {
            headers.push((name, decode(value)?));
        }
        Ok(Entry { key, value, headers, partition: self.partition, time_ms: self.time })
    }
}

#[derive(Debug, thiserror::Error)]
enum KafkaKeyError {
    #[error("`{key}` must be one of {}", .choices.join(", "))]
    UnknownChoice { key: &'static str, choices: Vec<&'static str> },
    #[error("a `group` assigns partitions, so it cannot be combined with `partition`")]
    GroupWithPartition,
    #[error("`copies` must be from 1 to {COPIES_MAX}, with up to {KEPT_BYTES_MAX} bytes together")]
    InvalidCopies,
    #[error("invalid message: {0}")]
    InvalidMessage(serde_json::Error),
    #[error(transparent)]
    InvalidBase64(base64::DecodeError),
    #[error("invalid topic: {0}")]
    InvalidTopic(serde_json::Error),
}

impl From<KafkaKeyError> for PrepareError {
    fn from(error: KafkaKeyError) -> Self {
        Self::protocol(error)
    }
}

pub(super) fn read_login(keys: &Keys<'_>, url: &ServerUrl) -> Result<Login, PrepareError> {
    let brokers = read_addresses(keys, "brokers", url)?;
    Ok(Login { brokers, mechanism: read_choice(keys, "sasl", &MECHANISMS)?.to_owned() })
}

/// Returns the messages that a script passes in `batch`, or else the copies of the step's message.
/// `partition` is the step's key of that name. It applies only to the copies, because each entry of
/// a batch has its own.
fn read_entries(
    keys: &Keys<'_>,
    message: &Message,
    partition: Option<i32>,
) -> Result<Vec<Entry>, PrepareError> {
    if let Some(batch) = keys.0.get("batch") {
        let encoded =
            Vec::<ScriptEntry>::deserialize(batch).map_err(KafkaKeyError::InvalidMessage)?;
        let decoded: Result<_, _> = encoded.into_iter().map(ScriptEntry::decode).collect();
        return Ok(decoded.map_err(KafkaKeyError::InvalidBase64)?);
    }

    let copies: usize = keys.number("copies")?.unwrap_or(1);
    if !(1..=COPIES_MAX).contains(&copies) || copies * message.payload.len() > KEPT_BYTES_MAX {
        return Err(KafkaKeyError::InvalidCopies.into());
    }

    let headers =
        message.headers.iter().map(|(name, value)| (name.clone(), value.clone().into())).collect();
    let entry = Entry {
        key: keys.text("key").map(Bytes::from),
        value: Some(message.payload.clone()),
        headers,
        partition,
        time_ms: None,
    };
    Ok(vec![entry; copies])
}

/// Returns the value that a key selects by name. The first choice is the default.
fn read_choice<T: Copy>(
    keys: &Keys<'_>,
    key: &'static str,
    choices: &[(&'static str, T)],
) -> Result<T, PrepareError> {
    let selected = match keys.text(key) {
        Some(given) => choices.iter().find(|(name, _)| *name == given),
        None => choices.first(),
    };

    let Some((_, value)) = selected else {
        let choices = choices.iter().map(|(name, _)| *name).collect();
        return Err(KafkaKeyError::UnknownChoice { key, choices }.into());
    };
    Ok(*value)
}
