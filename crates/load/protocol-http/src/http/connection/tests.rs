use hyperscale_protocol::KeptResponse;
use proptest::prelude::*;

use super::*;
use crate::http::framing::Chunk;

fn chunked() -> Framing {
    Framing::Chunked(Chunk::Size { value: 0, digits: 0, is_extension: false })
}

/// Consumes a piece of a body, keeping up to 100 bytes.
fn consumed(
    framing: &mut Framing,
    bytes: &[u8],
    kept: &mut KeptResponse,
) -> Result<usize, Failure> {
    consume(framing, bytes, kept, Some(100))
}

#[test]
fn responses_may_have_many_headers() {
    let many: String = (0..200).map(|at| format!("x-{at}: 1\r\n")).collect();
    let response = format!("HTTP/1.1 204 Yes\r\n{many}\r\n");

    let head = parse_head(response.as_bytes(), false).unwrap().unwrap();

    assert_eq!((head.response.status, head.len), (204, response.len()));
}

#[test]
fn a_chunked_body_ends_at_the_same_place_however_it_is_cut() {
    let body = b"4\r\nWiki\r\n6;x=y\r\npedia \r\n0\r\nTrailer: a\r\n\r\n";
    for cut in 0..body.len() {
        let mut framing = chunked();
        let mut kept = KeptResponse::default();
        let first = consumed(&mut framing, &body[..cut], &mut kept).unwrap();
        assert!(!is_done(framing), "done after {cut} of {} bytes", body.len());
        let second = consumed(&mut framing, &body[cut..], &mut kept).unwrap();
        assert!(is_done(framing), "not done when cut at {cut}");
        assert_eq!((first, second), (0, 0));
        assert_eq!(kept.body, b"Wikipedia ", "cut at {cut}");
    }
}

#[test]
fn invalid_http_is_a_protocol_failure() {
    let cases: [&[u8]; 4] = [
        b"SSH-2.0-x\r\n\r\n",
        b"HTTP/1.1 200 OK\r\ncontent-length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n",
        b"HTTP/1.1 abc\r\n\r\n",
    ];
    for bytes in cases {
        let failure = parse_head(bytes, false).err().map(|failure| failure.outcome);
        assert_eq!(failure, Some(Outcome::Protocol), "{}", bytes.escape_ascii());
    }
    assert!(consumed(&mut chunked(), b"zz\r\n", &mut KeptResponse::default()).is_err());
    assert!(
        consumed(&mut chunked(), b"fffffffffffffffff\r\n", &mut KeptResponse::default()).is_err()
    );
}

#[test]
fn framing_follows_the_rfc() {
    let rows: [(&[u8], bool, Framing, bool); 6] = [
        (b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n", false, Framing::Length(5), true),
        (b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\n", true, Framing::Length(0), true),
        (b"HTTP/1.1 204 No\r\ncontent-length: 5\r\n\r\n", false, Framing::Length(0), true),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: gzip, Chunked\r\n\r\n", false, chunked(), true),
        (b"HTTP/1.0 200 OK\r\n\r\n", false, Framing::UntilClose, false),
        (
            b"HTTP/1.0 200 OK\r\nConnection: Keep-Alive\r\ncontent-length: 0\r\n\r\n",
            false,
            Framing::Length(0),
            true,
        ),
    ];
    for (bytes, is_head, framing, is_keep_alive) in rows {
        let head = parse_head(bytes, is_head).unwrap().unwrap();
        assert_eq!(head.framing, framing, "{}", bytes.escape_ascii());
        assert_eq!(head.is_keep_alive, is_keep_alive, "{}", bytes.escape_ascii());
    }
}

/// Whether the body is complete, the number of excess bytes, and its content; `None` on an
/// error.
fn read_in(framing: Framing, pieces: &[&[u8]]) -> Option<(bool, usize, Vec<u8>)> {
    let (mut framing, mut kept, mut left) = (framing, KeptResponse::default(), 0);
    for piece in pieces {
        left += consume(&mut framing, piece, &mut kept, Some(64)).ok()?;
    }
    Some((is_done(framing), left, kept.body))
}

proptest! {
    #[test]
    fn pro_03_no_bytes_make_the_response_parser_panic(
        bytes in proptest::collection::vec(any::<u8>(), 0..300), is_head in any::<bool>(),
    ) {
        let with_status = [b"HTTP/1.1 200 OK\r\n", bytes.as_slice()].concat();
        for bytes in [bytes, with_status] {
            if let Ok(Some(head)) = parse_head(&bytes, is_head) {
                prop_assert!(head.len <= bytes.len());
            }
        }
    }

    #[test]
    fn pro_03_damaged_responses_never_panic(
        at in 0usize..140, flip in 1u8..=255, cut in 0usize..140,
    ) {
        let mut bytes = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\
            Set-Cookie: a=b; Path=/\r\nConnection: keep-alive\r\n\r\n\
            a;x=y\r\n0123456789\r\n0\r\nx: y\r\n\r\n"
            .to_vec();
        let length = bytes.len();
        bytes[at % length] ^= flip;
        bytes.truncate(cut.max(1));
        if let Ok(Some(head)) = parse_head(&bytes, false) {
            let _read = read_in(head.framing, &[&bytes[head.len..]]);
        }
    }

    #[test]
    fn pro_02_chunks_parse_the_same_however_they_are_split(
        bytes in proptest::collection::vec(
            prop::sample::select(b"0123af;xyz \r\n\r\n\r\n\xff".to_vec()), 0..60,
        ),
        cut in 0usize..60,
    ) {
        let (first, second) = bytes.split_at(cut.min(bytes.len()));
        prop_assert_eq!(read_in(chunked(), &[&bytes]), read_in(chunked(), &[first, second]));
    }
}
