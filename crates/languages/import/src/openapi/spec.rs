//! Access to an OpenAPI document, which is kept as untyped JSON.
//!
//! Indexing gives `null` for anything that is missing or of another type. So the same code can read
//! both versions of the format, and documents that do not quite follow either.

use serde_json::Value;

use crate::text::percent_decoded;

/// Maximum length of a chain of `$ref`, which can be a cycle.
const REFERENCES_MAX: usize = 20;

/// A whole document, against which references are resolved.
#[derive(Clone, Copy)]
pub(super) struct Spec<'d> {
    pub(super) root: &'d Value,
}

/// One of the media types of a request body or a response, in OpenAPI 3.
pub(super) struct Content<'d> {
    pub(super) media_type: &'d str,
    /// The object with the schema and the examples.
    pub(super) definition: &'d Value,
}

impl<'d> Spec<'d> {
    pub(super) fn is_version_3(self) -> bool {
        self.root.get("openapi").is_some()
    }

    /// Follows `$ref`. Returns `null` for a reference that is not resolved.
    pub(super) fn resolve(self, mut value: &'d Value) -> &'d Value {
        for _ in 0..REFERENCES_MAX {
            let Some(reference) = value["$ref"].as_str() else { break };
            let pointer = reference.strip_prefix('#').and_then(percent_decoded);
            value = pointer.and_then(|pointer| self.root.pointer(&pointer)).unwrap_or(&Value::Null);
        }
        value
    }

    /// Returns the media type of a request body or a response that suits a test best.
    pub(super) fn preferred_content(self, body: &'d Value) -> Option<Content<'d>> {
        members(&self.resolve(body)["content"])
            .map(|(media_type, definition)| Content { media_type, definition })
            .min_by_key(|content| media_type_rank(content.media_type))
    }
}

/// Ranks a media type by how well an example can be written in it. Lower is better.
pub(super) fn media_type_rank(media_type: &str) -> usize {
    const PREFERRED: [&str; 3] = ["json", "urlencoded", "multipart"];
    PREFERRED.iter().position(|word| media_type.contains(word)).unwrap_or(PREFERRED.len())
}

/// Returns the members of an object in the order of the document. Any other value has none.
pub(super) fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// Returns the items of an array. Any other value has none.
pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns a string without its quotes, and any other value as JSON.
pub(super) fn as_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Returns the text of each item of an array, or else the text of the value itself.
pub(super) fn as_texts(value: &Value) -> Vec<String> {
    match value {
        Value::Array(items) => items.iter().map(as_text).collect(),
        single => vec![as_text(single)],
    }
}
