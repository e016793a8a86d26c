//! Lets a response be converted to JSON even if it contains an `Any` of an unknown type.
//!
//! The serializer rejects such a message. So [`wrap_unknown`] disguises the content as a
//! `BytesValue`, which is serialized as base64, and [`restore_types`] then puts the original
//! `@type` back into the JSON.

use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, ReflectMessage as _, Value as Field};
use serde_json::Value;

use crate::grpc::errors::ResponseError;

pub(super) const ANY: &str = "google.protobuf.Any";
/// The stand-in type for the content of an `Any` whose type is unknown.
const WRAPPER: &str = "google.protobuf.BytesValue";
/// Maximum nesting of `Any`.
const DEPTH_MAX: usize = 16;

/// Changes the type of each unknown `Any` in a message to [`WRAPPER`]. `depth` is the number of
/// `Any` messages that enclose this message.
pub(super) fn wrap_unknown(
    message: &mut DynamicMessage,
    depth: usize,
) -> Result<(), ResponseError> {
    let descriptor = message.descriptor();
    if descriptor.full_name() != ANY {
        return message.fields_mut().try_for_each(|(_, field)| wrap_in_field(field, depth));
    }
    // Each `Any` is decoded separately, so the decoder's recursion limit does not protect the
    // stack.
    if depth == DEPTH_MAX {
        return Err(ResponseError::TooDeep { max: DEPTH_MAX });
    }

    let mut any: Any = message.transcode_to().map_err(ResponseError::Decode)?;
    let name = any.type_url.rsplit_once('/').map_or("", |(_, name)| name);
    if let Some(known) = descriptor.parent_pool().get_message_by_name(name) {
        // The content of a known type may contain unknown types in turn.
        let mut content =
            DynamicMessage::decode(known, &*any.value).map_err(ResponseError::Decode)?;
        wrap_unknown(&mut content, depth + 1)?;
        any.value = content.encode_to_vec();
    } else {
        // Only the last segment of the URL names the type, so the original URL can stay as a
        // prefix.
        any.type_url = format!("{}//{WRAPPER}", any.type_url);
        // Encoding a `Vec<u8>` as a message gives a `BytesValue` that contains those bytes.
        any.value = any.value.encode_to_vec();
    }
    message.transcode_from(&any).map_err(ResponseError::Decode)
}

fn wrap_in_field(field: &mut Field, depth: usize) -> Result<(), ResponseError> {
    match field {
        Field::Message(message) => wrap_unknown(message, depth),
        Field::List(items) => items.iter_mut().try_for_each(|item| wrap_in_field(item, depth)),
        Field::Map(items) => items.values_mut().try_for_each(|item| wrap_in_field(item, depth)),
        _ => Ok(()),
    }
}

/// Restores each `@type` that [`wrap_unknown`] changed.
pub(super) fn restore_types(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(restore_types),
        Value::Object(fields) => {
            if let Some(Value::String(url)) = fields.get_mut("@type")
                && let Some(original) =
                    url.strip_suffix(WRAPPER).and_then(|url| url.strip_suffix("//"))
            {
                url.truncate(original.len());

                // An `Any` without a type and without content is an empty object.
                if url.is_empty() && fields.get("value").is_some_and(|value| value == "") {
                    fields.clear();
                }
            }
            fields.values_mut().for_each(restore_types);
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
