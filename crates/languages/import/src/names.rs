//! Heuristics that classify names and values, and generation of names that a test file accepts.

use std::collections::BTreeMap;

pub(crate) use hyperscale_plan::credentials::{is_secret, words};

use crate::excerpt::shown;

/// Whether a value is a credential by its name or form. A short or readable `key` is an ID.
pub(crate) fn is_credential(name: &str, value: &str) -> bool {
    let is_key = name.eq_ignore_ascii_case("key") && value.len() >= 16 && looks_random(value);
    is_secret(name) || is_jwt(value) || is_key
}

/// Whether a secret is unlikely to be an ordinary word elsewhere.
pub(crate) fn is_distinct(value: &str) -> bool {
    value.len() >= 8 && value.contains(|c: char| !c.is_alphabetic())
}

/// Whether a field of this name holds a value that a server issues for a session or a form.
pub(crate) fn is_token(name: &str) -> bool {
    const ENDS: [&str; 10] = [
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
    ENDS.iter().any(|end| joined.ends_with(end)) || joined.contains("csrf")
}

/// Whether a field of this name identifies something.
pub(crate) fn is_id(name: &str) -> bool {
    words(name)
        .last()
        .is_some_and(|last| ["id", "ids", "uuid", "slug", "key", "pk"].contains(&&**last))
}

pub(crate) fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

pub(crate) fn is_jwt(text: &str) -> bool {
    text.starts_with("eyJ") && text.matches('.').count() == 2 && !text.contains(' ')
}

/// Whether the text looks machine-generated: it often switches between character classes.
pub(crate) fn looks_random(text: &str) -> bool {
    let is_token =
        text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.~+/=%:".contains(&byte));
    let kind = |byte: u8| (byte.is_ascii_digit(), byte.is_ascii_uppercase());
    let letters: Vec<u8> = text.bytes().filter(u8::is_ascii_alphanumeric).take(256).collect();
    let changes = letters.windows(2).filter(|pair| kind(pair[0]) != kind(pair[1])).count();
    let is_time = text.get(..10).is_some_and(|day| day.split('-').map(str::len).eq([4, 2, 2]));
    let is_hex = letters.len() >= 16 && letters.iter().all(u8::is_ascii_hexdigit) && changes > 0;
    let is_mixed = match letters.iter().any(u8::is_ascii_digit) {
        true => letters.len() >= 8 && changes >= 3 && changes * 6 >= letters.len(),
        false => letters.len() >= 16 && changes * 3 > letters.len(),
    };
    is_token && !is_time && !text.contains("://") && (is_hex || is_mixed)
}

/// Whether a segment of a path is an ID rather than a word.
pub(crate) fn is_id_segment(segment: &str) -> bool {
    is_number(segment) || looks_random(segment)
}

/// The word and the number of a segment such as `issue12`.
pub(crate) fn numbered_word(segment: &str) -> Option<(&str, &str)> {
    let word = segment.trim_end_matches(|c: char| c.is_ascii_digit());
    let is_word =
        word.len() >= 3 && word.bytes().all(|it| it.is_ascii_alphabetic() || b"-_".contains(&it));
    (is_word && word.len() < segment.len()).then(|| segment.split_at(word.len()))
}

/// A name for use in expressions.
pub(crate) fn identifier(name: &str) -> String {
    // What follows a line break only keeps the names of the input apart.
    let name = name.split('\n').next().unwrap_or_default();
    let mut plain: String = words(name).join("_").chars().take(50).collect();
    if !plain.starts_with(|c: char| c.is_ascii_alphabetic()) {
        plain.insert_str(0, "value");
    }
    if hyperscale_expr::is_reserved(&plain) || plain == "url" { plain + "_value" } else { plain }
}

/// Names already in use.
#[derive(Debug, Default)]
pub(crate) struct UsedNames(
    /// Each with the last number that was appended to it.
    BTreeMap<String, usize>,
);

impl UsedNames {
    /// Reserves the name, with a separator and a number appended if it is taken.
    pub(crate) fn unique(&mut self, name: &str, separator: char) -> String {
        let (mut free, mut number) = (name.to_owned(), self.0.get(name).copied().unwrap_or(1));
        while self.0.contains_key(&free) {
            number += 1;
            free = format!("{name}{separator}{number}");
        }
        self.0.extend([(free.clone(), 1), (name.to_owned(), number)]);
        free
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }
}

/// A name of a step, a group, or a check.
pub(crate) fn label(text: &str) -> String {
    let short: String = shown(text).chars().take(80).collect();
    if short.is_empty() { "unnamed".to_owned() } else { short.trim_end().to_owned() }
}

/// Summarizes a path by its last two segments that are not IDs.
pub(crate) fn subject(path: &str) -> String {
    let segments = path.split('/').filter_map(|segment| segment.split(';').next());
    let named: Vec<&str> = segments
        .filter(|it| {
            !it.is_empty() && !is_id_segment(it) && !it.split('.').next().is_some_and(is_number)
        })
        .collect();
    if named.is_empty() {
        "home".to_owned()
    } else {
        named[named.len().saturating_sub(2)..].join(" ")
    }
}

/// A short name for a path: its last word, and the one before if that says little alone.
pub(crate) fn topic(path: &str) -> String {
    const VAGUE: [&str; 16] = [
        "add", "change", "create", "delete", "details", "edit", "get", "index", "list", "new",
        "remove", "save", "search", "show", "update", "view",
    ];
    let subject = subject(path);
    let (before, last) = subject.rsplit_once(' ').unwrap_or(("", &subject));
    let last = match last.rsplit_once('.') {
        Some((stem, "php" | "html" | "htm" | "jsp" | "asp" | "aspx" | "do" | "action")) => stem,
        _ => last,
    };
    if VAGUE.contains(&last) {
        format!("{before} {last}").trim().to_owned()
    } else {
        last.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
