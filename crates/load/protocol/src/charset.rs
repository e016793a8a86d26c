//! Decodes bodies and headers to text, following the WHATWG Encoding Standard.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use hyperscale_expr::BodyError;

/// A decoded body.
#[derive(Debug, PartialEq, Eq)]
pub struct BodyText<'a> {
    /// Its text, without a byte order mark.
    pub text: Cow<'a, str>,
    /// Whether invalid bytes were replaced with U+FFFD.
    pub has_errors: bool,
}

/// Decodes a header value. HTTP gives a header no way to name its encoding, and allows Latin-1
/// (RFC 9110, section 5.5), so a value that is not UTF-8 is read as that.
pub(crate) fn header_text(bytes: &[u8]) -> Cow<'_, str> {
    std::str::from_utf8(bytes)
        .map_or_else(|_| WINDOWS_1252.decode_without_bom_handling(bytes).0, Cow::Borrowed)
}

/// Decodes a body by its byte order mark, else by the `charset` of its `content-type`, else as UTF-8.
///
/// # Errors
///
/// If its character set is unknown, and it is not UTF-8.
pub fn body_text<'a>(content_type: &str, body: &'a [u8]) -> Result<BodyText<'a>, BodyError> {
    // UTF-32 is not supported, and its little-endian mark would be mistaken for that of UTF-16.
    if body.starts_with(b"\xff\xfe\0\0") || body.starts_with(b"\0\0\xfe\xff") {
        return Err(BodyError::Utf32);
    }

    let label = charset_label(content_type);
    let declared = label.and_then(|label| Encoding::for_label_no_replacement(label.as_bytes()));
    let (text, _encoding, has_errors) = declared.unwrap_or(UTF_8).decode(body);

    match label {
        Some(label) if has_errors && declared.is_none() => {
            Err(BodyError::UnknownCharset(label.into()))
        }
        _ => Ok(BodyText { text, has_errors }),
    }
}

/// Returns the `charset` parameter of a content type. The `mime` crate would allocate to find it.
fn charset_label(content_type: &str) -> Option<&str> {
    content_type.split([';', ',']).skip(1).find_map(|parameter| {
        let (name, value) = parameter.split_once('=')?;
        let is_charset = name.trim_ascii().eq_ignore_ascii_case("charset");
        is_charset.then(|| value.trim_ascii().trim_matches(['"', '\'']))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_read_in_the_character_set_of_its_mark_or_its_header() {
        let rows: [(&str, &[u8], &str); 9] = [
            ("text/html; charset=ISO-8859-1", b"K\xf6ln", "Köln"),
            ("text/plain;Charset=\"windows-1251\"", b"\xcc\xe8\xf0", "Мир"),
            ("text/html; x=1; charset=Shift_JIS", b"\x93\xfa\x96\x7b", "日本"),
            ("text/plain; charset=utf-16le", b"a\0\xe9\0", "aé"),
            ("text/plain; charset=iso-8859-1", b"\xfe\xff\0a", "a"),
            ("text/plain", b"\xef\xbb\xbfa", "a"),
            ("text/xml", "é".as_bytes(), "é"),
            ("application/json; charset=iso-8859-1", b"\"\xe9\"", "\"é\""),
            ("text/plain; charset=binary", "é".as_bytes(), "é"),
        ];
        for (kind, bytes, text) in rows {
            assert_eq!(
                body_text(kind, bytes),
                Ok(BodyText { text: text.into(), has_errors: false })
            );
        }
    }

    #[test]
    fn utf_8_is_not_copied() {
        for kind in ["", "application/json", "text/html; charset=UTF-8"] {
            let decoded = body_text(kind, "Köln".as_bytes()).unwrap();

            assert!(matches!(decoded.text, Cow::Borrowed("Köln")), "{kind}");
        }
    }

    #[test]
    fn undecodable_bodies_are_reported() {
        assert!(body_text("", b"\xff\xfe\0\0a\0\0\0").unwrap_err().to_string().contains("UTF-32"));
        assert_eq!(
            body_text("a/b; charset=cp037", b"\xc1").map_err(|error| error.to_string()),
            Err("unknown charset `cp037`".into())
        );
        assert_eq!(
            body_text("text/html", b"<meta charset=latin1>\xe9"),
            Ok(BodyText { text: "<meta charset=latin1>\u{fffd}".into(), has_errors: true })
        );
    }
}
