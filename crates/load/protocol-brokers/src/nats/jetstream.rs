//! The replies of JetStream, and the requests for its pull consumers.

use std::time::Duration;

use hyperscale_net::Failure;
use hyperscale_protocol::Keys;
use hyperscale_protocol::wire::refused;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::broker::step::Step;

pub(super) const CONSUMER_NOT_FOUND: u32 = 10_014;
/// The consumer of a VU outlasts a restart of the server, but not a worker that was lost.
const INACTIVE_MAX: Duration = Duration::from_secs(300);
/// Each VU has up to three requests open, and the server's default allows 512.
const WAITING_MAX: u32 = 100_000;

/// The fields by which a reply of JetStream differs from that of a service.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Reply {
    r#type: String,
    pub(super) error: Option<Error>,
    stream: String,
    duplicate: bool,
    config: Value,
}

#[derive(Deserialize)]
pub(super) struct Error {
    pub(super) err_code: Option<u32>,
    #[serde(default)]
    description: String,
}

impl Reply {
    pub(super) fn read(payload: &[u8]) -> Self {
        let reply = payload.starts_with(b"{").then(|| serde_json::from_slice::<Self>(payload).ok());
        reply.flatten().unwrap_or_default()
    }

    pub(super) fn check(&self) -> Result<(), Failure> {
        match &self.error {
            Some(Error { err_code: Some(code), description }) => {
                Err(refused(format!("{description} (error {code})")))
            }
            Some(Error { description, .. }) if self.r#type.starts_with("io.nats.jetstream") => {
                Err(refused(description))
            }
            _ => Ok(()),
        }
    }

    /// Refuses a consumer that would deliver another subject, as the client for Go does.
    pub(super) fn check_subject(&self, subject: &str) -> Result<(), Failure> {
        match self.config["filter_subject"].as_str() {
            Some(own) if own != subject && !own.is_empty() => Err(refused(format!(
                "the consumer of this `group` is for `{own}`, not for `{subject}`"
            ))),
            _ => Ok(()),
        }
    }

    /// Whether the stream already has a message with this `Nats-Msg-Id`.
    pub(super) const fn is_duplicate(&self) -> bool {
        self.duplicate && !self.stream.is_empty()
    }
}

/// How a step receives from a stream.
pub(super) struct Consuming {
    pub(super) stream: String,
    is_from_start: bool,
    ack_wait: Option<Duration>,
    pub(super) prefetch: u32,
    /// Whether its step closes the connection. A message on its way then would wait for `ack_wait`.
    pub(super) is_last: bool,
}

impl Consuming {
    pub(super) fn read(keys: &Keys<'_>, step: &Step) -> Result<Option<Self>, String> {
        let Some(stream) = keys.text("stream") else {
            let given = ["from", "ack_wait", "prefetch"]
                .into_iter()
                .find(|name| keys.0.get(name).is_some());
            return given.map_or(Ok(None), |name| Err(format!("`{name}` needs `stream`")));
        };
        let is_name = |name: &String| {
            !name.is_empty()
                && !name
                    .contains(|c: char| c.is_whitespace() || c.is_control() || ".*>/\\".contains(c))
        };
        if !keys.text("group").iter().chain([&stream]).all(is_name) {
            return Err(
                "the names of streams and consumers cannot have spaces, `.`, `*`, `>`, or slashes"
                    .to_owned(),
            );
        }
        if keys.0.get("subscribe").is_none() {
            return Err("`stream` needs `subscribe`; to publish to a stream, set `request: true`"
                .to_owned());
        }
        let prefetch = keys.number("prefetch")?.unwrap_or(20);
        Ok(Some(Self {
            stream,
            is_from_start: keys.text("from").is_some_and(|from| from == "earliest"),
            ack_wait: keys.duration("ack_wait")?,
            prefetch: if step.closes { step.receive } else { prefetch }.max(1),
            is_last: step.closes,
        }))
    }

    /// The body of the request that creates its consumer.
    pub(super) fn create(&self, name: &str, subject: &str, is_own: bool) -> Value {
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        json!({ "stream_name": self.stream, "config": {
            "durable_name": name,
            "filter_subject": Some(subject).filter(|subject| *subject != ">"),
            "deliver_policy": if self.is_from_start { "all" } else { "new" },
            "ack_policy": "explicit",
            "ack_wait": self.ack_wait.map(nanos),
            "max_waiting": WAITING_MAX,
            "inactive_threshold": is_own.then(|| nanos(INACTIVE_MAX)),
        } })
    }
}
