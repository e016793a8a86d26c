//! Converts between JavaScript values and Rust's strings and bytes.

use std::borrow::Cow;

use rquickjs::{ArrayBuffer, Coerced, Ctx, Exception, Object, Result, Value};

use crate::native::{buffer_bytes, read_str};
use crate::running::{check_time_limit, vu_state};

/// Maximum nesting of arrays in [`to_bytes`]. An array can contain itself.
const ARRAY_DEPTH_MAX: u32 = 4;

/// Like [`String::from_utf8_lossy`], but faster for valid text.
pub(crate) fn utf8_lossy(bytes: &[u8]) -> Cow<'_, str> {
    simdutf8::basic::from_utf8(bytes)
        .map_or_else(|_invalid| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

pub(crate) fn is_nullish(value: &Value<'_>) -> bool {
    value.is_null() || value.is_undefined()
}

/// Converts a value as `String()` does.
pub(crate) fn to_string(value: &Value<'_>) -> Result<String> {
    match value.as_string() {
        Some(text) => copy_string(text),
        None => Ok(value.get::<Coerced<String>>()?.0),
    }
}

/// Lone surrogates, which UTF-8 cannot represent, are replaced.
fn copy_string(text: &rquickjs::String<'_>) -> Result<String> {
    read_str(text.as_value()).map(Cow::into_owned).or_else(|_lone_surrogate| text.to_string_lossy())
}

/// Calls `JSON.stringify()`. Returns `None` for values without a JSON form, such as `undefined`.
pub(crate) fn to_json<'js>(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Option<String>> {
    ctx.json_stringify(value)?.map(|json| json.to_string()).transpose()
}

/// Copies the bytes of a string or a buffer, or joins those of an array's items. `null` and
/// `undefined` are empty, and other values are converted to strings.
pub(crate) fn to_bytes(value: &Value<'_>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    append_bytes(value, 0, &mut bytes)?;
    Ok(bytes)
}

fn append_bytes(value: &Value<'_>, depth: u32, output: &mut Vec<u8>) -> Result<()> {
    let bytes = if let Some(text) = value.as_string() {
        copy_string(text)?.into_bytes()
    } else if let Some(array) = value.as_array() {
        return append_items(array.as_object(), depth, output);
    } else if let Some(bytes) = buffer_bytes(value) {
        bytes
    } else if is_nullish(value) {
        return Ok(());
    } else {
        value.get::<Coerced<String>>()?.0.into_bytes()
    };

    // Most values have only one part, which need not be copied again.
    if output.is_empty() {
        *output = bytes;
    } else {
        output.extend_from_slice(&bytes);
    }
    Ok(())
}

fn append_items(array: &Object<'_>, depth: u32, output: &mut Vec<u8>) -> Result<()> {
    let ctx = array.ctx();
    if depth == ARRAY_DEPTH_MAX {
        return Err(Exception::throw_type(ctx, "expected a string or bytes, found nested arrays"));
    }

    for index in 0..array.get::<_, u32>("length")? {
        append_bytes(&array.get(index)?, depth + 1, output)?;
        check_vu_limits(ctx, output.len())?;
    }
    Ok(())
}

/// Applies the VU's memory and time limits to a loop that has copied `bytes` out of its script.
/// QuickJS' own limit is not enough, because a small array can refer to a large value many times.
pub(crate) fn check_vu_limits(ctx: &Ctx<'_>, bytes: usize) -> Result<()> {
    let limit = vu_state(ctx)?.memory_limit;
    if bytes > limit {
        let message = format!("out of memory: the arguments have more than {} MiB", limit >> 20);
        return Err(Exception::throw_range(ctx, &message));
    }
    check_time_limit(ctx)
}

pub(crate) fn new_string<'js>(ctx: Ctx<'js>, text: &str) -> Result<Value<'js>> {
    Ok(rquickjs::String::from_str(ctx, text)?.into_value())
}

/// Creates an `ArrayBuffer`. It gets a copy of the bytes, because only memory that QuickJS has
/// allocated counts against the VU's limit.
pub(crate) fn new_buffer<'js>(ctx: Ctx<'js>, bytes: &[u8]) -> Result<Value<'js>> {
    Ok(ArrayBuffer::new_copy(ctx, bytes)?.into_value())
}
