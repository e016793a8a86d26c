//! The keywords of JSON Schema that restrict a value.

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

/// Whether a keyword restricts a value, unlike a title or a misspelled keyword.
pub(crate) fn is_restriction(keyword: &str) -> bool {
    const OTHERS: [&str; 4] = ["$dynamicRef", "$ref", "dependencies", "required"];
    [&PLAIN[..], &WITH_SCHEMAS, &WITH_NAMED_SCHEMAS, &OTHERS]
        .iter()
        .any(|list| list.contains(&keyword))
}
