//! YAML as JSON values, for API descriptions.

use std::collections::BTreeMap;

use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::{Map, Value};

const DEPTH_MAX: usize = 100;
/// Maximum number of bytes copied for anchors and aliases.
const COPIED_MAX: usize = 64 << 20;

/// A list or mapping that is not closed yet.
struct OpenCollection {
    value: Value,
    key: Option<String>,
    anchor: usize,
}

fn scalar(text: &str, style: ScalarStyle) -> Value {
    let is_bare = style == ScalarStyle::Plain && !text.starts_with(['"', '[', '{']);
    match text {
        "" | "~" if is_bare => Value::Null,
        _ => serde_json::from_str(text).ok().filter(|_| is_bare).unwrap_or_else(|| text.into()),
    }
}

/// Approximate size in bytes; `None` if it is nested too deeply.
fn weight(value: &Value, depth: usize) -> Option<usize> {
    let inner = |value| weight(value, depth.checked_sub(1)?);
    let own = match value {
        Value::Array(items) => items.iter().map(inner).sum::<Option<usize>>()?,
        Value::Object(members) => {
            members.iter().map(|(key, it)| Some(key.len() + inner(it)?)).sum::<Option<usize>>()?
        }
        other => other.as_str().map_or(0, str::len),
    };
    Some(own + size_of::<Value>())
}

/// The first document.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    let mut parser = Parser::new_from_str(text);
    let (mut open, mut anchors, mut copied) =
        (Vec::<OpenCollection>::new(), BTreeMap::new(), 0usize);
    let mut copy = |value: &Value| {
        copied = copied.saturating_add(weight(value, DEPTH_MAX).unwrap_or(usize::MAX));
        (copied <= COPIED_MAX).then(|| value.clone()).ok_or("its YAML aliases expand too far")
    };
    while let Some(event) = parser.next_event() {
        let (event, _) = event.map_err(|error| format!("its YAML is broken: {error}"))?;
        let (value, anchor) = match event {
            Event::SequenceStart(..) | Event::MappingStart(..) if open.len() >= DEPTH_MAX => {
                return Err(format!("its YAML has more than {DEPTH_MAX} levels"));
            }
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                let is_list = matches!(event, Event::SequenceStart(..));
                let value =
                    if is_list { Value::Array(Vec::new()) } else { Value::Object(Map::new()) };
                open.push(OpenCollection { value, key: None, anchor });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                open.pop().map_or((Value::Null, 0), |it| (it.value, it.anchor))
            }
            Event::Scalar(text, style, anchor, _) => (scalar(&text, style), anchor),
            Event::Alias(anchor) => {
                (copy(anchors.get(&anchor).ok_or("a YAML alias refers to itself")?)?, 0)
            }
            Event::StreamEnd => break,
            _ => continue,
        };
        if anchor > 0 {
            anchors.insert(anchor, copy(&value)?);
        }
        let Some(OpenCollection { value: around, key, .. }) = open.last_mut() else {
            return Ok(value);
        };
        match (around, key.take(), value) {
            (Value::Array(items), _, value) => items.push(value),
            (_, None, Value::String(name)) => *key = Some(name),
            (_, None, other) => *key = Some(other.to_string()),
            (Value::Object(members), Some(name), Value::Object(merged)) if name == "<<" => {
                merged
                    .into_iter()
                    .for_each(|(name, value)| _ = members.entry(name).or_insert(value));
            }
            (around, Some(name), value) => around[name] = value,
        }
    }
    Err("its YAML is empty".to_owned())
}
