//! Protocol features that only scripts use: connection events, and rules for counting steps.

use serde_json::Value;

use crate::spec::Spec;

/// The event that a `listen` step received. The response body has the data or the close reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event {
    /// The number that the script gave the connection.
    pub connection: u64,
    /// The type of the event.
    pub kind: EventKind,
}

/// The type of an [`Event`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    /// A text message.
    Text,
    /// A binary message.
    Binary,
    /// A ping from the server.
    Ping,
    /// A pong from the server.
    Pong,
    /// The connection was closed, with the protocol's close code.
    End(Option<u16>),
}

/// The way in which a script's step is counted in the report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CountedAs {
    /// As a request of this name.
    Request(String),
    /// As the start of a request of this name, which lasts as long as the stream with this number.
    Opens(u64, String),
    /// As the end of such a request.
    Closes(u64),
    /// As a message, which is not a request of its own.
    Message,
}

impl CountedAs {
    /// A request that is named after the first word of the protocol's title key.
    pub(crate) fn titled(spec: &Spec, keys: &Value) -> Self {
        let title = spec.title.and_then(|title| keys.get(title));
        let word = title.and_then(|title| title.get(0).unwrap_or(title).as_str());
        Self::Request(word.unwrap_or_default().to_owned())
    }
}

/// The connection that a step uses, if a script has numbered it.
#[must_use]
pub fn connection_of(keys: &Value) -> Option<u64> {
    keys.get("socket")?.as_u64()
}

/// The connections that a step listens to.
pub fn listened_connections(keys: &Value) -> Option<Vec<u64>> {
    Some(keys.get("listen")?.as_array()?.iter().filter_map(Value::as_u64).collect())
}
