//! Generates the JSON Schema from the table of keys.

use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Kind, Section};
use serde_json::{Map, Value, json};

use super::wording::sentence;
use crate::keys::{keys_of, sections};

/// Matches a string with a `${…}` placeholder.
const PLACEHOLDER_PATTERN: &str = r"\$\{.+\}";

/// The JSON Schema (draft 2020-12) of test files, for editors.
#[must_use]
pub fn json_schema(protocols: Registry) -> Value {
    let definitions: Map<String, Value> = sections(protocols)
        .filter(|section| !section.keys.is_empty())
        .map(|section| (section.name.to_owned(), section_schema(protocols, section)))
        .collect();
    json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Hyperscale test",
        "$ref": "#/$defs/test",
        "$defs": definitions,
    })
}

fn section_schema(protocols: Registry, section: &'static Section) -> Value {
    let properties: Map<String, Value> =
        keys_of(protocols, section).map(|key| (key.name.to_owned(), key_schema(key))).collect();

    // An environment variable without a default is declared as `NAME:`, without a value.
    let kind = if section.name == "env" { json!(["object", "null"]) } else { json!("object") };
    let mut schema = json!({
        "type": kind,
        "properties": properties,
        "additionalProperties": false,
    });

    if !section.required.is_empty() {
        schema["required"] = json!(section.required);
    }
    if !section.doc.is_empty() {
        schema["description"] = json!(section.doc);
    }
    schema
}

fn key_schema(key: &Key) -> Value {
    let mut schema = kind_schema(&key.kind);
    if let Some(object) = schema.as_object_mut() {
        let default = if key.default.is_empty() {
            String::new()
        } else {
            format!(" Default: {}.", key.default)
        };
        object.insert("description".to_owned(), json!(format!("{}{default}", sentence(key.doc))));
    }
    schema
}

/// Any value can be a placeholder, so non-string kinds also accept strings.
fn kind_schema(kind: &Kind) -> Value {
    match kind {
        // The compiler reads the text of any scalar, so `404` and `true` need no quotes.
        Kind::Text | Kind::Template | Kind::Url(_) | Kind::File | Kind::Expr => {
            json!({ "type": ["string", "number", "boolean"] })
        }
        Kind::Bool => or_placeholder(json!({ "type": "boolean" })),
        Kind::Count => or_placeholder(json!({ "type": "integer", "minimum": 0 })),
        Kind::Duration => quantity_schema("^([0-9][0-9._]*(ns|us|µs|ms|s|m|h|d))+$"),
        Kind::Rate => quantity_schema("^[0-9][0-9._]* *(/s|/m|/h)$"),
        Kind::Share => quantity_schema("^[0-9][0-9._]* *%$"),
        Kind::Instant => json!({ "type": "string" }),
        Kind::Choice(names) => choice_schema(names),

        Kind::Json => json!({}),
        Kind::Section(name) => json!({ "$ref": format!("#/$defs/{name}") }),
        Kind::List(inner) => json!({ "type": "array", "items": kind_schema(inner) }),
        Kind::Map(inner) => json!({ "type": "object", "additionalProperties": kind_schema(inner) }),
        Kind::OneOf(kinds) => json!({ "anyOf": kinds.iter().map(kind_schema).collect::<Vec<_>>() }),
    }
}

/// The schema of a number with a unit. Zero needs no unit.
fn quantity_schema(pattern: &str) -> Value {
    json!({
        "anyOf": [
            { "type": "string", "pattern": format!("{pattern}|{PLACEHOLDER_PATTERN}") },
            { "const": 0 },
        ],
    })
}

fn choice_schema(names: &[&str]) -> Value {
    let mut values: Vec<Value> = Vec::new();
    for name in names {
        values.push(json!(name));
        // Versions such as `2` and `1.1` may be written without quotes.
        if let Ok(number) = name.parse::<f64>() {
            values.push(json!(number));
        }
    }
    or_placeholder(json!({ "enum": values }))
}

fn or_placeholder(schema: Value) -> Value {
    json!({ "anyOf": [schema, { "type": "string", "pattern": PLACEHOLDER_PATTERN }] })
}

#[cfg(test)]
mod tests;
