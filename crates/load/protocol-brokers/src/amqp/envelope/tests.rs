use proptest::collection::btree_map;
use proptest::option;
use proptest::prelude::*;

use super::*;

const FRAME_PAYLOAD_MAX: usize = 7;

/// Sets two properties that precede the table of headers, and one that follows it.
fn properties_with(texts: [Option<String>; 3]) -> AMQPProperties {
    let mut properties = AMQPProperties::default().with_delivery_mode(2);
    let setters = [
        AMQPProperties::with_content_type,
        AMQPProperties::with_content_encoding,
        AMQPProperties::with_reply_to,
    ];
    for (with, text) in setters.into_iter().zip(texts) {
        if let Some(text) = text {
            properties = with(properties, text.into());
        }
    }
    properties
}

/// Returns the header frame and the body frames of a message.
fn expected_content(
    message: &Message,
    stamp: Option<String>,
    properties: AMQPProperties,
) -> Vec<AMQPFrame> {
    let mut table = FieldTable::default();
    let stamp_header = stamp.map(|stamp| (STAMP_HEADER.to_owned(), stamp));
    for (name, value) in message.headers.iter().cloned().chain(stamp_header) {
        table.insert(name.into(), AMQPValue::LongString(value.into()));
    }

    let header = AMQPContentHeader {
        class_id: 60,
        body_size: message.payload.len() as u64,
        properties: properties.with_headers(table),
    };
    let mut frames = vec![AMQPFrame::Header(CHANNEL, header)];
    for part in message.payload.chunks(FRAME_PAYLOAD_MAX) {
        frames.push(AMQPFrame::Body(CHANNEL, part.to_vec()));
    }
    frames
}

proptest! {
    #[test]
    fn the_library_reads_what_was_written(
        texts in [option::of(".{0,9}"), option::of(".{0,9}"), option::of(".{0,9}")],
        headers in btree_map("[a-z]{1,3}|hyperscale-stamp", ".{0,9}", 0..3),
        stamp in option::of("[0-9 ]{1,30}"),
        payload in ".{0,20}",
    ) {
        let has_zero_byte = texts.iter().flatten().any(|text| text.contains('\0'));
        let properties = properties_with(texts);
        let message = Message {
            topic: "orders".to_owned(),
            payload: payload.into(),
            headers: headers.into_iter().collect(),
            is_stamped: stamp.is_some(),
            receivers: None,
        };
        let mut out = BytesMut::from("earlier");

        let envelope = Envelope::new(&message, "shop", true, &properties);
        if has_zero_byte {
            prop_assert!(envelope.is_err_and(|failure| failure.message.contains("zero byte")));
            return Ok(());
        }
        envelope.unwrap().write(stamp.as_deref(), &message.payload, FRAME_PAYLOAD_MAX, &mut out).unwrap();

        let mut out = out.split_off("earlier".len());
        let read: Vec<_> = std::iter::from_fn(|| frames::next(&mut out).unwrap()).collect();
        prop_assert_eq!(&read[1..], &expected_content(&message, stamp, properties)[..]);
        prop_assert!(out.is_empty());
    }
}
