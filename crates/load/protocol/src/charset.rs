//! Decodes bodies and headers to text, following the WHATWG Encoding Standard.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};
use hyperscale_expr::BodyError;

/// Bytes of a page that are searched for a charset declaration (HTML, section 13.2.3.2).
const PRESCAN_BYTES: usize = 1_024;

/// A decoded body.
#[derive(Debug, PartialEq, Eq)]
pub struct BodyText<'a> {
    /// Its text, without a byte order mark.
    pub text: Cow<'a, str>,
    /// Whether invalid bytes were replaced with U+FFFD.
    pub has_errors: bool,
}

/// Decodes a header value as UTF-8, falling back to Windows-1252.
pub(crate) fn header_text(bytes: &[u8]) -> Cow<'_, str> {
    std::str::from_utf8(bytes)
        .map_or_else(|_| WINDOWS_1252.decode_without_bom_handling(bytes).0, Cow::Borrowed)
}

/// The value after `name=`, in quotes or not.
fn value_of<'a>(text: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let places = text.windows(name.len()).enumerate();
    let mut rests = places.filter(|(_, found)| found.eq_ignore_ascii_case(name));
    let rest =
        rests.find_map(|(at, _)| text[at + name.len()..].trim_ascii_start().strip_prefix(b"="))?;
    let mut words = rest.split(|byte| b"\"'; \t\r\n>/?,".contains(byte));
    words.find(|word| !word.is_empty())
}

/// The character set that an XML declaration or a `meta` element names.
fn declared_within(body: &[u8], is_html: bool) -> Option<&'static Encoding> {
    let begin = &body[..body.len().min(PRESCAN_BYTES)];
    let mut tags = begin.split(|&byte| byte == b'<').skip(1).filter_map(|tag| {
        let tag = tag.split(|&byte| byte == b'>').next()?;
        match tag.split_at_checked(4)? {
            (b"?xml", rest) => value_of(rest, b"encoding"),
            (name, rest) if is_html && name.eq_ignore_ascii_case(b"meta") => {
                value_of(rest, b"charset")
            }
            _ => None,
        }
    });
    // A declaration that could be read as ASCII is not in UTF-16, whatever it says.
    tags.find_map(Encoding::for_label_no_replacement).map(Encoding::output_encoding)
}

/// Decodes a body by its byte order mark, else by its `content-type`, else by its own declaration.
/// Without any of them it is UTF-8, or Windows-1252 if none of its characters looks like UTF-8.
///
/// # Errors
///
/// If its character set is unknown, and it is not UTF-8.
pub fn body_text<'a>(content_type: &str, body: &'a [u8]) -> Result<BodyText<'a>, BodyError> {
    let decode = |encoding: &'static Encoding, bytes: &'a [u8]| {
        let (text, has_errors) = encoding.decode_without_bom_handling(bytes);
        Ok(BodyText { text, has_errors })
    };
    if body.starts_with(b"\xff\xfe\0\0") || body.starts_with(b"\0\0\xfe\xff") {
        return Err(BodyError::Utf32);
    }
    if let Some((encoding, length)) = Encoding::for_bom(body) {
        return decode(encoding, &body[length..]);
    }
    let (kind, parameters) = content_type.split_once(';').unwrap_or((content_type, ""));
    let is = |end: &str| {
        let kind = kind.trim().as_bytes();
        kind.len()
            .checked_sub(end.len())
            .is_some_and(|at| kind[at..].eq_ignore_ascii_case(end.as_bytes()))
    };
    let label = value_of(parameters.as_bytes(), b"charset");
    let declared = match label {
        Some(label) => Encoding::for_label_no_replacement(label),
        None if is("json") => None,
        None => declared_within(body, kind.is_empty() || is("html")),
    };
    // JSON is UTF-8 by its standard, and servers add their default `charset` to it.
    let may_be_mislabeled = |encoding: &'static Encoding| {
        encoding.is_ascii_compatible()
            && (is("json") || label.is_some_and(|label| label.eq_ignore_ascii_case(b"us-ascii")))
    };
    if let Some(encoding) = declared.filter(|encoding| !may_be_mislabeled(encoding)) {
        return decode(encoding, body);
    }
    if let Some(text) = UTF_8.decode_without_bom_handling_and_without_replacement(body) {
        return Ok(BodyText { text, has_errors: false });
    }
    match (declared, label) {
        (Some(encoding), _) => decode(encoding, body),
        (None, Some(label)) => Err(BodyError::UnknownCharset(header_text(label).into())),
        (None, None) if body.utf8_chunks().all(|chunk| chunk.valid().is_ascii()) => {
            decode(WINDOWS_1252, body)
        }
        (None, None) => decode(UTF_8, body),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_read_in_the_character_set_that_it_has() {
        let rows: [(&str, &[u8], &str); 14] = [
            ("text/html; charset=ISO-8859-1", b"K\xf6ln", "Köln"),
            ("text/plain;Charset=\"windows-1251\"", b"\xcc\xe8\xf0", "Мир"),
            ("text/html; x=1; charset=Shift_JIS", b"\x93\xfa\x96\x7b", "日本"),
            ("text/plain; charset=utf-16le", b"a\0\xe9\0", "aé"),
            ("text/plain; charset=iso-8859-1", b"\xfe\xff\0a", "a"),
            ("text/plain", b"\xef\xbb\xbfa", "a"),
            ("text/html", b"<META charset='koi8-r'>\xcd", "<META charset='koi8-r'>м"),
            (
                "text/html",
                b"<meta content=\"a; charset=gbk\">\xd6\xd0",
                "<meta content=\"a; charset=gbk\">中",
            ),
            (
                "text/xml",
                b"<?xml encoding=\"ISO-8859-2\"?>\xb3",
                "<?xml encoding=\"ISO-8859-2\"?>ł",
            ),
            ("text/xml", "<?xml encoding='utf-16'?>é".as_bytes(), "<?xml encoding='utf-16'?>é"),
            ("application/json; charset=iso-8859-1", "\"é\"".as_bytes(), "\"é\""),
            ("application/json; charset=iso-8859-1", b"\"\xe9\"", "\"é\""),
            ("", b"\x80 5", "€ 5"),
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
    fn undecodable_bodies_are_reported() {
        assert!(body_text("", b"\xff\xfe\0\0a\0\0\0").unwrap_err().to_string().contains("UTF-32"));
        assert_eq!(
            body_text("a/b; charset=cp037", b"\xc1").map_err(|error| error.to_string()),
            Err("unknown charset `cp037`".into())
        );
        assert_eq!(
            body_text("", b"\xc3\xa9\xff"),
            Ok(BodyText { text: "é\u{fffd}".into(), has_errors: true })
        );
    }
}
