//! Index from request values to the responses that contain them. Each response is scanned once.

use std::collections::{BTreeMap, BTreeSet};

use aho_corasick::AhoCorasick;
use serde_json::Value;

use super::value::{RequestValue, entity};
use crate::json_template::member_path;
use crate::names::is_number;
use crate::recording::select::Exchange;
use crate::text::percent_decoded;

/// Maximum number of occurrences kept per value and response.
const OCCURRENCES_MAX: usize = 8;
/// Only a prefix of a value is searched for; the capture then verifies the whole value.
const NEEDLE_BYTES_MAX: usize = 64;
/// Maximum length of the signs between a name and its number.
const SIGNS_MAX: usize = 10;

fn needles(wanted: &RequestValue) -> Vec<String> {
    let start =
        |(text, _): (String, _)| text[..text.floor_char_boundary(NEEDLE_BYTES_MAX)].to_owned();
    wanted.spellings().into_iter().filter(|_| wanted.is_searched()).map(start).collect()
}

/// The name before a number, and the signs between them: `issues` and `/`, or `data-id` and `="`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Label {
    pub(super) name: String,
    pub(super) signs: String,
}

fn label_at_end(before: &str) -> Option<Label> {
    let before = &before[before.floor_char_boundary(before.len().saturating_sub(80))..];
    let start = before.trim_end_matches(|c| "\"' :=/\\-[".contains(c));
    let signs = &before[start.len()..];
    let name = &start
        [start.trim_end_matches(|c: char| c.is_ascii_alphanumeric() || "_-".contains(c)).len()..];
    (signs.len() <= SIGNS_MAX
        && signs.contains([':', '=', '/', '-'])
        && name.starts_with(char::is_alphabetic))
    .then(|| Label { name: name.to_owned(), signs: signs.to_owned() })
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

/// A value in a JSON response.
#[derive(Debug, Clone)]
pub(super) struct Leaf {
    pub(super) path: String,
    /// Its own key; `parent` is the key of the enclosing object.
    pub(super) key: String,
    pub(super) parent: String,
    pub(super) is_number: bool,
}

/// For each key, what responses have of it, by their index.
type ByResponse<T> = BTreeMap<String, BTreeMap<usize, Vec<T>>>;

fn add<T>(all: &mut ByResponse<T>, key: &str, at: usize, item: impl FnOnce() -> T) {
    if let Some(items) = all.get_mut(key).map(|it| it.entry(at).or_default())
        && items.len() < OCCURRENCES_MAX
    {
        items.push(item());
    }
}

fn of<'i, T>(all: &'i ByResponse<T>, key: &str, at: usize) -> &'i [T] {
    all.get(key).and_then(|it| it.get(&at)).map_or(&[], Vec::as_slice)
}

/// The first response before another that has a key, and the last few.
fn first_and_last<T>(all: &ByResponse<T>, key: &str, before: usize) -> impl Iterator<Item = usize> {
    let earlier = all.get(key).into_iter().flat_map(move |it| it.range(..before)).map(|it| *it.0);
    earlier.clone().take(1).chain(earlier.rev().take(OCCURRENCES_MAX))
}

#[derive(Debug, Default)]
pub(super) struct Index {
    /// By search string.
    texts: ByResponse<()>,
    /// Values of JSON, by their text.
    leaves: ByResponse<Leaf>,
    /// Short numbers, by [`RequestValue::key`].
    labels: ByResponse<Label>,
    /// The names of hidden fields with a short number, by [`RequestValue::key`].
    numbered_fields: ByResponse<String>,
    /// Hidden fields, by name.
    fields: ByResponse<()>,
    /// By value: the response that sets the cookie, its name, and whether it is percent-encoded.
    cookies: BTreeMap<String, (usize, String, bool)>,
}

impl Index {
    pub(super) fn new(exchanges: &[Exchange<'_>], wanted: &[RequestValue]) -> Self {
        fn keyed<T>(keys: impl Iterator<Item = String>) -> ByResponse<T> {
            keys.map(|key| (key, BTreeMap::new())).collect()
        }
        let numbers = || wanted.iter().filter(|it| is_number(&it.value));
        let mut index = Self {
            texts: keyed(wanted.iter().flat_map(needles)),
            leaves: keyed(wanted.iter().map(|it| it.value.clone())),
            labels: keyed(numbers().map(RequestValue::key)),
            numbered_fields: keyed(numbers().map(RequestValue::key)),
            fields: keyed(wanted.iter().map(|it| it.name.clone())),
            cookies: BTreeMap::new(),
        };
        let numbers: BTreeSet<&str> = numbers().map(|it| &*it.value).collect();
        let needles: Vec<String> = index.texts.keys().cloned().collect();
        // It fails only beyond billions of states.
        let Ok(searcher) = AhoCorasick::new(&needles) else { return index };
        for (at, exchange) in exchanges.iter().enumerate() {
            let url = Some(exchange.url()).filter(|_| exchange.is_redirected());
            for text in
                exchange.headers().map(|(_, value)| value).chain(url).chain([&*exchange.text])
            {
                for found in searcher.find_overlapping_iter(text) {
                    add(&mut index.texts, &needles[found.pattern()], at, || ());
                }
                index.add_labels(at, text, &numbers);
            }
            index.add_fields(at, &exchange.text);
            if let Ok(json) = serde_json::from_str(&exchange.text) {
                index.add_leaves(at, &json, &mut "$".to_owned(), ("", ""));
            }
            for (name, value) in exchange.cookies() {
                let plain = percent_decoded(value).unwrap_or_default();
                index.cookies.entry(value.to_owned()).or_insert((at, name.to_owned(), false));
                index.cookies.entry(plain).or_insert((at, name.to_owned(), true));
            }
        }
        index
    }

    fn add_labels(&mut self, at: usize, text: &str, numbers: &BTreeSet<&str>) {
        let mut start = 0;
        for piece in text.split_inclusive(|c: char| !c.is_ascii_alphanumeric()) {
            let word = piece.trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
            if word.starts_with(|c: char| c.is_ascii_digit())
                && numbers.contains(word)
                && let Some(label) = label_at_end(&text[..start])
            {
                let key = format!("{}\n{word}", entity(&label.name));
                if !of(&self.labels, &key, at).contains(&label) {
                    add(&mut self.labels, &key, at, || label);
                }
            }
            start += piece.len();
        }
    }

    fn add_fields(&mut self, at: usize, text: &str) {
        let tags = text.split("<input").skip(1).filter_map(|it| it.split('>').next());
        for tag in tags
            .filter(|it| attribute(it, "type").is_some_and(|it| it.eq_ignore_ascii_case("hidden")))
        {
            let Some(name) = attribute(tag, "name") else { continue };
            let key = format!("{}\n{}", entity(name), attribute(tag, "value").unwrap_or_default());
            add(&mut self.fields, name, at, || ());
            add(&mut self.numbered_fields, &key, at, || name.to_owned());
        }
    }

    fn add_leaves(
        &mut self,
        at: usize,
        json: &Value,
        path: &mut String,
        (parent, key): (&str, &str),
    ) {
        let length = path.len();
        let mut below = |this: &mut Self, step: String, value, keys| {
            path.push_str(&step);
            this.add_leaves(at, value, path, keys);
            path.truncate(length);
        };
        match json {
            Value::Array(items) => items
                .iter()
                .zip(0..)
                .for_each(|(it, n): (_, usize)| below(self, format!("[{n}]"), it, (parent, key))),
            Value::Object(members) => members
                .iter()
                .for_each(|(name, it)| below(self, member_path("", name), it, (key, name))),
            Value::String(_) | Value::Number(_) => {
                let text =
                    json.as_str().map_or_else(|| json.to_string().into(), std::borrow::Cow::from);
                add(&mut self.leaves, &text, at, || Leaf {
                    path: path.clone(),
                    key: key.to_owned(),
                    parent: parent.to_owned(),
                    is_number: json.is_number(),
                });
            }
            Value::Null | Value::Bool(_) => {}
        }
    }

    /// Responses before a request that may contain a value: the first, then the latest ones.
    pub(super) fn responses(&self, wanted: &RequestValue, before: usize) -> Vec<usize> {
        let (key, needles) = (wanted.key(), needles(wanted));
        let mut all: BTreeSet<usize> = first_and_last(&self.leaves, &wanted.value, before)
            .chain(first_and_last(&self.labels, &key, before))
            .chain(first_and_last(&self.numbered_fields, &key, before))
            .chain(needles.iter().flat_map(|it| first_and_last(&self.texts, it, before)))
            .collect();
        // A short number is in many responses by chance, so each can be the first that means it.
        match wanted.is_searched() {
            true => all.pop_first().into_iter().chain(all.into_iter().rev()).collect(),
            false => all.into_iter().collect(),
        }
    }

    /// The pages before a request that have a hidden field, the latest first.
    pub(super) fn pages_with(&self, field: &str, before: usize) -> impl Iterator<Item = usize> {
        first_and_last(&self.fields, field, before).skip(1)
    }

    pub(super) fn leaves(&self, wanted: &RequestValue, at: usize) -> &[Leaf] {
        of(&self.leaves, &wanted.value, at)
    }

    pub(super) fn labels(&self, wanted: &RequestValue, at: usize) -> &[Label] {
        of(&self.labels, &wanted.key(), at)
    }

    pub(super) fn numbered_fields(&self, wanted: &RequestValue, at: usize) -> &[String] {
        of(&self.numbered_fields, &wanted.key(), at)
    }

    /// The name of a cookie with this value that was set before a request, and whether it is
    /// encoded.
    pub(super) fn cookie(&self, value: &str, before: usize) -> Option<(String, bool)> {
        let (_, name, is_encoded) = self.cookies.get(value).filter(|(at, ..)| *at < before)?;
        Some((name.clone(), *is_encoded))
    }
}
