use proptest::prelude::*;

use super::violation::{INVALID_FRAME, TOO_LARGE};
use super::*;

fn read(reader: &mut Reader, pieces: &[&[u8]]) -> Result<Vec<Message>, Violation> {
    let (mut messages, mut deflate) = (Vec::new(), Deflate::new());
    for piece in pieces {
        reader.take(piece, &mut deflate, |message| messages.push(message))?;
    }
    Ok(messages)
}

/// Converts client frames to server frames.
fn unmasked(bytes: &[u8]) -> Vec<u8> {
    let (mut out, mut rest) = (Vec::new(), bytes);
    while let &[head, length, ..] = rest {
        let (size, length) = match length & 0x7f {
            126 => (2, usize::from(u16::from_be_bytes([rest[2], rest[3]]))),
            127 => {
                (8, usize::try_from(u64::from_be_bytes(rest[2..10].try_into().unwrap())).unwrap())
            }
            length => (0, usize::from(length)),
        };
        let mask = &rest[2 + size..6 + size];
        let data = &rest[6 + size..][..length];
        out.extend([head, rest[1] & 0x7f]);
        out.extend_from_slice(&rest[2..2 + size]);
        out.extend(data.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask));
        rest = &rest[6 + size + length..];
    }
    out
}

fn message() -> impl Strategy<Value = Message> {
    let long = (".{1,9}", 0_usize..20_000).prop_map(|(part, count)| part.repeat(count));
    let text = prop_oneof![".{0,40}", long];
    prop_oneof![
        text.prop_map(|text| Message { kind: Kind::Text, data: text.into_bytes() }),
        proptest::collection::vec(any::<u8>(), 0..300)
            .prop_map(|data| Message { kind: Kind::Binary, data }),
        proptest::collection::vec(any::<u8>(), 0..125)
            .prop_map(|data| Message { kind: Kind::Ping, data }),
    ]
}

proptest! {
    #[test]
    fn what_is_written_is_read_however_it_is_cut(
        messages in proptest::collection::vec(message(), 1..5),
        is_compressed: bool,
        cut in 1_usize..2_000,
    ) {
        let (mut sent, mut deflate) = (Vec::new(), Deflate::new());
        for Message { kind, data } in &messages {
            write(&mut sent, *kind, data, is_compressed.then_some(&mut deflate));
        }
        let sent = unmasked(&sent);
        let pieces: Vec<&[u8]> = sent.chunks(cut).collect();
        let mut reader = Reader { may_compress: is_compressed, ..Reader::default() };

        prop_assert_eq!(read(&mut reader, &pieces), Ok(messages));
        prop_assert_eq!(reader.rest.capacity(), 0, "an idle connection needs no memory");
    }

    #[test]
    fn no_bytes_make_the_reader_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), context: bool) {
        let mut reader = Reader { may_compress: true, ..Reader::default() };
        reader.context = context.then(|| Box::new(Decompress::new(false)));
        if let Ok(messages) = read(&mut reader, &[&bytes]) {
            prop_assert!(messages.iter().all(|message| message.kind != Kind::Text
                || std::str::from_utf8(&message.data).is_ok()));
        }
        // The same as the data of a compressed message.
        let mut sent = vec![IS_LAST | IS_COMPRESSED | 2, 126];
        sent.extend(u16::try_from(bytes.len()).unwrap().to_be_bytes());
        sent.extend(&bytes);
        drop((read(&mut reader, &[&sent]), parse_close(&bytes).is_ok()));
    }
}

#[test]
fn protocol_violations_are_reported() {
    let cases: [(&[u8], u16, &str); 10] = [
        (&[0x91, 0], INVALID_FRAME, "reserved"),
        (&[0x81, 0x81, 0, 0, 0, 0, 0], INVALID_FRAME, "masks"),
        (&[0x83, 0], INVALID_FRAME, "unknown type 3"),
        (&[0x80, 0], INVALID_FRAME, "no beginning"),
        (&[0x01, 0, 0x81, 0], INVALID_FRAME, "in another one"),
        (&[0xc1, 0], INVALID_FRAME, "not agreed"),
        (&[0x09, 0], INVALID_FRAME, "ping frame"),
        (&[0x81, 1, 0xff], INVALID_TEXT, "UTF-8"),
        (&[0x01, 2, 0xc3, 0x28], INVALID_TEXT, "UTF-8"),
        (&[0x82, 127, 0, 0, 0, 1, 0, 0, 0, 0], TOO_LARGE, "16 MiB"),
    ];
    for (bytes, code, why) in cases {
        let broken = read(&mut Reader::default(), &[bytes]).unwrap_err();
        assert!(broken.0 == code && broken.1.contains(why), "{bytes:?}: {broken:?}");
    }
    assert_eq!(parse_close(&[3, 232, b'b']), Ok(Some((1000, "b"))));
    assert!([&[3, 237][..], &[3], &[3, 232, 0xff]].iter().all(|data| parse_close(data).is_err()));
}

#[test]
fn a_small_message_that_becomes_large_is_refused() {
    let mut sent = Vec::new();
    write(&mut sent, Kind::Binary, &vec![0; 17 << 20], Some(&mut Deflate::new()));
    assert!(sent.len() < 100_000);
    let mut reader = Reader { may_compress: true, ..Reader::default() };

    assert_eq!(read(&mut reader, &[&unmasked(&sent)]).unwrap_err().0, TOO_LARGE);
}

#[test]
fn an_invalid_control_frame_is_reported_with_its_cause() {
    let mut too_long = vec![0x89, U16_LENGTH_FOLLOWS, 0, 126];
    too_long.extend([0_u8; 126]);

    for (frame, cause) in
        [(vec![0x09, 0], "fragmented"), (vec![0xc9, 0], "compressed"), (too_long, "too long")]
    {
        let mut reader = Reader { may_compress: true, ..Reader::default() };

        let violation = read(&mut reader, &[&frame]).unwrap_err();

        assert_eq!(violation, Violation(INVALID_FRAME, format!("a ping frame is {cause}")));
    }
}
