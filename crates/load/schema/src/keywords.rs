//! The keywords of JSON Schema that restrict a value.

use hyperscale_expr::misspelled;

use crate::SchemaError;

/// The keywords whose values contain no schemas.
pub(crate) const PLAIN: [&str; 20] = [
    "const",
    "dependentRequired",
    "enum",
    "exclusiveMaximum",
    "exclusiveMinimum",
    "format",
    "maxContains",
    "maxItems",
    "maxLength",
    "maxProperties",
    "maximum",
    "minContains",
    "minItems",
    "minLength",
    "minProperties",
    "minimum",
    "multipleOf",
    "pattern",
    "type",
    "uniqueItems",
];
/// The keywords whose value is a schema, or a list of schemas.
pub(crate) const WITH_SCHEMAS: [&str; 14] = [
    "additionalProperties",
    "allOf",
    "anyOf",
    "contains",
    "else",
    "if",
    "items",
    "not",
    "oneOf",
    "prefixItems",
    "propertyNames",
    "then",
    "unevaluatedItems",
    "unevaluatedProperties",
];
/// The keywords that map names to schemas.
pub(crate) const WITH_NAMED_SCHEMAS: [&str; 3] =
    ["dependentSchemas", "patternProperties", "properties"];

/// The keywords that need a treatment of their own.
const SPECIAL: [&str; 4] = ["$dynamicRef", "$ref", "dependencies", "required"];
/// Keywords of other drafts and of OpenAPI, which also change what a schema accepts.
const OTHERS: [&str; 3] = ["additionalItems", "nullable", "writeOnly"];
/// These differ by one letter from ordinary annotations, such as `in`, `note`, and `when`.
const SHORT_WORDS: [&str; 3] = ["if", "not", "then"];

fn restrictions() -> impl Iterator<Item = &'static str> {
    [&PLAIN[..], &WITH_SCHEMAS, &WITH_NAMED_SCHEMAS, &SPECIAL].into_iter().flatten().copied()
}

/// Whether a keyword restricts a value, unlike a title or a misspelled keyword.
pub(crate) fn is_restriction(keyword: &str) -> bool {
    restrictions().any(|known| known == keyword)
}

/// Refuses a misspelled keyword of a schema, which JSON Schema would ignore.
pub(crate) fn check_keyword(keyword: &str) -> Result<(), SchemaError> {
    if is_restriction(keyword) || OTHERS.contains(&keyword) {
        return Ok(());
    }
    let known = restrictions().chain(OTHERS).filter(|known| !SHORT_WORDS.contains(known));
    check_spelling(keyword, known)
}

/// Refuses a key that is a misspelling of a `known` one. Extensions begin with `x-`.
pub(crate) fn check_spelling(
    key: &str,
    known: impl IntoIterator<Item = &'static str>,
) -> Result<(), SchemaError> {
    match misspelled(key, known) {
        Some(meant) if meant != key && !key.starts_with("x-") => {
            Err(SchemaError::Misspelled { keyword: key.to_owned(), meant })
        }
        Some(_) | None => Ok(()),
    }
}
