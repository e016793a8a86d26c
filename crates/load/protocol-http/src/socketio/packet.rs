//! Encodes and parses the packets of the Socket.IO protocol, revision 5, on top of Engine.IO 4.
//!
//! A packet is one text message, such as `42/chat,7["greet","hi"]`. It consists of `4` (an
//! Engine.IO message), the packet type, and optionally a namespace, an acknowledgment ID, and JSON
//! data.

use serde_json::value::RawValue;

/// The namespace of a packet that does not name one.
pub(super) const MAIN_NAMESPACE: &str = "/";

/// The type of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Connect = 0,
    Disconnect = 1,
    Event = 2,
    Ack = 3,
    ConnectError = 4,
}

/// A packet of Socket.IO.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Packet<'a> {
    pub(super) kind: Kind,
    pub(super) namespace: &'a str,
    /// The ID of an acknowledgment, or of an event that asks for one.
    pub(super) id: Option<u64>,
    /// JSON, or an empty string.
    pub(super) data: &'a str,
}

/// The data of an event or an acknowledgment.
pub(super) struct Content {
    /// The event's name, or `None` for an acknowledgment.
    pub(super) event: Option<String>,
    /// The JSON of the argument if there is exactly one, and otherwise a JSON list.
    pub(super) arguments: String,
}

impl<'a> Packet<'a> {
    /// `None` for packets of Engine.IO itself, and for other text. Binary attachments stay
    /// placeholders in the data.
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (kind, rest) = text.strip_prefix('4')?.split_at_checked(1)?;
        let (kind, rest) = match kind {
            "0" => (Kind::Connect, rest),
            "1" => (Kind::Disconnect, rest),
            "2" => (Kind::Event, rest),
            "3" => (Kind::Ack, rest),
            "4" => (Kind::ConnectError, rest),
            // The binary variants begin with the number of attachments and a dash.
            "5" => (Kind::Event, rest.split_once('-')?.1),
            "6" => (Kind::Ack, rest.split_once('-')?.1),
            _ => return None,
        };

        let (namespace, rest) = if rest.starts_with('/') {
            rest.split_once(',').unwrap_or((rest, ""))
        } else {
            (MAIN_NAMESPACE, rest)
        };

        let data = rest.trim_start_matches(|c: char| c.is_ascii_digit());
        let id_digits = &rest[..rest.len() - data.len()];
        Some(Self { kind, namespace, id: id_digits.parse().ok(), data })
    }

    pub(super) fn to_text(self) -> String {
        let Self { kind, namespace, id, data } = self;
        let namespace =
            if namespace == MAIN_NAMESPACE { String::new() } else { format!("{namespace},") };
        let id = id.map(|id| id.to_string()).unwrap_or_default();
        format!("4{}{namespace}{id}{data}", kind as u8)
    }

    /// Returns `None` if the data is not a JSON list, or if an event has no name.
    pub(super) fn content(self) -> Option<Content> {
        let values: Vec<&RawValue> = serde_json::from_str(self.data).ok()?;
        if self.kind != Kind::Event {
            return Some(Content { event: None, arguments: arguments_json(&values) });
        }

        let (name, arguments) = values.split_first()?;
        // A name can also be a number.
        let name = serde_json::from_str(name.get()).unwrap_or_else(|_| name.get().to_owned());
        Some(Content { event: Some(name), arguments: arguments_json(arguments) })
    }
}

fn arguments_json(arguments: &[&RawValue]) -> String {
    if let [only] = arguments {
        return only.get().to_owned();
    }

    let arguments: Vec<&str> = arguments.iter().map(|argument| argument.get()).collect();
    format!("[{}]", arguments.join(","))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn packets_of_a_server_are_read() {
        let content = |text| {
            Packet::parse(text)
                .and_then(Packet::content)
                .map(|content| (content.event, content.arguments))
        };
        let of = |name: Option<&str>, json: &str| Some((name.map(str::to_owned), json.to_owned()));

        assert_eq!(content(r#"42["a",{"n":1.50}]"#), of(Some("a"), r#"{"n":1.50}"#));
        assert_eq!(content(r#"42/chat,7["a",1,"b"]"#), of(Some("a"), r#"[1,"b"]"#));
        assert_eq!(content("43/chat,12[]"), of(None, "[]"));
        assert_eq!(content(r#"451-/f,[5,{"num":0}]"#), of(Some("5"), r#"{"num":0}"#));
        assert_eq!(
            Packet::parse("41/chat").map(|packet| (packet.kind, packet.namespace)),
            Some((Kind::Disconnect, "/chat"))
        );
        assert_eq!(["2", "4", "47", "0{}"].map(Packet::parse), [None; 4]);
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(namespace in "/[a-z/-]{0,5}", id: Option<u64>, data in r"(\[.{0,9})?") {
            let packet = Packet { kind: Kind::Event, namespace: &namespace, id, data: &data };

            let text = packet.to_text();

            prop_assert_eq!(Packet::parse(&text), Some(packet));
        }

        #[test]
        fn no_text_makes_the_parser_panic(text in r#"4?[0-7é]?([0-9/,é"-]|\[|\]){0,30}"#) {
            if let Some(packet) = Packet::parse(&text) {
                prop_assert!(text.ends_with(packet.data));
                prop_assert!(packet.content().is_none() || packet.data.starts_with('['));
            }
        }
    }
}
