//! Message properties other than the headers.

use amq_protocol::protocol::basic::AMQPProperties as Properties;
use amq_protocol::types::ShortString;
use bytes::Bytes;
use hyperscale_protocol::Keys;

type Text = (
    &'static str,
    fn(&Properties) -> &Option<ShortString>,
    fn(Properties, ShortString) -> Properties,
);

const TEXTS: [Text; 8] = [
    ("app_id", Properties::app_id, Properties::with_app_id),
    ("content_encoding", Properties::content_encoding, Properties::with_content_encoding),
    ("content_type", Properties::content_type, Properties::with_content_type),
    ("correlation_id", Properties::correlation_id, Properties::with_correlation_id),
    ("expiration", Properties::expiration, Properties::with_expiration),
    ("message_id", Properties::message_id, Properties::with_message_id),
    ("reply_to", Properties::reply_to, Properties::with_reply_to),
    ("type", Properties::kind, Properties::with_type),
];

/// The properties that a step publishes with.
pub(super) fn read(keys: &Keys<'_>) -> Result<Properties, String> {
    let mut all = Properties::default().with_delivery_mode(1 + u8::from(keys.is_set("persistent")));
    if keys.0.get("json").is_some() {
        all = all.with_content_type("application/json".into());
    }
    for (name, value) in keys.pairs("properties") {
        all = match TEXTS.iter().find(|(known, ..)| known == name) {
            Some(_) if value.len() > 255 => {
                return Err(format!("`{name}` can have up to 255 bytes"));
            }
            Some((_, _, with)) => with(all, value.into()),
            None if name == "priority" => {
                all.with_priority(value.parse().map_err(|_other| "`priority` is from 0 to 255")?)
            }
            None => {
                let known = TEXTS.map(|(name, ..)| name).join(", ");
                return Err(format!("there is no property `{name}`; use {known}, priority"));
            }
        };
    }
    Ok(all)
}

/// The properties of a received message, as headers.
pub(super) fn as_headers(all: &Properties) -> impl Iterator<Item = (String, Bytes)> {
    let texts =
        TEXTS.into_iter().filter_map(|(name, of, _)| Some((name, of(all).as_ref()?.to_string())));
    let priority = all.priority().map(|number| ("priority", number.to_string()));
    texts.chain(priority).map(|(name, value)| (name.to_owned(), value.into()))
}
