//! Rewrites the output of `schemars` in the plain form that the API publishes.
//!
//! `schemars` describes an enum as a choice between one schema for each variant. Clients that are
//! generated from our document rely on a single type instead: a string with a list of values, or an
//! object that has a tag and the optional fields of all variants.

use serde_json::{Map, Value, json};

/// These keywords follow from Rust types, such as the width of an integer, and are no promises.
const OMITTED_KEYWORDS: [&str; 4] = ["default", "format", "maximum", "uniqueItems"];

/// Returns the plain form of each named schema.
pub(crate) fn simplified(definitions: &Map<String, Value>) -> Map<String, Value> {
    let mut schemas = definitions.clone();
    schemas.values_mut().for_each(|schema| simplify(schema, definitions));
    schemas
}

/// `schemars` allows null for every `Option`, even if a response omits the field instead.
pub(crate) fn forbid_null_in_omitted_fields(schema: &mut Value) {
    let required = items(&schema["required"]).to_vec();

    for (name, field) in schema["properties"].as_object_mut().unwrap() {
        if required.contains(&json!(name)) {
            continue;
        }
        if let Some(alternatives) = remove(field, "anyOf") {
            field["$ref"] = alternatives[0]["$ref"].clone();
        }
        if let [kind, _null] = items(&field["type"]) {
            field["type"] = kind.clone();
        }
        if let Some(Value::Array(values)) = field.get_mut("enum") {
            values.retain(|value| !value.is_null());
        }
    }
}

fn simplify(schema: &mut Value, definitions: &Map<String, Value>) {
    if *schema == true {
        *schema = json!({});
    }
    let Some(keywords) = schema.as_object_mut() else { return };
    keywords.retain(|keyword, _| !OMITTED_KEYWORDS.contains(&keyword.as_str()));

    let simplify_child = |child: &mut Value| simplify(child, definitions);
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("description", Value::String(text)) => *text = unwrap_lines(text),
            ("properties", Value::Object(fields)) => fields.values_mut().for_each(simplify_child),
            ("oneOf" | "anyOf", Value::Array(all)) => all.iter_mut().for_each(simplify_child),
            ("items" | "additionalProperties", child) => simplify_child(child),
            _ => {}
        }
    }

    if schema["additionalProperties"] == json!({}) {
        remove(schema, "additionalProperties");
    }
    if schema["anyOf"][0]["enum"].is_array() {
        merge_optional_enum(schema);
    }
    if let Some(variants) = remove(schema, "oneOf") {
        if variants[0]["type"] == "string" {
            merge_unit_variants(schema, items(&variants));
        } else {
            merge_tagged_variants(schema, items(&variants), definitions);
        }
    }
}

/// Lists the values of an enum, and adds their meanings to its description.
fn merge_unit_variants(schema: &mut Value, variants: &[Value]) {
    let mut values = Vec::new();
    let mut meanings = Vec::new();
    for variant in variants {
        // Variants without a doc comment share one schema.
        values.extend_from_slice(items(&variant["enum"]));
        if let Some(name) = variant["const"].as_str() {
            values.push(json!(name));
            meanings.push(format!("- `{name}`: {}", description(variant)));
        }
    }

    schema["type"] = json!("string");
    schema["enum"] = json!(values);
    if meanings.len() == values.len() {
        add_paragraph(schema, &meanings.join("\n"));
    }
}

/// Turns the choice between an enum and null into an enum that includes null.
fn merge_optional_enum(schema: &mut Value) {
    let alternatives = remove(schema, "anyOf").unwrap();
    let inner = &alternatives[0];

    schema["type"] = json!(["string", "null"]);
    schema["enum"] = json!([items(&inner["enum"]), &[Value::Null]].concat());
    if let Some((_summary, meanings)) = description(inner).split_once("\n\n") {
        add_paragraph(schema, meanings);
    }
}

/// Describes an enum with `serde(tag = "...")` as one object, in which only the tag is required.
fn merge_tagged_variants(schema: &mut Value, variants: &[Value], definitions: &Map<String, Value>) {
    let tag = variants[0]["required"][0].as_str().unwrap();
    let tag_schema = json!({ "description": format!("The {tag} is one of these values:") });
    let mut properties = Map::from_iter([(tag.to_owned(), tag_schema)]);
    let mut tag_values = Vec::new();

    for variant in variants {
        let mut fields = variant_fields(variant, definitions);
        let mut tag_value = fields.shift_remove(tag).unwrap();
        let variant_name = tag_value["const"].as_str().expect("the enum has an internal tag");

        for (name, mut field) in fields {
            let meaning = format!("If `{tag}` is `{variant_name}`: {}", description(&field));
            remove(&mut field, "description");
            add_paragraph(properties.entry(name).or_insert(field), &meaning);
        }
        add_paragraph(&mut tag_value, description(variant));
        tag_values.push(tag_value);
    }
    merge_unit_variants(&mut properties[tag], &tag_values);

    schema["type"] = json!("object");
    schema["properties"] = json!(properties);
    schema["required"] = json!([tag]);
}

/// Returns the fields of a variant, including those of a type that it wraps.
fn variant_fields(variant: &Value, definitions: &Map<String, Value>) -> Map<String, Value> {
    let mut fields = variant["properties"].as_object().unwrap().clone();
    if let Some(reference) = variant["$ref"].as_str() {
        let (_, name) = reference.rsplit_once('/').unwrap();
        let mut wrapped = definitions[name].clone();
        simplify(&mut wrapped, definitions);
        fields.append(wrapped["properties"].as_object_mut().unwrap());
    }
    fields
}

/// Removes the line breaks within each paragraph of a doc comment.
fn unwrap_lines(text: &str) -> String {
    let paragraphs = text.split("\n\n").map(|paragraph| paragraph.replace('\n', " "));
    paragraphs.collect::<Vec<String>>().join("\n\n")
}

fn add_paragraph(schema: &mut Value, paragraph: &str) {
    let text = format!("{}\n\n{paragraph}", description(schema));
    schema["description"] = json!(text.trim());
}

fn description(schema: &Value) -> &str {
    schema["description"].as_str().unwrap_or_default()
}

fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

fn remove(schema: &mut Value, keyword: &str) -> Option<Value> {
    schema.as_object_mut()?.shift_remove(keyword)
}
