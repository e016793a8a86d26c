//! Comparison, size limits, and formatting of values.

use std::cmp::Ordering;
use std::fmt::{self, Write as _};
use std::sync::Arc;

use super::{Value, VerbatimNumber};

/// Maximum nesting of a value: that of parsed JSON, plus room for what expressions wrap around it.
const DEPTH_MAX: usize = 256;
/// Maximum number of nodes in a value, with shared parts expanded: a variable that is doubled in a
/// loop must not become a terabyte of JSON.
pub const NODES_MAX: usize = 1 << 18;
/// Maximum bytes of text in a value, with shared parts expanded.
pub const TEXT_BYTES_MAX: usize = 16 << 20;

impl Value {
    /// A text value.
    #[must_use]
    pub fn text(text: &str) -> Self {
        Self::Text(Arc::from(text))
    }

    /// The value as JSON.
    #[must_use]
    pub fn json_text(&self) -> String {
        let mut text = String::new();
        self.write_json(&mut text);
        text
    }

    /// Appends the value as JSON. Numbers that JSON lacks become null.
    pub fn write_json(&self, out: &mut String) {
        match self {
            Self::Null => out.push_str("null"),
            Self::Bool(_) | Self::Int(_) => write!(out, "{self}").unwrap_or_default(),
            Self::Float(number) => {
                write!(out, "{}", serde_json::Value::from(*number)).unwrap_or_default();
            }
            // This is a number that keeps its original spelling, such as an ID of twenty digits.
            Self::Written(number) => number.write_json(out),
            Self::Text(text) => quote(text, out),
            // Bytes are displayed as base64, which needs no escaping.
            Self::Binary(bytes) => write!(out, "\"{bytes}\"").unwrap_or_default(),
            Self::List(items) => {
                out.push('[');
                for (at, item) in items.iter().enumerate() {
                    out.push_str(if at > 0 { "," } else { "" });
                    item.write_json(out);
                }
                out.push(']');
            }
            Self::Map(members) if members.keeps_order() => write_object(members.in_order(), out),
            Self::Map(members) => write_object(members.iter(), out),
        }
    }

    /// The name of its type, for messages.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Null => "nothing",
            Self::Bool(_) => "true or false",
            Self::Int(_) | Self::Float(_) | Self::Written(_) => "a number",
            Self::Text(_) => "a string",
            Self::Binary(_) => "bytes",
            Self::List(_) => "a list",
            Self::Map(_) => "a map",
        }
    }

    /// The number, as far as an `f64` can hold it.
    #[expect(clippy::cast_precision_loss, reason = "for comparison with a floating number")]
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Int(number) => Some(*number as f64),
            Self::Float(number) => Some(*number),
            Self::Written(number) => Some(number.to_f64()),
            _ => None,
        }
    }

    /// Equality in the expression language, which compares numbers by value.
    pub fn equals(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => a == b,
            (Self::Written(code), Self::Text(text)) | (Self::Text(text), Self::Written(code)) => {
                code.is_code() && code.as_str() == &**text
            }
            (Self::Int(_) | Self::Float(_) | Self::Written(_), _) => {
                self.order(other) == Some(Ordering::Equal)
            }
            (Self::List(a), Self::List(b)) => {
                a.len() == b.len() && a.iter().zip(b.iter()).all(|(a, b)| a.equals(b))
            }
            (Self::Map(a), Self::Map(b)) => {
                a.len() == b.len()
                    && a.iter().zip(b.iter()).all(|((ka, a), (kb, b))| ka == kb && a.equals(b))
            }
            _ => self == other,
        }
    }

    /// Compares two numbers or two texts; `None` for other values.
    pub fn order(&self, other: &Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => Some(a.cmp(b)),
            (Self::Text(a), Self::Text(b)) => Some(a.cmp(b)),
            (Self::Written(a), Self::Written(b)) => Some(a.order(b)),
            (Self::Written(a), Self::Int(b)) => Some(a.order(&i128::from(*b).into())),
            (Self::Int(a), Self::Written(b)) => Some(VerbatimNumber::from(i128::from(*a)).order(b)),
            _ => self.as_f64()?.partial_cmp(&other.as_f64()?),
        }
    }

    /// The value, unless it is too large or too deep to traverse.
    #[must_use]
    pub fn bounded(self) -> Option<Self> {
        let mut budget = SizeBudget { nodes: NODES_MAX, text_bytes: TEXT_BYTES_MAX };
        budget.take_value(&self, DEPTH_MAX).then_some(self)
    }

    /// Returns the approximate size in a plan, in bytes. The constants allow for JSON syntax.
    pub fn weight(&self) -> usize {
        match self {
            Self::Null | Self::Bool(_) | Self::Int(_) | Self::Float(_) => 8,
            Self::Written(number) => number.as_str().len() + 24,
            Self::Text(text) => text.len() + 8,
            Self::Binary(bytes) => bytes.0.len() * 4 / 3 + 32,
            Self::List(items) => items.iter().map(Self::weight).sum::<usize>() + 8,
            Self::Map(entries) => {
                entries.iter().map(|(key, value)| key.len() + value.weight()).sum::<usize>() + 8
            }
        }
    }
}

fn write_object<'v>(members: impl Iterator<Item = (&'v String, &'v Value)>, out: &mut String) {
    out.push('{');
    for (at, (key, value)) in members.enumerate() {
        out.push_str(if at > 0 { "," } else { "" });
        quote(key, out);
        out.push(':');
        value.write_json(out);
    }
    out.push('}');
}

/// What is left of the size limits while a value is traversed.
struct SizeBudget {
    nodes: usize,
    text_bytes: usize,
}

impl SizeBudget {
    /// Deducts a value that may nest `depth` levels. Returns false as soon as it exceeds a limit.
    fn take_value(&mut self, value: &Value, depth: usize) -> bool {
        let Some(nodes) = self.nodes.checked_sub(1) else { return false };
        self.nodes = nodes;

        match value {
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => true,
            Value::Written(number) => self.take_bytes(number.as_str().len()),
            Value::Text(text) => self.take_bytes(text.len()),
            Value::Binary(bytes) => self.take_bytes(bytes.0.len()),
            Value::List(items) => {
                depth > 0 && items.iter().all(|item| self.take_value(item, depth - 1))
            }
            Value::Map(entries) => {
                depth > 0
                    && entries.keys().all(|key| self.take_bytes(key.len()))
                    && entries.values().all(|item| self.take_value(item, depth - 1))
            }
        }
    }

    fn take_bytes(&mut self, bytes: usize) -> bool {
        let Some(left) = self.text_bytes.checked_sub(bytes) else { return false };
        self.text_bytes = left;
        true
    }
}

/// Appends `text` as a JSON string.
pub fn quote(text: &str, out: &mut String) {
    out.push('"');

    // Most strings need no escape, so everything before the first one is copied at once.
    let plain = text.bytes().position(|byte| matches!(byte, ..b' ' | b'"' | b'\\'));
    let (plain, rest) = text.split_at(plain.unwrap_or(text.len()));
    out.push_str(plain);

    for c in rest.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\t' => out.push_str("\\t"),
            c if c < ' ' => write!(out, "\\u{:04x}", u32::from(c)).unwrap_or_default(),
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Renders the value for a template: text verbatim, `null` as empty text, lists and maps as JSON.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => Ok(()),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Int(number) => write!(f, "{number}"),
            Self::Float(number) => write!(f, "{number}"),
            Self::Written(number) => f.write_str(number.as_str()),
            Self::Text(text) => f.write_str(text),
            Self::Binary(bytes) => bytes.fmt(f),
            Self::List(_) | Self::Map(_) => f.write_str(&self.json_text()),
        }
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<i64> for Value {
    fn from(number: i64) -> Self {
        Self::Int(number)
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Float(number)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::text(text)
    }
}
