//! Parses YAML into JSON values, for API descriptions and Kubernetes manifests.
//!
//! The tree is built here because `serde-saphyr` applies YAML's rules for numbers. Those would turn
//! the example `+4915112345678` into a number without its sign, and `0x1F` into 31.

use std::collections::BTreeMap;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, StrInput};
use serde_json::{Map, Value};

const DEPTH_MAX: usize = 100;
/// Maximum number of bytes copied for anchors and aliases. Without a limit, aliases of aliases let
/// a small file grow exponentially.
const COPIED_BYTES_MAX: usize = 64 << 20;
/// The ID that the parser gives to a value without an anchor.
const NO_ANCHOR: usize = 0;

/// Why a text is not usable YAML. The message follows the name of the file.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum YamlError {
    #[error("its YAML is broken: {0}")]
    Syntax(#[from] ScanError),
    #[error("its YAML has more than {} levels", DEPTH_MAX)]
    TooDeep,
    #[error("its YAML aliases expand too far")]
    AliasesTooLarge,
    #[error("a YAML alias refers to itself")]
    RecursiveAlias,
    #[error("its YAML is empty")]
    Empty,
}

/// Why a file is not a usable document. The message follows the name of the file.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum DocumentError {
    #[error(transparent)]
    Decode(#[from] hyperscale_charset::DecodeError),
    #[error("its JSON is broken: {0}")]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Yaml(#[from] YamlError),
}

/// Parses a file that has a JSON object, or any YAML document.
///
/// # Errors
///
/// If the file is malformed, or exceeds a limit.
pub fn parse_json_or_yaml(bytes: &[u8]) -> Result<Value, DocumentError> {
    let text = hyperscale_charset::decode(bytes)?.text;
    Ok(if text.trim_start().starts_with('{') {
        serde_json::from_str(&text)?
    } else {
        parse(&text)?
    })
}

/// Parses the first document of a YAML text.
fn parse(text: &str) -> Result<Value, YamlError> {
    next_document(&mut Parser::new_from_str(text))?.ok_or(YamlError::Empty)
}

/// Parses all documents of a YAML text into JSON values.
///
/// # Errors
///
/// If the text is not YAML, or exceeds a limit.
pub fn parse_yaml_documents(text: &str) -> Result<Vec<Value>, YamlError> {
    let mut parser = Parser::new_from_str(text);
    std::iter::from_fn(|| next_document(&mut parser).transpose()).collect()
}

fn next_document<'a>(parser: &mut Parser<'a, StrInput<'a>>) -> Result<Option<Value>, YamlError> {
    let mut builder = TreeBuilder::default();

    while let Some(event) = parser.next_event() {
        let (event, _span) = event?;
        match event {
            Event::SequenceStart(anchor, _) => builder.open(Value::Array(Vec::new()), anchor)?,
            Event::MappingStart(anchor, _) => builder.open(Value::Object(Map::new()), anchor)?,
            Event::SequenceEnd | Event::MappingEnd => builder.close()?,
            Event::Scalar(text, style, anchor, _) => builder.add(scalar(&text, style), anchor)?,
            Event::Alias(anchor) => builder.add_alias(anchor)?,
            Event::StreamEnd => break,
            _ => {}
        }

        if builder.root.is_some() {
            break;
        }
    }
    Ok(builder.root)
}

/// Assembles a value from the events of the parser.
#[derive(Default)]
struct TreeBuilder {
    /// The collections around the current position, outermost first.
    stack: Vec<OpenCollection>,
    /// The complete values that have an anchor, by its ID.
    anchors: BTreeMap<usize, Value>,
    budget: CopyBudget,
    /// The document, once it is complete.
    root: Option<Value>,
}

impl TreeBuilder {
    fn open(&mut self, value: Value, anchor: usize) -> Result<(), YamlError> {
        if self.stack.len() >= DEPTH_MAX {
            return Err(YamlError::TooDeep);
        }
        self.stack.push(OpenCollection { value, pending_key: None, anchor });
        Ok(())
    }

    fn close(&mut self) -> Result<(), YamlError> {
        match self.stack.pop() {
            Some(collection) => self.add(collection.value, collection.anchor),
            None => self.add(Value::Null, NO_ANCHOR),
        }
    }

    fn add_alias(&mut self, anchor: usize) -> Result<(), YamlError> {
        // The parser rejects unknown anchors, so a missing one belongs to an open collection.
        let original = self.anchors.get(&anchor).ok_or(YamlError::RecursiveAlias)?;
        let copy = self.budget.copy(original)?;
        self.add(copy, NO_ANCHOR)
    }

    /// Adds a complete value to the innermost collection, or makes it the root.
    fn add(&mut self, value: Value, anchor: usize) -> Result<(), YamlError> {
        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, self.budget.copy(&value)?);
        }

        match self.stack.last_mut() {
            Some(parent) => parent.push(value),
            None => self.root = Some(value),
        }
        Ok(())
    }
}

/// A list or mapping that is not closed yet.
struct OpenCollection {
    value: Value,
    /// In a mapping, the key whose value comes next.
    pending_key: Option<String>,
    anchor: usize,
}

impl OpenCollection {
    /// Adds the next child. The children of a mapping alternate between keys and values.
    fn push(&mut self, child: Value) {
        match (&mut self.value, self.pending_key.take(), child) {
            (Value::Array(items), _, item) => items.push(item),
            (_, None, Value::String(key)) => self.pending_key = Some(key),
            // A JSON key is always a string, even a status code such as `200`.
            (_, None, key) => self.pending_key = Some(key.to_string()),
            (Value::Object(members), Some(key), source) if key == "<<" && is_mergeable(&source) => {
                merge_entries(members, source);
            }
            (mapping, Some(key), value) => mapping[key] = value,
        }
    }
}

/// Whether a value is a mapping or a list of mappings, as the merge key `<<` requires.
fn is_mergeable(value: &Value) -> bool {
    value.is_object() || value.as_array().is_some_and(|items| items.iter().all(Value::is_object))
}

/// Adds the entries that a mapping does not have yet. So in a list, earlier mappings win.
fn merge_entries(members: &mut Map<String, Value>, source: Value) {
    match source {
        Value::Object(entries) => {
            for (key, value) in entries {
                members.entry(key).or_insert(value);
            }
        }
        Value::Array(mappings) => {
            for mapping in mappings {
                merge_entries(members, mapping);
            }
        }
        _ => {}
    }
}

/// Enforces [`COPIED_BYTES_MAX`].
#[derive(Default)]
struct CopyBudget {
    copied_bytes: usize,
}

impl CopyBudget {
    fn copy(&mut self, value: &Value) -> Result<Value, YamlError> {
        let size = approximate_size(value, DEPTH_MAX).ok_or(YamlError::AliasesTooLarge)?;
        self.copied_bytes = self.copied_bytes.saturating_add(size);
        if self.copied_bytes > COPIED_BYTES_MAX {
            return Err(YamlError::AliasesTooLarge);
        }
        Ok(value.clone())
    }
}

/// Returns the bytes that a value takes in memory, or `None` if it is nested too deeply.
fn approximate_size(value: &Value, levels_left: usize) -> Option<usize> {
    let mut size = size_of::<Value>();
    match value {
        Value::Array(items) => {
            for item in items {
                size += approximate_size(item, levels_left.checked_sub(1)?)?;
            }
        }
        Value::Object(members) => {
            for (key, member) in members {
                size += key.len() + approximate_size(member, levels_left.checked_sub(1)?)?;
            }
        }
        Value::String(text) => size += text.len(),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
    Some(size)
}

/// An unquoted scalar is a number, a boolean, or null if JSON would read it as one.
fn scalar(text: &str, style: ScalarStyle) -> Value {
    if style != ScalarStyle::Plain || text.starts_with(['"', '[', '{']) {
        return text.into();
    }
    match text {
        "" | "~" => Value::Null,
        _ => serde_json::from_str(text).unwrap_or_else(|_| text.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scalar_that_json_would_not_read_as_a_number_keeps_its_text() {
        for text in ["007", "007.10", "+4915112345678", "0x1F", "01e2", "1e999", "1_000", "no"] {
            assert_eq!(parse(text).unwrap(), text);
        }
    }

    #[test]
    fn aliases_and_nesting_are_limited() {
        let mut doubling = format!("a0: &a0 {}\n", "x".repeat(1 << 20));
        for level in 1..10 {
            doubling += &format!("a{level}: &a{level} [*a{0}, *a{0}]\n", level - 1);
        }
        let nested = "[".repeat(DEPTH_MAX + 1) + &"]".repeat(DEPTH_MAX + 1);

        assert!(matches!(parse(&doubling), Err(YamlError::AliasesTooLarge)));
        assert!(matches!(parse(&nested), Err(YamlError::TooDeep)));
        assert!(matches!(parse("&a [*a]"), Err(YamlError::RecursiveAlias)));
    }

    #[test]
    fn own_keys_and_earlier_mappings_win_when_a_list_is_merged() {
        let text = "
first: &first { a: 1, b: 1 }
second: &second { b: 2, c: 2, d: 2 }
merged: { a: 0, <<: [*first, *second], d: 0 }
";

        let document = parse(text).unwrap();

        assert_eq!(document["merged"], serde_json::json!({ "a": 0, "b": 1, "c": 2, "d": 0 }));
    }
}
