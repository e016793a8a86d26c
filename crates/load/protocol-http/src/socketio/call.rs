//! Reads the keys of a `socketio` step. The keys `auth`, `data`, and `args` arrive as JSON text.

use std::rc::Rc;

use hyperscale_protocol::{Keys, PrepareError};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::websocket::handshake::Handshake;

/// The HTTP path at which servers listen by default.
const DEFAULT_PATH: &str = "/socket.io";

/// The first key of each pair is valid only together with the second.
const KEY_DEPENDENCIES: [(&str, &str); 7] = [
    ("path", "connect"),
    ("auth", "connect"),
    ("headers", "connect"),
    ("data", "emit"),
    ("args", "emit"),
    ("ack", "emit"),
    ("containing", "expect"),
];

/// A validated step.
pub(crate) struct Call {
    /// `None` selects the namespace of the VU's last `connect`.
    pub(super) namespace: Option<String>,
    pub(super) action: Action,
}

pub(super) enum Action {
    Connect(Rc<Connect>),
    /// Emits an event, waits for an event, or does both.
    RoundTrip {
        emit: Option<Emit>,
        expect: Option<Expect>,
    },
    Close,
}

pub(super) struct Connect {
    pub(super) handshake: Handshake,
    pub(super) namespace: String,
    /// A JSON object, or an empty string.
    pub(super) auth: String,
}

pub(super) struct Emit {
    /// The event's name followed by its arguments, as a JSON list.
    pub(super) data: String,
    pub(super) wants_ack: bool,
}

pub(super) struct Expect {
    pub(super) event: String,
    /// Text that the JSON of the arguments must contain. An empty string matches any arguments.
    pub(super) containing: String,
}

/// A mistake in the keys of a step.
#[derive(Debug, thiserror::Error)]
enum SocketIoStepError {
    #[error("use one of: `connect`, `emit` and `expect`, `close`")]
    NotOneAction,
    #[error("the path of `connect` is its namespace")]
    NamespaceWithConnect,
    #[error("`{0}` is not a namespace; `/` is the main one")]
    InvalidNamespace(String),
    #[error("use either `data`, or `args` with a list")]
    InvalidArguments,
}

impl From<SocketIoStepError> for PrepareError {
    fn from(error: SocketIoStepError) -> Self {
        Self::protocol(error)
    }
}

impl Call {
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let has_key = |name: &str| keys.0.get(name).is_some();
        for (key, needed) in &KEY_DEPENDENCIES {
            if has_key(key) && !has_key(needed) {
                return Err(PrepareError::needs(key, needed));
            }
        }

        let emit = keys.text("emit").map(|event| Emit::read(event, keys)).transpose()?;
        let containing = keys.text("containing").unwrap_or_default();
        let expect = keys.text("expect").map(|event| Expect { event, containing });
        let is_round_trip = emit.is_some() || expect.is_some();

        // A step has exactly one of the three actions.
        let action = match (keys.text("connect"), is_round_trip, keys.flag_or_false("close")) {
            (Some(_), ..) if has_key("namespace") => {
                return Err(SocketIoStepError::NamespaceWithConnect.into());
            }
            (Some(url), false, false) => Action::Connect(Rc::new(Connect::read(&url, keys)?)),
            (None, true, false) => Action::RoundTrip { emit, expect },
            (None, false, true) => Action::Close,
            _ => return Err(SocketIoStepError::NotOneAction.into()),
        };
        Ok(Self { namespace: keys.text("namespace"), action })
    }
}

impl Connect {
    /// As in Socket.IO's own client, the path of `url` is the namespace, not the HTTP path.
    fn read(url: &str, keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let mut handshake = Handshake::with_any_scheme(url, keys)?;
        let url = &mut handshake.url;

        // A comma would end the namespace in a packet. A user who writes the default HTTP path has
        // confused the two kinds of path.
        let namespace = percent_decode_str(url.path()).decode_utf8_lossy().into_owned();
        if namespace.contains(',') || namespace.trim_end_matches('/') == DEFAULT_PATH {
            return Err(SocketIoStepError::InvalidNamespace(namespace).into());
        }

        let path = keys.text("path").unwrap_or_else(|| DEFAULT_PATH.to_owned());
        url.set_path(&format!("{}/", path.trim_end_matches('/')));
        url.query_pairs_mut().append_pair("EIO", "4").append_pair("transport", "websocket");

        let auth = keys.text("auth").unwrap_or_default();
        if !auth.is_empty() && !auth.starts_with('{') {
            return Err(PrepareError::must_be("auth", "a mapping, such as `{ token: abc }`"));
        }
        Ok(Self { handshake, namespace, auth })
    }
}

impl Emit {
    fn read(event: String, keys: &Keys<'_>) -> Result<Self, PrepareError> {
        let arguments = match (keys.text("data"), keys.text("args")) {
            (Some(data), None) => data,
            // `Keys::text` treats null as missing, but `data: null` is an argument.
            (None, None) => keys.0.get("data").map(Value::to_string).unwrap_or_default(),
            (None, Some(list)) if list.starts_with('[') => list[1..list.len() - 1].to_owned(),
            _ => return Err(SocketIoStepError::InvalidArguments.into()),
        };

        let comma = if arguments.is_empty() { "" } else { "," };
        Ok(Self {
            data: format!("[{}{comma}{arguments}]", Value::from(event)),
            wants_ack: keys.flag_or_false("ack"),
        })
    }
}
