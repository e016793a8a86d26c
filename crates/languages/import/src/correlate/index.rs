//! Index from request values to the responses that contain them. Each response is scanned once.
//!
//! Unusual values are found by a full-text search. A short number would match almost anywhere, so
//! it is indexed only as a JSON value, or together with the name that precedes it.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};

use aho_corasick::AhoCorasick;
use serde_json::Value;

use super::value::{RequestValue, Spelling, ValueKey};
use crate::json_template::member_path;
use crate::names::is_number;
use crate::recording::exchange::Exchange;
use crate::text::percent_decoded;

/// Maximum number of occurrences kept per value and response.
const OCCURRENCES_MAX: usize = 8;
/// Maximum number of recent responses that a lookup in one table returns.
const RECENT_RESPONSES_MAX: usize = 8;
/// Only a prefix of a value is searched for; the capture then verifies the whole value.
const NEEDLE_BYTES_MAX: usize = 64;
/// How far before a number its label can start.
const LABEL_BYTES_MAX: usize = 80;
/// Maximum length of the punctuation between a name and its number.
const SEPARATOR_BYTES_MAX: usize = 10;

pub(super) struct Index {
    /// Matches of the full-text search, by search string.
    texts: Occurrences<String, ()>,
    /// Strings and numbers in JSON, by their text.
    leaves: Occurrences<String, Leaf>,
    /// The labels before numbers.
    labels: Occurrences<ValueKey, Label>,
    /// The names of the hidden fields that hold a number.
    numeric_fields: Occurrences<ValueKey, String>,
    /// All hidden fields, by name.
    hidden_fields: Occurrences<String, ()>,
    /// The first cookie with each value.
    cookies: BTreeMap<String, Cookie>,
}

/// A string or a number in a JSON response.
pub(super) struct Leaf {
    pub(super) path: String,
    /// The value's own key, or that of the array in which it is an element.
    pub(super) key: String,
    /// The key of the enclosing object, which is empty at the top level.
    pub(super) parent: String,
    pub(super) is_number: bool,
}

pub(super) struct Cookie {
    pub(super) name: String,
    /// Whether the cookie holds the value in percent-encoded form.
    pub(super) is_encoded: bool,
    response_index: usize,
}

impl Index {
    /// Finds the values that requests send, `wanted`, in all responses.
    pub(super) fn new(exchanges: &[Exchange<'_>], wanted: &[RequestValue]) -> Self {
        let numbers = wanted.iter().filter(|sent| is_number(&sent.value));
        let mut index = Self {
            texts: Occurrences::of(wanted.iter().flat_map(needles)),
            leaves: Occurrences::of(wanted.iter().map(|sent| sent.value.clone())),
            labels: Occurrences::of(numbers.clone().map(RequestValue::key)),
            numeric_fields: Occurrences::of(numbers.clone().map(RequestValue::key)),
            hidden_fields: Occurrences::of(wanted.iter().map(|sent| sent.name.clone())),
            cookies: BTreeMap::new(),
        };

        index.scan_responses(exchanges, &numbers.map(|sent| &*sent.value).collect());
        index
    }

    fn scan_responses(&mut self, exchanges: &[Exchange<'_>], numbers: &BTreeSet<&str>) {
        let needles: Vec<String> = self.texts.by_key.keys().cloned().collect();
        // Building the automaton fails only beyond billions of states.
        let Ok(searcher) = AhoCorasick::new(&needles) else { return };

        for (response_index, exchange) in exchanges.iter().enumerate() {
            // The URL comes from the server only after a redirect.
            let url = exchange.is_redirected().then(|| exchange.url());
            let headers = exchange.headers().map(|(_, value)| value);
            for text in headers.chain(url).chain([&*exchange.text]) {
                for found in searcher.find_overlapping_iter(text) {
                    self.texts.add(needles[found.pattern()].as_str(), response_index, || ());
                }
                self.add_labels(response_index, text, numbers);
            }

            self.add_hidden_fields(response_index, &exchange.text);
            if let Ok(json) = serde_json::from_str(&exchange.text) {
                self.add_leaves(response_index, &json, &mut "$".to_owned(), "", "");
            }
            self.add_cookies(response_index, exchange);
        }
    }

    /// Adds the label before each of the `numbers` that is a whole word in a text.
    fn add_labels(&mut self, response_index: usize, text: &str, numbers: &BTreeSet<&str>) {
        let mut offset = 0;
        for piece in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
            let word = piece.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
            if word.starts_with(|c: char| c.is_ascii_digit())
                && numbers.contains(word)
                && let Some(label) = Label::at_end_of(&text[..offset])
            {
                let key = ValueKey::named(&label.name, word);
                if !self.labels.in_response(&key, response_index).contains(&label) {
                    self.labels.add(&key, response_index, || label);
                }
            }
            offset += piece.len();
        }
    }

    fn add_hidden_fields(&mut self, response_index: usize, html: &str) {
        for tag in html.split("<input").skip(1).filter_map(|rest| rest.split('>').next()) {
            if attribute(tag, "type").is_some_and(|kind| kind.eq_ignore_ascii_case("hidden"))
                && let Some(name) = attribute(tag, "name")
            {
                let key = ValueKey::named(name, attribute(tag, "value").unwrap_or_default());
                self.hidden_fields.add(name, response_index, || ());
                self.numeric_fields.add(&key, response_index, || name.to_owned());
            }
        }
    }

    /// Adds the strings and numbers within a JSON value. `path`, `parent`, and `key` locate that
    /// value, as in a [`Leaf`]. The path is a shared buffer, which is restored after each child.
    fn add_leaves(
        &mut self,
        response_index: usize,
        json: &Value,
        path: &mut String,
        parent: &str,
        key: &str,
    ) {
        let path_length = path.len();
        let leaf = || Leaf {
            path: path.clone(),
            key: key.to_owned(),
            parent: parent.to_owned(),
            is_number: json.is_number(),
        };

        // `add` ignores the values that no request sends.
        match json {
            Value::String(text) => self.leaves.add(text, response_index, leaf),
            Value::Number(_) => self.leaves.add(&json.to_string(), response_index, leaf),
            Value::Array(items) => {
                for (position, item) in items.iter().enumerate() {
                    path.extend(["[", &position.to_string(), "]"]);
                    self.add_leaves(response_index, item, path, parent, key);
                    path.truncate(path_length);
                }
            }
            Value::Object(members) => {
                for (name, member) in members {
                    // With an empty base, this gives just the JSONPath segment: `.id` or `["a-b"]`.
                    path.push_str(&member_path("", name));
                    self.add_leaves(response_index, member, path, key, name);
                    path.truncate(path_length);
                }
            }
            Value::Null | Value::Bool(_) => {}
        }
    }

    fn add_cookies(&mut self, response_index: usize, exchange: &Exchange<'_>) {
        for (name, value) in exchange.cookies() {
            let decoded = percent_decoded(value).unwrap_or_default();
            for (value, is_encoded) in [(value.to_owned(), false), (decoded, true)] {
                let cookie = Cookie { name: name.to_owned(), is_encoded, response_index };
                self.cookies.entry(value).or_insert(cookie);
            }
        }
    }

    /// Returns the indexes below `before` of responses that may contain a value, best first.
    pub(super) fn candidate_responses(&self, wanted: &RequestValue, before: usize) -> Vec<usize> {
        let key = wanted.key();
        let mut responses = BTreeSet::new();
        responses.extend(self.leaves.first_and_recent(&wanted.value, before));
        responses.extend(self.labels.first_and_recent(&key, before));
        responses.extend(self.numeric_fields.first_and_recent(&key, before));
        for needle in needles(wanted) {
            responses.extend(self.texts.first_and_recent(&needle, before));
        }

        if wanted.is_searchable() {
            // The first response with an unusual value has issued it. The latest ones come next.
            let first = responses.pop_first();
            first.into_iter().chain(responses.into_iter().rev()).collect()
        } else {
            // A short number is in many responses by chance, so any of them may have issued it.
            responses.into_iter().collect()
        }
    }

    /// Returns the indexes below `before` of the pages that have a hidden field, latest first.
    pub(super) fn pages_with_hidden_field(
        &self,
        name: &str,
        before: usize,
    ) -> impl Iterator<Item = usize> {
        self.hidden_fields.first_and_recent(name, before).skip(1)
    }

    pub(super) fn leaves(&self, wanted: &RequestValue, response_index: usize) -> &[Leaf] {
        self.leaves.in_response(&wanted.value, response_index)
    }

    pub(super) fn labels(&self, wanted: &RequestValue, response_index: usize) -> &[Label] {
        self.labels.in_response(&wanted.key(), response_index)
    }

    pub(super) fn numeric_fields(&self, wanted: &RequestValue, response_index: usize) -> &[String] {
        self.numeric_fields.in_response(&wanted.key(), response_index)
    }

    /// Returns a cookie with this value, if a response with an index below `before` has set it.
    pub(super) fn cookie_with_value(&self, value: &str, before: usize) -> Option<&Cookie> {
        self.cookies.get(value).filter(|cookie| cookie.response_index < before)
    }
}

/// A table of where a fixed set of keys occurs. `T` describes one occurrence.
struct Occurrences<K, T> {
    /// The inner maps go by the index of the response.
    by_key: BTreeMap<K, BTreeMap<usize, Vec<T>>>,
}

impl<K: Ord, T> Occurrences<K, T> {
    fn of(keys: impl Iterator<Item = K>) -> Self {
        Self { by_key: keys.map(|key| (key, BTreeMap::new())).collect() }
    }

    /// Records an occurrence, unless its key is not one of the table's keys.
    fn add<Q: Ord + ?Sized>(&mut self, key: &Q, response_index: usize, describe: impl FnOnce() -> T)
    where
        K: Borrow<Q>,
    {
        let Some(responses) = self.by_key.get_mut(key) else { return };
        let occurrences = responses.entry(response_index).or_default();
        if occurrences.len() < OCCURRENCES_MAX {
            occurrences.push(describe());
        }
    }

    fn in_response(&self, key: &K, response_index: usize) -> &[T] {
        let occurrences = self.by_key.get(key).and_then(|responses| responses.get(&response_index));
        occurrences.map_or(&[], Vec::as_slice)
    }

    /// Of the responses below the index `before` that have a key, returns the first, and then the
    /// most recent ones in reverse order. Those can include the first again.
    fn first_and_recent<Q: Ord + ?Sized>(
        &self,
        key: &Q,
        before: usize,
    ) -> impl Iterator<Item = usize>
    where
        K: Borrow<Q>,
    {
        let earlier = self.by_key.get(key).map(|responses| responses.range(..before));
        let indexes = earlier.unwrap_or_default().map(|(index, _)| *index);
        indexes.clone().take(1).chain(indexes.rev().take(RECENT_RESPONSES_MAX))
    }
}

/// The name before a number, and what separates them: `issues` and `/`, or `data-id` and `="`.
#[derive(PartialEq, Eq)]
pub(super) struct Label {
    pub(super) name: String,
    pub(super) separator: String,
}

impl Label {
    fn at_end_of(text: &str) -> Option<Self> {
        let text = &text[text.floor_char_boundary(text.len().saturating_sub(LABEL_BYTES_MAX))..];
        let through_name = text.trim_end_matches(|c| "\"' :=/\\-[".contains(c));
        let before_name =
            through_name.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || "_-".contains(c));
        let name = &through_name[before_name.len()..];
        let separator = &text[through_name.len()..];

        // Spaces and quotes alone also separate the words of ordinary prose.
        let is_label = separator.len() <= SEPARATOR_BYTES_MAX
            && separator.contains([':', '=', '/', '-'])
            && name.starts_with(char::is_alphabetic);
        is_label.then(|| Self { name: name.to_owned(), separator: separator.to_owned() })
    }

    /// Returns the label as it appears in the response.
    pub(super) fn text(&self) -> String {
        format!("{}{}", self.name, self.separator)
    }
}

/// Returns the strings by which the full-text search finds a value.
fn needles(wanted: &RequestValue) -> Vec<String> {
    if !wanted.is_searchable() {
        return Vec::new();
    }
    let prefixes = wanted
        .spellings()
        .into_iter()
        .map(|Spelling { text, .. }| text[..text.floor_char_boundary(NEEDLE_BYTES_MAX)].to_owned());
    prefixes.collect()
}

/// The value of an attribute in the text of a tag.
pub(super) fn attribute<'t>(tag: &'t str, name: &str) -> Option<&'t str> {
    let start = format!("{name}=");
    let (at, _) =
        tag.match_indices(&start).find(|(at, _)| tag[..*at].ends_with(char::is_whitespace))?;
    let rest = &tag[at + start.len()..];
    match rest.chars().next()? {
        quote @ ('"' | '\'') => rest[1..].split(quote).next(),
        _ => rest.split_whitespace().next(),
    }
}
