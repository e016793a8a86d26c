//! Parses bash's `$'…'`, a string with the escapes of C. Browsers use it for special characters.

use std::ops::Range;

use crate::curl::error::CurlError;
use crate::curl::scanner::{Scanner, control_character};

const OCTAL: u32 = 8;
const HEXADECIMAL: u32 = 16;
/// The UTF-16 code units that start a surrogate pair.
const HIGH_SURROGATES: Range<u16> = 0xd800..0xdc00;
/// Between ASCII and this byte, Latin-1 has only control characters.
const FIRST_PRINTABLE_LATIN1: u8 = 0xa0;

impl Scanner<'_, '_> {
    /// Reads the rest of a string whose `$'` is already consumed.
    pub(super) fn read_ansi_c_string(&mut self) -> Result<String, CurlError> {
        let line = self.line;
        let mut bytes = Vec::new();
        loop {
            match self.require_char(line)? {
                '\'' => break,
                '\\' => self.read_escape(line, &mut bytes)?,
                c => push_utf8(&mut bytes, c),
            }
        }

        if let Ok(text) = std::str::from_utf8(&bytes) {
            return Ok(text.to_owned());
        }

        // Firefox writes the characters up to U+00FF as `\xNN`, although it has sent UTF-8.
        let text = decode_with_latin1_fallback(&bytes).ok_or(CurlError::BinaryData { line })?;
        let message = "bytes that are not UTF-8 are read as Latin-1, and sent as UTF-8";
        self.note_untranslated(line, message);
        Ok(text)
    }

    /// Reads what follows a backslash, and appends the bytes that it stands for.
    fn read_escape(&mut self, line: usize, bytes: &mut Vec<u8>) -> Result<(), CurlError> {
        if self.consume("x") {
            bytes.extend(self.read_number(2, HEXADECIMAL).map(low_byte));
            return Ok(());
        }
        if let Some(number) = self.read_number(3, OCTAL) {
            bytes.push(low_byte(number));
            return Ok(());
        }

        let unescaped = match self.require_char(line)? {
            'u' => self.read_utf16_escape(),
            'U' => self.read_number(8, HEXADECIMAL).and_then(char::from_u32),
            c @ ('\\' | '\'' | '"' | '?') => Some(c),
            c if let Some(control) = control_character(c) => Some(control),
            // An unknown escape keeps its backslash.
            c => {
                bytes.push(b'\\');
                Some(c)
            }
        };
        push_utf8(bytes, unescaped.unwrap_or(char::REPLACEMENT_CHARACTER));
        Ok(())
    }

    /// Reads the digits after `\u`. Firefox writes a character beyond U+FFFF as a surrogate pair.
    fn read_utf16_escape(&mut self) -> Option<char> {
        let first = self.read_code_unit()?;
        let mut units = vec![first];
        if HIGH_SURROGATES.contains(&first) && self.consume("\\u") {
            units.extend(self.read_code_unit());
        }
        char::decode_utf16(units).find_map(Result::ok)
    }

    fn read_code_unit(&mut self) -> Option<u16> {
        u16::try_from(self.read_number(4, HEXADECIMAL)?).ok()
    }

    /// Returns `None`, and consumes nothing, if the next character is not a digit.
    fn read_number(&mut self, digits_max: usize, radix: u32) -> Option<u32> {
        let digits = self.rest.chars().take(digits_max).take_while(|c| c.is_digit(radix)).count();
        u32::from_str_radix(self.take(digits), radix).ok()
    }
}

fn low_byte(number: u32) -> u8 {
    number.to_le_bytes()[0]
}

fn push_utf8(bytes: &mut Vec<u8>, c: char) {
    bytes.extend(c.encode_utf8(&mut [0; 4]).bytes());
}

/// Decodes UTF-8, and reads invalid bytes as Latin-1. Returns `None` if the data looks binary.
fn decode_with_latin1_fallback(bytes: &[u8]) -> Option<String> {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        let has_control_byte = chunk.invalid().iter().any(|byte| *byte < FIRST_PRINTABLE_LATIN1);
        if has_control_byte || chunk.valid().contains('\0') {
            return None;
        }

        text.push_str(chunk.valid());
        text.extend(chunk.invalid().iter().copied().map(char::from));
    }
    Some(text)
}
