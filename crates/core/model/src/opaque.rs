//! Stand-ins for fields whose content the OpenAPI document does not describe.
//!
//! Everything in that document is a promise to API users. A field that names one of these types in
//! `schemars(with = "...")` keeps the layout of its real type out of the document.

/// Any JSON value.
pub type Value = serde_json::Value;

/// A JSON array with any items.
pub type Array = Vec<Value>;

/// A JSON object with any properties.
pub type Object = serde_json::Map<String, Value>;
