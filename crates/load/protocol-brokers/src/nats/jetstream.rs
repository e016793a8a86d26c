//! JetStream's replies, and the options of its pull consumers.

use std::time::Duration;

use hyperscale_net::Failure;
use hyperscale_protocol::wire::refused;
use hyperscale_protocol::{Keys, PrepareError};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::broker::step::Step;
use crate::nats::error::NatsKeyError;

const CONSUMER_NOT_FOUND: u32 = 10_014;
const DEFAULT_PREFETCH: u32 = 20;
/// The server deletes a VU's temporary consumer after this idle time. The consumer thus survives a
/// restart of the server, but is cleaned up after a worker is lost.
const INACTIVE_MAX: Duration = Duration::from_secs(300);
/// Each VU has up to three pull requests open, and the server's default allows only 512.
const OPEN_PULLS_MAX: u32 = 100_000;

/// The fields by which a JetStream reply differs from the reply of a service.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Reply {
    r#type: String,
    error: Option<ApiError>,
    stream: String,
    duplicate: bool,
    config: Value,
    cluster: Option<Box<Value>>,
}

#[derive(Deserialize)]
struct ApiError {
    err_code: Option<u32>,
    #[serde(default)]
    description: String,
}

impl Reply {
    /// A service can reply with anything, so a payload of another shape gives empty fields.
    pub(super) fn parse(payload: &[u8]) -> Self {
        if !payload.starts_with(b"{") {
            return Self::default();
        }
        serde_json::from_slice(payload).unwrap_or_default()
    }

    /// Fails for a JetStream error, but not for a service's own field `error`.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let Some(ApiError { err_code, description }) = &self.error else { return Ok(()) };
        match err_code {
            Some(code) => Err(refused(format!("{description} (error {code})"))),
            None if self.r#type.starts_with("io.nats.jetstream") => Err(refused(description)),
            None => Ok(()),
        }
    }

    /// Refuses a consumer that would deliver another subject, as the Go client does.
    pub(super) fn check_subject(&self, subject: &str) -> Result<(), Failure> {
        match self.config["filter_subject"].as_str() {
            Some(filter) if filter != subject && !filter.is_empty() => Err(refused(format!(
                "the consumer of this `group` is for `{filter}`, not for `{subject}`"
            ))),
            _ => Ok(()),
        }
    }

    pub(super) fn is_from_cluster(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.get("name").is_some())
    }

    pub(super) fn is_consumer_missing(&self) -> bool {
        self.error.as_ref().is_some_and(|error| error.err_code == Some(CONSUMER_NOT_FOUND))
    }

    /// Whether the stream already has a message with this `Nats-Msg-Id`.
    pub(super) const fn is_duplicate(&self) -> bool {
        self.duplicate && !self.stream.is_empty()
    }
}

/// How a step receives from a stream.
pub(super) struct ConsumerOptions {
    pub(super) stream: String,
    is_from_start: bool,
    ack_wait: Option<Duration>,
    /// The number of messages in the first pull.
    pub(super) prefetch: u32,
    /// A step that closes the connection pulls only the messages that it receives. Any further
    /// message in transit would not be redelivered until `ack_wait` is over.
    pub(super) pulls_once: bool,
}

impl ConsumerOptions {
    /// Returns `None` for a step without the key `stream`, which uses core NATS.
    pub(super) fn read(keys: &Keys<'_>, step: &Step) -> Result<Option<Self>, PrepareError> {
        let Some(stream) = keys.text("stream") else {
            for name in ["from", "ack_wait", "prefetch"] {
                if keys.0.get(name).is_some() {
                    return Err(PrepareError::needs(name, "stream"));
                }
            }
            return Ok(None);
        };

        // The group becomes the name of the consumer that its members share.
        if !keys.text("group").as_deref().is_none_or(is_valid_name) || !is_valid_name(&stream) {
            return Err(NatsKeyError::InvalidJetStreamName.into());
        }
        if keys.0.get("subscribe").is_none() {
            return Err(NatsKeyError::StreamWithoutSubscribe.into());
        }

        let prefetch = keys.number("prefetch")?.unwrap_or(DEFAULT_PREFETCH);
        Ok(Some(Self {
            stream,
            // The step's specification allows only `earliest` and `latest`, the default.
            is_from_start: keys.text("from").is_some_and(|from| from == "earliest"),
            ack_wait: keys.duration("ack_wait")?,
            // `receive` is the number of messages that the step waits for, and can be 0.
            prefetch: if step.closes { step.receive } else { prefetch }.max(1),
            pulls_once: step.closes,
        }))
    }

    /// Returns the body of the request that creates the consumer.
    pub(super) fn creation_request(&self, name: &str, subject: &str, is_temporary: bool) -> Value {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        // The wildcard `>` matches every subject.
        let filter = if subject == ">" { None } else { Some(subject) };

        json!({
            "stream_name": self.stream,
            "config": {
                "durable_name": name,
                "filter_subject": filter,
                "deliver_policy": if self.is_from_start { "all" } else { "new" },
                "ack_policy": "explicit",
                "ack_wait": self.ack_wait.map(nanos),
                "max_waiting": OPEN_PULLS_MAX,
                "inactive_threshold": is_temporary.then(|| nanos(INACTIVE_MAX)),
            },
        })
    }
}

/// The names of streams and consumers become parts of API subjects.
fn is_valid_name(name: &str) -> bool {
    let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || ".*>/\\".contains(c);
    !name.is_empty() && !name.contains(is_forbidden)
}
