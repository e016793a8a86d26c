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

/// Returns the value after `name=`, which may be quoted.
fn parameter_value<'a>(text: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    for (start, candidate) in text.windows(name.len()).enumerate() {
        if candidate.eq_ignore_ascii_case(name)
            && let Some(rest) = text[start + name.len()..].trim_ascii_start().strip_prefix(b"=")
        {
            let mut words = rest.split(|byte| b"\"'; \t\r\n>/?,".contains(byte));
            return words.find(|word| !word.is_empty());
        }
    }
    None
}

/// The character set that an XML declaration or a `meta` element names.
fn declared_in_body(body: &[u8], is_html: bool) -> Option<&'static Encoding> {
    let prefix = &body[..body.len().min(PRESCAN_BYTES)];
    let mut labels = prefix.split(|&byte| byte == b'<').skip(1).filter_map(|tag| {
        let tag = tag.split(|&byte| byte == b'>').next()?;
        match tag.split_at_checked(4)? {
            (b"?xml", rest) => parameter_value(rest, b"encoding"),
            (name, rest) if is_html && name.eq_ignore_ascii_case(b"meta") => {
                parameter_value(rest, b"charset")
            }
            _ => None,
        }
    });
    // A declaration that could be read as ASCII is not in UTF-16, whatever it says.
    labels.find_map(Encoding::for_label_no_replacement).map(Encoding::output_encoding)
}

/// Decodes a body by its byte order mark, else by its `content-type`, else by its own declaration.
/// Without any of them it is UTF-8, or Windows-1252 if none of its characters looks like UTF-8.
///
/// # Errors
///
/// If its character set is unknown, and it is not UTF-8.
pub fn body_text<'a>(content_type: &str, body: &'a [u8]) -> Result<BodyText<'a>, BodyError> {
    // UTF-32 is not supported, and its little-endian mark would be mistaken for that of UTF-16.
    if body.starts_with(b"\xff\xfe\0\0") || body.starts_with(b"\0\0\xfe\xff") {
        return Err(BodyError::Utf32);
    }
    if let Some((encoding, mark_length)) = Encoding::for_bom(body) {
        return Ok(decode_as(encoding, &body[mark_length..]));
    }

    let (media_type, parameters) = content_type.split_once(';').unwrap_or((content_type, ""));
    let label = parameter_value(parameters.as_bytes(), b"charset");
    let declared = match label {
        // This gives `None` for an unknown or unsupported name.
        Some(label) => Encoding::for_label_no_replacement(label),
        None if has_suffix(media_type, "json") => None,
        None => declared_in_body(body, media_type.is_empty() || has_suffix(media_type, "html")),
    };
    if let Some(encoding) = declared
        && !may_be_mislabeled_utf8(encoding, media_type, label)
    {
        return Ok(decode_as(encoding, body));
    }

    // Without a reliable declaration, a body that is valid UTF-8 is read as UTF-8.
    if let Some(text) = UTF_8.decode_without_bom_handling_and_without_replacement(body) {
        return Ok(BodyText { text, has_errors: false });
    }

    let fallback = match (declared, label) {
        (Some(encoding), _) => encoding,
        (None, Some(label)) => return Err(BodyError::UnknownCharset(header_text(label).into())),
        (None, None) if body.utf8_chunks().all(|chunk| chunk.valid().is_ascii()) => WINDOWS_1252,
        // Some multi-byte characters are valid, so this is UTF-8 with damaged parts.
        (None, None) => UTF_8,
    };
    Ok(decode_as(fallback, body))
}

/// Whether UTF-8 should be tried before the declared encoding. JSON is UTF-8 by its standard, but
/// servers add their default `charset` to it. True ASCII reads the same in UTF-8.
fn may_be_mislabeled_utf8(
    declared: &'static Encoding,
    media_type: &str,
    label: Option<&[u8]>,
) -> bool {
    declared.is_ascii_compatible()
        && (has_suffix(media_type, "json")
            || label.is_some_and(|label| label.eq_ignore_ascii_case(b"us-ascii")))
}

/// Whether a media type ends with `suffix`, ignoring case.
#[inline]
fn has_suffix(media_type: &str, suffix: &str) -> bool {
    let media_type = media_type.trim().as_bytes();
    let Some(start) = media_type.len().checked_sub(suffix.len()) else { return false };
    media_type[start..].eq_ignore_ascii_case(suffix.as_bytes())
}

fn decode_as<'a>(encoding: &'static Encoding, bytes: &'a [u8]) -> BodyText<'a> {
    let (text, has_errors) = encoding.decode_without_bom_handling(bytes);
    BodyText { text, has_errors }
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
