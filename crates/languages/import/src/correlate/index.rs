//! Index from request values to the responses that contain them. Each response is scanned once.
//!
//! Unusual values are found by a full-text search. A short number would match almost anywhere, so
//! it is indexed only as a JSON value, or together with the name that precedes it.

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use aho_corasick::AhoCorasick;
use serde_json::Value;

use super::calls::{remove_echoes, sent_json};
use super::value::{RequestValue, ValueKey};
use crate::decoding::{Encoding, Reading, each_reading};
use crate::json_template::member_path;
use crate::names::is_number;
use crate::recording::exchange::Exchange;
use crate::text::percent_decoded;

/// Maximum number of occurrences kept per value and response.
const OCCURRENCES_MAX: usize = 8;
/// Maximum number of recent responses that a lookup in one table returns.
const RECENT_RESPONSES_MAX: usize = 8;
/// Only a prefix of a value is searched for, and the rest is compared where that prefix occurs.
const NEEDLE_BYTES_MAX: usize = 64;
/// How far before a number its label can start.
const LABEL_BYTES_MAX: usize = 80;
/// Maximum length of the punctuation between a name and its number.
const SEPARATOR_BYTES_MAX: usize = 10;

pub(super) struct Index {
    /// Matches of the full-text search, by value. A match outside of the body is `None`.
    texts: Occurrences<String, Option<Spelling>>,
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

/// A value as the body of a response has written it.
pub(super) struct Spelling {
    pub(super) range: Range<usize>,
    /// Where the body has the character after the value, which may be an escape too.
    pub(super) terminator: Range<usize>,
    /// The encodings of the value, outermost first.
    pub(super) encodings: Vec<Encoding>,
}

impl Spelling {
    fn new(reading: &Reading<'_>, range: Range<usize>) -> Self {
        let next_length = reading.text[range.end..].chars().next().map_or(0, char::len_utf8);
        let terminator = reading.original_range(range.end..range.end + next_length);
        Self {
            range: reading.original_range(range),
            terminator,
            encodings: reading.encodings.to_vec(),
        }
    }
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
        let searchable = wanted.iter().filter(|sent| sent.is_searchable());
        let mut index = Self {
            texts: Occurrences::of(searchable.map(|sent| sent.value.clone())),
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
        let Some(searcher) = PrefixSearcher::new(self.texts.by_key.keys()) else { return };

        for (response_index, exchange) in exchanges.iter().enumerate() {
            self.add_spellings(response_index, &exchange.text, &searcher);

            // The URL comes from the server only after a redirect.
            let url = exchange.is_redirected().then(|| exchange.url());
            let headers = exchange.headers().map(|(_, value)| value);
            for text in headers.chain(url) {
                searcher.each_candidate(text, |reading, range| {
                    self.texts.add(&reading.text[range], response_index, || None);
                });
                self.add_labels(response_index, text, numbers);
            }

            self.add_labels(response_index, &exchange.text, numbers);
            self.add_hidden_fields(response_index, &exchange.text);
            if let Ok(mut json) = serde_json::from_str::<Value>(&exchange.text) {
                remove_echoes(&mut json, &sent_json(exchange));
                self.add_leaves(response_index, &json, &mut "$".to_owned(), "", "");
            }
            self.add_cookies(response_index, exchange);
        }
    }

    fn add_spellings(&mut self, response_index: usize, body: &str, searcher: &PrefixSearcher) {
        searcher.each_candidate(body, |reading, range| {
            let value = reading.text[range.clone()].to_owned();
            let spelling = Spelling::new(reading, range);

            // Several readings find the same occurrence, and the first needs the least decoding.
            let known = self.texts.in_response(&value, response_index);
            if known.iter().flatten().all(|known| known.range != spelling.range) {
                self.texts.add(&value, response_index, || Some(spelling));
            }
        });
    }

    /// Adds the label before each of the `numbers` that is a whole word in a text.
    fn add_labels(&mut self, response_index: usize, text: &str, numbers: &BTreeSet<&str>) {
        for (label, number) in labeled_numbers(text, |word| numbers.contains(word)) {
            let key = ValueKey::named(&label.name, number);
            if !self.labels.in_response(&key, response_index).contains(&label) {
                self.labels.add(&key, response_index, || label);
            }
        }
    }

    fn add_hidden_fields(&mut self, response_index: usize, html: &str) {
        for (name, value) in hidden_fields(html) {
            let key = ValueKey::named(name, value);
            self.hidden_fields.add(name, response_index, || ());
            self.numeric_fields.add(&key, response_index, || name.to_owned());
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

        if wanted.is_searchable() {
            responses.extend(self.texts.first_and_recent(&wanted.value, before));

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

    pub(super) fn spellings(&self, wanted: &RequestValue, response_index: usize) -> Vec<&Spelling> {
        self.texts.in_response(&wanted.value, response_index).iter().flatten().collect()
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

    /// Returns a regular expression that captures the number after the label.
    pub(super) fn number_pattern(&self) -> String {
        format!("\\b{}(\\d+)\\b", regex::escape(&self.text()).replace("\\-", "-"))
    }

    /// Returns the label as it appears in the response.
    pub(super) fn text(&self) -> String {
        format!("{}{}", self.name, self.separator)
    }
}

/// Searches for many values at once, by their first [`NEEDLE_BYTES_MAX`] bytes.
struct PrefixSearcher {
    prefixes: AhoCorasick,
    /// For each prefix, the lengths of the values that start with it.
    lengths: Vec<BTreeSet<usize>>,
}

impl PrefixSearcher {
    fn new<'v>(values: impl Iterator<Item = &'v String>) -> Option<Self> {
        let mut lengths = BTreeMap::<&str, BTreeSet<usize>>::new();
        for value in values {
            let prefix = &value[..value.floor_char_boundary(NEEDLE_BYTES_MAX)];
            lengths.entry(prefix).or_default().insert(value.len());
        }

        // Building the automaton fails only beyond billions of states.
        let prefixes = AhoCorasick::new(lengths.keys()).ok()?;
        Some(Self { prefixes, lengths: lengths.into_values().collect() })
    }

    /// Visits each range, in each reading of a text, that has the prefix and the length of a value.
    fn each_candidate(&self, text: &str, mut visit: impl FnMut(&Reading<'_>, Range<usize>)) {
        each_reading(text, |reading| {
            for found in self.prefixes.find_overlapping_iter(reading.text) {
                for length in &self.lengths[found.pattern()] {
                    let range = found.start()..found.start() + length;
                    if reading.text.get(range.clone()).is_some() {
                        visit(reading, range);
                    }
                }
            }
        });
    }
}

/// Returns the wanted numbers that are whole words in a text and have a label.
pub(super) fn labeled_numbers(
    text: &str,
    is_wanted: impl Fn(&str) -> bool,
) -> impl Iterator<Item = (Label, &str)> {
    let mut offset = 0;
    text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()).filter_map(move |piece| {
        let before = &text[..offset];
        offset += piece.len();

        let word = piece.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
        if !word.starts_with(|c: char| c.is_ascii_digit()) || !is_wanted(word) {
            return None;
        }
        Some((Label::at_end_of(before)?, word))
    })
}

/// Returns the name and the value of each hidden field in a page.
pub(super) fn hidden_fields(html: &str) -> impl Iterator<Item = (&str, &str)> {
    html.split("<input").skip(1).filter_map(|rest| {
        let tag = rest.split('>').next()?;
        let is_hidden = attribute(tag, "type")?.eq_ignore_ascii_case("hidden");
        let name = attribute(tag, "name")?;
        is_hidden.then(|| (name, attribute(tag, "value").unwrap_or_default()))
    })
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
