//! Accessors for the JSON of a collection.
//!
//! The format allows several shapes for most values, such as a string or a list of strings. These
//! functions accept all of them, and treat a missing value as empty.

use serde_json::Value;

/// When a script runs. It is displayed as Postman's name for such a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    BeforeRequest,
    AfterResponse,
}

impl std::fmt::Display for Phase {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::BeforeRequest => "pre-request",
            Self::AfterResponse => "test",
        })
    }
}

/// The JavaScript of an entry in an item's `event` list.
#[derive(Clone)]
pub(super) struct EventScript {
    pub(super) phase: Phase,
    pub(super) code: String,
}

/// Whether an item is a request rather than a folder.
pub(super) fn is_request(item: &Value) -> bool {
    item.get("request").is_some()
}

/// Returns the item's own scripts, except for disabled and empty ones.
pub(super) fn scripts_of(item: &Value) -> Vec<EventScript> {
    let mut scripts = Vec::new();
    for event in one_or_many(&item["event"]) {
        let lines = event["script"].get("exec").unwrap_or(&event["script"]);
        let code = joined_text(lines, "\n");
        if event["disabled"] == true || code.trim().is_empty() {
            continue;
        }

        let phase = match event["listen"].as_str() {
            Some("prerequest") => Phase::BeforeRequest,
            _ => Phase::AfterResponse,
        };
        scripts.push(EventScript { phase, code });
    }
    scripts
}

/// Returns the enabled entries of a list such as `[{"key": …, "value": …}]`, each with its key.
/// Entries without a key are skipped.
pub(super) fn enabled_entries(list: &Value) -> impl Iterator<Item = (String, &Value)> {
    elements(list)
        .iter()
        .filter(|entry| entry["disabled"] != true && entry["enabled"] != false)
        .map(|entry| (text_of(entry.get("key").unwrap_or(&entry["id"])), entry))
        .filter(|(key, _)| !key.is_empty())
}

/// Returns the value of the first enabled entry with the given key.
pub(super) fn entry_value<'a>(list: &'a Value, key: &str) -> Option<&'a Value> {
    enabled_entries(list).find(|(name, _)| name == key).map(|(_, entry)| &entry["value"])
}

/// Returns the elements of a list, and nothing for any other value.
pub(super) fn elements(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the elements of a list, or a single value as a list of one.
pub(super) fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Null => &[],
        Value::Array(elements) => elements,
        single => std::slice::from_ref(single),
    }
}

/// Returns a string as it is, `null` as an empty string, and any other value as JSON.
pub(super) fn text_of(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Returns a text that is given either whole or as a list of its parts.
pub(super) fn joined_text(value: &Value, separator: &str) -> String {
    match value {
        Value::String(text) => text.clone(),
        parts => elements(parts).iter().map(text_of).collect::<Vec<_>>().join(separator),
    }
}

/// Returns the authentication of a folder or a request, unless it inherits that of its parent.
pub(super) fn own_auth(definition: &Value) -> Option<&Value> {
    definition.get("auth").filter(|auth| auth.is_object() && auth["type"] != "inherit")
}
