//! The frames before the body of a message, which are encoded once for a step.
//!
//! Only the stamp, a header with the time and a sequence number, differs between a step's messages.
//! It is spliced into the encoded bytes, which requires knowing where their size fields are.

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use amq_protocol::protocol::basic::{self, AMQPProperties};
use amq_protocol::types::{AMQPValue, FieldTable, ShortString};
use bytes::{BufMut as _, BytesMut};
use hyperscale_net::Failure;
use hyperscale_protocol::wire::too_large;

use crate::amqp::frames::{self, BASIC_CLASS, BODY, CHANNEL, FRAME_END, basic_frame};
use crate::broker::stamp::STAMP_HEADER;
use crate::broker::step::Message;

/// The width of the size field of a frame, a table, or a long string.
const SIZE_BYTES: usize = 4;
/// Where the size of a frame is, after its type and its channel.
const FRAME_SIZE_OFFSET: usize = 3;
/// Where the properties of a header frame start, after its size, the class, a weight, the size of
/// the body, and flags.
const PROPERTIES_OFFSET: usize = FRAME_SIZE_OFFSET + SIZE_BYTES + 2 + 2 + 8 + 2;
const LONG_STRING_TAG: &[u8] = b"S";

/// The method `publish` and the content header, without a stamp.
pub(super) struct Envelope {
    bytes: BytesMut,
    /// Where the size of the header frame is in `bytes`.
    frame_size_offset: usize,
    /// Where the size of the table of headers is in `bytes`. The entries follow it.
    table_size_offset: usize,
}

impl Envelope {
    /// With `mandatory`, the broker returns a message that reaches no queue.
    pub(super) fn new(
        message: &Message,
        exchange: &str,
        mandatory: bool,
        properties: &AMQPProperties,
    ) -> Result<Self, Failure> {
        let publish = basic::Publish {
            exchange: exchange.into(),
            routing_key: message.topic.as_str().into(),
            mandatory,
            // RabbitMQ does not implement this flag.
            immediate: false,
        };
        let mut bytes = BytesMut::new();
        frames::write(&basic_frame(basic::AMQPMethod::Publish(publish)), &mut bytes)?;

        let header_start = bytes.len();
        let header = AMQPContentHeader {
            class_id: BASIC_CLASS,
            body_size: message.payload.len() as u64,
            // Even an empty table is encoded, so that a stamp can be added to it.
            properties: properties.clone().with_headers(header_table(message)),
        };
        frames::write(&AMQPFrame::Header(CHANNEL, header), &mut bytes)?;

        // Only these two properties come before the table.
        let before_table = encoded_length(properties.content_type().as_ref())
            + encoded_length(properties.content_encoding().as_ref());
        Ok(Self {
            bytes,
            frame_size_offset: header_start + FRAME_SIZE_OFFSET,
            table_size_offset: header_start + PROPERTIES_OFFSET + before_table,
        })
    }

    /// Writes a whole message, and splits its payload into body frames.
    pub(super) fn write(
        &self,
        stamp: Option<&str>,
        payload: &[u8],
        frame_payload_max: usize,
        out: &mut BytesMut,
    ) -> Result<(), Failure> {
        match stamp {
            Some(stamp) => self.write_stamped(stamp, out).ok_or_else(too_large)?,
            None => out.extend_from_slice(&self.bytes),
        }

        let [channel_high, channel_low] = CHANNEL.to_be_bytes();
        for part in payload.chunks(frame_payload_max) {
            let [a, b, c, d] = encode_size(part.len()).ok_or_else(too_large)?;
            out.extend_from_slice(&[BODY, channel_high, channel_low, a, b, c, d]);
            out.extend_from_slice(part);
            out.extend_from_slice(&[FRAME_END]);
        }
        Ok(())
    }

    /// Writes the envelope with the stamp as its last header. Returns `None` if a size overflows.
    fn write_stamped(&self, stamp: &str, out: &mut BytesMut) -> Option<()> {
        let start = out.len();
        let table_end =
            self.table_size_offset + SIZE_BYTES + self.size_at(self.table_size_offset)?;
        let (before, after) = self.bytes.split_at_checked(table_end)?;

        out.extend_from_slice(before);
        out.put_u8(u8::try_from(STAMP_HEADER.len()).ok()?);
        out.extend_from_slice(STAMP_HEADER.as_bytes());
        out.extend_from_slice(LONG_STRING_TAG);
        out.extend_from_slice(&encode_size(stamp.len())?);
        out.extend_from_slice(stamp.as_bytes());
        out.extend_from_slice(after);

        // Both the frame and the table have grown by the new entry.
        let added = out.len() - start - self.bytes.len();
        for offset in [self.frame_size_offset, self.table_size_offset] {
            *out[start + offset..].first_chunk_mut()? = encode_size(self.size_at(offset)? + added)?;
        }
        Some(())
    }

    fn size_at(&self, offset: usize) -> Option<usize> {
        Some(u32::from_be_bytes(*self.bytes[offset..].first_chunk()?) as usize)
    }
}

fn header_table(message: &Message) -> FieldTable {
    let mut table = FieldTable::default();
    for (name, value) in &message.headers {
        let is_replaced_by_stamp = message.is_stamped && name == STAMP_HEADER;
        if !is_replaced_by_stamp {
            table.insert(name.as_str().into(), AMQPValue::LongString(value.as_str().into()));
        }
    }
    table
}

/// A short string has one byte for its length. An absent property takes no space.
fn encoded_length(property: Option<&ShortString>) -> usize {
    property.map_or(0, |text| 1 + text.as_str().len())
}

fn encode_size(bytes: usize) -> Option<[u8; SIZE_BYTES]> {
    u32::try_from(bytes).ok().map(u32::to_be_bytes)
}

#[cfg(test)]
mod tests;
