use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::parse_head;
use crate::http::head::parse_any_head;

const STATUS_LINE: &str = "HTTP/1\\.[01] (100|101|200|204|302|401|[0-9]{3})( [ -~é]{0,20})?";

/// Returns whether the scanner accepts the bytes. If it does, the general parser must agree.
fn is_scanned_correctly(bytes: &[u8], is_head: bool) -> bool {
    let Some(scanned) = parse_head(bytes, is_head) else { return false };
    let expected = parse_any_head(bytes, is_head).unwrap().unwrap();

    assert_eq!(format!("{scanned:?}"), format!("{expected:?}"), "{}", bytes.escape_ascii());
    true
}

fn ordinary_header() -> impl Strategy<Value = String> {
    prop_oneof![
        "[a-zA-Z0-9_.-]{1,40}:[ -~é]{0,50}",
        "(Content-Length|content-length): {0,2}(42|042|42, 42) {0,2}",
        "(Connection|CONNECTION): ?(close|keep-alive|Keep-Alive, Close|upgrade) ?",
        "[Tt]ransfer-[Ee]ncoding: (chunked|identity|gzip|gzip, Chunked)",
        "[Cc]ontent-[Ee]ncoding: (gzip|br|other)",
        "([Ll]ocation|[Ss]et-Cookie|WWW-Authenticate|[Ss]erver-Timing): {0,2}[ -~]{0,30} {0,2}",
    ]
}

#[test]
fn no_changed_byte_or_truncation_makes_the_parsers_disagree() {
    let original = b"HTTP/1.1 200 OK\r\nDate: Sat, 02 Jan 2027 17:58:03 GMT\r\n\
        X-A-Rather-Long_Name: 1\r\nContent-Length: 2\r\nConnection: close\r\na: b\r\n\r\n";
    assert!(is_scanned_correctly(original, false));

    for offset in 0..original.len() {
        assert!(parse_head(&original[..offset], false).is_none(), "cut at {offset}");

        for byte in 0..=u8::MAX {
            let mut changed = *original;
            changed[offset] = byte;
            is_scanned_correctly(&changed, false);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn ordinary_heads_are_scanned_as_the_general_parser_reads_them(
        status_line in STATUS_LINE,
        headers in vec(ordinary_header(), 0..8),
        body in vec(any::<u8>(), 0..20),
        is_head in any::<bool>(),
    ) {
        let mut bytes = status_line.into_bytes();
        for header in headers {
            bytes.extend_from_slice(b"\r\n");
            bytes.extend_from_slice(header.as_bytes());
        }
        bytes.extend_from_slice(b"\r\n\r\n");
        bytes.extend_from_slice(&body);

        prop_assert!(is_scanned_correctly(&bytes, is_head));
    }
}
