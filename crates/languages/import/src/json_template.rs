//! JSON bodies with placeholders. Key order and the spelling of numbers are preserved.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::expression::{double_quoted, stringified};
use crate::names::{is_distinctive, is_secret};
use crate::text::{Piece, Slot, Text, TextVisitor};
use crate::yaml::is_valid_key;

/// Maximum nesting. It stays below the limit of a test file for a body with placeholders.
const DEPTH_MAX: usize = 20;
/// While the JSON is parsed, each placeholder is replaced with its index between two of these
/// private-use characters.
const MARKER: char = '\u{e000}';
/// [`MARKER`] as a JSON escape.
const ESCAPED_MARKER: &str = "\\ue000";

/// A JSON value that may contain expressions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum JsonTemplate {
    /// A number, `true`, `false`, or `null`, as it was written.
    Plain(String),
    /// A string.
    Text(Text),
    /// An expression, whose value keeps its type.
    Typed(String),
    List(Vec<JsonTemplate>),
    Map(Vec<(String, JsonTemplate)>),
}

impl JsonTemplate {
    /// Parses an object or array whose placeholders are all inside string values. Returns `None`
    /// for other text, and for JSON that the key `json` of a test file cannot express.
    pub(crate) fn parse(text: &Text) -> Option<Self> {
        let mut json = String::new();
        let mut placeholders = Vec::new();
        for piece in text.pieces() {
            match piece {
                Piece::Literal(literal) if contains_marker(literal) => return None,
                Piece::Literal(literal) => json.push_str(literal),
                Piece::Placeholder(expr) => {
                    json.push_str(&format!("{MARKER}{}{MARKER}", placeholders.len()));
                    placeholders.push(expr.as_str());
                }
            }
        }

        let raw = serde_json::from_str(&json).ok()?;
        let root = parse_value(raw, &placeholders, DEPTH_MAX)?;
        matches!(root, Self::List(_) | Self::Map(_)).then_some(root)
    }

    /// Visits the strings and numbers, each with the key that best describes it. A number is passed
    /// as text, and changes only if the visitor puts a placeholder into that text.
    pub(crate) fn visit_texts(&mut self, visit: &mut TextVisitor<'_>) {
        self.visit_under_key("", visit);
    }

    fn visit_under_key(&mut self, key: &str, visit: &mut TextVisitor<'_>) {
        let mut number = match self {
            Self::Text(text) => return visit(Slot::JsonText, key, text),
            Self::List(items) => return visit_items(items, key, visit),
            Self::Map(members) => return visit_members(members, visit),
            // `true`, `false`, and `null` are not visited.
            Self::Plain(word) if word.starts_with(|c: char| c.is_ascii_alphabetic()) => return,
            Self::Plain(number) => Text::from(number.as_str()),
            Self::Typed(expr) => Text::placeholder(expr.clone()),
        };

        visit(Slot::JsonNumber, key, &mut number);
        if number.as_literal().is_none() {
            *self = Self::Typed(number.expression());
        }
    }

    /// Takes the text that this value was parsed from, and replaces the strings in it that have
    /// changed since. Returns `None` if a changed value cannot be found there, because it is a
    /// number or is written with escapes or placeholders.
    ///
    /// A request whose body may be signed needs this to keep its exact bytes. Its body is parsed so
    /// that secrets can be replaced with placeholders, and then gets its formatting back. With
    /// `None`, the request keeps the parsed body, and loses the formatting.
    pub(crate) fn with_formatting_of(&self, original: Text) -> Option<Text> {
        let old_values = Self::parse(&original)?.into_texts();
        let new_values = self.clone().into_texts();

        let mut text = original;
        let mut replaced = BTreeSet::new();
        for (old, new) in old_values.into_iter().zip(new_values) {
            if old == new {
                continue;
            }

            let old = old.as_literal()?;
            let old_quoted = format!("\"{old}\"");
            let needs_escapes = double_quoted(old) != old_quoted;
            if needs_escapes {
                return None;
            }

            // All occurrences are replaced at once, so a repeated string is found only once.
            let updated = replace_values(&text, &old_quoted, &Text::from("\"").and(new).and("\""));
            let is_first_occurrence = replaced.insert(old_quoted);
            if is_first_occurrence && updated == text {
                return None;
            }
            text = updated;
        }
        Some(text)
    }

    /// Returns the strings and numbers, in their order.
    fn into_texts(mut self) -> Vec<Text> {
        let mut texts = Vec::new();
        self.visit_texts(&mut |_, _, text| texts.push(text.clone()));
        texts
    }

    /// Returns the value as JSON without white space, or `None` if it has placeholders.
    pub(crate) fn compact(&self) -> Option<String> {
        let json_string = |text: &str| serde_json::Value::from(text).to_string();
        match self {
            Self::Plain(written) => Some(written.clone()),
            Self::Text(text) => text.as_literal().map(json_string),
            Self::Typed(_) => None,
            Self::List(items) => {
                let items: Vec<String> = items.iter().map(Self::compact).collect::<Option<_>>()?;
                Some(format!("[{}]", items.join(",")))
            }
            Self::Map(members) => {
                let mut pairs = Vec::new();
                for (key, value) in members {
                    pairs.push(format!("{}:{}", json_string(key), value.compact()?));
                }
                Some(format!("{{{}}}", pairs.join(",")))
            }
        }
    }
}

/// Appends a member to a JSONPath.
pub(crate) fn member_path(path: &str, key: &str) -> String {
    let is_identifier = key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_identifier { format!("{path}.{key}") } else { format!("{path}[{}]", double_quoted(key)) }
}

fn contains_marker(json: &str) -> bool {
    json.contains(MARKER) || json.to_lowercase().contains(ESCAPED_MARKER)
}

/// `placeholders` holds the expressions that the markers in the JSON refer to.
fn parse_value(raw: &RawValue, placeholders: &[&str], levels_left: usize) -> Option<JsonTemplate> {
    let levels_left = levels_left.checked_sub(1)?;
    let json = raw.get();

    match json.bytes().next()? {
        b'{' => parse_object(json, placeholders, levels_left),
        b'[' => {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            let items = items.into_iter().map(|item| parse_value(item, placeholders, levels_left));
            Some(JsonTemplate::List(items.collect::<Option<_>>()?))
        }
        b'"' => parse_string(json, placeholders).map(JsonTemplate::Text),
        _ => Some(JsonTemplate::Plain(json.to_owned())),
    }
}

fn parse_object(json: &str, placeholders: &[&str], levels_left: usize) -> Option<JsonTemplate> {
    let RawMembers(raw_members) = serde_json::from_str(json).ok()?;

    let mut members = Vec::new();
    let mut seen_keys = BTreeSet::new();
    for (key, value) in raw_members {
        // The object becomes a YAML mapping, whose keys must be unique and have no placeholders.
        if !is_valid_key(&key) || key.contains(MARKER) || !seen_keys.insert(key.clone()) {
            return None;
        }
        members.push((key, parse_value(value, placeholders, levels_left)?));
    }
    Some(JsonTemplate::Map(members))
}

fn parse_string(json: &str, placeholders: &[&str]) -> Option<Text> {
    let string: String = serde_json::from_str(json).ok()?;

    // Literal text and the indexes of placeholders alternate.
    let mut text = Text::default();
    for (position, part) in string.split(MARKER).enumerate() {
        if position % 2 == 0 {
            text.push_str(part);
        } else {
            let expr = *placeholders.get(part.parse::<usize>().ok()?)?;
            text.push(Piece::Placeholder(expr.to_owned()));
        }
    }

    // In a test file, a lone placeholder keeps the type of its value, but this must be a string.
    match text.pieces() {
        [Piece::Placeholder(expr)] => Some(Text::placeholder(stringified(expr))),
        _ => Some(text),
    }
}

/// Visits the items of a list under the list's key.
///
/// The items of a list such as `tokens` get the singular key, which marks them as secrets. Numbers
/// and ordinary words do not, because they are more likely the tokens of a language model.
fn visit_items(items: &mut [JsonTemplate], key: &str, visit: &mut TextVisitor<'_>) {
    let singular_key = key.strip_suffix('s').filter(|singular| is_secret(singular)).unwrap_or(key);
    for item in items {
        let may_be_secret = match item {
            JsonTemplate::Text(text) => text.as_literal().is_none_or(is_distinctive),
            _ => false,
        };
        item.visit_under_key(if may_be_secret { singular_key } else { key }, visit);
    }
}

/// Visits the members of an object under their keys. As an exception, the value in
/// `{ "name": "password", "value": "…" }` gets the key `password`.
fn visit_members(members: &mut [(String, JsonTemplate)], visit: &mut TextVisitor<'_>) {
    let secret_name = members.iter().find_map(|(key, value)| {
        let JsonTemplate::Text(name) = value else { return None };
        let name = name.as_literal()?;
        let is_name = matches!(key.to_lowercase().as_str(), "name" | "key" | "type");
        (is_name && is_secret(name)).then(|| name.to_owned())
    });

    for (key, value) in members {
        match &secret_name {
            Some(name) if key.eq_ignore_ascii_case("value") => value.visit_under_key(name, visit),
            _ => value.visit_under_key(key, visit),
        }
    }
}

/// Replaces a quoted string in the literal pieces of a JSON text, except where it is a key.
fn replace_values(text: &Text, old: &str, new: &Text) -> Text {
    text.map_literals(|literal| {
        let mut parts = literal.split(old);
        let mut result = Text::from(parts.next().unwrap_or_default());
        for following in parts {
            let is_key = following.trim_start().starts_with(':');
            let string = if is_key { Text::from(old) } else { new.clone() };
            result = result.and(string).and(following);
        }
        result
    })
}

/// The members of an object, in order and with repeated names.
struct RawMembers<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for RawMembers<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(RawMembers(Vec::new()))
    }
}

impl<'de> Visitor<'de> for RawMembers<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}
