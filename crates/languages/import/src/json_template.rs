//! JSON bodies with placeholders. Key order and the spelling of numbers are preserved.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::names::{is_distinct, is_secret};
use crate::text::{Piece, Slot, Text, as_text, in_quotes, quoted};

/// Deepest nesting of a `json` body in a test file.
const DEPTH_MAX: usize = 20;
/// Delimits the index of a placeholder while the JSON is parsed.
const MARK: char = '\u{e000}';

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Data {
    /// A number, `true`, `false`, or `null`, as it was written.
    Plain(String),
    Text(Text),
    /// An expression, whose value keeps its type.
    Typed(String),
    List(Vec<Data>),
    Map(Vec<(String, Data)>),
}

/// The members of an object, in order and with repeated names.
struct Members<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Members<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Members<'de> {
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

/// Whether the name is a valid mapping key in a test file.
pub(crate) fn is_key(name: &str) -> bool {
    !name.contains("${") && name.len() < 200 && name != "<<"
}

impl Data {
    /// Parses an object or array with placeholders only inside strings; `None` for other text.
    pub(crate) fn parse(text: &Text) -> Option<Self> {
        let (mut json, mut values) = (String::new(), Vec::new());
        for piece in text.pieces() {
            match piece {
                Piece::Fixed(fixed)
                    if fixed.contains(MARK) || fixed.to_lowercase().contains("\\ue000") =>
                {
                    return None;
                }
                Piece::Fixed(fixed) => json.push_str(fixed),
                Piece::Value(expr) => {
                    json.push_str(&format!("{MARK}{}{MARK}", values.len()));
                    values.push(expr.as_str());
                }
            }
        }
        let raw = serde_json::from_str(&json).ok()?;
        Self::of(raw, &values, DEPTH_MAX)
            .filter(|data| matches!(data, Self::List(_) | Self::Map(_)))
    }

    fn of(raw: &RawValue, values: &[&str], depth: usize) -> Option<Self> {
        let (json, depth) = (raw.get(), depth.checked_sub(1)?);
        Some(match json.bytes().next()? {
            b'{' => {
                let (Members(members), mut seen) =
                    (serde_json::from_str(json).ok()?, BTreeSet::new());
                let member = |(key, value): (String, &RawValue)| {
                    let is_usable = is_key(&key) && !key.contains(MARK) && seen.insert(key.clone());
                    Some((key, Self::of(value, values, depth).filter(|_| is_usable)?))
                };
                Self::Map(members.into_iter().map(member).collect::<Option<_>>()?)
            }
            b'[' => {
                let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
                Self::List(
                    items
                        .into_iter()
                        .map(|it| Self::of(it, values, depth))
                        .collect::<Option<_>>()?,
                )
            }
            b'"' => {
                let text: String = serde_json::from_str(json).ok()?;
                let piece = |(at, part): (usize, &str)| match at % 2 {
                    0 => Some(Piece::Fixed(part.to_owned())),
                    _ => Some(Piece::Value((*values.get(part.parse::<usize>().ok()?)?).to_owned())),
                };
                let text: Text = text.split(MARK).enumerate().map(piece).collect::<Option<_>>()?;
                Self::Text(if let [Piece::Value(expr)] = text.pieces() {
                    Text::value(as_text(expr))
                } else {
                    text
                })
            }
            _ => Self::Plain(json.to_owned()),
        })
    }

    /// Visits strings and numbers, each with the nearest key. Numbers are passed as text, with the
    /// flag set.
    pub(crate) fn visit(&mut self, key: &str, visit: &mut dyn FnMut(&str, &mut Text, bool)) {
        match self {
            Self::Text(text) => visit(key, text, false),
            Self::List(items) => {
                // Items of `tokens` are secrets, except numbers and words (a language model's
                // tokens).
                let one = key.strip_suffix('s').filter(|one| is_secret(one));
                for item in items {
                    let is_one =
                        matches!(item, Self::Text(it) if it.as_fixed().is_none_or(is_distinct));
                    item.visit(one.filter(|_| is_one).unwrap_or(key), visit);
                }
            }
            Self::Map(members) => {
                // In `{ "name": "password", "value": "…" }`, the name is the value's key.
                let named = members.iter().find_map(|(key, name)| match name {
                    Self::Text(name) if ["name", "key", "type"].contains(&&*key.to_lowercase()) => {
                        name.as_fixed().filter(|name| is_secret(name)).map(str::to_owned)
                    }
                    _ => None,
                });
                for (key, value) in members {
                    let named = named.as_deref().filter(|_| key.eq_ignore_ascii_case("value"));
                    value.visit(named.unwrap_or(key), visit);
                }
            }
            Self::Plain(written) if written.starts_with(|c: char| c.is_ascii_alphabetic()) => {}
            Self::Plain(_) | Self::Typed(_) => {
                let mut text = match &*self {
                    Self::Plain(number) => Text::from(number.as_str()),
                    other => Text::value(other.expression()),
                };
                visit(key, &mut text, true);
                if text.as_fixed().is_none() {
                    *self = Self::Typed(text.expression());
                }
            }
        }
    }

    /// Like [`Self::visit`], with the slots of a request.
    pub(crate) fn texts(&mut self, visit: &mut dyn FnMut(Slot, &str, &mut Text)) {
        self.visit("", &mut |name, text, is_number| {
            visit(if is_number { Slot::JsonNumber } else { Slot::JsonText }, name, text);
        });
    }

    /// The text that it was parsed from, with the strings that have changed since. `None` if one of
    /// them has escapes or placeholders there.
    pub(crate) fn respelled(&self, mut original: Text) -> Option<Text> {
        let leaves = |mut data: Self| {
            let mut all = Vec::new();
            data.visit("", &mut |_, text, _| all.push(text.clone()));
            all
        };
        let pairs = leaves(Self::parse(&original)?).into_iter().zip(leaves(self.clone()));
        let mut done = BTreeSet::new();
        for (old, new) in pairs.filter(|(old, new)| old != new) {
            let old = in_quotes(old.as_fixed().filter(|it| in_quotes(it).len() == it.len() + 2)?);
            let new = Text::from("\"").and(new).and("\"");
            let replaced = original.map_fixed(|fixed| {
                let parts = fixed.split(&old).map(Text::from);
                parts.reduce(|all, next| all.and(new.clone()).and(next)).unwrap_or_default()
            });
            if done.insert(old) && replaced == original {
                return None;
            }
            original = replaced;
        }
        Some(original)
    }

    /// As JSON without white space, if it has no placeholders.
    pub(crate) fn compact(&self) -> Option<String> {
        let string = |text: &str| serde_json::Value::from(text).to_string();
        Some(match self {
            Self::Plain(written) => written.clone(),
            Self::Text(text) => string(text.as_fixed()?),
            Self::Typed(_) => return None,
            Self::List(items) => {
                let items: Option<Vec<String>> = items.iter().map(Self::compact).collect();
                format!("[{}]", items?.join(","))
            }
            Self::Map(members) => {
                let member = |(key, it): &(String, Self)| Some(string(key) + ":" + &it.compact()?);
                let members: Option<Vec<String>> = members.iter().map(member).collect();
                format!("{{{}}}", members?.join(","))
            }
        })
    }

    /// As one expression.
    pub(crate) fn expression(&self) -> String {
        match self {
            Self::Plain(written) | Self::Typed(written) => written.clone(),
            Self::Text(text) => text.expression(),
            Self::List(items) => {
                format!("[{}]", items.iter().map(Self::expression).collect::<Vec<_>>().join(", "))
            }
            Self::Map(members) => {
                let members = members
                    .iter()
                    .map(|(key, value)| format!("{}: {}", quoted(key), value.expression()));
                format!("{{{}}}", members.collect::<Vec<_>>().join(", "))
            }
        }
    }
}

/// Appends a member to a JSONPath.
pub(crate) fn member_path(path: &str, key: &str) -> String {
    let is_word = key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && key.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_word { format!("{path}.{key}") } else { format!("{path}[{}]", in_quotes(key)) }
}
