//! Reads the keys of a `websocket` step.
//!
//! Besides the documented keys, scripts pass `socket`, `listen`, `ping`, `pings`, `code`, and
//! `reason`.

use std::rc::Rc;

use hyperscale_protocol::websocket::{self as frames, Kind, Message};
use hyperscale_protocol::{Keys, PrepareError, connection_of, listened_connections};
use serde_json::Value;

use crate::websocket::handshake::Handshake;
use crate::websocket::heartbeat::Heartbeats;

/// The ID of the only connection that the steps of a test file use. Scripts use higher IDs.
pub(super) const TEST_FILE_SOCKET: u64 = 0;
/// A close frame holds 125 bytes, of which the code takes two.
const REASON_BYTES_MAX: usize = 123;

/// A validated step.
#[derive(Debug)]
pub(crate) struct Call {
    /// Identifies one of the VU's connections.
    pub(super) socket: u64,
    pub(super) action: Action,
}

#[derive(Debug)]
pub(super) enum Action {
    Connect(Rc<Connect>),
    /// Sends a message, waits for a message that contains the text `expect`, or does both.
    RoundTrip {
        send: Option<Message>,
        expect: Option<String>,
    },
    /// Waits until one of these connections receives a message or ends.
    Listen(Vec<u64>),
    /// Sends a close frame with this payload.
    Close(Vec<u8>),
}

#[derive(Debug)]
pub(super) struct Connect {
    pub(super) handshake: Handshake,
    pub(super) heartbeats: Option<Heartbeats>,
    /// Whether pings and pongs are delivered to the script as events.
    pub(super) delivers_pings: bool,
    /// Whether later steps can read the messages that `expect` skips.
    pub(super) keeps_skipped: bool,
}

/// The keys of a step do not fit together.
#[derive(Debug, thiserror::Error)]
enum WebSocketStepError {
    #[error("`heartbeat` and `keep` belong to the step with `connect`")]
    OptionWithoutConnect,
    #[error("use one of: `connect`, `send` and `expect`, `close`")]
    NotOneAction,
}

impl Call {
    pub(super) fn read(keys: &Value) -> Result<Self, PrepareError> {
        let socket = connection_of(keys).unwrap_or(TEST_FILE_SOCKET);
        Ok(Self { socket, action: Action::read(&Keys(keys))? })
    }
}

impl Action {
    fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        if let Some(sockets) = listened_connections(keys.0) {
            return Ok(Self::Listen(sockets));
        }
        if keys.flag_or_false("ping") {
            let ping = Message { kind: Kind::Ping, data: Vec::new() };
            return Ok(Self::RoundTrip { send: Some(ping), expect: None });
        }

        let kind = if keys.text("base64").is_some() { Kind::Binary } else { Kind::Text };
        let send = keys.message()?.map(|data| Message { kind, data });
        let expect = keys.text("expect");
        let is_round_trip = send.is_some() || expect.is_some();

        // A step has exactly one of the three actions.
        match (keys.text("connect"), is_round_trip, keys.flag_or_false("close")) {
            (Some(url), false, false) => Ok(Self::Connect(Rc::new(Connect::read(&url, keys)?))),
            (None, ..) if keys.0.get("heartbeat").is_some() || keys.0.get("keep").is_some() => {
                Err(PrepareError::protocol(WebSocketStepError::OptionWithoutConnect))
            }
            (None, true, false) => Ok(Self::RoundTrip { send, expect }),
            (None, false, true) => Ok(Self::Close(close_payload(keys))),
            _ => Err(PrepareError::protocol(WebSocketStepError::NotOneAction)),
        }
    }
}

impl Connect {
    fn read(url: &str, keys: &Keys<'_>) -> Result<Self, PrepareError> {
        Ok(Self {
            handshake: Handshake::new(url, keys)?,
            heartbeats: keys.0.get("heartbeat").map(Heartbeats::read).transpose()?,
            delivers_pings: keys.flag_or_false("pings"),
            keeps_skipped: keys.flag_or_false("keep"),
        })
    }
}

/// The payload of a close frame: a code, and a reason truncated to fit.
pub(super) fn close_payload(keys: &Keys<'_>) -> Vec<u8> {
    let code = keys.0.get("code").and_then(Value::as_u64);
    let code = code.and_then(|code| u16::try_from(code).ok()).unwrap_or(frames::NORMAL);
    let reason = keys.text("reason").unwrap_or_default();
    let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
    [&code.to_be_bytes(), reason.as_bytes()].concat()
}
