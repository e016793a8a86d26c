//! Functions that split, replace, encode, or decode strings.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use hyperscale_plan::expr::{NODES_MAX, TEXT_BYTES_MAX, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::{EvalError, parse_json};

fn eval_error(message: &str) -> EvalError {
    EvalError(message.to_owned())
}

pub(crate) fn split(text: &str, separator: &str) -> Result<Value, EvalError> {
    if separator.is_empty() {
        return Err(eval_error("split: the separator is empty"));
    }
    let parts: Vec<Value> = text.split(separator).map(Value::text).collect();
    Value::List(parts.into()).bounded().ok_or_else(|| eval_error("split: there are too many parts"))
}

pub(crate) fn replace(text: &str, old: &str, new: &str) -> Result<Value, EvalError> {
    if old.is_empty() {
        return Err(eval_error("replace: the string to replace is empty"));
    }

    // The size is checked first, so that an oversized result is never allocated.
    let added = text.matches(old).count().saturating_mul(new.len().saturating_sub(old.len()));
    if text.len().saturating_add(added) > TEXT_BYTES_MAX {
        return Err(EvalError::string_too_long());
    }
    Ok(Value::text(&text.replace(old, new)))
}

/// Returns a list with the capture groups of each match. A group that did not take part is `null`.
pub(crate) fn groups(text: &str, regex: &regex::Regex) -> Result<Value, EvalError> {
    let too_many = || eval_error("groups: too many matches");
    let mut matches = Vec::new();
    let mut values_left = NODES_MAX;

    for captures in regex.captures_iter(text) {
        values_left = values_left.checked_sub(captures.len()).ok_or_else(too_many)?;
        let groups: Vec<Value> = captures
            .iter()
            .map(|group| group.map_or(Value::Null, |group| Value::text(group.as_str())))
            .collect();
        matches.push(Value::List(groups.into()));
    }
    Value::List(matches.into()).bounded().ok_or_else(too_many)
}

/// Replaces each match with `new`, in which `$1` has no special meaning.
pub(crate) fn replace_matches(
    text: &str,
    regex: &regex::Regex,
    new: &str,
) -> Result<Value, EvalError> {
    let mut out = String::new();
    for (index, part) in regex.split(text).enumerate() {
        out.extend([if index > 0 { new } else { "" }, part]);
        if out.len() > TEXT_BYTES_MAX {
            return Err(EvalError::string_too_long());
        }
    }
    Ok(Value::text(&out))
}

/// Decodes base64 of either alphabet, with or without padding and line breaks.
pub(crate) fn base64_bytes(encoded: &str) -> Result<Vec<u8>, EvalError> {
    let letters = encoded.trim_end().trim_end_matches('=').bytes();
    let standard = letters.filter(|byte| !byte.is_ascii_whitespace()).map(|byte| match byte {
        b'-' => b'+',
        b'_' => b'/',
        other => other,
    });
    let bytes = STANDARD_NO_PAD.decode(standard.collect::<Vec<u8>>());
    bytes.map_err(|_position| eval_error("the string is not base64"))
}

pub(crate) fn base64_decode(encoded: &str) -> Result<String, EvalError> {
    String::from_utf8(base64_bytes(encoded)?).map_err(|_position| {
        eval_error("the base64 holds bytes that are not text; use `base64_bytes()`")
    })
}

/// Evaluates `string(value)`.
pub(crate) fn to_text(value: Value) -> Result<Value, EvalError> {
    Ok(match value {
        text @ Value::Text(_) => text,
        Value::Binary(bytes) => match str::from_utf8(&bytes.0) {
            Ok(text) => Value::text(text),
            Err(_) => return Err(eval_error("the bytes are not text; use `base64()` or `hex()`")),
        },
        other => Value::Text(other.to_string().into()),
    })
}

pub(crate) fn json_decode(text: &str) -> Result<Value, EvalError> {
    match parse_json(text) {
        Ok(value) => value.bounded().ok_or_else(EvalError::value_too_large),
        Err(error) => Err(EvalError(format!("json_decode: the string is not JSON: {error}"))),
    }
}

/// Everything but the unreserved characters of RFC 3986 becomes `%XX`.
pub(crate) fn url_encode(text: &str) -> Value {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    Value::text(&Cow::from(utf8_percent_encode(text, ESCAPED)))
}

pub(crate) fn url_decode(encoded: &str) -> Result<Value, EvalError> {
    let decoded = percent_encoding::percent_decode_str(encoded).decode_utf8();
    let decoded =
        decoded.map_err(|_position| eval_error("the URL encoding holds bytes that are not text"));
    decoded.map(|text| Value::text(&text))
}

/// The claims of a JSON Web Token (RFC 7519). Its signature is not checked.
///
/// # Errors
///
/// If the string is not a signed token.
pub fn jwt_claims(token: &str) -> Result<Value, EvalError> {
    let token = token.trim();
    let parts: Vec<&str> = token.strip_prefix("Bearer ").unwrap_or(token).splitn(4, '.').collect();
    let [_, claims, _] = parts[..] else {
        return Err(eval_error("the string is not a JWT: expected three parts separated by dots"));
    };
    match base64_decode(claims).map(|json| parse_json(&json)) {
        Ok(Ok(claims @ Value::Map(_))) => Ok(claims),
        Ok(_) | Err(_) => {
            Err(eval_error("the second part of the JWT is not a JSON object in base64"))
        }
    }
}
