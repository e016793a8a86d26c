//! Follows the references of a JSON Schema through its files, and checks the keywords on the way.
//!
//! Only what a reference leads to is a schema. The rest of a file can have any keys.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;
use serde_json::Value;
use url::Url;

use crate::SchemaError;
use crate::contract::{Documents, ROOT_URL};
use crate::keywords::{WITH_NAMED_SCHEMAS, WITH_SCHEMAS, check_keyword};

/// Reads the files that the first schema leads to, and refuses a misspelled keyword in any of them.
pub(crate) fn follow_all(documents: &mut Documents<'_>) -> Result<(), SchemaError> {
    let mut pending = Vec::from_iter(Url::parse(ROOT_URL));
    let mut visited = BTreeSet::new();

    while let Some(mut url) = pending.pop() {
        if !visited.insert(url.clone()) {
            continue;
        }
        let fragment = percent_decode_str(url.fragment().unwrap_or_default());
        let pointer = fragment.decode_utf8_lossy().into_owned();
        url.set_fragment(None);

        // The URL may be the `$id` of a nested schema, so only the validator can call it missing.
        let Ok(document) = documents.get_or_read(url.as_str()) else { continue };
        let mut references = Vec::new();
        match document.pointer(&pointer) {
            Some(schema) => check_schema(schema, &mut references)?,
            // The fragment is an anchor, which one of the definitions has.
            None => check_named(&document["$defs"], &mut references)?,
        }

        let id = document["$id"].as_str().or(document["id"].as_str());
        let base = id.and_then(|id| url.join(id).ok()).unwrap_or_else(|| url.clone());
        for reference in references {
            let base = if reference.starts_with('#') { &url } else { &base };
            pending.extend(base.join(reference));
        }
    }
    Ok(())
}

/// Checks a schema or a list of schemas with those within them, and collects their references.
fn check_schema<'d>(schema: &'d Value, references: &mut Vec<&'d str>) -> Result<(), SchemaError> {
    if let Value::Array(list) = schema {
        return list.iter().try_for_each(|schema| check_schema(schema, references));
    }

    for (keyword, value) in schema.as_object().into_iter().flatten() {
        let keyword = keyword.as_str();
        check_keyword(keyword)?;
        if keyword == "$ref" {
            references.extend(value.as_str());
        } else if WITH_SCHEMAS.contains(&keyword) || keyword == "additionalItems" {
            check_schema(value, references)?;
        } else if WITH_NAMED_SCHEMAS.contains(&keyword) || keyword == "dependencies" {
            check_named(value, references)?;
        }
    }
    Ok(())
}

fn check_named<'d>(schemas: &'d Value, references: &mut Vec<&'d str>) -> Result<(), SchemaError> {
    let mut schemas = schemas.as_object().into_iter().flatten();
    schemas.try_for_each(|(_, schema)| check_schema(schema, references))
}
