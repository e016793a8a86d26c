//! Decoding of text files. Guessing is opt-in, for callers that can warn the user about it.

use std::borrow::Cow;
use std::fmt;

use encoding_rs::{DecoderResult, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

const BYTE_ORDER_MARK: char = '\u{feff}';
/// DOS programs, such as `copy`, end a file with Ctrl-Z.
const END_OF_FILE: char = '\u{1a}';
/// Length of the prefix that is inspected to detect UTF-16 without a byte order mark.
const SAMPLE_BYTES: usize = 1_024;
/// Western words have few non-ASCII bytes in a row; Cyrillic and Chinese ones have only those.
const ACCENTS_IN_A_ROW_MAX: usize = 3;

/// Size of the buffer through which other encodings are converted to UTF-8.
const CHUNK_BYTES: usize = 16 << 10;

/// A character encoding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Encoding(Scheme);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Scheme {
    Web(&'static encoding_rs::Encoding),
    Utf32Le,
    Utf32Be,
}

impl Encoding {
    /// UTF-8.
    pub const UTF_8: Self = Self(Scheme::Web(UTF_8));

    /// The encoding with a label of the WHATWG standard, such as `windows-1251` or `shift_jis`.
    #[must_use]
    pub fn named(label: &str) -> Option<Self> {
        let known = encoding_rs::Encoding::for_label_no_replacement(label.as_bytes());
        known.map(|encoding| Self(Scheme::Web(encoding)))
    }

    /// Text in this encoding, with `?` for each character that it lacks. UTF-16 and UTF-32 give
    /// UTF-8, as in browsers.
    #[must_use]
    pub fn encode(self, mut text: &str) -> Vec<u8> {
        let Scheme::Web(encoding) = self.0 else { return text.into() };

        let mut encoder = encoding.new_encoder();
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

    fn from_byte_order_mark(bytes: &[u8]) -> Option<Self> {
        match bytes {
            [0xff, 0xfe, 0, 0, ..] => Some(Self(Scheme::Utf32Le)),
            [0, 0, 0xfe, 0xff, ..] => Some(Self(Scheme::Utf32Be)),
            _ => encoding_rs::Encoding::for_bom(bytes).map(|(found, _)| Self(Scheme::Web(found))),
        }
    }

    /// Detects UTF-16 and UTF-32 by the zero bytes of ASCII characters, which other text never has.
    /// The file must begin with such a character.
    fn from_zero_bytes(bytes: &[u8]) -> Self {
        let units = bytes[..bytes.len().min(SAMPLE_BYTES)].as_chunks::<2>().0;
        let is_often_zero = |at: usize| {
            let zeros = units.iter().filter(|unit| unit[at] == 0).count();
            zeros * 4 > units.len()
        };

        // ASCII in UTF-16 has a zero in one byte of each pair, and in UTF-32 in both. "Often" is
        // more than a quarter of the pairs, which leaves room for other characters.
        Self(match (is_often_zero(0), is_often_zero(1), bytes) {
            (true, true, [1..=u8::MAX, 0, 0, 0, ..]) => Scheme::Utf32Le,
            (true, true, [0, 0, 0, 1..=u8::MAX, ..]) => Scheme::Utf32Be,
            (false, true, [_, 0, ..]) => Scheme::Web(UTF_16LE),
            (true, false, [0, ..]) => Scheme::Web(UTF_16BE),
            _ => Scheme::Web(UTF_8),
        })
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            Scheme::Web(encoding) => encoding.name(),
            Scheme::Utf32Le => "UTF-32LE",
            Scheme::Utf32Be => "UTF-32BE",
        })
    }
}

/// The text of a file, without a byte order mark and with its original line endings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Text<'a> {
    /// The characters; borrowed if the file is UTF-8.
    pub text: Cow<'a, str>,
    /// Encoding of the file.
    pub encoding: Encoding,
    /// Set if the file is not Unicode and only looks like Windows-1252.
    pub is_guessed: bool,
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

/// Bytes that are not text in the encoding of their file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}; save the file as UTF-8")]
pub struct DecodeError {
    /// The first such line, from 1.
    pub line: usize,
    /// The encoding that was expected.
    pub encoding: Encoding,
}

/// Decodes UTF-8, UTF-16, or UTF-32, with or without a byte order mark.
///
/// # Errors
///
/// If the bytes are none of these.
pub fn decode(bytes: &[u8]) -> Result<Text<'_>, DecodeError> {
    decode_as(bytes, Encoding::from_zero_bytes(bytes))
}

/// Like [`decode`], but also reads Windows-1252, in which Excel and Notepad save Western text.
///
/// # Errors
///
/// If the bytes are damaged Unicode, or look like another legacy encoding.
pub fn decode_or_guess(bytes: &[u8]) -> Result<Text<'_>, DecodeError> {
    decode(bytes).or_else(|error| {
        let is_legacy = error.encoding == Encoding::UTF_8 && is_western(bytes);
        if !is_legacy {
            return Err(error);
        }
        Ok(Text { is_guessed: true, ..decode_as(bytes, Encoding(Scheme::Web(WINDOWS_1252)))? })
    })
}

/// Returns whether bytes look like Windows-1252. They must have no multibyte character of UTF-8,
/// which would suggest damaged Unicode, no unassigned byte, and no long run of accented letters.
fn is_western(bytes: &[u8]) -> bool {
    let is_unassigned = |byte: &u8| matches!(byte, 0 | 0x81 | 0x8d | 0x8f | 0x90 | 0x9d);
    bytes.utf8_chunks().all(|chunk| chunk.valid().is_ascii())
        && !bytes.iter().any(is_unassigned)
        && bytes.split(u8::is_ascii).all(|accents| accents.len() <= ACCENTS_IN_A_ROW_MAX)
}

/// Decodes with this encoding, unless a byte order mark names another.
///
/// # Errors
///
/// If the bytes are not valid in it.
pub fn decode_as(bytes: &[u8], encoding: Encoding) -> Result<Text<'_>, DecodeError> {
    let encoding = Encoding::from_byte_order_mark(bytes).unwrap_or(encoding);
    let decoded = match encoding.0 {
        Scheme::Web(web) if web == UTF_8 => str::from_utf8(bytes)
            .map(Cow::Borrowed)
            .map_err(|error| line_at(bytes, error.valid_up_to())),
        Scheme::Web(web) => transcode(bytes, web).map(Cow::Owned),
        Scheme::Utf32Le => decode_utf_32(bytes, u32::from_le_bytes).map(Cow::Owned),
        Scheme::Utf32Be => decode_utf_32(bytes, u32::from_be_bytes).map(Cow::Owned),
    };

    // Remove the marks at both ends without allocating another string.
    let text = match decoded.map_err(|line| DecodeError { line, encoding })? {
        Cow::Borrowed(text) => {
            text.trim_start_matches(BYTE_ORDER_MARK).trim_end_matches(END_OF_FILE).into()
        }
        Cow::Owned(mut text) => {
            text.truncate(text.trim_end_matches(END_OF_FILE).len());
            text.drain(..text.len() - text.trim_start_matches(BYTE_ORDER_MARK).len());
            text.into()
        }
    };
    Ok(Text { text, encoding, is_guessed: false })
}

/// The text, or the line of the first error. The output grows in chunks instead of reserving the
/// worst case, which is three times the file's size.
fn transcode(mut bytes: &[u8], encoding: &'static encoding_rs::Encoding) -> Result<String, usize> {
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let mut text = String::new();
    let mut chunk = "\0".repeat(CHUNK_BYTES);
    loop {
        let (result, read, written) =
            decoder.decode_to_str_without_replacement(bytes, &mut chunk, true);
        text.push_str(&chunk[..written]);
        bytes = &bytes[read..];
        match result {
            DecoderResult::InputEmpty => return Ok(text),
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => return Err(line_at(text.as_bytes(), text.len())),
        }
    }
}

/// Returns the text, or the line of the first error.
fn decode_utf_32(bytes: &[u8], code_point_of: fn([u8; 4]) -> u32) -> Result<String, usize> {
    let mut text = String::new();
    for unit in bytes.chunks(4) {
        match unit.try_into().ok().map(code_point_of).and_then(char::from_u32) {
            Some(character) => text.push(character),
            None => return Err(line_at(text.as_bytes(), text.len())),
        }
    }
    Ok(text)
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

    fn unicode_forms(text: &str) -> [Vec<u8>; 5] {
        let units = || text.encode_utf16();
        let points = || text.chars().map(u32::from);
        [
            text.into(),
            units().flat_map(u16::to_le_bytes).collect(),
            units().flat_map(u16::to_be_bytes).collect(),
            points().flat_map(u32::to_le_bytes).collect(),
            points().flat_map(u32::to_be_bytes).collect(),
        ]
    }

    #[test]
    fn all_forms_of_unicode_and_all_line_ends_give_one_text() {
        let clean = "user: Zoë\ncity: 東京 🗼\n";
        for (mark, end) in [("", ""), ("\u{feff}", ""), ("\u{feff}\u{feff}", "\u{1a}")] {
            for line_end in ["\n", "\r\n", "\r"] {
                for bytes in unicode_forms(&format!("{mark}{}{end}", clean.replace('\n', line_end)))
                {
                    assert_eq!(decode(&bytes).unwrap().with_line_feeds(), clean, "{bytes:?}");
                }
            }
        }
    }

    #[test]
    fn only_western_text_is_guessed() {
        let guessed = decode_or_guess(b"Gr\xfc\xdfe, 5 \x80").unwrap();
        assert_eq!((&*guessed.text, guessed.is_guessed), ("Grüße, 5 €", true));

        let cyrillic = b"name\r\n\xc8\xe2\xe0\xed";
        for bytes in [cyrillic.as_slice(), b"Zo\xc3\xab\rZo\xeb", b"\xef\xbb\xbfa\nZo\xeb"] {
            assert_eq!(decode_or_guess(bytes).unwrap_err().line, 2, "{bytes:?}");
        }
        let named = decode_as(cyrillic, Encoding::named("windows-1251").unwrap()).unwrap();
        assert_eq!(named.text, "name\r\nИван");
    }

    #[test]
    fn a_file_that_was_cut_names_its_line() {
        let error = decode(b"\xff\xfea\0\n\0b").unwrap_err();

        assert_eq!(error.to_string(), "line 2 is not valid UTF-16LE; save the file as UTF-8");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn marked_text_is_read_back(text in "[^\0\u{1a}\u{feff}]{0,40}") {
            for bytes in unicode_forms(&format!("\u{feff}{text}")) {
                prop_assert_eq!(decode(&bytes).unwrap().text, &*text);
            }
        }

        #[test]
        fn any_bytes_are_text_or_name_a_line(
            bytes in prop::collection::vec(prop_oneof![Just(0u8), Just(0xff), Just(0xfe), any::<u8>()], 0..24),
        ) {
            if let Err(error) = decode_or_guess(&bytes) {
                prop_assert!((1..=bytes.len()).contains(&error.line));
            }
        }
    }
}
