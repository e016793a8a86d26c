//! Converts messages between JSON and the wire format.

use std::borrow::Cow;

use hyperscale_protocol::KEPT_BYTES_MAX;
use prost_reflect::prost::Message as _;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use serde_json::{Map, Value};

use crate::grpc::errors::{EncodeError, ResponseError};
use crate::grpc::framing::{append_framed, framed_length, unframe};
use crate::grpc::json_form::JsonFields;
use crate::grpc::limits::Limits;
use crate::grpc::unknown_any::{restore_types, wrap_unknown};

/// Encodes a request body. For a client-streaming method, a list stands for several messages.
pub(super) fn encode_request(
    method: &MethodDescriptor,
    message: Option<&Value>,
) -> Result<Vec<u8>, EncodeError> {
    let empty = Value::Object(Map::new());
    let messages = match message {
        Some(Value::Array(messages)) if method.is_client_streaming() => messages.as_slice(),
        Some(Value::Null) | None => std::slice::from_ref(&empty),
        Some(message) => std::slice::from_ref(message),
    };

    let mut body = Vec::new();
    for message in messages {
        encode_message(&method.input(), message, &mut body)?;
    }
    Ok(body)
}

/// Appends a length-prefixed message to `body`.
pub(super) fn encode_message(
    input: &MessageDescriptor,
    message: &Value,
    body: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    // Converting booleans copies the message, so it is tried only after a failure.
    let message = DynamicMessage::deserialize(input.clone(), message)
        .or_else(|_first| DynamicMessage::deserialize(input.clone(), with_booleans(input, message)))
        .map_err(EncodeError::SchemaMismatch)?;

    append_framed(&message.encode_to_vec(), body)
}

/// Converts the strings `true` and `false` in `bool` fields to booleans. All values from a CSV file
/// are strings, and the JSON format of Protocol Buffers accepts strings for numbers but not for
/// booleans.
fn with_booleans(descriptor: &MessageDescriptor, message: &Value) -> Value {
    let Some(members) = message.as_object() else { return message.clone() };

    let mut converted = Map::new();
    for (name, value) in members {
        let value = match field_for_member(descriptor, name) {
            Some(field) => field_with_booleans(&field.kind(), value),
            None => value.clone(),
        };
        converted.insert(name.clone(), value);
    }
    Value::Object(converted)
}

fn field_for_member(descriptor: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    // In a map, the names are arbitrary keys, and all values have the same type.
    if descriptor.is_map_entry() {
        return Some(descriptor.map_entry_value_field());
    }
    descriptor.get_field_by_name(name).or_else(|| descriptor.get_field_by_json_name(name))
}

fn field_with_booleans(kind: &Kind, value: &Value) -> Value {
    match (kind, value) {
        (_, Value::Array(items)) => {
            items.iter().map(|item| field_with_booleans(kind, item)).collect()
        }
        (Kind::Bool, Value::String(text)) => {
            text.to_lowercase().parse().map_or_else(|_other| value.clone(), Value::Bool)
        }
        (Kind::Message(inner), _) if inner.full_name() == "google.protobuf.BoolValue" => {
            field_with_booleans(&Kind::Bool, value)
        }
        (Kind::Message(inner), _) => with_booleans(inner, value),
        _ => value.clone(),
    }
}

/// Describes the response of a method, and how to convert it to JSON.
#[derive(Clone)]
pub(super) struct ResponseType {
    pub(super) descriptor: MessageDescriptor,
    /// Whether the server may send any number of messages.
    pub(super) is_stream: bool,
    pub(super) json_fields: JsonFields,
    pub(super) limits: Limits,
}

impl ResponseType {
    /// Decodes a whole response. A stream becomes a list, and any other response becomes its only
    /// message, or null if it has none. `encoding` is the value of the header `grpc-encoding`.
    pub(super) fn decode_body(
        &self,
        mut body: &[u8],
        encoding: Option<&[u8]>,
    ) -> Result<Value, ResponseError> {
        let mut messages = Vec::new();
        let mut decompressed_bytes = 0;

        while !body.is_empty() {
            let Some(length) = framed_length(body) else { return Err(ResponseError::Truncated) };
            let (framed, rest) = body.split_at(length);
            // This removes the five-byte prefix, and decompresses the message if it is compressed.
            let message = self.unframe(framed, encoding)?;

            if let Cow::Owned(decompressed) = &message {
                decompressed_bytes += decompressed.len();
            }
            if decompressed_bytes > KEPT_BYTES_MAX {
                return Err(ResponseError::TooLargeDecompressed);
            }
            messages.push(self.decode_message(&message)?);
            body = rest;
        }

        if self.is_stream {
            return Ok(messages.into());
        }
        if messages.len() > 1 {
            return Err(ResponseError::TooManyMessages { count: messages.len() });
        }
        Ok(messages.pop().unwrap_or_default())
    }

    /// Returns the content of one message. The receive limit applies before and after
    /// decompression.
    pub(super) fn unframe<'a>(
        &self,
        framed: &'a [u8],
        encoding: Option<&[u8]>,
    ) -> Result<Cow<'a, [u8]>, ResponseError> {
        self.limits.check_prefix(framed)?;
        let message = match unframe(framed, encoding) {
            // Decompression stops at its own limit, which may be above the receive limit.
            Err(error @ ResponseError::TooLargeDecompressed) => {
                return self.limits.check_received(KEPT_BYTES_MAX + 1).and(Err(error));
            }
            result => result?,
        };
        self.limits.check_received(message.len())?;
        Ok(message)
    }

    /// Decodes one uncompressed message without its prefix.
    pub(super) fn decode_message(&self, bytes: &[u8]) -> Result<Value, ResponseError> {
        let mut message = DynamicMessage::decode(self.descriptor.clone(), bytes)
            .map_err(ResponseError::Decode)?;

        let mut json = match self.serialize(&message) {
            Ok(json) => json,
            // An `Any` of an unknown type is rare, so it is looked for only after a failure.
            Err(_maybe_unknown_type) => {
                wrap_unknown(&mut message, 0)?;
                let mut json = self.serialize(&message).map_err(ResponseError::Json)?;
                restore_types(&mut json);
                json
            }
        };

        self.json_fields.correct_message(&self.descriptor, &mut json);
        Ok(json)
    }

    fn serialize(&self, message: &DynamicMessage) -> Result<Value, serde_json::Error> {
        let options =
            SerializeOptions::new().skip_default_fields(self.json_fields == JsonFields::SetOnly);
        message.serialize_with_options(serde_json::value::Serializer, &options)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::grpc::schema::tests::message_type;

    #[test]
    fn a_boolean_can_be_text_as_in_a_csv_file() {
        let input = message_type(
            "syntax = 'proto3'; message A { bool on = 1; string name = 2; repeated A more = 3; }",
        );
        let bytes = |on: Value| {
            let mut body = Vec::new();
            encode_message(
                &input,
                &json!({ "on": on, "name": "true", "more": [{ "on": on }] }),
                &mut body,
            )
            .map(|()| body)
        };

        assert_eq!(bytes(json!("TRUE")).unwrap(), bytes(json!(true)).unwrap());
        assert!(bytes(json!("yes")).is_err());
    }
}
