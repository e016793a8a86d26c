//! Lets a protocol on top of WebSocket react to messages even while no step is running.

use hyperscale_protocol::websocket::Message;

/// A protocol on top of WebSocket, such as Socket.IO.
pub(crate) trait Layer: std::fmt::Debug {
    /// Receives each text or binary message as soon as it arrives.
    fn on_message(&mut self, message: &Message) -> Reaction;

    /// Returns the reason if the protocol considers the connection dead although it is still open.
    fn timeout_reason(&self) -> Option<String> {
        None
    }

    /// Whether the server may close the connection with code 1000 without causing an error.
    fn allows_closure(&self) -> bool {
        true
    }
}

/// Tells the connection what to do with a received message.
#[derive(Debug)]
pub(crate) struct Reaction {
    /// Whether the message counts in the metrics for received messages and deliveries.
    pub(super) is_counted: bool,
    /// Whether steps can wait for the message.
    pub(super) is_queued: bool,
    /// A text message to send back at once.
    pub(super) reply: Option<String>,
    /// If set, the connection is closed, and steps fail with this message.
    pub(super) close_reason: Option<String>,
}

impl Reaction {
    /// Drops the message.
    pub(crate) const DISCARD: Self =
        Self { is_counted: false, is_queued: false, reply: None, close_reason: None };
    /// Queues a control message, which does not count in the metrics.
    pub(crate) const QUEUE: Self =
        Self { is_counted: false, is_queued: true, reply: None, close_reason: None };
    /// Counts and queues an application message.
    pub(crate) const DELIVER: Self =
        Self { is_counted: true, is_queued: true, reply: None, close_reason: None };

    /// Drops the message, and closes the connection with an error.
    pub(crate) fn close(reason: &str) -> Self {
        Self { close_reason: Some(reason.to_owned()), ..Self::DISCARD }
    }

    pub(crate) fn with_reply(self, reply: Option<String>) -> Self {
        Self { reply, ..self }
    }
}
