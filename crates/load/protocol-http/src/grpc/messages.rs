//! Converts messages between JSON and the wire format.

use std::borrow::Cow;

use hyperscale_protocol::{KEPT_BYTES_MAX, decode};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::Any;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, ReflectMessage as _,
    SerializeOptions, Value as Field,
};
use serde_json::Value;

use crate::grpc::limits::{Limits, framed_length};
use crate::grpc::status::Status;
use crate::http2::Request;

/// Encodings of messages that can be read. Servers may use them without being asked.
pub(super) const ENCODINGS: &str = "identity,deflate,gzip";
const ANY: &str = "google.protobuf.Any";
/// The stand-in type for the content of an `Any` whose type is unknown.
const RAW: &str = "google.protobuf.BytesValue";
/// Maximum nesting of `Any`.
const DEPTH_MAX: usize = 16;

/// Encodes the messages of a request body.
pub(super) fn framed(
    method: &MethodDescriptor,
    message: Option<&Value>,
) -> Result<Vec<u8>, String> {
    let empty = Value::Object(serde_json::Map::new());
    let messages = match message {
        Some(Value::Array(messages)) if method.is_client_streaming() => messages.as_slice(),
        Some(Value::Null) | None => std::slice::from_ref(&empty),
        Some(message) => std::slice::from_ref(message),
    };
    let mut body = Vec::new();
    messages.iter().try_for_each(|message| frame(&method.input(), message, &mut body))?;
    Ok(body)
}

/// Reads the texts `true` and `false` in fields of the type `bool`, as numbers are read from text:
/// all values of a CSV file are text.
fn with_booleans(descriptor: &MessageDescriptor, message: &Value) -> Value {
    fn converted(kind: &Kind, value: &Value) -> Value {
        match (kind, value) {
            (_, Value::Array(all)) => all.iter().map(|it| converted(kind, it)).collect(),
            (Kind::Bool, Value::String(text)) => {
                text.to_lowercase().parse().map_or_else(|_other| value.clone(), Value::Bool)
            }
            (Kind::Message(inner), _) if inner.full_name() == "google.protobuf.BoolValue" => {
                converted(&Kind::Bool, value)
            }
            (Kind::Message(inner), _) => with_booleans(inner, value),
            _ => value.clone(),
        }
    }
    let member = |(name, value): (&String, &Value)| {
        let field = match descriptor.is_map_entry() {
            true => Some(descriptor.map_entry_value_field()),
            false => descriptor
                .get_field_by_name(name)
                .or_else(|| descriptor.get_field_by_json_name(name)),
        };
        (name.clone(), field.map_or_else(|| value.clone(), |it| converted(&it.kind(), value)))
    };
    message.as_object().map_or_else(|| message.clone(), |all| all.iter().map(member).collect())
}

/// Appends a length-prefixed message.
pub(super) fn frame(
    input: &MessageDescriptor,
    message: &Value,
    body: &mut Vec<u8>,
) -> Result<(), String> {
    let message = DynamicMessage::deserialize(input.clone(), message)
        .or_else(|_first| DynamicMessage::deserialize(input.clone(), with_booleans(input, message)))
        .map_err(|error| format!("invalid `message`: {error}"))?;
    let bytes = message.encode_to_vec();
    let length = u32::try_from(bytes.len()).map_err(|_error| "the message is too large")?;
    body.push(0); // Not compressed.
    body.extend_from_slice(&length.to_be_bytes());
    body.extend_from_slice(&bytes);
    Ok(())
}

/// Decodes a length-prefixed message to JSON. `encoding` is the header `grpc-encoding`.
pub(super) fn message(
    call: &MethodTypes,
    framed: &[u8],
    encoding: Option<&[u8]>,
) -> Result<Value, String> {
    as_json(call, &content(framed, encoding)?)
}

fn as_json(call: &MethodTypes, bytes: &[u8]) -> Result<Value, String> {
    let mut message = DynamicMessage::decode(call.output.clone(), bytes)
        .map_err(|error| format!("invalid response: {error}"))?;
    let options = SerializeOptions::new().skip_default_fields(call.shape == Shape::Sparse);
    let serialized = |message: &DynamicMessage| {
        message.serialize_with_options(serde_json::value::Serializer, &options)
    };
    // Unknown types are rare, so they are looked for only after a failure.
    let mut json = serialized(&message).or_else(|_unknown| {
        wrap_unknown(&mut message, 0)?;
        let mut json = serialized(&message).map_err(|error| error.to_string())?;
        restore_types(&mut json);
        Ok::<_, String>(json)
    })?;
    if call.shape == Shape::WithNulls {
        add_nulls(&call.output, &mut json);
    }
    Ok(json)
}

/// The fields that the JSON of a message includes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// Those that are set.
    Sparse,
    /// Also those that have their default value.
    Full,
    /// Also `null` for messages that are not set, as in k6.
    WithNulls,
}

fn add_nulls(kind: &MessageDescriptor, json: &mut Value) {
    // Well-known types have forms of their own.
    let Some(members) = json.as_object_mut().filter(|_| kind.package_name() != "google.protobuf")
    else {
        return;
    };
    for field in kind.fields() {
        if field.supports_presence() && field.containing_oneof().is_none() {
            members.entry(field.json_name()).or_insert(Value::Null);
        }
        let (inner, Some(value)) = (field.kind(), members.get_mut(field.json_name())) else {
            continue;
        };
        let Some(inner) = inner.as_message() else { continue };
        match value {
            Value::Array(list) => list.iter_mut().for_each(|value| add_nulls(inner, value)),
            Value::Object(map) if field.is_map() => {
                if let Some(inner) = inner.map_entry_value_field().kind().as_message() {
                    map.values_mut().for_each(|value| add_nulls(inner, value));
                }
            }
            value => add_nulls(inner, value),
        }
    }
}

/// The messages of a response as JSON: one, or a list if the method returns a stream.
pub(super) fn decoded(
    call: &MethodTypes,
    mut body: &[u8],
    encoding: Option<&[u8]>,
) -> Result<Value, String> {
    let (mut messages, mut bytes) = (Vec::new(), 0);
    while !body.is_empty() {
        let length = framed_length(body).ok_or("the response ends within a message")?;
        let (framed, rest) = body.split_at(length);
        let content = content(framed, encoding)?;
        bytes += content.len();
        if bytes > KEPT_BYTES_MAX {
            return Err(too_large());
        }
        messages.push(as_json(call, &content)?);
        body = rest;
    }
    match messages.len() {
        _ if call.is_stream => Ok(messages.into()),
        0 | 1 => Ok(messages.pop().unwrap_or_default()),
        count => Err(format!("the response has {count} messages instead of one")),
    }
}

/// Strips the length prefix, and decompresses the message.
fn content<'a>(framed: &'a [u8], encoding: Option<&[u8]>) -> Result<Cow<'a, [u8]>, String> {
    let (is_compressed, bytes) = (framed[0] != 0, &framed[5..]);
    if !is_compressed {
        return Ok(Cow::Borrowed(bytes));
    }
    let encoding = String::from_utf8_lossy(encoding.unwrap_or(b"identity"));
    match decode::decode(&encoding, bytes) {
        Some(decoded) if decoded.bytes.len() > KEPT_BYTES_MAX => Err(too_large()),
        Some(decoded) if decoded.is_whole => Ok(Cow::Owned(decoded.bytes)),
        Some(_) | None => Err(format!("cannot decompress a message from `{encoding}`")),
    }
}

fn too_large() -> String {
    format!("checks cannot read a response of more than {KEPT_BYTES_MAX} bytes")
}

/// Adds the type that [`wrap_unknown`] needs to a schema with `Any`.
pub(super) fn allow_unknown_types(pool: &mut DescriptorPool) -> Result<(), String> {
    if pool.get_message_by_name(ANY).is_none() || pool.get_message_by_name(RAW).is_some() {
        return Ok(());
    }
    let raw = DescriptorPool::global().get_message_by_name(RAW).ok_or("unknown built-in type")?;
    let file = raw.parent_file().file_descriptor_proto().clone();
    pool.add_file_descriptor_proto(file).map_err(|error| error.to_string())
}

/// Turns each `Any` of an unknown type into one of [`RAW`]. Only the last segment of its URL names
/// a type.
fn wrap_unknown(message: &mut DynamicMessage, depth: usize) -> Result<(), String> {
    let descriptor = message.descriptor();
    if descriptor.full_name() != ANY {
        return message.fields_mut().try_for_each(|(_, field)| wrap_in_field(field, depth));
    }
    if depth == DEPTH_MAX {
        return Err(format!("the response has more than {DEPTH_MAX} `Any` within each other"));
    }
    let invalid = |error| format!("invalid response: {error}");
    let mut any: Any = message.transcode_to().map_err(invalid)?;
    let name = any.type_url.rsplit_once('/').map_or("", |(_, name)| name);
    if let Some(known) = descriptor.parent_pool().get_message_by_name(name) {
        let mut content = DynamicMessage::decode(known, &*any.value).map_err(invalid)?;
        wrap_unknown(&mut content, depth + 1)?;
        any.value = content.encode_to_vec();
    } else {
        any =
            Any { type_url: format!("{}//{RAW}", any.type_url), value: any.value.encode_to_vec() };
    }
    message.transcode_from(&any).map_err(invalid)
}

fn wrap_in_field(field: &mut Field, depth: usize) -> Result<(), String> {
    match field {
        Field::Message(message) => wrap_unknown(message, depth),
        Field::List(items) => items.iter_mut().try_for_each(|item| wrap_in_field(item, depth)),
        Field::Map(items) => items.values_mut().try_for_each(|item| wrap_in_field(item, depth)),
        _ => Ok(()),
    }
}

/// Restores each `@type` that [`wrap_unknown`] changed.
fn restore_types(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(restore_types),
        Value::Object(fields) => {
            if let Some(Value::String(url)) = fields.get_mut("@type")
                && let Some(own) = url.strip_suffix(RAW).and_then(|url| url.strip_suffix("//"))
            {
                url.truncate(own.len());
            }
            fields.values_mut().for_each(restore_types);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// A call with its types.
#[derive(Clone)]
pub(crate) struct MethodTypes {
    pub(crate) request: Request,
    pub(crate) input: MessageDescriptor,
    pub(crate) output: MessageDescriptor,
    pub(crate) is_stream: bool,
    /// Whether it takes more than one message.
    pub(crate) takes_stream: bool,
    pub(crate) shape: Shape,
    pub(crate) limits: Limits,
    /// Set if the request exceeds the send limit, and is therefore not sent.
    pub(crate) too_large: Option<Status>,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::grpc::schema::compile;

    #[test]
    fn a_boolean_can_be_text_as_in_a_csv_file() {
        let source =
            "syntax = \"proto3\"; message A { bool on = 1; string name = 2; repeated A more = 3; }";
        let files = compile(vec![("a.proto".to_owned(), source.to_owned())]).unwrap();
        let input = DescriptorPool::from_file_descriptor_set(files)
            .unwrap()
            .get_message_by_name("A")
            .unwrap();
        let bytes = |on: Value| {
            let mut body = Vec::new();
            frame(&input, &json!({ "on": on, "name": "true", "more": [{ "on": on }] }), &mut body)
                .map(|()| body)
        };

        assert_eq!(bytes(json!("TRUE")).unwrap(), bytes(json!(true)).unwrap());
        assert!(bytes(json!("yes")).is_err());
    }

    #[test]
    fn an_import_that_is_not_listed_gets_advice() {
        let source = "syntax = \"proto3\"; import \"b.proto\";".to_owned();

        let error = compile(vec![("a.proto".to_owned(), source)]).unwrap_err();

        assert!(error.contains("b.proto") && error.contains("list each imported file"), "{error}");
    }
}
