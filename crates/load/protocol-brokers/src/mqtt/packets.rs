//! A common representation of MQTT 3 and MQTT 5 packets, for which the library has separate types.
//!
//! The library calls MQTT 3.1.1 `v4`, after its protocol level. `id` and `pkid` are the packet ID,
//! which acknowledgments repeat.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::wire::protocol_violation;
use rumqttc::mqttbytes as bytes3;
use rumqttc::mqttbytes::v4 as v3;
use rumqttc::v5::mqttbytes as bytes5;
use rumqttc::v5::mqttbytes::v5;

use crate::broker::delivery::Delivery;
use crate::broker::step::Server;
use crate::mqtt::options::{Login, Version};

/// A payload of 16 MiB, plus room for its topic and properties.
const PACKET_BYTES_MAX: u32 = (16 << 20) + (64 << 10);

/// A packet to the broker.
pub(super) enum Outgoing<'a> {
    Connect(&'a Server<Login>),
    Publish {
        id: u16,
        topic: &'a str,
        payload: Bytes,
        headers: Vec<(String, String)>,
        qos: u8,
        retains: bool,
    },
    Subscribe {
        id: u16,
        filter: &'a str,
        qos: u8,
    },
    Unsubscribe {
        id: u16,
        filter: &'a str,
    },
    PubAck(u16),
    PubRec(u16),
    PubRel(u16),
    PubComp(u16),
    Disconnect,
}

impl Outgoing<'_> {
    pub(super) fn write(self, version: Version, out: &mut BytesMut) -> Result<(), Failure> {
        if version == Version::V5
            && let Some(packet) = to_v5(&self)
        {
            return packet.write(out, None).map(drop).map_err(protocol_violation);
        }
        to_v3(self).write(out, usize::MAX).map(drop).map_err(protocol_violation)
    }
}

/// A packet from the broker.
pub(super) enum Incoming {
    Connected {
        /// The interval in seconds, if the broker overrides the client's.
        keep_alive: Option<u16>,
    },
    Publish {
        delivery: Box<Delivery>,
        qos: u8,
        id: u16,
        is_retained: bool,
    },
    /// The broker has received our QoS 2 message, and waits for PUBREL.
    PubRec(u16),
    /// The broker has released its QoS 2 message, and waits for PUBCOMP.
    PubRel(u16),
    /// The final acknowledgment of a request.
    Acknowledged,
    /// A negative acknowledgment, with the error message.
    Refused(String),
    PingResp,
}

impl Incoming {
    /// Takes the next packet from `input`, if it is complete.
    pub(super) fn read(version: Version, input: &mut BytesMut) -> Result<Option<Self>, Failure> {
        // If the library lacks bytes after it has consumed a packet, that packet is malformed.
        let old_length = input.len();
        match version {
            Version::V3 => match v3::Packet::read(input, PACKET_BYTES_MAX as usize) {
                Err(bytes3::Error::InsufficientBytes(_)) if input.len() == old_length => Ok(None),
                result => from_v3(result.map_err(protocol_violation)?).map(Some),
            },
            Version::V5 => match v5::Packet::read(input, Some(PACKET_BYTES_MAX)) {
                Err(bytes5::Error::InsufficientBytes(_)) if input.len() == old_length => Ok(None),
                result => from_v5(result.map_err(protocol_violation)?).map(Some),
            },
        }
    }
}

fn to_v3(packet: Outgoing<'_>) -> v3::Packet {
    use v3::Packet;

    match packet {
        Outgoing::Connect(server) => connect_v3(server),
        Outgoing::Publish { id, topic, payload, qos, retains, .. } => {
            let publish = v3::Publish::from_bytes(topic, qos_v3(qos), payload);
            Packet::Publish(v3::Publish { pkid: id, retain: retains, ..publish })
        }
        Outgoing::Subscribe { id, filter, qos } => {
            Packet::Subscribe(v3::Subscribe { pkid: id, ..v3::Subscribe::new(filter, qos_v3(qos)) })
        }
        Outgoing::Unsubscribe { id, filter } => {
            Packet::Unsubscribe(v3::Unsubscribe { pkid: id, ..v3::Unsubscribe::new(filter) })
        }
        Outgoing::PubAck(id) => Packet::PubAck(v3::PubAck::new(id)),
        Outgoing::PubRec(id) => Packet::PubRec(v3::PubRec::new(id)),
        Outgoing::PubRel(id) => Packet::PubRel(v3::PubRel::new(id)),
        Outgoing::PubComp(id) => Packet::PubComp(v3::PubComp::new(id)),
        Outgoing::Disconnect => Packet::Disconnect,
    }
}

/// Returns `None` for packets whose MQTT 3 encoding is also valid in MQTT 5.
fn to_v5(packet: &Outgoing<'_>) -> Option<v5::Packet> {
    use v5::Packet;

    Some(match *packet {
        Outgoing::Connect(server) => connect_v5(server),
        Outgoing::Publish { id, topic, ref payload, ref headers, qos, retains } => {
            let properties =
                v5::PublishProperties { user_properties: headers.clone(), ..Default::default() };
            let publish = v5::Publish::new(topic, qos_v5(qos), payload.clone(), Some(properties));
            Packet::Publish(v5::Publish { pkid: id, retain: retains, ..publish })
        }
        Outgoing::Subscribe { id, filter, qos } => {
            let filter = v5::Filter::new(filter, qos_v5(qos));
            Packet::Subscribe(v5::Subscribe { pkid: id, ..v5::Subscribe::new(filter, None) })
        }
        Outgoing::Unsubscribe { id, filter } => {
            Packet::Unsubscribe(v5::Unsubscribe { pkid: id, ..v5::Unsubscribe::new(filter, None) })
        }
        Outgoing::PubAck(_)
        | Outgoing::PubRec(_)
        | Outgoing::PubRel(_)
        | Outgoing::PubComp(_)
        | Outgoing::Disconnect => return None,
    })
}

fn connect_v3(Server { url, login, .. }: &Server<Login>) -> v3::Packet {
    let password = url.password.as_deref().unwrap_or_default();
    let will = login
        .will
        .clone()
        .map(|will| v3::LastWill::new(will.topic, will.payload, qos_v3(will.qos), will.retains));

    v3::Packet::Connect(v3::Connect {
        keep_alive: login.keep_alive,
        login: url.user.as_deref().map(|user| v3::Login::new(user, password)),
        last_will: will,
        ..v3::Connect::new(client_id(login))
    })
}

fn connect_v5(Server { url, login, .. }: &Server<Login>) -> v5::Packet {
    let password = url.password.as_deref().unwrap_or_default();
    let credentials = url.user.as_deref().map(|user| v5::Login::new(user, password));
    let will = login.will.clone().map(|will| {
        v5::LastWill::new(will.topic, will.payload, qos_v5(will.qos), will.retains, None)
    });

    let connect = v5::Connect {
        keep_alive: login.keep_alive,
        client_id: client_id(login),
        clean_start: true,
        properties: None,
    };
    v5::Packet::Connect(connect, will, credentials)
}

/// A generated ID has at most 23 characters, which every broker accepts.
fn client_id(login: &Login) -> String {
    login.client_id.clone().unwrap_or_else(|| format!("hs{:016x}", fastrand::u64(..)))
}

/// The level was validated when the step was prepared, so the fallback is never used.
fn qos_v3(level: u8) -> bytes3::QoS {
    bytes3::qos(level).unwrap_or(bytes3::QoS::ExactlyOnce)
}

fn qos_v5(level: u8) -> bytes5::QoS {
    bytes5::qos(level).unwrap_or(bytes5::QoS::ExactlyOnce)
}

fn from_v3(packet: v3::Packet) -> Result<Incoming, Failure> {
    use v3::Packet;

    Ok(match packet {
        Packet::ConnAck(ack) => match ack.code {
            v3::ConnectReturnCode::Success => Incoming::Connected { keep_alive: None },
            code => refusal(&code, None),
        },
        Packet::Publish(v3::Publish { qos, retain, topic, pkid, payload, .. }) => {
            let delivery = Box::new(Delivery { topic, payload, ..Delivery::default() });
            Incoming::Publish { delivery, qos: qos as u8, id: pkid, is_retained: retain }
        }
        Packet::SubAck(ack) if ack.return_codes.contains(&v3::SubscribeReasonCode::Failure) => {
            refusal(&v3::SubscribeReasonCode::Failure, None)
        }
        Packet::PubAck(_) | Packet::PubComp(_) | Packet::SubAck(_) | Packet::UnsubAck(_) => {
            Incoming::Acknowledged
        }
        Packet::PubRec(packet) => Incoming::PubRec(packet.pkid),
        Packet::PubRel(packet) => Incoming::PubRel(packet.pkid),
        Packet::PingResp => Incoming::PingResp,
        _ => return Err(unexpected_packet()),
    })
}

/// Unlike in MQTT 3, the broker can refuse a message, explain a refusal, and announce a disconnect.
fn from_v5(packet: v5::Packet) -> Result<Incoming, Failure> {
    use v5::{Packet, PubAckReason, PubRecReason};

    Ok(match packet {
        Packet::ConnAck(ack) => from_connack_v5(ack),
        Packet::Publish(publish) => from_publish_v5(publish),
        Packet::SubAck(ack) => from_suback_v5(ack),

        // The broker has accepted a message even if it has no subscribers.
        Packet::PubAck(ack) => match ack.reason {
            PubAckReason::Success | PubAckReason::NoMatchingSubscribers => Incoming::Acknowledged,
            code => refusal(&code, ack.properties.and_then(|properties| properties.reason_string)),
        },
        Packet::PubRec(ack) => match ack.reason {
            PubRecReason::Success | PubRecReason::NoMatchingSubscribers => {
                Incoming::PubRec(ack.pkid)
            }
            code => refusal(&code, ack.properties.and_then(|properties| properties.reason_string)),
        },

        // The reason codes of these packets are not examined.
        Packet::PubComp(_) | Packet::UnsubAck(_) => Incoming::Acknowledged,
        Packet::PubRel(packet) => Incoming::PubRel(packet.pkid),
        Packet::PingResp(_) => Incoming::PingResp,
        Packet::Disconnect(packet) => {
            let reason = format!("the broker closed the connection: {:?}", packet.reason_code);
            return Err(Failure::new(Outcome::Reset, reason));
        }
        _ => return Err(unexpected_packet()),
    })
}

fn from_connack_v5(ack: v5::ConnAck) -> Incoming {
    match ack.code {
        v5::ConnectReturnCode::Success => Incoming::Connected {
            keep_alive: ack.properties.and_then(|properties| properties.server_keep_alive),
        },
        code => refusal(&code, ack.properties.and_then(|properties| properties.reason_string)),
    }
}

fn from_publish_v5(publish: v5::Publish) -> Incoming {
    let v5::Publish { qos, retain, topic, pkid, payload, properties, .. } = publish;
    let headers = properties
        .into_iter()
        .flat_map(|properties| properties.user_properties)
        .map(|(name, value)| (name, value.into()))
        .collect();
    let topic = String::from_utf8_lossy(&topic).into_owned();

    let delivery = Box::new(Delivery { topic, payload, headers, ..Delivery::default() });
    Incoming::Publish { delivery, qos: qos as u8, id: pkid, is_retained: retain }
}

fn from_suback_v5(ack: v5::SubAck) -> Incoming {
    let error =
        ack.return_codes.iter().find(|code| !matches!(code, v5::SubscribeReasonCode::Success(_)));
    match error {
        Some(code) => refusal(code, ack.properties.and_then(|properties| properties.reason_string)),
        None => Incoming::Acknowledged,
    }
}

fn refusal(code: &dyn Debug, reason: Option<String>) -> Incoming {
    Incoming::Refused(match reason {
        Some(reason) => format!("the broker refused: {code:?}, {reason}"),
        None => format!("the broker refused: {code:?}"),
    })
}

fn unexpected_packet() -> Failure {
    protocol_violation("the broker sent a packet that only clients send")
}
