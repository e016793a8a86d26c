//! Generates example values from schemas.

use serde_json::{Map, Value, json};

use super::{Api, items, members};
use crate::model::UNKNOWN_VALUE;
use crate::names::is_secret;

/// Placeholder for the content of a file.
pub(super) const FILE: &str = "(file)";
const DEPTH_MAX: usize = 6;
/// Maximum number of schemas visited for one example.
const STEPS_MAX: usize = 2_000;

pub(super) fn as_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn text(schema: &Value, name: &str) -> Value {
    let by_format = match schema["format"].as_str().unwrap_or_default() {
        "binary" => FILE,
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
        _ => {
            let limit = |key: &str| schema[key].as_u64().and_then(|it| usize::try_from(it).ok());
            let length = limit("minLength")
                .unwrap_or(0)
                .clamp(4, 1_000)
                .min(limit("maxLength").unwrap_or(usize::MAX));
            return "text".chars().cycle().take(length).collect::<String>().into();
        }
    };
    by_format.into()
}

struct Sampler<'a> {
    api: Api<'a>,
    /// A request has only the required properties, or all writable ones if none is required.
    is_request: bool,
    steps: usize,
}

impl<'a> Sampler<'a> {
    fn object(&mut self, schema: &'a Value, depth: usize) -> Map<String, Value> {
        let required: Vec<&str> = items(&schema["required"]).filter_map(Value::as_str).collect();
        let mut object = Map::new();
        for (name, property) in members(&schema["properties"]) {
            let is_wanted = (required.is_empty() && depth < 3) || required.contains(&name.as_str());
            if !self.is_request || (is_wanted && self.api.resolve(property)["readOnly"] != true) {
                object.extend(
                    Some(self.value(property, name, depth + 1))
                        .filter(|it| !it.is_null())
                        .map(|it| (name.clone(), it)),
                );
            }
        }
        for part in items(&schema["allOf"]) {
            if let Value::Object(more) = self.value(part, "", depth) {
                object.extend(more);
            }
        }
        object
    }

    fn value(&mut self, described: &'a Value, name: &str, depth: usize) -> Value {
        let schema = self.api.resolve(described);
        self.steps += 1;
        if depth > DEPTH_MAX || self.steps > STEPS_MAX || !schema.is_object() {
            return Value::Null;
        }
        let named =
            members(&schema["examples"]).next().map(|(_, it)| &self.api.resolve(it)["value"]);
        let given = [
            &schema["example"],
            named.unwrap_or(&schema["examples"][0]),
            &schema["default"],
            &schema["const"],
            &schema["enum"][0],
        ];
        if let Some(given) =
            given.into_iter().find(|it| !it.is_null()).filter(|_| schema["format"] != "password")
        {
            return given.clone();
        }
        let only_part = schema["allOf"]
            .as_array()
            .filter(|all| all.len() == 1 && schema.get("properties").is_none());
        let inner = [&schema["schema"], &schema["oneOf"][0], &schema["anyOf"][0]]
            .into_iter()
            .chain(only_part.into_iter().flatten());
        if let Some(inner) =
            { inner }.find(|it| !it.is_null()).filter(|_| schema.get("properties").is_none())
        {
            return self.value(inner, name, depth + usize::from(self.steps.is_multiple_of(50)));
        }
        let kind = schema["type"]
            .as_str()
            .or_else(|| items(&schema["type"]).filter_map(Value::as_str).find(|it| *it != "null"));
        match kind.unwrap_or(if schema.get("items").is_some() { "array" } else { "object" }) {
            "string" => text(schema, name),
            "file" => FILE.into(),
            "boolean" => true.into(),
            "integer" | "number" => schema
                .get("minimum")
                .filter(|it| it.as_f64() > Some(1.0))
                .cloned()
                .unwrap_or(json!(1)),
            "array" => Some(self.value(&schema["items"], name, depth + 1))
                .into_iter()
                .filter(|it| !it.is_null())
                .collect(),
            _ => self.object(schema, depth).into(),
        }
    }
}

/// An example of a schema, a parameter, or a media type; `null` if nothing describes it.
pub(super) fn sample(api: Api<'_>, described: &Value, is_request: bool) -> Value {
    Sampler { api, is_request, steps: 0 }.value(
        described,
        described["name"].as_str().unwrap_or_default(),
        0,
    )
}
