//! Compares a message with the text that a step waits for.
//!
//! JSON encoders disagree on what to escape: Python writes `ü` as `\u00fc`, PHP writes `/` as `\/`,
//! and Go writes `&` as `\u0026`. A test must not depend on that choice.

use memchr::{memchr, memmem};

/// The length of an escape such as `\u00fc`.
const UNICODE_ESCAPE_BYTES: usize = 6;

/// Whether a message contains `text`, either literally or after decoding JSON escapes.
#[must_use]
pub fn contains_text(message: &[u8], text: &str) -> bool {
    matches_any_form(message, text.as_bytes(), |message, text| {
        memmem::find(message, text).is_some()
    })
}

/// Whether a message equals `text`, either literally or after decoding JSON escapes.
#[must_use]
pub fn equals_text(message: &[u8], text: &str) -> bool {
    matches_any_form(message, text.as_bytes(), |message, text| message == text)
}

fn matches_any_form(message: &[u8], text: &[u8], is_match: impl Fn(&[u8], &[u8]) -> bool) -> bool {
    if is_match(message, text) {
        return true;
    }

    // The message is not parsed, because many protocols put a prefix or headers before their JSON.
    // Without a quote it has no JSON string, so its backslashes are ordinary characters.
    if memchr(b'\\', message).is_none() || memchr(b'"', message).is_none() {
        return false;
    }

    // A text such as `\"Grüße\"` has some of the message's escapes, but not all of them.
    let decoded = decode_escapes(message);
    is_match(&decoded, text) || is_match(&decoded, &decode_escapes(text))
}

/// Replaces each valid JSON escape with its character, and keeps all other bytes.
fn decode_escapes(mut rest: &[u8]) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(rest.len());
    while let Some(start) = memchr(b'\\', rest) {
        decoded.extend_from_slice(&rest[..start]);

        let (character, length) = parse_escape(&rest[start..]).unwrap_or(('\\', 1));
        decoded.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        rest = &rest[start + length..];
    }

    decoded.extend_from_slice(rest);
    decoded
}

/// Returns the character and the length of the escape at the start of `bytes`.
fn parse_escape(bytes: &[u8]) -> Option<(char, usize)> {
    let character = match *bytes.get(1)? {
        literal @ (b'"' | b'\\' | b'/') => char::from(literal),
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            // A character such as an emoji takes two escapes, which form a surrogate pair.
            let units = bytes.chunks(UNICODE_ESCAPE_BYTES).map_while(parse_code_unit);
            let character = char::decode_utf16(units).next()?.ok()?;
            return Some((character, character.len_utf16() * UNICODE_ESCAPE_BYTES));
        }
    };
    Some((character, 2))
}

fn parse_code_unit(escape: &[u8]) -> Option<u16> {
    let digits = escape.strip_prefix(b"\\u")?;
    if escape.len() < UNICODE_ESCAPE_BYTES || !digits.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_text_matches_with_or_without_its_escapes() {
        let message = br#"42["said","\"Gr\u00fc\u00DFe\" \ud83d\ude00 a\/b C:\\new"]"#;

        for text in ["Grüße", r"Gr\u00fc", "\"Grüße\"", r#"\"Grüße\""#, "😀", "a/b", r"C:\new", ""]
        {
            assert!(contains_text(message, text), "{text}");
        }
    }

    #[test]
    fn only_valid_escapes_in_json_are_decoded() {
        for message in [r#""\\u00fc""#, r"\u00fc", r#""\u+0fc""#, r#""\ufc"#, r#""\ud83d\"#] {
            assert!(!contains_text(message.as_bytes(), "ü"), "{message}");
        }
    }

    #[test]
    fn random_escapes_are_decoded_as_serde_json_does() {
        let pieces: Vec<&str> =
            r#"\ \\ \" \/ \u \u00 \u0000 \u005c \ud83d \uDE00 \udbff\udfff b f n r t u 0 Fc + ü 😀"#
                .split(' ')
                .collect();
        let mut random = fastrand::Rng::with_seed(1);
        let mut valid_count = 0;

        for _ in 0..20_000 {
            let length = random.usize(..8);
            let content: String =
                (0..length).map(|_| pieces[random.usize(..pieces.len())]).collect();
            let message = format!("\"{content}\"");

            // A message may end inside an escape or a character. No pieces can form this symbol.
            let truncated = &message.as_bytes()[..random.usize(..=message.len())];
            assert!(!contains_text(truncated, "€"), "{message}");

            if let Ok(text) = serde_json::from_str::<String>(&message) {
                valid_count += 1;
                assert_eq!(decode_escapes(content.as_bytes()), text.as_bytes(), "{message}");
                assert!(contains_text(message.as_bytes(), &text), "{message}");
                assert!(equals_text(message.as_bytes(), &format!("\"{text}\"")), "{message}");
            }
        }

        assert!((2_000..18_000).contains(&valid_count), "{valid_count} messages were valid");
    }

    proptest! {
        #[test]
        fn a_string_equals_its_encodings(characters: Vec<char>) {
            let text = String::from_iter(characters);
            let minimal = serde_json::to_string(&text).unwrap();
            let escapes: Vec<_> = text.encode_utf16().map(|unit| format!("\\u{unit:04x}")).collect();
            let maximal = format!("\"{}\"", escapes.concat());
            let quoted = format!("\"{text}\"");

            prop_assert!(equals_text(minimal.as_bytes(), &quoted));
            prop_assert!(equals_text(maximal.as_bytes(), &quoted));
        }
    }
}
