//! A value that a request sends, and what its name and its form suggest about it.

use crate::names::{is_id_name, is_number, is_token_name, looks_random, numbered_word, words};
use crate::text::Slot;

/// From this length on, hexadecimal digits are taken for a hash or a token.
const HEX_DIGITS_MIN: usize = 10;
/// Minimum length of a token or a code.
const TOKEN_BYTES_MIN: usize = 6;
/// From this length on, two numbers are unlikely to be equal by chance.
const DISTINCTIVE_DIGITS_MIN: usize = 9;
/// A shorter number occurs in almost any text.
const SEARCHABLE_DIGITS_MIN: usize = 3;

/// The last words of names whose values count or measure something.
const AMOUNTS: &str = "amount count day height hour length limit max min minute month offset page \
    paged price qty quantity rating second size skip start step timeout total top width year";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RequestValue {
    /// Where the request has the value. [`Slot::Body`] also stands for a word in any longer text.
    pub(super) slot: Slot,
    /// The name of the field or, in a path or a longer text, the segment or word before the value.
    pub(super) name: String,
    pub(super) value: String,
    /// True for a path segment or a cookie that was percent-encoded.
    pub(super) is_encoded: bool,
}

impl RequestValue {
    pub(super) fn key(&self) -> ValueKey {
        if self.is_distinctive() {
            ValueKey { entity: None, value: self.value.clone() }
        } else {
            ValueKey::named(&self.name, &self.value)
        }
    }

    /// Whether the name says what kind of thing the value belongs to. A plain `id` does not.
    pub(super) fn has_entity(&self) -> bool {
        !entity(&self.name).is_empty()
    }

    /// Whether the name or the form of the value suggests that a program has generated it.
    pub(super) fn is_generated(&self) -> bool {
        let value = &self.value;
        let is_hex =
            value.len() >= HEX_DIGITS_MIN && value.bytes().all(|byte| byte.is_ascii_hexdigit());
        // Base64 can start with a slash too, but rarely has words between its slashes.
        let is_path = value.starts_with('/') && value.split('/').any(is_lowercase_word);

        (looks_random(value) && !is_path)
            || (is_hex && !is_number(value))
            || (self.slot != Slot::Url
                && is_token_name(&self.name)
                && value.len() >= TOKEN_BYTES_MIN)
    }

    /// Whether an accidental match with another value is unlikely.
    pub(super) fn is_distinctive(&self) -> bool {
        self.is_generated()
            || (is_number(&self.value) && self.value.len() >= DISTINCTIVE_DIGITS_MIN)
    }

    /// Whether the value's place or name says that it identifies something.
    pub(super) fn is_id(&self) -> bool {
        (self.slot == Slot::Url && self.has_entity()) || is_id_name(&self.name)
    }

    /// Whether the name says that the value counts or measures, so it equals an ID only by chance.
    pub(super) fn is_amount(&self) -> bool {
        words(&self.name).last().is_some_and(|last| AMOUNTS.split(' ').any(|word| word == last))
    }

    /// Whether the value is in JSON under a name that leaves its meaning to the operation.
    pub(super) fn is_argument(&self) -> bool {
        matches!(self.slot, Slot::JsonNumber | Slot::JsonText)
            && ["", "args", "arguments", "id", "ids", "params"].contains(&self.name.as_str())
    }

    pub(super) const fn is_text_field(&self) -> bool {
        matches!(self.slot, Slot::Form | Slot::JsonText | Slot::Header | Slot::Query)
    }

    /// Whether the value is the version of one resource, which other resources can have too.
    pub(super) fn is_entity_tag(&self) -> bool {
        self.name == "if-match"
    }

    /// Whether the value is a link with a numeric ID.
    pub(super) fn is_numbered_link(&self) -> bool {
        is_link(&self.value) && self.value.split(['/', '?', '#']).any(is_number)
    }

    /// Whether the value is unusual enough for a full-text search of the responses. Other values
    /// are found only in JSON, in hidden fields, and after a fitting name.
    pub(super) fn is_searchable(&self) -> bool {
        let value = &self.value;
        self.is_distinctive()
            || self.is_entity_tag()
            || (value.len() >= TOKEN_BYTES_MIN && has_digit(value))
            || (value.len() >= SEARCHABLE_DIGITS_MIN && is_number(value) && !self.is_amount())
            || numbered_word(value).is_some()
    }

    /// The name of a word is the word before it, which may be a secret too.
    fn has_printable_name(&self) -> bool {
        !self.name.is_empty() && !looks_random(&self.name)
    }

    /// Like [`Self::description`], but locates a nameless word among the `values` of its request,
    /// or else in the request's `body`.
    pub(super) fn description_within(&self, values: &[Self], body: &str) -> String {
        if self.slot != Slot::Body || self.has_printable_name() {
            return self.description();
        }

        let whole = values
            .iter()
            .find(|whole| whole.slot != Slot::Body && whole.value.contains(&self.value));
        match whole {
            Some(whole) if whole.slot == Slot::Url => "a part of the URL".to_owned(),
            Some(whole) if whole.has_printable_name() => format!("a part of `{}`", whole.name),
            _ if body.contains(&self.value) => "a part of the body".to_owned(),
            _ => "a part of the query or of a header".to_owned(),
        }
    }

    /// Describes the value for a message. The value itself is not shown, as it may be a secret.
    pub(super) fn description(&self) -> String {
        match self.slot {
            Slot::Url if is_number(&self.value) => format!("the number after `{}`", self.name),
            Slot::Url => "a part of the URL".to_owned(),
            Slot::Body if !self.has_printable_name() => "a part of a value".to_owned(),
            Slot::Body => format!("the value after `{}`", self.name),
            _ => format!("the value of `{}`", self.name),
        }
    }
}

/// The identity of a value: post 7 and user 7 differ, but a token is the same under any name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ValueKey {
    /// `None` for a distinctive value.
    entity: Option<String>,
    value: String,
}

impl ValueKey {
    /// Returns the key of a value that is meaningful only together with its name.
    pub(super) fn named(name: &str, value: &str) -> Self {
        Self { entity: Some(entity(name)), value: value.to_owned() }
    }
}

/// Returns the kind of thing that a name is about: `post` for `posts`, `post_ID` and
/// `data-post-id`. The result is empty for a name such as `id`.
pub(super) fn entity(name: &str) -> String {
    let words = words(name);
    let noun = words.iter().rfind(|word| !is_id_name(word) && !is_number(word));
    noun.map(|noun| singular(noun)).unwrap_or_default()
}

pub(super) fn singular(word: &str) -> String {
    let word = words(word).concat();
    match word.strip_suffix("ies") {
        Some(stem) => format!("{stem}y"),
        None => word.trim_end_matches('s').to_owned(),
    }
}

pub(super) fn is_link(text: &str) -> bool {
    (text.starts_with('/') || text.starts_with("http")) && !text.contains(char::is_whitespace)
}

pub(super) fn has_digit(text: &str) -> bool {
    text.contains(|c: char| c.is_ascii_digit())
}

fn is_lowercase_word(text: &str) -> bool {
    text.len() >= 3 && text.bytes().all(|byte| byte.is_ascii_lowercase())
}
