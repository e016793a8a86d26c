//! The values that a request sends.

use crate::names::{is_id_name, is_number, is_token_name, looks_random, numbered_word, words};
use crate::text::Slot;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RequestValue {
    pub(super) slot: Slot,
    /// The name of its field; in a path, the segment before it.
    pub(super) name: String,
    pub(super) value: String,
    /// True for a path segment that was percent-encoded.
    pub(super) is_encoded: bool,
}

pub(super) fn singular(word: &str) -> String {
    let word = words(word).concat();
    word.strip_suffix("ies")
        .map_or_else(|| word.trim_end_matches('s').to_owned(), |stem| format!("{stem}y"))
}

/// The kind of thing that a name is about: `post` for `posts`, `post_ID` and `data-post-id`.
pub(super) fn entity(name: &str) -> String {
    let all = words(name);
    let last = all.iter().rfind(|it| !is_id_name(it) && !is_number(it));
    last.map(|it| singular(it)).unwrap_or_default()
}

pub(super) fn is_link(text: &str) -> bool {
    (text.starts_with('/') || text.starts_with("http")) && !text.contains(char::is_whitespace)
}

impl RequestValue {
    /// Identity of the value. Short values are equal only if they are about the same thing.
    pub(super) fn key(&self) -> String {
        match self.is_distinct() {
            true => self.value.clone(),
            false => format!("{}\n{}", entity(&self.name), self.value),
        }
    }

    /// Whether its name or its form says that a server has made it up.
    pub(super) fn is_generated(&self) -> bool {
        let is_hex = self.value.len() >= 10 && self.value.bytes().all(|it| it.is_ascii_hexdigit());
        let is_word = |it: &str| it.len() >= 3 && it.bytes().all(|it| it.is_ascii_lowercase());
        let is_path = self.value.starts_with('/') && self.value.split('/').any(is_word);
        (looks_random(&self.value) && !is_path)
            || (is_hex && !is_number(&self.value))
            || (self.slot != Slot::Url && is_token_name(&self.name) && self.value.len() >= 6)
    }

    /// Whether an accidental match with another value is unlikely.
    pub(super) fn is_distinct(&self) -> bool {
        self.is_generated() || (is_number(&self.value) && self.value.len() >= 9)
    }

    /// Whether its place or name says that it identifies something.
    pub(super) fn is_id(&self) -> bool {
        (self.slot == Slot::Url && !entity(&self.name).is_empty()) || is_id_name(&self.name)
    }

    /// Whether its name says that it counts or measures, so it equals an ID only by chance.
    pub(super) fn is_amount(&self) -> bool {
        const AMOUNTS: &str = "amount count day height hour length limit max min minute month offset page \
            paged price qty quantity rating second size skip start step timeout total top width year";
        words(&self.name).last().is_some_and(|last| AMOUNTS.split(' ').any(|it| it == last))
    }

    /// Whether it is a link with an ID.
    pub(super) fn is_numbered_link(&self) -> bool {
        is_link(&self.value) && self.value.split(['/', '?', '#']).any(is_number)
    }

    /// Whether responses are searched for it as text. Short numbers are found by their names.
    pub(super) fn is_searched(&self) -> bool {
        let has_digit = self.value.contains(|c: char| c.is_ascii_digit());
        self.is_distinct()
            || self.name == "if-match"
            || (self.value.len() >= 6 && has_digit)
            || (self.value.len() >= 3 && is_number(&self.value) && !self.is_amount())
            || numbered_word(&self.value).is_some()
    }

    /// Possible encodings of the value in a response, each with its decoding function.
    pub(super) fn spellings(&self) -> Vec<(String, &'static str)> {
        let encoded = url::form_urlencoded::byte_serialize(self.value.as_bytes()).collect();
        let in_html = self.value.replace('+', "&#43;").replace('=', "&#61;").replace('/', "&#x2F;");
        let mut all =
            vec![(self.value.clone(), ""), (encoded, "url_decode"), (in_html, "html_decode")];
        all.retain(|(spelled, decoder)| {
            decoder.is_empty() || (*spelled != self.value && !self.value.contains(' '))
        });
        all
    }

    pub(super) fn words(&self) -> String {
        match self.slot {
            Slot::Url if is_number(&self.value) => format!("the number after `{}`", self.name),
            Slot::Url => "a part of the URL".to_owned(),
            Slot::Body if self.name.is_empty() || looks_random(&self.name) => {
                "a part of a value".to_owned()
            }
            Slot::Body => format!("the value after `{}`", self.name),
            _ => format!("the value of `{}`", self.name),
        }
    }
}
