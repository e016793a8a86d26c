//! Encodes and parses AMQP frames.
//!
//! A frame has a type (1 byte), a channel (2), the size of its payload (4), the payload, and an end
//! marker (1).

use amq_protocol::frame::{AMQPFrame, GenError, WriteContext, gen_frame, parse_frame};
use amq_protocol::protocol::{AMQPClass, basic, channel, connection, queue};
use amq_protocol::types::generation::INVALID_VALUE;
use bytes::BytesMut;
use hyperscale_model::Outcome;
use hyperscale_net::Failure;
use hyperscale_protocol::KEPT_BYTES_MAX;
use hyperscale_protocol::wire::{protocol_violation, refused, wrong_protocol};

/// The only channel that a connection opens. Channel 0 is the connection itself.
pub(super) const CHANNEL: u16 = 1;
/// Size of a frame without its payload.
pub(super) const FRAME_OVERHEAD_BYTES: usize = 8;
pub(super) const FRAME_END: u8 = 0xce;
pub(super) const HEARTBEAT_FRAME: &[u8] = &[HEARTBEAT, 0, 0, 0, 0, 0, 0, FRAME_END];
/// Names, routing keys, and most properties have one byte for their length.
pub(super) const SHORT_STRING_BYTES_MAX: usize = 255;
const ZERO_BYTE: &str = "AMQP forbids a zero byte in names, routing keys, and properties";
/// The library reads tables and arrays by recursion, and would overflow the stack.
const DEPTH_MAX: usize = 32;

// The types of frames.
const METHOD: u8 = 1;
const HEADER: u8 = 2;
pub(super) const BODY: u8 = 3;
const HEARTBEAT: u8 = 8;

// The reply codes with which a broker ends a connection for a reason of its own.
const CONNECTION_FORCED: u16 = 320;
const INTERNAL_ERROR: u16 = 541;

// The ID of the class `basic`, and of two of its methods.
pub(super) const BASIC_CLASS: u16 = 60;
const PUBLISH_METHOD: u16 = 40;
const ACK_METHOD: u16 = 80;

pub(super) const fn connection_frame(method: connection::AMQPMethod) -> AMQPFrame {
    AMQPFrame::Method(0, AMQPClass::Connection(method))
}

pub(super) const fn channel_frame(method: channel::AMQPMethod) -> AMQPFrame {
    AMQPFrame::Method(CHANNEL, AMQPClass::Channel(method))
}

pub(super) const fn queue_frame(method: queue::AMQPMethod) -> AMQPFrame {
    AMQPFrame::Method(CHANNEL, AMQPClass::Queue(method))
}

pub(super) const fn basic_frame(method: basic::AMQPMethod) -> AMQPFrame {
    AMQPFrame::Method(CHANNEL, AMQPClass::Basic(method))
}

pub(super) fn write(frame: &AMQPFrame, out: &mut BytesMut) -> Result<(), Failure> {
    let written =
        gen_frame(frame)(WriteContext::from(Vec::new())).map_err(|error| match error {
            GenError::CustomError(INVALID_VALUE) => protocol_violation(ZERO_BYTE),
            error => protocol_violation(error),
        })?;
    let (bytes, _length) = written.into_inner();
    out.extend_from_slice(&bytes);
    Ok(())
}

/// Takes the next frame from `input`, if it is complete.
pub(super) fn next(input: &mut BytesMut) -> Result<Option<AMQPFrame>, Failure> {
    let Some(&[kind, _, _, size @ ..]) = input.first_chunk::<7>() else { return Ok(None) };
    let length = u32::from_be_bytes(size) as usize + FRAME_OVERHEAD_BYTES;
    if !matches!(kind, METHOD | HEADER | BODY | HEARTBEAT) || length > KEPT_BYTES_MAX {
        return Err(wrong_protocol("AMQP 0.9.1", input));
    }
    if input.len() < length {
        return Ok(None);
    }

    let bytes = input.split_to(length);
    if kind != BODY && is_too_deep(&bytes) {
        return Err(protocol_violation(format!("a table has more than {DEPTH_MAX} levels")));
    }
    let (_rest, frame) =
        parse_frame(&bytes[..]).map_err(|_invalid| wrong_protocol("AMQP 0.9.1", &bytes))?;
    Ok(Some(frame))
}

/// Measures the nesting of everything that looks like an array (`A`) or a table (`F`): a type tag,
/// and a length that fits the frame. This avoids having to know where each method has its tables.
fn is_too_deep(frame: &[u8]) -> bool {
    const TAG_AND_LENGTH_BYTES: usize = 5;

    // The ends of the containers that enclose the current position.
    let mut ends = Vec::new();
    for (start, bytes) in frame.windows(TAG_AND_LENGTH_BYTES).enumerate() {
        let &[b'A' | b'F', a, b, c, d] = bytes else { continue };
        let end = start + TAG_AND_LENGTH_BYTES + u32::from_be_bytes([a, b, c, d]) as usize;
        if end <= frame.len() {
            ends.retain(|outer_end| *outer_end > start);
            ends.push(end);
        }
        if ends.len() > DEPTH_MAX {
            return true;
        }
    }
    false
}

/// The broker closes the channel or the connection, which is how AMQP reports most errors.
pub(super) struct BrokerClose<'a> {
    code: u16,
    pub(super) text: &'a str,
    /// The class of the client's method that has caused the close, or 0 if none has.
    class_id: u16,
    method_id: u16,
}

impl<'a> BrokerClose<'a> {
    pub(super) fn from_method(method: &'a AMQPClass) -> Option<Self> {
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
            })) => Some(Self {
                code: *reply_code,
                text: reply_text.as_str(),
                class_id: *class_id,
                method_id: *method_id,
            }),
            _ => None,
        }
    }

    pub(super) fn failure(&self) -> Failure {
        if self.is_caused_by_broker() {
            Failure::new(Outcome::Reset, self.text)
        } else {
            refused(self.text)
        }
    }

    /// Whether the close refuses a step's request. Acknowledgments are sent in the background, so
    /// they belong to no step.
    pub(super) const fn refuses_request(&self) -> bool {
        let is_caused_by_ack = self.class_id == BASIC_CLASS && self.method_id == ACK_METHOD;
        !self.is_caused_by_broker() && self.class_id != 0 && !is_caused_by_ack
    }

    pub(super) const fn is_caused_by_publish(&self) -> bool {
        self.class_id == BASIC_CLASS && self.method_id == PUBLISH_METHOD
    }

    const fn is_caused_by_broker(&self) -> bool {
        matches!(self.code, CONNECTION_FORCED | INTERNAL_ERROR)
    }
}
