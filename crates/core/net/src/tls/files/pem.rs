//! Splits text into PEM sections. The parser of rustls skips the labels that it does not know, and
//! refuses the headers of encrypted keys.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::error::TlsFileError;

/// The bytes that fill a line of 64 characters.
const LINE_BYTES: usize = 48;

/// The text between a `BEGIN` and an `END` marker.
pub(super) struct Section<'a> {
    pub(super) label: &'a str,
    body: &'a str,
}

impl Section<'_> {
    pub(super) fn decode(&self) -> Result<Vec<u8>, TlsFileError> {
        decode_base64(self.body)
            .ok_or_else(|| TlsFileError::DamagedSection { label: self.label.to_owned() })
    }

    /// Returns whether the section is encrypted in OpenSSL's traditional way (RFC 1421).
    pub(super) fn has_encryption_header(&self) -> bool {
        self.body.contains("Proc-Type:")
    }

    /// Returns the section with its markers and headers.
    pub(super) fn without_indentation(&self) -> String {
        let lines: Vec<&str> = self.body.trim().lines().map(str::trim).collect();
        with_markers(self.label, &lines.join("\n"))
    }
}

/// Returns the sections in order, and ignores the text between them.
pub(super) fn sections(text: &str) -> Result<Vec<Section<'_>>, TlsFileError> {
    let mut sections = Vec::new();
    // A certificate that is commented out must not become trusted.
    let begins = text.match_indices("-----BEGIN ").filter(|(at, _)| can_begin_after(&text[..*at]));
    for (at, marker) in begins {
        let after_marker = &text[at + marker.len()..];
        let (label, rest) = after_marker.split_once("-----").ok_or(TlsFileError::UnknownFormat)?;
        // After a damaged marker, the label would include the key, and errors quote labels.
        if label.contains(|character: char| character.is_control() || character.is_lowercase()) {
            return Err(TlsFileError::UnknownFormat);
        }

        let (body, _) = rest
            .split_once("-----")
            .filter(|(_, end)| end.starts_with("END "))
            .ok_or_else(|| TlsFileError::Truncated { label: label.to_owned() })?;
        sections.push(Section { label, body });
    }
    Ok(sections)
}

/// Files that were joined with `cat` can have a byte order mark, or no line break, between them.
fn can_begin_after(before: &str) -> bool {
    let before = before.trim_end_matches([' ', '\t', '\u{feff}']);
    before.is_empty() || before.ends_with(['\n', '\r', '-'])
}

pub(super) fn decode_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_STANDARD.decode(text.split_whitespace().collect::<String>()).ok()
}

pub(super) fn encode(label: &str, der: &[u8]) -> String {
    let lines: Vec<String> =
        der.chunks(LINE_BYTES).map(|line| BASE64_STANDARD.encode(line)).collect();
    with_markers(label, &lines.join("\n"))
}

fn with_markers(label: &str, body: &str) -> String {
    format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n")
}
