//! How a parameter writes an array or an object: its `style` and `explode` in OpenAPI 3, or its
//! `collectionFormat` in OpenAPI 2.

use serde_json::Value;

use super::spec::{as_text, as_texts};

/// Whether the importer may write the example of a parameter differently than the API expects.
pub(super) fn has_unsupported_style(parameter: &Value, example: &Value) -> bool {
    // With `content`, a media type takes the place of the style.
    if parameter.get("content").is_some() {
        return true;
    }

    let overrides = |key: &str, default: &str| parameter.get(key).is_some_and(|set| set != default);
    match parameter["in"].as_str() {
        Some("path") => example.is_array() || example.is_object() || overrides("style", "simple"),
        Some("header" | "cookie") => example.is_object() || overrides("collectionFormat", "csv"),
        Some("query") => parameter["allowReserved"] == true,
        Some("formData") => example.is_array() && parameter["collectionFormat"] != "multi",
        _ => false,
    }
}

/// Returns the encoded query for a parameter. For a parameter `p`, the forms are:
///
/// | Example        | Exploded  | Not exploded | `deepObject`    |
/// |----------------|-----------|--------------|-----------------|
/// | `[1, 2]`       | `p=1&p=2` | `p=1,2`      |                 |
/// | `{a: 1, b: 2}` | `a=1&b=2` | `p=a,1,b,2`  | `p[a]=1&p[b]=2` |
pub(super) fn query_string(parameter: &Value, example: &Value) -> String {
    let name = parameter["name"].as_str().unwrap_or_default();
    let style = query_style(parameter);
    let is_exploded = parameter["explode"].as_bool().unwrap_or(matches!(style, "form" | "multi"));

    // With `content`, an object is one value, which is written as JSON.
    let object = if parameter.get("content").is_some() { None } else { example.as_object() };
    let pairs: Vec<String> = match object {
        Some(object) if style == "deepObject" => object
            .iter()
            .map(|(key, value)| pair(&format!("{name}[{key}]"), &as_text(value)))
            .collect(),
        Some(object) if is_exploded => {
            object.iter().map(|(key, value)| pair(key, &as_text(value))).collect()
        }
        Some(object) => {
            let keys_and_values: Vec<String> =
                object.iter().flat_map(|(key, value)| [key.clone(), as_text(value)]).collect();
            vec![delimited_pair(name, &keys_and_values, style)]
        }

        // `as_texts` returns the items of an array, or else the single value.
        None if is_exploded => as_texts(example).iter().map(|text| pair(name, text)).collect(),
        None => vec![delimited_pair(name, &as_texts(example), style)],
    };
    pairs.join("&")
}

fn query_style(parameter: &Value) -> &str {
    // Only in OpenAPI 2 does a parameter have its own `type`, and the default differs there.
    let default = if parameter["type"] == "array" { "csv" } else { "form" };
    parameter["style"].as_str().or(parameter["collectionFormat"].as_str()).unwrap_or(default)
}

fn pair(name: &str, value: &str) -> String {
    format!("{}={}", form_encoded(name), form_encoded(value))
}

fn delimited_pair(name: &str, values: &[String], style: &str) -> String {
    let delimiter = match style {
        "spaceDelimited" | "ssv" => "%20",
        "pipeDelimited" | "pipes" => "%7C",
        "tsv" => "%09",
        // This comma is not encoded, so that a server can tell it from a comma inside a value.
        _ => ",",
    };
    let values: Vec<String> = values.iter().map(|value| form_encoded(value)).collect();
    format!("{}={}", form_encoded(name), values.join(delimiter))
}

pub(super) fn form_encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
