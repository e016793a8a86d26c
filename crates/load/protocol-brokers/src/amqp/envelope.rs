//! The frames before the body of a message, which are encoded once for a step.

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use amq_protocol::protocol::basic::{self, AMQPProperties};
use amq_protocol::types::{AMQPValue, FieldTable, ShortString};
use bytes::{BufMut as _, BytesMut};
use hyperscale_net::Failure;
use hyperscale_protocol::wire::too_large;

use crate::amqp::frames::{self, BODY, CHANNEL, of_basic};
use crate::broker::stamp::STAMP;
use crate::broker::step::Message;

const BASIC_CLASS: u16 = 60;
/// Where the size of a frame is, after its type and its channel.
const SIZE_AT: usize = 3;
/// Where the properties of a header frame start, after its size, the class, a weight, the size of
/// the body, and flags.
const PROPERTIES_AT: usize = SIZE_AT + 4 + 2 + 2 + 8 + 2;
const FRAME_END: u8 = 0xce;

/// The method `publish` and the content header, without a stamp.
pub(super) struct Envelope {
    bytes: BytesMut,
    /// Where the sizes of the header frame and of its table of headers are.
    sizes: [usize; 2],
}

impl Envelope {
    pub(super) fn new(
        message: &Message,
        (exchange, mandatory): (&str, bool),
        properties: &AMQPProperties,
    ) -> Result<Self, Failure> {
        let (exchange, routing_key) = (exchange.into(), message.topic.as_str().into());
        let publish = basic::Publish { exchange, routing_key, mandatory, immediate: false };
        let mut bytes = BytesMut::new();
        frames::write(&of_basic(basic::AMQPMethod::Publish(publish)), &mut bytes)?;
        // Only these come before the table, each with one byte for its length.
        let before =
            [properties.content_type(), properties.content_encoding()].into_iter().flatten();
        let before: usize = before.map(|text: &ShortString| 1 + text.as_str().len()).sum();
        let sizes = [SIZE_AT, PROPERTIES_AT + before].map(|at| bytes.len() + at);
        let mut headers = FieldTable::default();
        for (name, value) in
            message.headers.iter().filter(|it| !message.is_stamped || it.0 != STAMP)
        {
            headers.insert(name.as_str().into(), AMQPValue::LongString(value.as_str().into()));
        }
        let header = AMQPContentHeader {
            class_id: BASIC_CLASS,
            body_size: message.payload.len() as u64,
            properties: properties.clone().with_headers(headers),
        };
        frames::write(&AMQPFrame::Header(CHANNEL, header), &mut bytes)?;
        Ok(Self { bytes, sizes })
    }

    /// Writes a message, with up to `bytes_max` of its payload in each frame.
    pub(super) fn write(
        &self,
        stamp: Option<&str>,
        (payload, bytes_max): (&[u8], usize),
        out: &mut BytesMut,
    ) -> Result<(), Failure> {
        match stamp {
            Some(stamp) => self.write_stamped(stamp, out).ok_or_else(too_large)?,
            None => out.extend_from_slice(&self.bytes),
        }
        for part in payload.chunks(bytes_max) {
            let ([high, low], [a, b, c, d]) =
                (CHANNEL.to_be_bytes(), size(part.len()).ok_or_else(too_large)?);
            out.extend_from_slice(&[BODY, high, low, a, b, c, d]);
            out.extend_from_slice(part);
            out.extend_from_slice(&[FRAME_END]);
        }
        Ok(())
    }

    /// The stamp is the last entry of the table.
    fn write_stamped(&self, stamp: &str, out: &mut BytesMut) -> Option<()> {
        let size_at =
            |at: usize| Some(u32::from_be_bytes(*self.bytes[at..].first_chunk()?) as usize);
        let (start, [_, table]) = (out.len(), self.sizes);
        let (before, after) = self.bytes.split_at_checked(table + 4 + size_at(table)?)?;
        out.extend_from_slice(before);
        out.put_u8(u8::try_from(STAMP.len()).ok()?);
        for part in [STAMP.as_bytes(), b"S", &size(stamp.len())?, stamp.as_bytes(), after] {
            out.extend_from_slice(part);
        }
        let added = out.len() - start - self.bytes.len();
        for at in self.sizes {
            *out[start + at..].first_chunk_mut()? = size(size_at(at)? + added)?;
        }
        Some(())
    }
}

fn size(bytes: usize) -> Option<[u8; 4]> {
    u32::try_from(bytes).ok().map(u32::to_be_bytes)
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_library_reads_what_was_written(
            texts in [option::of(".{0,9}"), option::of(".{0,9}"), option::of(".{0,9}")],
            headers in btree_map("[a-z]{1,3}|hyperscale-stamp", ".{0,9}", 0..3),
            stamp in option::of("[0-9 ]{1,30}"), payload in ".{0,20}",
        ) {
            let mut properties = AMQPProperties::default().with_delivery_mode(2);
            let setters = [AMQPProperties::with_content_type, AMQPProperties::with_content_encoding, AMQPProperties::with_reply_to];
            for (with, text) in setters.into_iter().zip(texts) {
                if let Some(text) = text {
                    properties = with(properties, text.into());
                }
            }
            let message = Message {
                topic: "orders".to_owned(),
                payload: payload.clone().into(),
                headers: headers.clone().into_iter().collect(),
                is_stamped: stamp.is_some(),
                receivers: None,
            };
            let mut out = BytesMut::from("earlier");

            let envelope = Envelope::new(&message, ("shop", true), &properties).unwrap();
            envelope.write(stamp.as_deref(), (&message.payload, 7), &mut out).unwrap();

            let mut out = out.split_off("earlier".len());
            let read: Vec<_> = std::iter::from_fn(|| frames::next(&mut out).unwrap()).collect();
            let mut table = FieldTable::default();
            for (name, value) in headers.into_iter().chain(stamp.map(|it| (STAMP.to_owned(), it))) {
                table.insert(name.into(), AMQPValue::LongString(value.into()));
            }
            let header = AMQPContentHeader { class_id: 60, body_size: payload.len() as u64, properties: properties.with_headers(table) };
            let body = payload.as_bytes().chunks(7).map(|part| AMQPFrame::Body(CHANNEL, part.to_vec()));
            let expected: Vec<_> = [AMQPFrame::Header(CHANNEL, header)].into_iter().chain(body).collect();
            prop_assert_eq!(&read[1..], &expected[..]);
            prop_assert!(out.is_empty());
        }
    }
}
