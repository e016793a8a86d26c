//! Heuristics that classify names and values, and generation of names that a test file accepts.

use std::collections::BTreeMap;

use crate::text::percent_decoded;

pub(crate) use hyperscale_plan::credentials::{is_secret, words};

use crate::excerpt::excerpt;

const IDENTIFIER_CHARS_MAX: usize = 50;
const LABEL_CHARS_MAX: usize = 80;
/// Number of letters and digits that are examined to decide whether a text is random.
const RANDOMNESS_SAMPLE_MAX: usize = 256;
/// A `key` of this length is a credential, even if it has only letters.
const KEY_CHARS_MIN: usize = 16;
/// A shorter text never looks random.
const RANDOM_CHARS_MIN: usize = 8;

/// Whether a value is a credential by its name or form. A `key` that is a short word is an ID.
pub(crate) fn is_credential(name: &str, value: &str) -> bool {
    let words = words(name);
    let is_key_name = match &words[..] {
        [word] => word == "key",
        [first, .., kind, last] if first == "x" => last == "key" && kind != "idempotency",
        _ => false,
    };
    let is_key = is_key_name && (is_distinctive(value) || value.len() >= KEY_CHARS_MIN);
    let is_security_code = words.iter().any(|word| ["cvv", "cvv2", "cvc"].contains(&word.as_str()));

    is_secret(name) || is_jwt(value) || is_key || is_security_code || is_card_number(value)
}

/// Whether a text is the number of a payment card, with a valid check digit (ISO/IEC 7812).
fn is_card_number(text: &str) -> bool {
    // A form encodes the spaces between the groups of digits.
    let text = text.replace("%20", "").replace([' ', '+', '-'], "");
    let digits: Option<Vec<u32>> = text.chars().rev().map(|digit| digit.to_digit(10)).collect();
    let Some(digits) = digits.filter(|digits| (13..=19).contains(&digits.len())) else {
        return false;
    };

    let weighted = |(position, digit): (usize, &u32)| match position % 2 {
        0 => *digit,
        _ => digit * 2 / 10 + digit * 2 % 10,
    };
    let checksum: u32 = digits.iter().enumerate().map(weighted).sum();
    // Banks issue the numbers that begin with 2 to 6, which also rules out timestamps.
    text.starts_with(['2', '3', '4', '5', '6']) && checksum.is_multiple_of(10)
}

/// Whether a secret is unusual enough not to occur elsewhere by chance, as a word would.
pub(crate) fn is_distinctive(value: &str) -> bool {
    value.len() >= 8 && value.contains(|c: char| !c.is_alphabetic())
}

/// Whether a field of this name holds a value that a server issues for a session or a form.
pub(crate) fn is_token_name(name: &str) -> bool {
    const SUFFIXES: [&str; 10] = [
        "nonce",
        "token",
        "csrf",
        "xsrf",
        "viewstate",
        "validation",
        "sesskey",
        "formkey",
        "sid",
        "ticket",
    ];
    let joined = words(name).concat();
    SUFFIXES.iter().any(|suffix| joined.ends_with(suffix)) || joined.contains("csrf")
}

/// Whether a field of this name identifies something.
pub(crate) fn is_id_name(name: &str) -> bool {
    words(name)
        .last()
        .is_some_and(|last| ["id", "ids", "uuid", "slug", "key", "pk"].contains(&&**last))
}

pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// A JWT has three parts, and starts with `{"` in Base64.
pub(crate) fn is_jwt(text: &str) -> bool {
    text.starts_with("eyJ") && text.matches('.').count() == 2 && !text.contains(' ')
}

/// Whether a text looks like a generated ID or token, rather than words, a date, or a URL.
pub(crate) fn looks_random(text: &str) -> bool {
    if text.len() < RANDOM_CHARS_MIN {
        return false;
    }
    let has_only_token_characters =
        text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.~+/=%:".contains(&byte));
    if !has_only_token_characters || starts_with_date(text) || text.contains("://") {
        return false;
    }

    // Random text switches between digits, upper case, and lower case more often than words do.
    let sample: Vec<u8> =
        text.bytes().filter(u8::is_ascii_alphanumeric).take(RANDOMNESS_SAMPLE_MAX).collect();
    let class = |byte: u8| (byte.is_ascii_digit(), byte.is_ascii_uppercase());
    let switches = sample.windows(2).filter(|pair| class(pair[0]) != class(pair[1])).count();

    // A long hexadecimal ID may be mostly zeros, so one switch is enough to tell it from a number.
    if sample.len() >= 16 && sample.iter().all(u8::is_ascii_hexdigit) && switches > 0 {
        return true;
    }

    if sample.iter().any(u8::is_ascii_digit) {
        sample.len() >= RANDOM_CHARS_MIN && switches >= 3 && switches * 6 >= sample.len()
    } else {
        // Letters alone need more evidence, because a name such as `getCurrentUser` switches too.
        sample.len() >= 16 && switches * 3 > sample.len()
    }
}

/// Whether the start of a text has the shape `YYYY-MM-DD`.
fn starts_with_date(text: &str) -> bool {
    text.get(.."YYYY-MM-DD".len()).is_some_and(|date| date.split('-').map(str::len).eq([4, 2, 2]))
}

/// Whether a segment of a path is an ID rather than a word.
pub(crate) fn is_id_segment(segment: &str) -> bool {
    is_number(segment) || looks_random(segment)
}

/// Returns a path without its query, and with `:id` for each segment that looks like an ID.
pub(crate) fn path_pattern(path: &str) -> String {
    let path = path.split('?').next().unwrap_or_default();

    let mut pattern = String::with_capacity(path.len());
    for (index, segment) in path.split('/').enumerate() {
        // The escapes of a word such as `été` look random.
        let decoded = if segment.contains('%') { percent_decoded(segment) } else { None };
        let is_id = is_id_segment(decoded.as_deref().unwrap_or(segment));

        if index > 0 {
            pattern.push('/');
        }
        pattern += if is_id { ":id" } else { segment };
    }
    pattern
}

/// Splits a segment such as `issue12` into its word and its number. A version such as `v2` is too
/// short to count.
pub(crate) fn numbered_word(segment: &str) -> Option<(&str, &str)> {
    let word = segment.trim_end_matches(|c: char| c.is_ascii_digit());
    let number = &segment[word.len()..];

    let is_word = word.len() >= 3
        && word.bytes().all(|byte| byte.is_ascii_alphabetic() || b"-_".contains(&byte));
    (is_word && !number.is_empty()).then_some((word, number))
}

/// Converts a name from the input into one that expressions accept. It may not be unique.
pub(crate) fn identifier(name: &str) -> String {
    // To keep two variables of the same name apart, a reader adds a suffix after a line break.
    let name = name.split('\n').next().unwrap_or_default();

    let mut identifier: String = words(name).join("_").chars().take(IDENTIFIER_CHARS_MAX).collect();
    if !identifier.starts_with(|c: char| c.is_ascii_alphabetic()) {
        identifier.insert_str(0, "value");
    }
    // `url` is not reserved, but a variable with that name would hide the URL of the response.
    if hyperscale_expr::is_reserved(&identifier) || identifier == "url" {
        identifier.push_str("_value");
    }
    identifier
}

/// Names already in use.
#[derive(Debug, Clone, Default)]
pub(crate) struct UsedNames {
    /// For each name, the last number that was appended to it, or 1 if it was requested only once.
    last_numbers: BTreeMap<String, usize>,
}

impl UsedNames {
    /// Reserves and returns the name, with a separator and a number appended if it is taken.
    pub(crate) fn unique(&mut self, name: &str, separator: char) -> String {
        let mut candidate = name.to_owned();
        let mut number = self.last_numbers.get(name).copied().unwrap_or(1);
        while self.has(&candidate) {
            number += 1;
            candidate = format!("{name}{separator}{number}");
        }

        self.last_numbers.insert(candidate.clone(), 1);
        self.last_numbers.insert(name.to_owned(), number);
        candidate
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.last_numbers.contains_key(name)
    }
}

/// Converts text from the input into a valid name for a step, a group, or a check.
pub(crate) fn label(text: &str) -> String {
    let short: String = excerpt(text).chars().take(LABEL_CHARS_MAX).collect();
    if short.is_empty() { "unnamed".to_owned() } else { short.trim_end().to_owned() }
}

/// Summarizes a path by its last two segments that are not IDs: `/api/carts/7/items` gives
/// `carts items`.
pub(crate) fn path_summary(path: &str) -> String {
    // A segment may have parameters, such as `;jsessionid=…`.
    let segments = path.split('/').filter_map(|segment| segment.split(';').next());
    let descriptive: Vec<&str> = segments.filter(|segment| is_descriptive(segment)).collect();

    match descriptive[..] {
        [] => "home".to_owned(),
        [only] => only.to_owned(),
        [.., parent, last] => format!("{parent} {last}"),
    }
}

fn is_descriptive(segment: &str) -> bool {
    let is_numbered_file = segment.split('.').next().is_some_and(is_number);
    !segment.is_empty() && !is_id_segment(segment) && !is_numbered_file
}

/// Names a path by its last word, and adds the word before if the last says little alone:
/// `/shop/cart.php` gives `cart`, and `/cart/add` gives `cart add`.
pub(crate) fn short_path_name(path: &str) -> String {
    const VAGUE_WORDS: [&str; 16] = [
        "add", "change", "create", "delete", "details", "edit", "get", "index", "list", "new",
        "remove", "save", "search", "show", "update", "view",
    ];

    let summary = path_summary(path);
    let (parent, last) = summary.rsplit_once(' ').unwrap_or(("", &summary));
    let last = match last.rsplit_once('.') {
        Some((stem, "php" | "html" | "htm" | "jsp" | "asp" | "aspx" | "do" | "action")) => stem,
        _ => last,
    };

    if VAGUE_WORDS.contains(&last) {
        format!("{parent} {last}").trim().to_owned()
    } else {
        last.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_card_numbers_are_credentials() {
        for (name, value, expected) in [
            ("key", "made-up-key", true),
            ("X-Master-Key", "made-up-key", true),
            ("number", "4242 4242 4242 4242", true),
            ("pan", "378282246310005", true),
            ("card[cvc]", "123", true),
            ("key", "color", false),
            ("X-Idempotency-Key", "made-up-key", false),
            ("order", "4242424242424241", false),
            ("time", "1700000000004", false),
        ] {
            assert_eq!(is_credential(name, value), expected, "{name}={value}");
        }
    }

    #[test]
    fn secrets_are_recognized_by_their_names() {
        let secret = [
            "password1",
            "j_password",
            "X-API-Key",
            "accessToken",
            "client_secret",
            "pwd",
            "passwordConfirm",
        ];
        let plain = [
            "token_type",
            "max_tokens",
            "passenger",
            "author",
            "key",
            "compass",
            "password_length",
        ];

        assert_eq!(secret.map(is_secret), [true; 7]);
        assert_eq!(plain.map(is_secret), [false; 7]);
    }

    #[test]
    fn random_values_are_distinguished_from_words() {
        let random = [
            "3f2504e0-4f89-41d3-9a0c-0305e82c3301",
            "Zx8fQ2LmT0",
            "5f0000000000000000000001",
            "kTqWzRbXnMpLsVdHyGc",
        ];
        let plain = ["getCurrentUser", "2026-01-02T03:04:05Z", "bootstrap4", "12345678"];

        assert_eq!(random.map(looks_random), [true; 4]);
        assert_eq!(plain.map(looks_random), [false; 4]);
    }
}
