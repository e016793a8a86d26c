//! Masks secrets in human-readable text, even if they are encoded.
//!
//! The text is decoded in all ways that a test file offers (URL, form, JSON, HTML, base64), including
//! nested ones, and each decoded byte keeps its source range. The source ranges of matches are
//! masked. Listing the encodings of each secret would not work: a client may encode more characters
//! than it has to, in upper or lower case.
//!
//! Private values are often ordinary words, so they are masked more sparingly than declared secrets:
//! never within the origin of a URL, and a short one only as a whole word.

mod serialized;

use std::ops::Range;

use crate::context::Secrets;
use crate::private_values::{UrlParts, is_distinctive};

/// The replacement for a secret.
pub const MASK: &str = "***";

/// Number of nested encodings that are decoded, such as base64 in a form.
const LAYERS: usize = 2;

/// Only one layer is decoded for shorter secrets: they would match nearly every text by chance.
const LONG_BYTES: usize = 3;

impl Secrets {
    /// Replaces every secret in `text`, in clear and encoded.
    #[must_use]
    pub fn mask(&self, text: &str) -> String {
        self.mask_text(text, false)
    }

    /// Truncates `bytes` to text of at most `max` bytes and masks secrets, including the prefix of
    /// one that the truncation splits.
    #[must_use]
    pub fn mask_truncated(&self, bytes: &[u8], max: usize) -> String {
        self.mask_bytes(bytes, max, bytes.len() > max)
    }

    /// Like [`Self::mask_truncated`], for bytes whose end is already missing.
    #[must_use]
    pub fn mask_incomplete(&self, bytes: &[u8], max: usize) -> String {
        self.mask_bytes(bytes, max, true)
    }

    fn mask_bytes(&self, bytes: &[u8], max: usize, is_truncated: bool) -> String {
        let mut kept = &bytes[..bytes.len().min(max)];
        if is_truncated
            && let Err(error) = std::str::from_utf8(kept)
            && error.error_len().is_none()
        {
            kept = &kept[..error.valid_up_to()]; // The cut goes through a character.
        }

        let mut masked = self.mask_text(&String::from_utf8_lossy(kept), is_truncated);
        masked.truncate(masked.floor_char_boundary(max));
        masked
    }

    /// If the text is truncated, the beginning of a secret at its end is masked too.
    fn mask_text(&self, text: &str, is_truncated: bool) -> String {
        if self.is_empty() {
            return text.to_owned();
        }
        replace_with_masks(text, self.find(text, is_truncated))
    }

    /// Returns the ranges of a text that have a secret, in any order.
    pub(crate) fn find(&self, text: &str, is_truncated: bool) -> Vec<Range<usize>> {
        let values = || self.strict_values().chain(self.private_values());
        let in_urls: Vec<String> = values().map(in_url).collect();
        let in_urls = in_urls.iter().filter(|secret| secret.len() >= LONG_BYTES);
        let non_ascii = values().filter(|secret| !secret.is_ascii());
        let misread: Vec<String> = non_ascii.flat_map(misreadings).collect();
        let mut secrets: Vec<&[u8]> = (values().chain(in_urls.chain(&misread).map(String::as_str)))
            .map(str::as_bytes)
            .filter(|secret| !secret.is_empty())
            .collect();
        secrets.sort_unstable();
        secrets.dedup();

        let mut found = Matches { secrets: self, text, ranges: Vec::new() };
        DecodedText::of(text.as_bytes(), is_truncated).search(&secrets, LAYERS, &mut found);
        found.ranges
    }
}

/// The places of a text that are to be masked.
struct Matches<'a> {
    secrets: &'a Secrets,
    text: &'a str,
    ranges: Vec<Range<usize>>,
}

impl Matches<'_> {
    /// Adds the `source` of a `value` that was found, unless a private value may show there.
    fn add(&mut self, value: &[u8], source: Range<usize>, is_within_word: bool) {
        let is_value = |known: &&str| known.as_bytes() == value;
        let may_show = self.secrets.strict_values().find(is_value).is_none()
            && self.secrets.private_values().find(is_value).is_some_and(|private| {
                (is_within_word && !is_distinctive(private)) || self.is_in_origin(&source)
            });
        if !may_show {
            self.ranges.push(source);
        }
    }

    fn is_in_origin(&self, range: &Range<usize>) -> bool {
        let before = &self.text[..self.text.floor_char_boundary(range.start)];
        before.rfind("://").is_some_and(|separator| {
            let UrlParts { host, rest, .. } = UrlParts::after_scheme(&self.text[separator + 3..]);
            let end = self.text.len() - rest.len();
            end - host.len() <= range.start && range.end <= end
        })
    }
}

/// Replaces byte ranges, which may overlap and may split characters.
pub(crate) fn replace_with_masks(text: &str, found: Vec<Range<usize>>) -> String {
    let mut masked = String::with_capacity(text.len());
    let mut copied = 0;
    for range in merged(text, found) {
        masked.extend([&text[copied..range.start], MASK]);
        copied = range.end;
    }
    masked + &text[copied..]
}

/// Sorts byte ranges, and extends them to whole characters. Those that overlap or touch become one,
/// so that the boundaries of secrets do not show.
pub(crate) fn merged(text: &str, mut ranges: Vec<Range<usize>>) -> Vec<Range<usize>> {
    ranges.sort_unstable_by_key(|range| range.start);

    let mut merged: Vec<Range<usize>> = Vec::new();
    for Range { start, end } in ranges {
        let (start, end) = (text.floor_char_boundary(start), text.ceil_char_boundary(end));
        match merged.last_mut() {
            Some(last) if start <= last.end => last.end = last.end.max(end),
            Some(_) | None => merged.push(start..end),
        }
    }
    merged
}

/// A value as it was sent, and as it reads if it was encoded for a URL, a form, or JSON.
pub(crate) fn decodings(value: &str) -> Vec<String> {
    let sent = DecodedText::of(value.as_bytes(), false);
    let all = [
        sent.without_percents(Plus::Literal),
        sent.without_percents(Plus::Space),
        sent.without_escapes(),
        sent,
    ];
    all.iter().map(|decoded| String::from_utf8_lossy(&decoded.bytes).into_owned()).collect()
}

/// The form that a secret takes in a URL if it is not encoded (WHATWG URL, 4.4).
fn in_url(secret: &str) -> String {
    let sent = secret.split('#').next().unwrap_or_default();
    sent.replace('\\', "/").replace(['\t', '\r', '\n'], "")
}

/// The forms that a secret takes if one side mistakes the character set of the other.
fn misreadings(secret: &str) -> Vec<String> {
    /// The characters for the bytes from 0x80, as far as Windows-1252 differs from Latin-1.
    const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";
    let as_windows_1252 = |byte: u8| {
        let special = byte.checked_sub(0x80).and_then(|at| WINDOWS_1252.chars().nth(at.into()));
        special.unwrap_or_else(|| char::from(byte))
    };
    let mut forms: Vec<String> = vec![
        secret.bytes().map(char::from).collect(),
        secret.bytes().map(as_windows_1252).collect(),
    ];

    // A response in Latin-1 is shown with replacement characters. Without enough other characters,
    // that form would match any binary data.
    if secret.bytes().filter(u8::is_ascii).count() >= LONG_BYTES
        && let Ok(latin_1) = secret.chars().map(u8::try_from).collect::<Result<Vec<u8>, _>>()
    {
        forms.push(String::from_utf8_lossy(&latin_1).into_owned());
    }
    forms
}

/// The length of the longest of some sorted secrets with which a text begins.
fn longest_prefix(secrets: &[&[u8]], mut text: &[u8]) -> Option<usize> {
    // A prefix never sorts after its text, so the best candidate is the last secret up to the text.
    // If that is not a prefix, any other match lies within the bytes that the two have in common.
    loop {
        let before = secrets[..secrets.partition_point(|secret| *secret <= text)].last()?;
        let shared = before.iter().zip(text).take_while(|(a, b)| a == b).count();
        if shared == before.len() {
            return Some(shared);
        }
        text = &text[..shared];
    }
}

/// The meaning of `+` in percent-encoded text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Plus {
    /// A plus sign, as in the path of a URL.
    Literal,
    /// A space, as in a form.
    Space,
}

/// Text after some layers of decoding.
struct DecodedText {
    bytes: Vec<u8>,
    /// For each byte, its source range in the original text.
    sources: Vec<Range<usize>>,
    /// The length of the original text, if it was truncated.
    truncated_at: Option<usize>,
}

impl DecodedText {
    fn of(text: &[u8], is_truncated: bool) -> Self {
        let sources = (0..text.len()).map(|at| at..at + 1).collect();
        Self { bytes: text.to_vec(), sources, truncated_at: is_truncated.then_some(text.len()) }
    }

    fn empty(&self) -> Self {
        Self { bytes: Vec::new(), sources: Vec::new(), truncated_at: self.truncated_at }
    }

    fn push(&mut self, byte: u8, from: Range<usize>) {
        self.bytes.push(byte);
        self.sources.push(from);
    }

    /// Collects the source ranges of sorted secrets, decoding up to `layers` more layers.
    fn search(&self, secrets: &[&[u8]], layers: usize, found: &mut Matches<'_>) {
        // `layers` counts down from `LAYERS`, so a short secret is sought only in the original text
        // and after one decoding.
        let is_sought = |secret: &&[u8]| secret.len() >= LONG_BYTES || layers + 1 >= LAYERS;
        self.find(&secrets.iter().copied().filter(is_sought).collect::<Vec<_>>(), found);
        if layers == 0 {
            return;
        }

        let contains = |byte: u8| self.bytes.contains(&byte);
        if contains(b'%') {
            self.without_percents(Plus::Literal).search(secrets, layers - 1, found);
        }
        if contains(b'+') {
            self.without_percents(Plus::Space).search(secrets, layers - 1, found);
        }
        if contains(b'\\') {
            self.without_escapes().search(secrets, layers - 1, found);
        }
        if contains(b'&') && contains(b';') {
            self.without_entities().search(secrets, layers - 1, found);
        }

        // Base64 has groups of four characters, and it is unknown where the first one begins.
        for skipped in 0..4 {
            self.without_base64(skipped).search(secrets, layers - 1, found);
        }
    }

    /// Collects the source ranges of sorted, nonempty secrets in this layer only.
    fn find(&self, secrets: &[&[u8]], found: &mut Matches<'_>) {
        let mut is_start = [false; 256];
        for secret in secrets {
            is_start[usize::from(secret[0])] = true;
        }

        for (at, &byte) in self.bytes.iter().enumerate() {
            if !is_start[usize::from(byte)] {
                continue;
            }

            let rest = &self.bytes[at..];
            if let Some(length) = longest_prefix(secrets, rest) {
                let neighbors = at.checked_sub(1).into_iter().chain([at + length]);
                let is_within_word =
                    neighbors.filter_map(|at| self.bytes.get(at)).any(u8::is_ascii_alphanumeric);
                let source = self.sources[at].start..self.sources[at + length - 1].end;
                found.add(&rest[..length], source, is_within_word);
            }

            // The truncation may split a secret, which then sorts right after the remaining text.
            if let Some(truncated_at) = self.truncated_at
                && let Some(next) = secrets.get(secrets.partition_point(|secret| *secret <= rest))
                && next.starts_with(rest)
            {
                found.ranges.push(self.sources[at].start..truncated_at);
            }
        }
    }

    /// Decodes percent-encoding.
    fn without_percents(&self, plus: Plus) -> Self {
        let mut decoded = self.empty();
        let mut at = 0;
        while let Some(&byte) = self.bytes.get(at) {
            let digits = self.bytes.get(at + 1..at + 3);
            if byte == b'%' && digits.is_none() && self.truncated_at.is_some() {
                break; // The cut goes through a character.
            }

            if byte == b'%'
                && let Some(code) = digits.and_then(parse_hex)
            {
                let [byte, ..] = code.to_le_bytes();
                decoded.push(byte, self.sources[at].start..self.sources[at + 2].end);
                at += 3;
            } else {
                let byte = if plus == Plus::Space && byte == b'+' { b' ' } else { byte };
                decoded.push(byte, self.sources[at].clone());
                at += 1;
            }
        }
        decoded
    }

    /// Decodes the character references with which servers escape text in HTML and XML.
    fn without_entities(&self) -> Self {
        let mut decoded = self.empty();
        let mut at = 0;
        while let Some(&byte) = self.bytes.get(at) {
            let Some((character, length)) = entity(&self.bytes[at..]) else {
                decoded.push(byte, self.sources[at].clone());
                at += 1;
                continue;
            };
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                decoded.push(byte, self.sources[at].start..self.sources[at + length - 1].end);
            }
            at += length;
        }
        decoded
    }

    /// Undoes the escapes of JSON strings.
    fn without_escapes(&self) -> Self {
        let mut decoded = self.empty();
        let mut at = 0;
        while let Some(&byte) = self.bytes.get(at) {
            let escaped = if byte == b'\\' { self.escaped(at) } else { Escaped::Invalid };
            match escaped {
                Escaped::Character(character, length) => {
                    let from = self.sources[at].start..self.sources[at + length - 1].end;
                    for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                        decoded.push(byte, from.clone());
                    }
                    at += length;
                }
                Escaped::Truncated if self.truncated_at.is_some() => break,
                Escaped::Truncated | Escaped::Invalid => {
                    decoded.push(byte, self.sources[at].clone());
                    at += 1;
                }
            }
        }
        decoded
    }

    /// Decodes the escape at this offset.
    fn escaped(&self, at: usize) -> Escaped {
        let character = match self.bytes.get(at + 1) {
            None => return Escaped::Truncated,
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(&same @ (b'"' | b'\\' | b'/')) => char::from(same),
            Some(b'u') => return self.unicode_escape(at),
            Some(_) => return Escaped::Invalid,
        };
        Escaped::Character(character, 2)
    }

    /// Decodes `\uXXXX` at this offset, or two such escapes that form a UTF-16 surrogate pair.
    fn unicode_escape(&self, at: usize) -> Escaped {
        const LENGTH: usize = r"\uXXXX".len();
        let digits_of = |start: usize| self.bytes.get(start + r"\u".len()..start + LENGTH);

        let Some(digits) = digits_of(at) else { return Escaped::Truncated };
        let Some(first) = parse_hex(digits) else { return Escaped::Invalid };
        if let Some(character) = char::from_u32(first) {
            return Escaped::Character(character, LENGTH);
        }

        // Each surrogate carries ten bits of the character's offset from U+10000.
        let Some(digits) = digits_of(at + LENGTH) else { return Escaped::Truncated };
        let Some(second) = parse_hex(digits) else { return Escaped::Invalid };
        let code = 0x1_0000 + ((first & 0x3ff) << 10 | second & 0x3ff);
        match char::from_u32(code) {
            Some(character) => Escaped::Character(character, 2 * LENGTH),
            None => Escaped::Invalid,
        }
    }

    /// Decodes every run of base64 characters (RFC 4648, both alphabets). An encoded secret may
    /// follow other bytes, so `skipped` characters at the start of each run set the alignment.
    fn without_base64(&self, skipped: usize) -> Self {
        let mut decoded = self.empty();
        let mut at = 0;
        while at < self.bytes.len() {
            let run = self.bytes[at..].iter().take_while(|&&byte| sextet(byte).is_some()).count();

            // Each character adds six bits. The lowest `held` bits are not yet part of a byte.
            let mut bits = 0u32;
            let mut held = 0u32;
            for at in at + skipped.min(run)..at + run {
                bits = bits << 6 | sextet(self.bytes[at]).unwrap_or_default();
                held += 6;
                if held >= 8 {
                    held -= 8;
                    let [byte, ..] = (bits >> held).to_le_bytes();
                    // Its bits come from this character and from the one before.
                    decoded.push(byte, self.sources[at - 1].start..self.sources[at].end);
                }
            }

            at += run;
            if at < self.bytes.len() {
                // A separator, so that no match spans two runs.
                decoded.push(0, self.sources[at].clone());
                at += 1;
            }
        }
        decoded
    }
}

/// The result of decoding an escape of a JSON string.
enum Escaped {
    /// A character, and the length of the escape.
    Character(char, usize),
    /// The text ends within the escape.
    Truncated,
    /// No valid escape begins here.
    Invalid,
}

/// The character and the length of the reference, such as `&amp;`, with which a text begins.
fn entity(text: &[u8]) -> Option<(char, usize)> {
    let rest = text.strip_prefix(b"&")?;
    let end = rest.iter().take("#x10ffff;".len()).position(|&byte| byte == b';')?;
    let character = match &rest[..end] {
        b"amp" => '&',
        b"lt" => '<',
        b"gt" => '>',
        b"quot" => '"',
        b"apos" => '\'',
        [b'#', b'x' | b'X', digits @ ..] => char::from_u32(parse_hex(digits)?)?,
        [b'#', digits @ ..] => char::from_u32(str::from_utf8(digits).ok()?.parse().ok()?)?,
        _ => return None,
    };
    Some((character, end + "&;".len()))
}

fn parse_hex(digits: &[u8]) -> Option<u32> {
    digits.iter().try_fold(0, |sum, &digit| Some(sum << 4 | char::from(digit).to_digit(16)?))
}

/// The six bits of a character of base64.
fn sextet(byte: u8) -> Option<u32> {
    let value = match byte {
        b'A'..=b'Z' => byte - b'A',
        b'a'..=b'z' => byte - b'a' + 26,
        b'0'..=b'9' => byte - b'0' + 52,
        b'+' | b'-' => 62,
        b'/' | b'_' => 63,
        _ => return None,
    };
    Some(u32::from(value))
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
    use proptest::prelude::*;

    use super::*;

    fn secrets(values: &[&str]) -> Secrets {
        Secrets(
            (0..).zip(values).map(|(n, value)| (format!("S{n}"), (*value).to_owned())).collect(),
        )
    }

    fn percent(text: &str) -> String {
        text.bytes().map(|byte| format!("%{byte:02X}")).collect()
    }

    fn json(text: &str) -> String {
        let quoted = serde_json::to_string(text).unwrap();
        quoted[1..quoted.len() - 1].to_owned()
    }

    #[test]
    fn a_secret_that_begins_like_another_is_hidden_as_a_whole() {
        let secrets = secrets(&["admin", "adminHunter2Prod", "x7"]);

        assert_eq!(secrets.mask("as adminHunter2Prod, or admin."), "as ***, or ***.");
        assert_eq!(secrets.mask("pin x7"), "pin ***", "short ones as well");
    }

    #[test]
    fn a_secret_in_the_wrong_character_set_is_hidden() {
        let secrets = secrets(&["ket\"tle é", "price€"]);

        for echo in ["ket\"tle Ã©", r#"ket\"tle \u00c3\u00a9"#, "priceâ\u{82}¬", "priceâ‚¬"]
        {
            assert_eq!(secrets.mask(&format!("a {echo} b")), "a *** b");
            assert_eq!(secrets.mask(&percent(echo)), "***");
        }
        assert_eq!(secrets.mask_truncated(b"a ket\"tle \xe9 b", 100), "a *** b");
    }

    #[test]
    fn a_cut_shows_no_beginning_of_a_secret() {
        let secret = "zx9!/+=& \"q\\é🦀";
        let secrets = secrets(&[secret]);
        let forms = [
            secret.to_owned(),
            percent(secret),
            json(secret),
            STANDARD.encode(format!("user:{secret}")),
            json(secret).replace('é', "\\u00e9").replace('🦀', "\\ud83e\\udd80"),
        ];
        for form in forms {
            let text = format!("a {form} b");
            for cut in 3..=text.len() {
                let masked = secrets.mask_truncated(text.as_bytes(), cut);

                let left = masked.replace("***", "");
                let is_hidden = !left.contains("zx9") && !left.contains("%7A%78");
                assert!(is_hidden && left.len() <= 12, "{form} cut at {cut}: {masked}");
            }
        }
    }

    #[test]
    fn text_without_secrets_stays_as_it_is() {
        let secrets = secrets(&["correct horse", "battery"]);
        let text =
            "GET /a%20b?c=d+e HTTP/1.1\r\nhost: h\r\n\r\n{\"a\":\"\\u00e9\\n\"} dXNlcjpwYXNz é";

        assert_eq!(secrets.mask(text), text);
        assert_eq!(secrets.mask_truncated("aé".as_bytes(), 2), "a");
    }

    proptest! {
        #[test]
        fn no_encoding_shows_a_secret(
            secret in "[ -~é🦀]{3,20}", before in "[a-z:]{0,5}", after in "[a-z:]{0,5}",
        ) {
            let secrets = secrets(&[&secret]);
            let around = |text: &str| format!("{before}{text}{after}");
            let plain = around(&secret);
            let encoded = [
                plain.clone(),
                percent(&plain),
                percent(&plain).to_lowercase(),
                percent(&plain).replace("%20", "+"),
                json(&plain),
                STANDARD.encode(&plain),
                URL_SAFE_NO_PAD.encode(&plain),
                percent(&json(&plain)),
                percent(&STANDARD.encode(&plain)),
                json(&percent(&plain)),
                STANDARD.encode(json(&plain)),
            ];
            for text in encoded {
                let masked = secrets.mask(&text);
                prop_assert!(masked.contains("***"), "{text}");
                // Only the surrounding text remains.
                prop_assert!(masked.len() <= 3 + 6 * (before.len() + after.len()) + 8, "{text}: {masked}");
            }
        }
    }
}
