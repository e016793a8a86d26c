//! Recognizes small bodies that need no decoding, without parsing their headers.
//!
//! The scans have no early exit, so that the compiler can vectorize them. They look at only a few
//! bytes of each pattern, because a false match merely leads to the general code.

use hyperscale_protocol::KeptResponse;

/// For a larger body, scanning it would cost more than parsing the headers.
const SCANNED_BYTES_MAX: usize = 2 << 10;

/// Returns true only if the body is complete, is not compressed, and reads the same in UTF-8 as in
/// its own character set.
pub(super) fn is_plain(kept: &KeptResponse) -> bool {
    !kept.is_dropped
        && kept.size == kept.body.len() as u64
        && kept.body.len() <= SCANNED_BYTES_MAX
        && !may_have_content_encoding(&kept.head)
        && !may_declare_utf16(&kept.head)
        && is_plain_ascii(&kept.body)
}

fn may_have_content_encoding(head: &[u8]) -> bool {
    let colon = "\ncontent-encoding".len();
    any_triple(head, colon - 1, colon, |before, last_letter, after| {
        (before == b'\n') & is_letter(last_letter, b'g') & (after == b':')
    })
}

/// Looks for `charset=` with a value other than `utf-8`. Every name of UTF-16 is at least as long as
/// that value, and none contains an 8.
fn may_declare_utf16(head: &[u8]) -> bool {
    any_triple(head, 1, "=utf-8".len(), |before, sign, fifth| {
        (is_letter(before, b't') | (before <= b' ')) & (sign == b'=') & (fifth != b'8')
    })
}

/// Whether all character sets but UTF-16 read the bytes as ASCII. The excluded control characters
/// contain those that are special in ISO-2022-JP.
fn is_plain_ascii(body: &[u8]) -> bool {
    body.iter()
        .fold(true, |is_plain, byte| is_plain & byte.is_ascii() & !(0x0e..=0x1b).contains(byte))
}

/// Whether `matches` is true for any byte together with the bytes at these two offsets from it.
#[inline]
fn any_triple(
    bytes: &[u8],
    second: usize,
    third: usize,
    matches: impl Fn(u8, u8, u8) -> bool,
) -> bool {
    let seconds = bytes.get(second..).unwrap_or_default();
    let thirds = bytes.get(third..).unwrap_or_default();
    let triples = bytes.iter().zip(seconds).zip(thirds);
    triples.fold(false, |found, ((&first, &second), &third)| found | matches(first, second, third))
}

/// Compares a byte with a letter, ignoring case.
const fn is_letter(byte: u8, lowercase: u8) -> bool {
    (byte | 0x20) == lowercase
}

#[cfg(test)]
mod tests {
    use hyperscale_protocol::whole_body;

    use super::*;

    fn response(header: &str, body: &[u8]) -> KeptResponse {
        KeptResponse {
            head: format!("HTTP/1.1 200 OK\r\n{header}").into_bytes(),
            body: body.to_vec(),
            size: body.len() as u64,
            ..KeptResponse::default()
        }
    }

    #[test]
    fn decoding_does_not_change_a_plain_body() {
        let mut headers = vec![String::new(), "CONTENT-ENCODING:gzip".to_owned()];
        for name in ["charset=", "CHARSET=\"", "charset\t= "] {
            for label in ["utf-8", "utf-16", "ucs-2", "unicode", "iso-2022-jp", "sjis", "odd"] {
                headers.push(format!("Content-Type: text/html; {name}{label}"));
            }
        }

        for header in &headers {
            for byte in 0..=u8::MAX {
                let kept = response(header, &[byte]);

                if is_plain(&kept) {
                    let body = whole_body(&kept).unwrap();
                    let text = kept.text_of(&body).unwrap().text;
                    assert_eq!(text.as_bytes(), kept.body.as_slice(), "{header}");
                }
            }
        }
    }

    #[test]
    fn ordinary_json_is_plain_unless_it_is_incomplete() {
        let json = || response("Content-Type: application/json; charset=UTF-8\r\n\r\n", b"{}\n");

        assert!(is_plain(&json()));
        assert!(!is_plain(&KeptResponse { size: 4, ..json() }));
        assert!(!is_plain(&KeptResponse { is_dropped: true, ..json() }));
    }
}
