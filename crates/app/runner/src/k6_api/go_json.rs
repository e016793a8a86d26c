//! Parses request bodies, with the error messages of Go's JSON decoder, which k6 passes on.

use serde_json::Value;

/// Why a request body is invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum JsonError {
    #[error("unexpected end of JSON input")]
    End,
    #[error("invalid character {found:?} {place}")]
    Character { found: char, place: &'static str },
    #[error("invalid character {found:?} in literal {literal} (expecting {expected:?})")]
    Literal { found: char, literal: &'static str, expected: char },
    #[error(transparent)]
    Other(serde_json::Error),
    #[error("json: cannot unmarshal {found} into Go value of type {expected}")]
    Value { found: &'static str, expected: &'static str },
    #[error("json: cannot unmarshal {found} into Go struct field {field} of type {expected}")]
    Field { found: String, field: String, expected: &'static str },
    #[error("strconv.ParseInt: parsing {0:?}: invalid syntax")]
    Integer(String),
}

/// The start of each common message of `serde_json`, and how Go names that place.
const PLACES: [(&str, &str); 6] = [
    ("expected value", "looking for beginning of value"),
    ("key must be a string", "looking for beginning of object key string"),
    ("expected `:`", "after object key"),
    ("expected `,` or `}`", "after object key:value pair"),
    ("expected `,` or `]`", "after array element"),
    ("trailing characters", "after top-level value"),
];

pub(super) fn parse(body: &[u8]) -> Result<Value, JsonError> {
    serde_json::from_slice(body).map_err(|error| {
        if error.is_eof() {
            return JsonError::End;
        }
        invalid_character(body, &error).unwrap_or(JsonError::Other(error))
    })
}

/// `serde_json` tells its syntax errors apart only by their messages.
fn invalid_character(body: &[u8], error: &serde_json::Error) -> Option<JsonError> {
    let line = body.split(|byte| *byte == b'\n').nth(error.line().checked_sub(1)?)?;
    let (&found, before) = line.get(..error.column())?.split_last()?;
    let found = char::from(found);

    let message = error.to_string();
    if message.starts_with("expected ident") {
        return misspelled_literal(before, found);
    }
    let known = match found {
        '}' if message.starts_with("trailing comma") => "key must be a string",
        ']' if message.starts_with("trailing comma") => "expected value",
        _ => &message,
    };
    let (_, place) = PLACES.iter().find(|(start, _)| known.starts_with(start))?;
    Some(JsonError::Character { found, place })
}

/// `before` ends with the correct letters of the literal.
fn misspelled_literal(before: &[u8], found: char) -> Option<JsonError> {
    let letters = before.rsplit(|byte| !byte.is_ascii_alphabetic()).next()?;
    let literal =
        ["true", "false", "null"].into_iter().find(|it| it.as_bytes().starts_with(letters))?;
    let expected = literal.chars().nth(letters.len())?;
    Some(JsonError::Literal { found, literal, expected })
}

/// Go's name for the type of a JSON value.
pub(super) const fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}
