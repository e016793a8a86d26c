//! Converts the schemas of OpenAPI 2, 3.0, and 3.1 into one JSON Schema of draft 2020-12.
//!
//! Only the keywords that restrict a value are kept, and only the schemas that are used. Workers
//! therefore get little of a large document, and a mistake elsewhere in it does no harm.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde_json::{Map, Value, json};

use crate::OperationError;
use crate::keywords::{PLAIN, WITH_NAMED_SCHEMAS, WITH_SCHEMAS, check_keyword};

/// Maximum length of a chain of references, which can be a cycle.
const REFERENCES_MAX: usize = 20;

/// Follows `$ref` within a document.
pub(crate) fn resolve<'d>(
    document: &'d Value,
    mut value: &'d Value,
) -> Result<&'d Value, OperationError> {
    for _ in 0..REFERENCES_MAX {
        let Some(reference) = value["$ref"].as_str() else { break };
        value = target_of(document, reference)?;
    }
    Ok(value)
}

fn target_of<'d>(document: &'d Value, reference: &str) -> Result<&'d Value, OperationError> {
    let pointer = reference.strip_prefix('#').map(percent_decode_str);
    let target = pointer.and_then(|pointer| document.pointer(&pointer.decode_utf8_lossy()));
    target.ok_or_else(|| OperationError::Unresolved(reference.to_owned()))
}

/// Collects schemas of a document, with all those that they refer to.
pub(crate) struct Converter<'d> {
    document: &'d Value,
    /// Each of them becomes the definition whose name is its position.
    schemas: Vec<&'d Value>,
    /// The position of each schema, by its address.
    positions: BTreeMap<*const Value, usize>,
}

impl<'d> Converter<'d> {
    pub(crate) const fn new(document: &'d Value) -> Self {
        Self { document, schemas: Vec::new(), positions: BTreeMap::new() }
    }

    /// Adds a schema, and returns its reference in the result.
    pub(crate) fn add(&mut self, schema: &'d Value) -> String {
        let position = self.positions.entry(std::ptr::from_ref(schema)).or_insert_with(|| {
            self.schemas.push(schema);
            self.schemas.len() - 1
        });
        format!("#/$defs/{position}")
    }

    pub(crate) fn finish(mut self) -> Result<Value, OperationError> {
        // Converting a schema can add further ones.
        let mut definitions = Map::new();
        while let Some(&schema) = self.schemas.get(definitions.len()) {
            definitions.insert(definitions.len().to_string(), self.convert(schema)?);
        }
        Ok(json!({ "$defs": definitions }))
    }

    fn convert(&mut self, schema: &'d Value) -> Result<Value, OperationError> {
        let keywords = match schema {
            Value::Object(keywords) => keywords,
            Value::Array(list) => return list.iter().map(|item| self.convert(item)).collect(),
            other => return Ok(other.clone()),
        };

        let mut converted = Map::new();
        for (name, value) in keywords {
            check_keyword(name)?;
            if let Some(value) = self.convert_keyword(name, value, schema)? {
                converted.insert(name.clone(), value);
            }
        }
        convert_exclusive_limit(&mut converted, "exclusiveMinimum", "minimum");
        convert_exclusive_limit(&mut converted, "exclusiveMaximum", "maximum");

        // A discriminator tells the alternatives apart, so their schemas often overlap.
        if keywords.contains_key("discriminator")
            && !keywords.contains_key("anyOf")
            && let Some(alternatives) = converted.remove("oneOf")
        {
            converted.insert("anyOf".to_owned(), alternatives);
        }

        if schema["nullable"] == true || schema["x-nullable"] == true {
            return Ok(json!({ "if": { "type": "null" }, "else": converted }));
        }
        Ok(converted.into())
    }

    /// Returns `None` for a keyword that does not restrict a value.
    fn convert_keyword(
        &mut self,
        name: &str,
        value: &'d Value,
        schema: &'d Value,
    ) -> Result<Option<Value>, OperationError> {
        Ok(Some(match (name, value) {
            ("$ref", Value::String(reference)) => {
                self.add(target_of(self.document, reference)?).into()
            }
            ("required", Value::Array(names)) => {
                names.iter().filter(|name| !self.is_write_only(schema, name)).cloned().collect()
            }
            (_, Value::Object(schemas)) if WITH_NAMED_SCHEMAS.contains(&name) => {
                let mut converted = Map::new();
                for (name, schema) in schemas {
                    converted.insert(name.clone(), self.convert(schema)?);
                }
                converted.into()
            }
            _ if WITH_SCHEMAS.contains(&name) => self.convert(value)?,
            _ if PLAIN.contains(&name) => value.clone(),
            _ => return Ok(None),
        }))
    }

    /// Whether only requests have a property, as with a password.
    fn is_write_only(&self, schema: &'d Value, name: &Value) -> bool {
        let property = &schema["properties"][name.as_str().unwrap_or_default()];
        resolve(self.document, property).is_ok_and(|property| property["writeOnly"] == true)
    }
}

/// Before OpenAPI 3.1, `exclusiveMinimum` was a switch that changed the meaning of `minimum`.
fn convert_exclusive_limit(keywords: &mut Map<String, Value>, exclusive: &str, inclusive: &str) {
    let Some(is_exclusive) = keywords.get(exclusive).and_then(Value::as_bool) else { return };

    keywords.remove(exclusive);
    if is_exclusive && let Some(limit) = keywords.remove(inclusive) {
        keywords.insert(exclusive.to_owned(), limit);
    }
}
