//! Reads the keys of a `graphql_ws` step.

use std::num::NonZeroU64;

use hyperscale_protocol::sse::EventLimit;
use hyperscale_protocol::{Keys, PrepareError};
use serde_json::Value;

use crate::graphql_ws::transport::SUBPROTOCOL;
use crate::identity::Identity;
use crate::websocket::handshake::Handshake;

/// A validated step.
pub(crate) struct Call {
    pub(super) endpoint: Endpoint,
    /// The JSON payload of the `subscribe` message.
    pub(super) payload: String,
    /// Determines when the step has read enough results.
    pub(super) limit: EventLimit,
    pub(super) allows_errors: bool,
    /// Whether the connection is closed after the step.
    pub(super) closes: bool,
}

/// Consecutive steps with equal endpoints share a connection.
#[derive(Clone, PartialEq)]
pub(super) struct Endpoint {
    pub(super) handshake: Handshake,
    /// Tells OAuth grants apart, which have equal handshakes.
    identity: Identity,
    /// The complete `connection_init` message.
    pub(super) init: String,
}

impl Call {
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        Ok(Self {
            endpoint: Endpoint::read(keys)?,
            payload: subscribe_payload(keys)?,
            limit: EventLimit {
                count: keys.number::<NonZeroU64>("count")?.map(u64::from),
                until: keys.text("until").filter(|text| !text.is_empty()),
                having: None,
            },
            allows_errors: keys.flag_or_false("allow_errors"),
            closes: keys.flag_or_false("close"),
        })
    }
}

impl Endpoint {
    fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let mut handshake =
            Handshake::with_any_scheme(&keys.text("url").unwrap_or_default(), keys)?;
        handshake.subprotocols = vec![SUBPROTOCOL.to_owned()];

        let payload = optional_member("payload", keys.text("init"));
        Ok(Self {
            handshake,
            identity: Identity::of(keys),
            init: format!(r#"{{"type":"connection_init"{payload}}}"#),
        })
    }
}

fn subscribe_payload(keys: &Keys<'_>) -> Result<String, PrepareError> {
    let query =
        keys.text("query").map(json_string).ok_or_else(|| PrepareError::missing("query"))?;
    // The variables are already JSON.
    let variables = optional_member("variables", keys.text("variables"));
    let operation = optional_member("operationName", keys.text("operation").map(json_string));

    Ok(format!(r#"{{"query":{query}{variables}{operation}}}"#))
}

fn json_string(text: String) -> String {
    Value::from(text).to_string()
}

/// Formats an object member with a leading comma. Without a value, the result is empty.
fn optional_member(name: &str, json: Option<String>) -> String {
    json.map(|json| format!(r#","{name}":{json}"#)).unwrap_or_default()
}
