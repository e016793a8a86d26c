//! Parses the AMQP frames of one channel, and assembles their messages.

use amq_protocol::frame::{AMQPFrame, WriteContext, gen_frame, parse_frame};
use amq_protocol::protocol::{AMQPClass, basic, channel, connection};
use amq_protocol::types::AMQPValue;
use bytes::{Bytes, BytesMut};
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::wire::{broken, foreign, refused, too_large};

use crate::broker::state::{Delivery, Mail};

pub(super) const CHANNEL: u16 = 1;
/// Size of a frame without its payload.
pub(super) const FRAME_BYTES: usize = 8;

/// The library reads tables and arrays by recursion, and would overflow the stack.
const DEPTH_MAX: usize = 32;
pub(super) const BODY: u8 = 3;
/// The reply codes with which a broker ends a connection for a reason of its own.
const CONNECTION_FORCED: u16 = 320;
const INTERNAL_ERROR: u16 = 541;
/// The IDs of the class and the method.
const PUBLISH: (u16, u16) = (60, 40);
const ACK: (u16, u16) = (60, 80);

pub(super) const fn of_basic(method: basic::AMQPMethod) -> AMQPFrame {
    AMQPFrame::Method(CHANNEL, AMQPClass::Basic(method))
}

pub(super) fn write(frame: &AMQPFrame, out: &mut BytesMut) -> Result<(), Failure> {
    let written = gen_frame(frame)(WriteContext::from(Vec::new())).map_err(broken)?;
    out.extend_from_slice(&written.into_inner().0);
    Ok(())
}

/// The next frame, if it is complete.
pub(super) fn next(input: &mut BytesMut) -> Result<Option<AMQPFrame>, Failure> {
    let Some(&[kind, _, _, a, b, c, d]) = input.first_chunk() else { return Ok(None) };
    let length = u32::from_be_bytes([a, b, c, d]) as usize + FRAME_BYTES;
    if !matches!(kind, 1..=3 | 8) || length > KEPT_BYTES_MAX {
        return Err(foreign("AMQP 0.9.1", input));
    }
    if input.len() < length {
        return Ok(None);
    }
    let bytes = input.split_to(length);
    if kind != BODY && is_too_deep(&bytes) {
        return Err(broken(format!("a table has more than {DEPTH_MAX} levels")));
    }
    Ok(Some(parse_frame(&bytes[..]).map_err(|_invalid| foreign("AMQP 0.9.1", &bytes))?.1))
}

/// For a close by the broker: its code, its text, and the method that has caused it.
fn close_of(method: &AMQPClass) -> Option<(u16, &str, (u16, u16))> {
    match method {
        AMQPClass::Connection(connection::AMQPMethod::Close(connection::Close {
            reply_code,
            reply_text,
            class_id,
            method_id,
        }))
        | AMQPClass::Channel(channel::AMQPMethod::Close(channel::Close {
            reply_code,
            reply_text,
            class_id,
            method_id,
        })) => Some((*reply_code, reply_text.as_str(), (*class_id, *method_id))),
        _ => None,
    }
}

/// The failure, if the method is a close.
pub(super) fn closing(method: &AMQPClass) -> Option<Failure> {
    close_of(method).map(|(code, text, _)| match code {
        CONNECTION_FORCED | INTERNAL_ERROR => Failure::new(Outcome::Reset, text),
        _ => refused(text),
    })
}

/// Counts everything that looks like a table or an array: a type tag, and a length that fits the
/// frame. This avoids having to know where each method has its tables.
fn is_too_deep(frame: &[u8]) -> bool {
    let mut ends = Vec::new();
    frame.windows(5).enumerate().any(|(at, bytes)| {
        let &[b'A' | b'F', a, b, c, d] = bytes else { return false };
        let end = at + 5 + u32::from_be_bytes([a, b, c, d]) as usize;
        if end <= frame.len() {
            ends.retain(|outer| *outer > at);
            ends.push(end);
        }
        ends.len() > DEPTH_MAX
    })
}

/// Reads the frames of an open channel.
#[derive(Default)]
pub(super) struct Reader {
    /// Whether a step waits for the confirmation of each message.
    is_confirmed: bool,
    /// The message whose content comes next, with its inbox. A returned one has none.
    arriving: Option<(usize, Delivery)>,
    body: Vec<u8>,
    missing: usize,
}

fn text(value: &AMQPValue) -> Bytes {
    match value {
        AMQPValue::LongString(text) => Bytes::copy_from_slice(text.as_bytes()),
        AMQPValue::ByteArray(bytes) => Bytes::copy_from_slice(bytes.as_slice()),
        // Such as `{"LongInt":7}`.
        other => serde_json::json!(other)
            .as_object()
            .and_then(|it| it.values().next())
            .map(ToString::to_string)
            .unwrap_or_default()
            .into(),
    }
}

impl Reader {
    pub(super) fn new(is_confirmed: bool) -> Self {
        Self { is_confirmed, ..Self::default() }
    }

    pub(super) fn read(&mut self, input: &mut BytesMut, mail: &mut Mail) -> Result<(), Failure> {
        while let Some(frame) = next(input)? {
            match frame {
                AMQPFrame::Method(_, method) => {
                    self.method(method, mail)?;
                    continue;
                }
                AMQPFrame::Header(_, header) => {
                    let size = usize::try_from(header.body_size).unwrap_or(usize::MAX);
                    self.missing =
                        Some(size).filter(|size| *size <= KEPT_BYTES_MAX).ok_or_else(too_large)?;
                    self.body.clear();
                    if let Some((_, delivery)) = &mut self.arriving {
                        delivery.headers = header
                            .properties
                            .headers()
                            .iter()
                            .flat_map(|all| all.inner())
                            .map(|(name, value)| (name.to_string(), text(value)))
                            .chain(crate::amqp::properties::as_headers(&header.properties))
                            .collect();
                    }
                }
                AMQPFrame::Body(_, bytes) => {
                    self.missing = self
                        .missing
                        .checked_sub(bytes.len())
                        .ok_or_else(|| broken("a message is longer than its header says"))?;
                    self.body.extend_from_slice(&bytes);
                }
                _ => continue,
            }
            if let Some((inbox, delivery)) = self.arriving.take_if(|_| self.missing == 0) {
                mail.deliver(
                    inbox,
                    Delivery { payload: std::mem::take(&mut self.body).into(), ..delivery },
                )?;
            }
        }
        Ok(())
    }

    fn method(&mut self, method: AMQPClass, mail: &mut Mail) -> Result<(), Failure> {
        use basic::AMQPMethod as Basic;
        if let Some(((_, text, cause), failure)) = close_of(&method).zip(closing(&method)) {
            mail.is_excused = failure.outcome == Outcome::Rejected && cause.0 != 0 && cause != ACK;
            if mail.is_excused && cause == PUBLISH && !self.is_confirmed {
                // Such as `no exchange 'orders' in vhost '/'`.
                mail.senders.blame(
                    text.split('\'').nth(1).unwrap_or_default(),
                    "",
                    failure.clone(),
                );
            } else if mail.is_excused {
                (mail.refusal, mail.is_answered) = (Some(failure.clone()), true);
            }
            return Err(failure);
        }
        match method {
            AMQPClass::Basic(Basic::Deliver(message)) => {
                let inbox: usize = message.consumer_tag.as_str().parse().map_err(broken)?;
                // A queue that is bound to an exchange belongs to one consumer.
                let assignment =
                    mail.inboxes.get(inbox).filter(|it| !it.group.is_empty()).map(|_| 0);
                let (topic, offset) =
                    (message.routing_key.into(), message.delivery_tag.cast_signed());
                self.arriving =
                    Some((inbox, Delivery { topic, assignment, offset, ..Delivery::default() }));
            }
            AMQPClass::Basic(Basic::Return(basic::Return {
                reply_text,
                exchange,
                routing_key,
                ..
            })) => {
                let failure = refused(format!("{reply_text}: no queue takes `{routing_key}`"));
                match self.is_confirmed {
                    true => mail.refusal = Some(failure),
                    false => mail.senders.blame(exchange.as_str(), routing_key.as_str(), failure),
                }
            }
            AMQPClass::Basic(Basic::Nack(_)) => {
                (mail.refusal, mail.is_answered) =
                    (Some(refused("the broker did not take the message (nack)")), true);
            }
            AMQPClass::Basic(Basic::Cancel(_)) => {
                return Err(refused("the broker cancelled the subscription"));
            }
            AMQPClass::Connection(
                connection::AMQPMethod::Blocked(_) | connection::AMQPMethod::Unblocked(_),
            ) => {}
            _ => mail.is_answered = true,
        }
        Ok(())
    }
}
