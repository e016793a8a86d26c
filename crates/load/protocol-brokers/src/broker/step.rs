//! The keys that the steps of all brokers have.

use std::time::Duration;

use bytes::Bytes;
use hyperscale_protocol::server_url::ServerUrl;
use hyperscale_protocol::{KEPT_BYTES_MAX, Keys, PrepareError};

const RECEIVE_MAX: u32 = 100_000;

/// Builds a step's table of keys. The arguments are the help texts of `url`, `publish`, and
/// `subscribe`, followed by the broker-specific keys.
macro_rules! keys {
    ($url:literal, $publish:literal, $subscribe:literal, $($own:expr),* $(,)?) => {{
        use hyperscale_protocol::spec::{Kind, key};
        &[
            key("url", Kind::Template, "", $url),
            key("user", Kind::Template, "", "Log in as this user, instead of the user in the URL"),
            key(
                "password",
                Kind::Template,
                "",
                "Log in with this password, instead of the password in the URL",
            ),
            key("publish", Kind::Template, "", $publish),
            key("send", Kind::Template, "", "Publish this text"),
            key("json", Kind::Json, "", "Publish this value as JSON"),
            key("base64", Kind::Template, "", "Publish this binary data, written in base64"),
            key("headers", Kind::Map(&Kind::Template), "", "Add these headers to the message"),
            key(
                "stamp",
                Kind::Bool,
                "`true`",
                "Add the `hyperscale-stamp` header, which lets consumers measure latency and \
                 detect lost messages",
            ),
            key(
                "receivers",
                Kind::Count,
                "",
                "Expect this test to receive each message this number of times. Deliveries that \
                 are missing at the end count as lost",
            ),
            key("subscribe", Kind::Template, "", $subscribe),
            key(
                "receive",
                Kind::Count,
                "`1`",
                "Wait for this number of messages. With 0, the step only subscribes",
            ),
            key(
                "wait",
                Kind::Duration,
                "",
                "Stop waiting after this time, and continue with the messages that have \
                 arrived. The step does not fail",
            ),
            key("close", Kind::Bool, "`false`", "Close the connection after this step"),
            $($own),*
        ]
    }};
}
pub(crate) use keys;

/// Identifies a connection. A VU's steps share a connection if all fields are equal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Server<Login> {
    pub(crate) url: ServerUrl,
    pub(crate) login: Login,
    /// The ID that a script has given the connection.
    pub(crate) socket: Option<u64>,
}

/// What a step does, independent of the kind of broker.
#[derive(Debug)]
pub(crate) struct Step {
    /// The topic to receive from.
    pub(crate) subscribe: Option<String>,
    pub(crate) publish: Option<Message>,
    /// The number of messages to wait for, if the step subscribes.
    pub(crate) receive: u32,
    /// After this time, the step passes with fewer messages.
    pub(super) wait: Option<Duration>,
    pub(crate) closes: bool,
    /// Whether a script wants all fields of the messages, and not only their payloads.
    pub(super) is_detailed: bool,
}

impl Step {
    pub(super) fn read(keys: &Keys<'_>) -> Result<Self, PrepareError> {
        check_dependent_keys(keys, "publish", &["send", "json", "base64", "headers", "receivers"])?;
        check_dependent_keys(keys, "subscribe", &["receive", "wait"])?;

        let receive = keys.number("receive")?.unwrap_or(1);
        if receive > RECEIVE_MAX {
            return Err(PrepareError::too_large("receive", RECEIVE_MAX.into()));
        }

        Ok(Self {
            subscribe: keys.text("subscribe"),
            publish: keys.text("publish").map(|topic| Message::read(keys, topic)).transpose()?,
            receive,
            wait: keys.duration("wait")?,
            closes: keys.flag_or_false("close"),
            is_detailed: keys.flag_or_false("as_json"),
        })
    }

    pub(super) const fn only_closes(&self) -> bool {
        self.closes && self.publish.is_none() && self.subscribe.is_none()
    }
}

/// A message to publish.
#[derive(Debug)]
pub(crate) struct Message {
    pub(crate) topic: String,
    pub(crate) payload: Bytes,
    pub(crate) headers: Vec<(String, String)>,
    /// Whether the message gets the `hyperscale-stamp` header.
    pub(crate) is_stamped: bool,
    /// The number of times that the test expects to receive the message.
    pub(crate) receivers: Option<u32>,
}

impl Message {
    fn read(keys: &Keys<'_>, topic: String) -> Result<Self, PrepareError> {
        let payload = match (keys.message()?, keys.text("json")) {
            (Some(bytes), None) => bytes,
            (None, Some(json)) => json.into_bytes(),
            _ => return Err(StepError::NeedsOnePayload.into()),
        };
        if payload.len() > KEPT_BYTES_MAX {
            return Err(StepError::PayloadTooLarge.into());
        }

        Ok(Self {
            topic,
            payload: payload.into(),
            headers: keys.pairs("headers").map(|(name, value)| (name.clone(), value)).collect(),
            is_stamped: keys.flag_or_true("stamp"),
            receivers: keys.number("receivers")?,
        })
    }
}

/// A mistake in the keys that all brokers have.
#[derive(Debug, thiserror::Error)]
pub(super) enum StepError {
    #[error("the URL takes no parameters, such as `{name}`; use the keys of the step")]
    UrlParameter { name: String },
    #[error("`publish` needs one of `send`, `json`, and `base64`")]
    NeedsOnePayload,
    #[error("a message can have up to {KEPT_BYTES_MAX} bytes")]
    PayloadTooLarge,
}

impl From<StepError> for PrepareError {
    fn from(error: StepError) -> Self {
        Self::protocol(error)
    }
}

/// Rejects any of the `dependents` that is set without the key `needed`.
fn check_dependent_keys(
    keys: &Keys<'_>,
    needed: &'static str,
    dependents: &[&str],
) -> Result<(), PrepareError> {
    let has_key = |name: &str| keys.0.get(name).is_some_and(|value| !value.is_null());
    for name in dependents {
        if has_key(name) && !has_key(needed) {
            return Err(PrepareError::needs(name, needed));
        }
    }
    Ok(())
}
