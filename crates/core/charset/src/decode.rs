//! Decodes a text file by its byte order mark, else by the encoding that the user has named, else as
//! UTF-8. Nothing is guessed: a file that is not valid under this rule is an error.

use std::borrow::Cow;
use std::fmt;

/// A character encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Encoding {
    /// UTF-8.
    pub const UTF_8: Self = Self(encoding_rs::UTF_8);

    /// The encoding with a label of the WHATWG standard, such as `windows-1251` or `shift_jis`.
    #[must_use]
    pub fn named(label: &str) -> Option<Self> {
        encoding_rs::Encoding::for_label_no_replacement(label.as_bytes()).map(Self)
    }

    /// Whether ASCII text has the same bytes in this encoding.
    #[must_use]
    pub fn is_ascii_compatible(self) -> bool {
        self.0.is_ascii_compatible()
    }

    /// Text in this encoding, with `?` for each character that it lacks. UTF-16 gives UTF-8, as
    /// in browsers.
    #[must_use]
    pub fn encode(self, mut text: &str) -> Vec<u8> {
        let mut encoder = self.0.new_encoder();
        let mut bytes = Vec::new();
        loop {
            // The encoder writes only into spare capacity. The margin lets it make progress even if
            // a character grows, or needs an escape sequence.
            bytes.reserve(text.len() + 16);
            let (result, read) =
                encoder.encode_from_utf8_to_vec_without_replacement(text, &mut bytes, true);
            text = &text[read..];
            match result {
                encoding_rs::EncoderResult::InputEmpty => return bytes,
                encoding_rs::EncoderResult::Unmappable(_) => bytes.push(b'?'),
                encoding_rs::EncoderResult::OutputFull => {}
            }
        }
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
}

/// The text of a file, without a byte order mark and with its original line endings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text<'a> {
    /// The characters; borrowed if the file is UTF-8.
    pub text: Cow<'a, str>,
    /// Encoding of the file.
    pub encoding: Encoding,
}

impl<'a> Text<'a> {
    /// The text with `\n` in place of `\r\n` and `\r`.
    #[must_use]
    pub fn with_line_feeds(self) -> Cow<'a, str> {
        if !self.text.contains('\r') {
            return self.text;
        }
        self.text.replace("\r\n", "\n").replace('\r', "\n").into()
    }
}

/// Why a file is not text. Each variant has the first such line, from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages explain the variants")]
pub enum DecodeError {
    /// This is the only error that naming another encoding can resolve.
    #[error("line {line} is not valid {encoding}; save the file as UTF-8")]
    Invalid { line: usize, encoding: Encoding },
    #[error(
        "line {line} is not valid {encoding}, which the file's byte order mark declares; correct \
         that line, and save the file as UTF-8"
    )]
    ContradictsMark { line: usize, encoding: Encoding },
    #[error(
        "line {line} has a zero byte, so the file is binary, UTF-32, or UTF-16 without a byte order \
         mark; save it as text in UTF-8"
    )]
    ZeroByte { line: usize },
}

/// Decodes UTF-8, unless a byte order mark names UTF-16.
///
/// # Errors
///
/// If the bytes are not valid in that encoding, or are not text.
pub fn decode(bytes: &[u8]) -> Result<Text<'_>, DecodeError> {
    decode_as(bytes, Encoding::UTF_8)
}

/// Decodes with this encoding, unless a byte order mark names another.
///
/// # Errors
///
/// If the bytes are not valid in that encoding, or are not text.
pub fn decode_as(bytes: &[u8], encoding: Encoding) -> Result<Text<'_>, DecodeError> {
    let (text, used, has_errors) = encoding.0.decode(bytes);
    let encoding = Encoding(used);

    // ASCII in UTF-16 or UTF-32 is also valid UTF-8, with zeros between its letters.
    if let Some(offset) = text.find('\0') {
        return Err(DecodeError::ZeroByte { line: line_at(text.as_bytes(), offset) });
    }
    if !has_errors {
        return Ok(Text { text, encoding });
    }

    // A UTF-8 file can contain replacement characters of its own, so its bytes are searched.
    let line = if encoding == Encoding::UTF_8 {
        line_at(bytes, encoding_rs::Encoding::utf8_valid_up_to(bytes))
    } else {
        line_at(text.as_bytes(), text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default())
    };
    Err(match encoding_rs::Encoding::for_bom(bytes) {
        Some(_) => DecodeError::ContradictsMark { line, encoding },
        None => DecodeError::Invalid { line, encoding },
    })
}

/// Like [`decode`], but replaces invalid bytes with U+FFFD. Use it to search for ASCII
/// markers, or to match a tool that does the same.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> Text<'_> {
    let (text, used, _has_errors) = encoding_rs::UTF_8.decode(bytes);
    Text { text, encoding: Encoding(used) }
}

/// The number of the line, from 1, in which a byte offset lies.
#[must_use]
pub fn line_at(text: &[u8], offset: usize) -> usize {
    let ends_line = |&(at, byte): &(usize, &u8)| {
        *byte == b'\n' || *byte == b'\r' && text.get(at + 1) != Some(&b'\n')
    };
    1 + text.iter().enumerate().take(offset).filter(ends_line).count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn utf_16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    fn utf_32(text: &str, to_bytes: fn(u32) -> [u8; 4]) -> Vec<u8> {
        text.chars().map(u32::from).flat_map(to_bytes).collect()
    }

    fn readable_forms(text: &str) -> [Vec<u8>; 4] {
        let marked = format!("\u{feff}{text}");
        [
            text.into(),
            utf_16(&marked, u16::to_le_bytes),
            utf_16(&marked, u16::to_be_bytes),
            marked.into(),
        ]
    }

    #[test]
    fn utf_8_and_marked_utf_16_give_one_text_with_any_line_ends() {
        let clean = "user: Zoë\ncity: 東京 🗼\n";

        for line_end in ["\n", "\r\n", "\r"] {
            for bytes in readable_forms(&clean.replace('\n', line_end)) {
                assert_eq!(decode(&bytes).unwrap().with_line_feeds(), clean, "{bytes:?}");
            }
        }
    }

    #[test]
    fn utf_32_and_unmarked_utf_16_are_refused() {
        let forms = [
            utf_16("user", u16::to_le_bytes),
            utf_16("user", u16::to_be_bytes),
            utf_32("user", u32::to_le_bytes),
            utf_32("user", u32::to_be_bytes),
            utf_32("\u{feff}user", u32::to_le_bytes),
            utf_32("\u{feff}user", u32::to_be_bytes),
        ];

        for bytes in forms {
            assert_eq!(decode(&bytes), Err(DecodeError::ZeroByte { line: 1 }), "{bytes:?}");
        }
    }

    #[test]
    fn a_legacy_encoding_is_refused_with_its_first_invalid_line() {
        let files: [&[u8]; 3] = [b"name\r\nZo\xeb", b"Zo\xc3\xab\rZo\xeb", b"\xef\xbf\xbd\nZo\xeb"];

        for bytes in files {
            let expected = DecodeError::Invalid { line: 2, encoding: Encoding::UTF_8 };
            assert_eq!(decode(bytes), Err(expected), "{bytes:?}");
        }
    }

    #[test]
    fn a_named_encoding_applies_unless_the_file_has_a_byte_order_mark() {
        let cyrillic = Encoding::named("windows-1251").unwrap();

        assert_eq!(decode_as(b"\xc8\xe2\xe0\xed", cyrillic).unwrap().text, "Иван");
        assert_eq!(decode_as("\u{feff}Иван".as_bytes(), cyrillic).unwrap().text, "Иван");
    }

    #[test]
    fn a_file_that_was_cut_names_its_line() {
        let error = decode(b"\xff\xfea\0\n\0b").unwrap_err();

        let encoding = Encoding::named("utf-16le").unwrap();
        assert_eq!(error, DecodeError::ContradictsMark { line: 2, encoding });
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn text_is_read_back(text in "[^\0\u{feff}]{0,40}") {
            for bytes in readable_forms(&text) {
                prop_assert_eq!(decode(&bytes).unwrap().text, &*text);
            }
        }

        #[test]
        fn any_bytes_are_text_or_name_a_line(
            bytes in prop::collection::vec(prop_oneof![Just(0u8), Just(0xff), Just(0xfe), any::<u8>()], 0..24),
        ) {
            use DecodeError::{ContradictsMark, Invalid, ZeroByte};

            if let Err(Invalid { line, .. } | ContradictsMark { line, .. } | ZeroByte { line }) = decode(&bytes) {
                prop_assert!((1..=bytes.len()).contains(&line));
            }
        }
    }
}
