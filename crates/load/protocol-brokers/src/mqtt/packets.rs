//! A common representation of MQTT 3 and MQTT 5 packets.

use std::fmt::Debug;

use bytes::{Bytes, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::wire::broken;
use rumqttc::mqttbytes as bytes3;
use rumqttc::mqttbytes::v4 as v3;
use rumqttc::v5::mqttbytes as bytes5;
use rumqttc::v5::mqttbytes::v5;

use crate::broker::state::Delivery;
use crate::broker::step::Server;

const PACKET_BYTES_MAX: u32 = (16 << 20) + (64 << 10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V3,
    V5,
}

pub(super) enum Out<'a> {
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
    Ack(u16),
    Received(u16),
    Release(u16),
    Complete(u16),
    Disconnect,
}

pub(super) enum In {
    /// With the keep-alive interval in seconds, if the broker sets one.
    Connected(Option<u16>),
    Message {
        delivery: Box<Delivery>,
        qos: u8,
        id: u16,
        is_retained: bool,
    },
    Received(u16),
    Release(u16),
    /// The final acknowledgment of a request.
    Done,
    Refused(String),
    Pong,
}

fn refusal(code: impl Debug, message: Option<String>) -> In {
    In::Refused(format!(
        "the broker refused: {code:?}{}",
        message.map_or_else(String::new, |it| format!(", {it}"))
    ))
}

/// A generated ID has at most 23 characters, which every broker accepts.
fn client_id(login: &Login) -> String {
    login.client_id.clone().unwrap_or_else(|| format!("hs{:016x}", fastrand::u64(..)))
}

fn login(Server { url, .. }: &Server<Login>) -> Option<(String, String)> {
    url.user.clone().map(|user| (user, url.password.clone().unwrap_or_default()))
}

impl Version {
    pub(super) fn write(self, packet: Out<'_>, out: &mut BytesMut) -> Result<(), Failure> {
        match (self == Self::V5).then(|| to_v5(&packet)).flatten() {
            Some(packet) => packet.write(out, None).map(drop).map_err(broken),
            None => to_v3(packet).write(out, usize::MAX).map(drop).map_err(broken),
        }
    }

    /// The next packet, if it is whole.
    pub(super) fn read(self, input: &mut BytesMut) -> Result<Option<In>, Failure> {
        let before = input.len();
        match self {
            Self::V3 => match v3::Packet::read(input, PACKET_BYTES_MAX as usize) {
                Err(bytes3::Error::InsufficientBytes(_)) if input.len() == before => Ok(None),
                read => from_v3(read.map_err(broken)?).map(Some),
            },
            Self::V5 => match v5::Packet::read(input, Some(PACKET_BYTES_MAX)) {
                Err(bytes5::Error::InsufficientBytes(_)) if input.len() == before => Ok(None),
                read => from_v5(read.map_err(broken)?).map(Some),
            },
        }
    }
}

fn to_v3(packet: Out<'_>) -> v3::Packet {
    use v3::Packet;
    let level = |qos| bytes3::qos(qos).unwrap_or(bytes3::QoS::ExactlyOnce);
    match packet {
        Out::Connect(server) => Packet::Connect(v3::Connect {
            keep_alive: server.login.keep_alive,
            login: login(server).map(|(user, password)| v3::Login::new(user, password)),
            last_will: (server.login.will.clone()).map(|(topic, text, qos, retains)| {
                v3::LastWill::new(topic, text, level(qos), retains)
            }),
            ..v3::Connect::new(client_id(&server.login))
        }),
        Out::Publish { id, topic, payload, qos, retains, .. } => Packet::Publish(v3::Publish {
            pkid: id,
            retain: retains,
            ..v3::Publish::from_bytes(topic, level(qos), payload)
        }),
        Out::Subscribe { id, filter, qos } => {
            Packet::Subscribe(v3::Subscribe { pkid: id, ..v3::Subscribe::new(filter, level(qos)) })
        }
        Out::Unsubscribe { id, filter } => {
            Packet::Unsubscribe(v3::Unsubscribe { pkid: id, ..v3::Unsubscribe::new(filter) })
        }
        Out::Ack(id) => Packet::PubAck(v3::PubAck::new(id)),
        Out::Received(id) => Packet::PubRec(v3::PubRec::new(id)),
        Out::Release(id) => Packet::PubRel(v3::PubRel::new(id)),
        Out::Complete(id) => Packet::PubComp(v3::PubComp::new(id)),
        Out::Disconnect => Packet::Disconnect,
    }
}

/// `None` for packets that are the same in both versions.
fn to_v5(packet: &Out<'_>) -> Option<v5::Packet> {
    use v5::Packet;
    let level = |qos| bytes5::qos(qos).unwrap_or(bytes5::QoS::ExactlyOnce);
    Some(match *packet {
        Out::Connect(server) => Packet::Connect(
            v5::Connect {
                keep_alive: server.login.keep_alive,
                client_id: client_id(&server.login),
                clean_start: true,
                properties: None,
            },
            (server.login.will.clone()).map(|(topic, text, qos, retains)| {
                v5::LastWill::new(topic, text, level(qos), retains, None)
            }),
            login(server).map(|(user, password)| v5::Login::new(user, password)),
        ),
        Out::Publish { id, topic, ref payload, ref headers, qos, retains } => {
            let properties =
                v5::PublishProperties { user_properties: headers.clone(), ..Default::default() };
            Packet::Publish(v5::Publish {
                pkid: id,
                retain: retains,
                ..v5::Publish::new(topic, level(qos), payload.clone(), Some(properties))
            })
        }
        Out::Subscribe { id, filter, qos } => Packet::Subscribe(v5::Subscribe {
            pkid: id,
            ..v5::Subscribe::new(v5::Filter::new(filter, level(qos)), None)
        }),
        Out::Unsubscribe { id, filter } => {
            Packet::Unsubscribe(v5::Unsubscribe { pkid: id, ..v5::Unsubscribe::new(filter, None) })
        }
        Out::Ack(_) | Out::Received(_) | Out::Release(_) | Out::Complete(_) | Out::Disconnect => {
            return None;
        }
    })
}

fn unexpected() -> Failure {
    broken("the broker sent a packet that only clients send")
}

fn from_v3(packet: v3::Packet) -> Result<In, Failure> {
    use v3::Packet;
    Ok(match packet {
        Packet::ConnAck(ack) if ack.code == v3::ConnectReturnCode::Success => In::Connected(None),
        Packet::ConnAck(ack) => refusal(ack.code, None),
        Packet::Publish(v3::Publish { qos, retain, topic, pkid, payload, .. }) => {
            let delivery = Box::new(Delivery { topic, payload, ..Delivery::default() });
            In::Message { delivery, qos: qos as u8, id: pkid, is_retained: retain }
        }
        Packet::SubAck(ack) if ack.return_codes.contains(&v3::SubscribeReasonCode::Failure) => {
            refusal(v3::SubscribeReasonCode::Failure, None)
        }
        Packet::PubAck(_) | Packet::PubComp(_) | Packet::SubAck(_) | Packet::UnsubAck(_) => {
            In::Done
        }
        Packet::PubRec(packet) => In::Received(packet.pkid),
        Packet::PubRel(packet) => In::Release(packet.pkid),
        Packet::PingResp => In::Pong,
        _ => return Err(unexpected()),
    })
}

fn from_v5(packet: v5::Packet) -> Result<In, Failure> {
    use v5::{Packet, PubAckReason as Ack, PubRecReason as Rec};
    Ok(match packet {
        Packet::ConnAck(ack) => match ack.code {
            v5::ConnectReturnCode::Success => {
                In::Connected(ack.properties.and_then(|it| it.server_keep_alive))
            }
            code => refusal(code, ack.properties.and_then(|it| it.reason_string)),
        },
        Packet::Publish(v5::Publish { qos, retain, topic, pkid, payload, properties, .. }) => {
            let headers = properties.into_iter().flat_map(|it| it.user_properties);
            let headers = headers.map(|(name, value)| (name, value.into())).collect();
            let topic = String::from_utf8_lossy(&topic).into_owned();
            let delivery = Box::new(Delivery { topic, payload, headers, ..Delivery::default() });
            In::Message { delivery, qos: qos as u8, id: pkid, is_retained: retain }
        }
        Packet::PubAck(ack) => match ack.reason {
            Ack::Success | Ack::NoMatchingSubscribers => In::Done,
            code => refusal(code, ack.properties.and_then(|it| it.reason_string)),
        },
        Packet::PubRec(ack) => match ack.reason {
            Rec::Success | Rec::NoMatchingSubscribers => In::Received(ack.pkid),
            code => refusal(code, ack.properties.and_then(|it| it.reason_string)),
        },
        Packet::SubAck(ack) => match ack
            .return_codes
            .iter()
            .find(|it| !matches!(it, v5::SubscribeReasonCode::Success(_)))
        {
            None => In::Done,
            Some(code) => refusal(code, ack.properties.and_then(|it| it.reason_string)),
        },
        Packet::PubComp(_) | Packet::UnsubAck(_) => In::Done,
        Packet::PubRel(packet) => In::Release(packet.pkid),
        Packet::PingResp(_) => In::Pong,
        Packet::Disconnect(end) => {
            return Err(Failure::new(
                Outcome::Reset,
                format!("the broker closed the connection: {:?}", end.reason_code),
            ));
        }
        _ => return Err(unexpected()),
    })
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Login {
    pub(crate) version: Version,
    pub(crate) client_id: Option<String>,
    pub(crate) keep_alive: u16,
    /// Only for scripts: topic, payload, QoS, and retain flag.
    pub(crate) will: Option<(String, String, u8, bool)>,
}
