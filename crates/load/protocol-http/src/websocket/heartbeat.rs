//! Application-level heartbeats: messages that keep a connection alive, and are not requests.

use std::time::Duration;

use hyperscale_protocol::spec::Kind::{Duration as Time, Template};
use hyperscale_protocol::spec::{Section, key};
use hyperscale_protocol::websocket::Message;
use hyperscale_protocol::{Keys, PrepareError, equals_text};
use serde_json::Value;

use crate::websocket::layer::{Layer, Reaction};

const INTERVAL_MIN: Duration = Duration::from_millis(10);

pub(super) static SECTION: Section = Section {
    name: "heartbeat",
    heading: "Heartbeats",
    anchor: "heartbeats",
    doc: "Heartbeats keep a WebSocket connection alive between steps and during pauses. Use \
          `on` or `containing` to answer the server's heartbeat, and `every` to send your own. \
          WebSocket ping frames are answered automatically.\n\n\
          Heartbeats do not count as requests or as received messages. If you leave out `send`, \
          a matching message is dropped without an answer. Placeholders are evaluated once, \
          when the VU connects.",
    required: &[],
    keys: &[
        key("on", Template, "", "Answer a message that is exactly this text"),
        key("containing", Template, "", "Answer a message that contains this text"),
        key("every", Time, "", "Send the heartbeat at this interval"),
        key("send", Template, "", "Send this text message"),
    ],
};

/// The heartbeats of a connection.
#[derive(Debug, Clone, Default)]
pub(super) struct Heartbeats {
    from_server: Vec<ServerHeartbeat>,
    pub(super) from_client: Vec<ClientHeartbeat>,
}

/// A message that the client sends periodically.
#[derive(Debug, Clone)]
pub(super) struct ClientHeartbeat {
    pub(super) interval: Duration,
    pub(super) text: String,
}

/// A message from the server that is hidden from the steps, and optionally answered.
#[derive(Debug, Clone)]
struct ServerHeartbeat {
    pattern: Pattern,
    reply: Option<String>,
}

#[derive(Debug, Clone)]
enum Pattern {
    Equals(String),
    Contains(String),
}

#[derive(Debug, thiserror::Error)]
#[error("a heartbeat needs `on`, `containing`, or `send` and `every` of at least 10ms")]
struct InvalidHeartbeat;

impl Heartbeats {
    /// Reads the key `heartbeat`, which holds one mapping or a list of mappings.
    pub(super) fn read(value: &Value) -> Result<Self, PrepareError> {
        let mut heartbeats = Self::default();
        for entry in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            heartbeats.add(&Keys(entry))?;
        }
        Ok(heartbeats)
    }

    fn add(&mut self, keys: &Keys<'_>) -> Result<(), PrepareError> {
        let every = keys.duration("every")?;

        match (keys.text("on"), keys.text("containing"), every, keys.text("send")) {
            (Some(text), None, None, reply) => {
                self.from_server.push(ServerHeartbeat { pattern: Pattern::Equals(text), reply });
            }
            // An empty pattern would hide every message from the steps.
            (None, Some(text), None, reply) if !text.is_empty() => {
                self.from_server.push(ServerHeartbeat { pattern: Pattern::Contains(text), reply });
            }
            (None, None, Some(interval), Some(text)) if interval >= INTERVAL_MIN => {
                self.from_client.push(ClientHeartbeat { interval, text });
            }
            _ => return Err(PrepareError::protocol(InvalidHeartbeat)),
        }
        Ok(())
    }
}

impl Layer for Heartbeats {
    fn on_message(&mut self, message: &Message) -> Reaction {
        match self.from_server.iter().find(|heartbeat| heartbeat.pattern.matches(message)) {
            Some(heartbeat) => Reaction::DISCARD.with_reply(heartbeat.reply.clone()),
            None => Reaction::DELIVER,
        }
    }
}

impl Pattern {
    fn matches(&self, message: &Message) -> bool {
        match self {
            Self::Equals(text) => equals_text(&message.data, text),
            Self::Contains(text) => message.contains(text),
        }
    }
}
