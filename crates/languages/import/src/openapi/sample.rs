//! Generates example values for schemas, parameters, and media types.
//!
//! A value that the document gives is preferred. Otherwise, one is made up from the type. `null`
//! means that there is no example, and is left out of objects and arrays.

use serde_json::{Map, Value};

use super::spec::{Spec, items, members};
use crate::model::UNKNOWN_VALUE;
use crate::names::is_secret;

/// The example for the content of a file.
pub(super) const FILE_MARKER: &str = "(file)";
/// Maximum nesting of an example. Schemas can be recursive.
const DEPTH_MAX: usize = 6;
/// From this depth on, an object in a request has only its required properties.
const REQUIRED_ONLY_DEPTH: usize = 3;
/// Maximum number of schemas that are visited for one example.
const VISITS_MAX: usize = 2_000;
/// A wrapper such as `oneOf` adds no nesting, so a cycle of wrappers would use up all visits. To
/// end it sooner, a wrapper counts as a level once in this number of visits.
const VISITS_PER_WRAPPER_LEVEL: usize = 50;
/// Maximum length of a made-up string, whatever its `minLength` is.
const STRING_LENGTH_MAX: usize = 1_000;

/// Returns an example to send. Its objects have only their required properties or, if none is
/// required, all that are not read-only.
pub(super) fn request_example(spec: Spec<'_>, definition: &Value) -> Value {
    Generator { spec, direction: Direction::Request, visits: 0 }.generate(definition)
}

/// Returns an example with all properties, in which later requests can look for values.
pub(super) fn response_example(spec: Spec<'_>, definition: &Value) -> Value {
    Generator { spec, direction: Direction::Response, visits: 0 }.generate(definition)
}

#[derive(PartialEq)]
enum Direction {
    Request,
    Response,
}

struct Generator<'d> {
    spec: Spec<'d>,
    direction: Direction,
    visits: usize,
}

impl<'d> Generator<'d> {
    fn generate(mut self, definition: &'d Value) -> Value {
        self.value(definition, definition["name"].as_str().unwrap_or_default(), 0)
    }

    /// Returns an example for a schema. `name` is its property or parameter, which hints at what a
    /// string should look like.
    fn value(&mut self, definition: &'d Value, name: &str, depth: usize) -> Value {
        // This follows `$ref`, and gives `null` for a reference that is not resolved.
        let schema = self.spec.resolve(definition);
        self.visits += 1;
        if depth > DEPTH_MAX || self.visits > VISITS_MAX || !schema.is_object() {
            return Value::Null;
        }

        if let Some(given) = self.given_example(schema) {
            return given.clone();
        }
        if let Some(inner) = wrapped_schema(schema) {
            let counts_as_level = self.visits.is_multiple_of(VISITS_PER_WRAPPER_LEVEL);
            return self.value(inner, name, depth + usize::from(counts_as_level));
        }

        match type_name(schema) {
            "string" => string_example(schema, name).into(),
            // In a form, this marker makes the body multipart.
            "file" => FILE_MARKER.into(),
            "boolean" => true.into(),
            "integer" | "number" => number_example(schema),
            "array" => match self.value(&schema["items"], name, depth + 1) {
                Value::Null => Value::Array(Vec::new()),
                item => Value::Array(vec![item]),
            },
            _ => self.object(schema, depth).into(),
        }
    }

    /// Returns a value from the document. A password is never taken: the user has to supply one.
    fn given_example(&self, schema: &'d Value) -> Option<&'d Value> {
        if schema["format"] == "password" {
            return None;
        }

        // Parameters and media types have a map of named examples, and schemas have a plain list.
        let first_of_examples = match members(&schema["examples"]).next() {
            Some((_, named)) => &self.spec.resolve(named)["value"],
            None => &schema["examples"][0],
        };
        let candidates = [
            &schema["example"],
            first_of_examples,
            &schema["default"],
            &schema["const"],
            &schema["enum"][0],
        ];
        candidates.into_iter().find(|candidate| !candidate.is_null())
    }

    /// Returns an example of an object's own properties, merged with the parts of its `allOf`.
    fn object(&mut self, schema: &'d Value, depth: usize) -> Map<String, Value> {
        let required: Vec<&str> = items(&schema["required"]).filter_map(Value::as_str).collect();
        let sends_optional = required.is_empty() && depth < REQUIRED_ONLY_DEPTH;

        let mut object = Map::new();
        for (name, property) in members(&schema["properties"]) {
            let is_wanted = sends_optional || required.contains(&name.as_str());
            if self.direction == Direction::Request && (!is_wanted || self.is_read_only(property)) {
                continue;
            }

            let value = self.value(property, name, depth + 1);
            if !value.is_null() {
                object.insert(name.clone(), value);
            }
        }

        for part in items(&schema["allOf"]) {
            if let Value::Object(properties) = self.value(part, "", depth) {
                object.extend(properties);
            }
        }
        object
    }

    fn is_read_only(&self, property: &Value) -> bool {
        self.spec.resolve(property)["readOnly"] == true
    }
}

/// Returns the schema to use in place of a definition that only wraps others: the `schema` of a
/// parameter or a media type, the first alternative, or the only part of an `allOf`.
fn wrapped_schema(definition: &Value) -> Option<&Value> {
    if definition.get("properties").is_some() {
        return None;
    }

    let only_part = match definition["allOf"].as_array().map(Vec::as_slice) {
        Some([only]) => only,
        _ => &Value::Null,
    };
    let candidates =
        [&definition["schema"], &definition["oneOf"][0], &definition["anyOf"][0], only_part];
    candidates.into_iter().find(|candidate| !candidate.is_null())
}

/// Returns a schema's type. It can be missing or, since OpenAPI 3.1, a list.
fn type_name(schema: &Value) -> &str {
    let listed = items(&schema["type"]).filter_map(Value::as_str).find(|name| *name != "null");
    let implied = if schema.get("items").is_some() { "array" } else { "object" };
    schema["type"].as_str().or(listed).unwrap_or(implied)
}

fn number_example(schema: &Value) -> Value {
    let minimum = &schema["minimum"];
    if minimum.as_f64().is_some_and(|minimum| minimum > 1.0) { minimum.clone() } else { 1.into() }
}

fn string_example(schema: &Value, name: &str) -> String {
    let example = match schema["format"].as_str().unwrap_or_default() {
        "binary" => FILE_MARKER,
        "byte" => "dGV4dA==",
        "date" => "2030-01-01",
        "date-time" => "2030-01-01T12:00:00Z",
        "email" => "user@example.com",
        "uuid" => "00000000-0000-4000-8000-000000000001",
        "uri" | "url" => "https://example.com/",
        "ipv4" => "192.0.2.1",
        "password" => UNKNOWN_VALUE,
        _ if is_secret(name) => UNKNOWN_VALUE,
        _ if name.to_lowercase().contains("email") => "user@example.com",
        _ => return filler_text(schema),
    };
    example.to_owned()
}

/// Returns the word "text", repeated or cut to a length that the schema allows.
fn filler_text(schema: &Value) -> String {
    const WORD: &str = "text";

    // A length that does not fit into `usize` is treated like a missing one.
    let limit = |key: &str| usize::try_from(schema[key].as_u64()?).ok();
    let length = limit("minLength").unwrap_or(0).clamp(WORD.len(), STRING_LENGTH_MAX);
    let length = length.min(limit("maxLength").unwrap_or(usize::MAX));
    WORD.chars().cycle().take(length).collect()
}
