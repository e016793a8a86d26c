//! Functions that split, replace, or decode text.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use hyperscale_plan::expr::{NODES_MAX, TEXT_BYTES_MAX, Value};

use crate::{EvalError, parse_json};

fn refusal(message: &str) -> EvalError {
    EvalError(message.to_owned())
}

pub(crate) fn split(text: &str, separator: &str) -> Result<Value, EvalError> {
    if separator.is_empty() {
        return Err(refusal("split: the separator is empty"));
    }
    let parts: Vec<Value> = text.split(separator).map(Value::text).collect();
    Value::List(parts.into()).bounded().ok_or_else(|| refusal("split: there are too many parts"))
}

pub(crate) fn replace(text: &str, old: &str, new: &str) -> Result<Value, EvalError> {
    if old.is_empty() {
        return Err(refusal("replace: the text to replace is empty"));
    }
    let added = text.matches(old).count().saturating_mul(new.len().saturating_sub(old.len()));
    if text.len().saturating_add(added) > TEXT_BYTES_MAX {
        return Err(refusal("the text is too long"));
    }
    Ok(Value::text(&text.replace(old, new)))
}

pub(crate) fn groups(text: &str, regex: &regex::Regex) -> Result<Value, EvalError> {
    let (mut matches, mut left) = (Vec::new(), NODES_MAX);
    for found in regex.captures_iter(text) {
        left = left.checked_sub(found.len()).ok_or_else(|| refusal("groups: too many matches"))?;
        let groups = found.iter().map(|it| it.map_or(Value::Null, |it| Value::text(it.as_str())));
        matches.push(Value::List(groups.collect::<Vec<_>>().into()));
    }
    Value::List(matches.into()).bounded().ok_or_else(|| refusal("groups: too many matches"))
}

pub(crate) fn replace_matches(
    text: &str,
    regex: &regex::Regex,
    new: &str,
) -> Result<Value, EvalError> {
    let mut out = String::new();
    for (at, part) in regex.split(text).enumerate() {
        out.extend([if at > 0 { new } else { "" }, part]);
        if out.len() > TEXT_BYTES_MAX {
            return Err(refusal("the text is too long"));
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
    bytes.map_err(|_place| refusal("the text is not base64"))
}

pub(crate) fn base64_decode(encoded: &str) -> Result<String, EvalError> {
    String::from_utf8(base64_bytes(encoded)?)
        .map_err(|_place| refusal("the base64 holds bytes that are not text; use `base64_bytes()`"))
}

pub(crate) fn url_decode(encoded: &str) -> Result<Value, EvalError> {
    let decoded = percent_encoding::percent_decode_str(encoded).decode_utf8();
    let decoded =
        decoded.map_err(|_place| refusal("the URL encoding holds bytes that are not text"));
    decoded.map(|text| Value::text(&text))
}

/// The claims of a JSON Web Token (RFC 7519). Its signature is not checked.
///
/// # Errors
///
/// If the text is not a signed token.
pub fn jwt_claims(token: &str) -> Result<Value, EvalError> {
    let token = token.trim();
    let parts: Vec<&str> = token.strip_prefix("Bearer ").unwrap_or(token).splitn(4, '.').collect();
    let [_, claims, _] = parts[..] else {
        return Err(refusal("the text is not a JWT: that has three parts with dots between them"));
    };
    match base64_decode(claims).map(|json| parse_json(&json)) {
        Ok(Ok(claims @ Value::Map(_))) => Ok(claims),
        Ok(_) | Err(_) => Err(refusal("the second part of the JWT is not a JSON object in base64")),
    }
}
