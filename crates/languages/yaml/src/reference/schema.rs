//! Generates the JSON Schema from the table of keys.

use hyperscale_protocol::Registry;
use hyperscale_protocol::spec::{Key, Kind, Section};
use serde_json::{Map, Value, json};

use super::wording::sentence;
use crate::keys::{keys_of, sections};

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
    const PLACEHOLDER: &str = r"\$\{.+\}";
    let or_placeholder =
        |schema: Value| json!({ "anyOf": [schema, { "type": "string", "pattern": PLACEHOLDER }] });
    match kind {
        Kind::Text | Kind::Template | Kind::Url(_) | Kind::File => {
            json!({ "type": ["string", "number", "boolean"] })
        }
        Kind::Expr => json!({ "type": ["string", "number", "boolean"] }),
        Kind::Bool => or_placeholder(json!({ "type": "boolean" })),
        Kind::Count => or_placeholder(json!({ "type": "integer", "minimum": 0 })),
        Kind::Duration => json!({
            "anyOf": [
                { "type": "string", "pattern": format!(r"^([0-9][0-9._]*(ns|us|µs|ms|s|m|h|d))+$|{PLACEHOLDER}") },
                { "const": 0 },
            ],
        }),
        Kind::Rate => json!({
            "anyOf": [
                { "type": "string", "pattern": format!(r"^[0-9][0-9._]* *(/s|/m|/h)$|{PLACEHOLDER}") },
                { "const": 0 },
            ],
        }),
        Kind::Share => json!({
            "anyOf": [
                { "type": "string", "pattern": format!(r"^[0-9][0-9._]* *%$|{PLACEHOLDER}") },
                { "const": 0 },
            ],
        }),
        Kind::Instant => json!({ "type": "string" }),
        Kind::Json => json!({}),
        Kind::Choice(names) => {
            // `2` and `1.1` may be written without quotes.
            let mut values: Vec<Value> = Vec::new();
            for name in *names {
                values.push(json!(name));
                if let Ok(number) = name.parse::<f64>() {
                    values.push(json!(number));
                }
            }
            or_placeholder(json!({ "enum": values }))
        }
        Kind::Section(name) => json!({ "$ref": format!("#/$defs/{name}") }),
        Kind::List(inner) => json!({ "type": "array", "items": kind_schema(inner) }),
        Kind::Map(inner) => json!({ "type": "object", "additionalProperties": kind_schema(inner) }),
        Kind::OneOf(kinds) => json!({ "anyOf": kinds.iter().map(kind_schema).collect::<Vec<_>>() }),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use hyperscale_protocols::ALL;

    use super::*;
    use crate::yaml;

    fn to_json(node: &yaml::Node) -> Value {
        match &node.kind {
            yaml::Kind::Scalar(scalar) => match scalar.typed_value() {
                yaml::Plain::Null => Value::Null,
                yaml::Plain::Bool(value) => value.into(),
                yaml::Plain::Int(number) => number.into(),
                yaml::Plain::Float(number) => number.into(),
                yaml::Plain::Text(text) => text.into(),
            },
            yaml::Kind::List(items) => items.iter().map(to_json).collect(),
            yaml::Kind::Map(entries) => entries
                .iter()
                .map(|(key, value)| (key.as_text().unwrap().to_owned(), to_json(value)))
                .collect::<Map<_, _>>()
                .into(),
        }
    }

    /// Validates against the subset of JSON Schema that we generate.
    fn fits(root: &Value, schema: &Value, value: &Value) -> bool {
        let Some(schema) = schema.as_object() else { return *schema == Value::Bool(true) };
        schema.iter().all(|(keyword, rule)| match keyword.as_str() {
            "$ref" => {
                let name = rule.as_str().unwrap().strip_prefix("#/$defs/").unwrap();
                fits(root, &root["$defs"][name], value)
            }
            "anyOf" => rule.as_array().unwrap().iter().any(|other| fits(root, other, value)),
            "enum" => rule.as_array().unwrap().contains(value),
            "const" => rule == value,
            "type" => {
                let is = |name: &str| match name {
                    "object" => value.is_object(),
                    "array" => value.is_array(),
                    "string" => value.is_string(),
                    "number" => value.is_number(),
                    "integer" => value.is_i64(),
                    "boolean" => value.is_boolean(),
                    _ => value.is_null(),
                };
                match rule {
                    Value::Array(names) => names.iter().any(|name| is(name.as_str().unwrap())),
                    name => is(name.as_str().unwrap()),
                }
            }
            "pattern" => value.as_str().is_none_or(|text| {
                regex::Regex::new(rule.as_str().unwrap()).unwrap().is_match(text)
            }),
            "minimum" => value.as_i64().is_none_or(|number| number >= 0),
            "items" => {
                value.as_array().is_none_or(|items| items.iter().all(|i| fits(root, rule, i)))
            }
            "required" => value.as_object().is_none_or(|object| {
                rule.as_array()
                    .unwrap()
                    .iter()
                    .all(|key| object.contains_key(key.as_str().unwrap()))
            }),
            "properties" => value.as_object().is_none_or(|object| {
                object.iter().all(|(key, v)| rule.get(key).is_none_or(|rule| fits(root, rule, v)))
            }),
            "additionalProperties" => value.as_object().is_none_or(|object| {
                let known = schema.get("properties");
                object
                    .iter()
                    .filter(|(key, _)| known.is_none_or(|known| known.get(key).is_none()))
                    .all(|(_, v)| fits(root, rule, v))
            }),
            "$schema" | "$defs" | "title" | "description" => true,
            other => panic!("the schema uses `{other}`, which this test does not know"),
        })
    }

    #[test]
    fn the_schema_accepts_the_examples_and_rejects_mistakes() {
        let schema = json_schema(ALL);
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../examples");
        for entry in std::fs::read_dir(examples).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "yaml") {
                let text = std::fs::read_to_string(&path).unwrap();
                let json = to_json(&yaml::parse(0, &text).unwrap());
                assert!(fits(&schema, &schema, &json), "the schema refuses {}", path.display());
            }
        }
        for (load, is_right) in [
            (json!("once"), true),
            (json!({ "vus": 5, "duration": "1m30s" }), true),
            (json!({ "vus": "${env.VUS}", "duration": "${env.TIME}" }), true),
            (json!({ "vus": 5, "duration": 30 }), false),
            (json!({ "vus": "five", "duration": "30s" }), false),
            (json!({ "vsu": 5 }), false),
            (json!({ "rate": "500/s", "stages": [ { "to": "5/s", "over": "1s" } ] }), true),
            (json!({ "rate": 500 }), false),
        ] {
            let file =
                json!({ "workflows": { "w": { "load": load, "steps": [ { "get": "/" } ] } } });
            assert_eq!(fits(&schema, &schema, &file), is_right, "{load}");
        }
    }
}
