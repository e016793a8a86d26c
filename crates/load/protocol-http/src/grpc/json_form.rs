//! Corrects the JSON that the schema library makes of a message.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value};

/// Selects the fields that appear in the JSON of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonFields {
    /// Only the fields that are set.
    SetOnly,
    /// Also the fields that have their default value.
    WithDefaults,
    /// In addition to the defaults, `null` for messages that are not set, as in k6.
    WithNulls,
}

impl JsonFields {
    /// Shortens each `float` and adds any nulls, in this message and in all nested messages.
    pub(super) fn correct_message(self, descriptor: &MessageDescriptor, json: &mut Value) {
        match (descriptor.full_name().strip_prefix("google.protobuf."), json) {
            (Some("FloatValue"), json) => shorten_float(json),
            (Some("Any"), json) => self.correct_any(descriptor, json),
            // The JSON of these types has objects that do not mirror their fields.
            (Some("Struct" | "Value" | "ListValue"), _) => {}
            (_, Value::Object(members)) => self.correct_members(descriptor, members),
            _ => {}
        }
    }

    fn correct_members(self, descriptor: &MessageDescriptor, members: &mut Map<String, Value>) {
        for field in descriptor.fields() {
            match members.get_mut(field.json_name()) {
                Some(value) => self.correct_field(&field, value),
                None if self == Self::WithNulls && field.containing_oneof().is_none() => {
                    members.insert(field.json_name().to_owned(), Value::Null);
                }
                None => {}
            }
        }

        for extension in descriptor.extensions() {
            if let Some(value) = members.get_mut(extension.json_name()) {
                self.correct_values(&extension.kind(), value);
            }
        }
    }

    fn correct_field(self, field: &FieldDescriptor, value: &mut Value) {
        match (field.kind(), value) {
            (Kind::Message(entry), Value::Object(map)) if field.is_map() => {
                let kind = entry.map_entry_value_field().kind();
                map.values_mut().for_each(|value| self.correct_values(&kind, value));
            }
            (kind, value) => self.correct_values(&kind, value),
        }
    }

    /// Corrects a single value, or a list.
    fn correct_values(self, kind: &Kind, value: &mut Value) {
        match (kind, value) {
            (Kind::Float | Kind::Message(_), Value::Array(list)) => {
                list.iter_mut().for_each(|item| self.correct_values(kind, item));
            }
            (Kind::Float, value) => shorten_float(value),
            (Kind::Message(inner), value) => self.correct_message(inner, value),
            _ => {}
        }
    }

    fn correct_any(self, any: &MessageDescriptor, json: &mut Value) {
        let Some(url) = json.get("@type").and_then(Value::as_str) else { return };
        let name = url.rsplit('/').next().unwrap_or_default();
        let Some(content) = any.parent_pool().get_message_by_name(name) else { return };

        // A well-known type with a JSON form of its own is under the key `value`.
        match json.get_mut("value") {
            Some(value) if content.package_name() == "google.protobuf" => {
                self.correct_message(&content, value);
            }
            _ => self.correct_message(&content, json),
        }
    }
}

/// JSON numbers are doubles, and the `float` 19.99 is 19.989999771118164 as a double. This chooses
/// the shortest decimal number that identifies the `float`.
fn shorten_float(json: &mut Value) {
    let Some(widened) = json.as_f64() else { return };

    #[expect(clippy::cast_possible_truncation, reason = "the number was a `float`")]
    let shortest = format!("{:e}", widened as f32);
    if let Ok(number) = shortest.parse::<f64>() {
        *json = number.into();
    }
}
