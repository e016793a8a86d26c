//! Splits a request into the values that it sends, down to the numbers within words and names.
//!
//! Each value is offered to a callback, which may return an expression to send in its place. A
//! value that is not replaced is split further, unless it is *distinctive*: a token or a long
//! number, whose pieces mean nothing.

use std::collections::BTreeSet;

use super::encoded::Encoded;
use super::scripted::is_random_uuid;
use super::value::{RequestValue, has_digit, is_link};
use crate::expression::double_quoted;
use crate::fields::Fields;
use crate::json_template::JsonTemplate;
use crate::names::{is_number, looks_random};
use crate::request::{Body, Request};
use crate::text::{Slot, Text, percent_decoded};

/// Headers that never contain a value from a response.
const CONSTANT_HEADERS: [&str; 7] = [
    "user-agent",
    "accept",
    "accept-encoding",
    "accept-language",
    "content-type",
    "origin",
    "host",
];
/// In the name of a field, a number of up to this length is the position of a row, and not an ID.
pub(super) const ROW_DIGITS_MAX: usize = 2;

/// Returns the expression to send in place of a value, or `None` to keep the value.
type Replace<'r> = &'r mut dyn FnMut(&RequestValue) -> Option<String>;

/// Visits the values of a request, and substitutes the expressions that `replace` returns.
pub(super) fn replace_values(request: &mut Request, replace: Replace<'_>) {
    request.visit_texts(&mut |slot, name, text| {
        let Some(literal) = text.as_literal() else { return };
        if literal.is_empty() || (slot == Slot::Header && CONSTANT_HEADERS.contains(&name)) {
            return;
        }

        *text = if slot == Slot::Url || name == "referer" {
            replace_in_link(literal, replace)
        } else if name == "cookie" {
            Text::joined(literal.split(';').map(|cookie| replace_in_cookie(cookie, replace)), ";")
        } else if slot == Slot::Body {
            replace_tokens(literal, name, Tokens::Words, replace)
        } else {
            replace_in_field(literal, slot, name, replace)
        };
    });

    // A `submit` step needs separate fields, so its body cannot become one string.
    if request.submit.is_none() {
        replace_in_keys(request, replace);
    }
}

/// Returns all values of a request, in order. The request does not change.
pub(super) fn values_of(request: &mut Request) -> Vec<RequestValue> {
    let mut values = Vec::new();
    replace_values(request, &mut |value| {
        values.push(value.clone());
        None
    });
    values
}

/// Replaces the value of a field or a header as a whole, or else its pieces.
fn replace_in_field(text: &str, slot: Slot, name: &str, replace: Replace<'_>) -> Text {
    let (scheme, value) = match text.find(' ') {
        Some(space) if name == "authorization" => text.split_at(space + 1),
        _ => ("", text),
    };
    let whole =
        RequestValue { slot, name: name.to_owned(), value: value.to_owned(), is_encoded: false };

    if let Some(expression) = replace(&whole) {
        Text::from(scheme).and(Text::placeholder(expression))
    } else if is_link(text) {
        replace_in_link(text, replace)
    } else if whole.is_distinctive() || is_number(text) || slot == Slot::JsonNumber {
        text.into()
    } else {
        replace_tokens(text, name, Tokens::Words, replace)
    }
}

/// Replaces a cookie's value as a whole if it is Base64, and otherwise its words.
fn replace_in_cookie(cookie: &str, replace: Replace<'_>) -> Text {
    if let Some((name, written)) = cookie.split_once('=')
        && let Some(value) = percent_decoded(written)
    {
        let is_encoded = value != written;
        let whole =
            RequestValue { slot: Slot::Header, name: name.trim().to_owned(), value, is_encoded };
        if Encoded::parse(&whole, &BTreeSet::new()).is_some()
            && let Some(expression) = replace(&whole)
        {
            return Text::from(name).and("=").and(Text::placeholder(expression));
        }
    }
    replace_tokens(cookie, "cookie", Tokens::Words, replace)
}

/// Replaces the segments and parameters of a URL or a path, but never the origin.
fn replace_in_link(link: &str, replace: Replace<'_>) -> Text {
    let path_start = if link.starts_with('/') {
        0
    } else {
        // The first two slashes are those of `://`.
        link.match_indices('/').nth(2).map_or(link.len(), |(offset, _)| offset)
    };

    let (origin, path) = link.split_at(path_start);
    Text::from(origin).and(replace_tokens(path, "", Tokens::UrlSegments, replace))
}

/// The pieces into which a text is split.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Tokens {
    /// The segments of a path, and the names and values of a query.
    UrlSegments,
    /// Words with the punctuation that occurs in UUIDs and JWTs.
    Words,
    /// The pieces of words such as `48213.json` and `order-48213`.
    Alphanumeric,
}

impl Tokens {
    fn includes(self, c: char) -> bool {
        match self {
            Self::UrlSegments => !"/;=&?#".contains(c),
            Self::Words => c.is_ascii_alphanumeric() || "-_.".contains(c),
            Self::Alphanumeric => c.is_ascii_alphanumeric(),
        }
    }
}

/// Replaces the tokens of a text, and keeps what is between them. Each token is named after the
/// token before it, so `7` in `posts/7` has the name `posts`.
fn replace_tokens(text: &str, first_name: &str, tokens: Tokens, replace: Replace<'_>) -> Text {
    let mut result = Text::default();
    let mut rest = text;
    let mut name = first_name;

    while let Some(start) = rest.find(|c| tokens.includes(c)) {
        let (separator, tail) = rest.split_at(start);
        let (token, tail) = tail.split_at(tail.find(|c| !tokens.includes(c)).unwrap_or(tail.len()));
        result.push_str(separator);
        result = result.and(replace_token(token, name, tokens, replace));
        rest = tail;

        // Outside of URLs, the numbers in a list such as `ids: 7, 8` share one name.
        if tokens == Tokens::UrlSegments || !is_number(token) {
            name = token;
        }
    }
    result.and(rest)
}

fn replace_token(token: &str, name: &str, tokens: Tokens, replace: Replace<'_>) -> Text {
    let (slot, decoded) = match tokens {
        Tokens::UrlSegments => (Slot::Url, percent_decoded(token)),
        Tokens::Words | Tokens::Alphanumeric => (Slot::Body, None),
    };
    let value = decoded.unwrap_or_else(|| token.to_owned());
    let whole = RequestValue { slot, name: name.to_owned(), is_encoded: value != token, value };

    // An ordinary word can be an ID only in a URL.
    let may_be_issued = slot == Slot::Url || whole.is_distinctive() || is_number(token);
    if may_be_issued && let Some(expression) = replace(&whole) {
        return Text::placeholder(expression);
    }

    // A generated ID in a path may have an extension, as the events of a calendar do.
    if slot == Slot::Url
        && let Some((stem, extension)) = token.split_once('.')
        && is_random_uuid(stem)
        && let Some(expression) = replace(&RequestValue { value: stem.to_owned(), ..whole.clone() })
    {
        return Text::placeholder(expression).and(".").and(extension);
    }

    let has_pieces = token.contains(|c: char| !c.is_ascii_alphanumeric()) && !whole.is_encoded;
    if has_pieces && !whole.is_distinctive() {
        replace_tokens(token, name, Tokens::Alphanumeric, replace)
    } else {
        token.into()
    }
}

/// Replaces values within the names of parameters, form fields, and JSON members. Keys in a test
/// file cannot have placeholders, so a query or a body with such a name becomes one string.
fn replace_in_keys(request: &mut Request, replace: Replace<'_>) {
    if let Some(query) = fields_with_replaced_keys(&request.query, replace) {
        request.query.clear();
        request.url = std::mem::take(&mut request.url).and("?").and(query);
    }

    let body = match &request.body {
        Body::Form(fields) => fields_with_replaced_keys(fields, replace),
        Body::Json(json) => {
            let mut has_replaced_key = false;
            let text = json_with_replaced_keys(json, &mut has_replaced_key, replace);
            has_replaced_key.then_some(text)
        }
        _ => None,
    };
    if let Some(body) = body {
        // Only a form can lack its content type, because JSON is recognized by that header.
        request.set_default_content_type("application/x-www-form-urlencoded");
        request.body = Body::Text(body);
    }
}

/// Replaces the values in a key such as `qty[48213]`.
fn replace_in_key(key: &str, replace: Replace<'_>) -> Text {
    if !has_digit(key) && !looks_random(key) {
        return key.into();
    }

    // A key such as `order,7` refers to an object, however short its number is.
    let reference = key.rsplit_once([',', ':']).map(|(_, id)| id);
    replace_tokens(key, "", Tokens::Words, &mut |token| {
        if token.value.len() <= ROW_DIGITS_MAX && reference != Some(token.value.as_str()) {
            return None;
        }
        // A word such as `qty` describes the field's value, and not the ID in its key.
        let name = if token.is_amount() { String::new() } else { token.name.clone() };
        replace(&RequestValue { name, ..token.clone() })
    })
}

/// Returns the fields in URL-encoded form, or `None` if nothing in their keys is replaced.
fn fields_with_replaced_keys(fields: &Fields, replace: Replace<'_>) -> Option<Text> {
    let keys: Vec<Text> = fields.iter().map(|(key, _)| replace_in_key(key, replace)).collect();
    if keys.iter().all(|key| key.as_literal().is_some()) {
        return None;
    }

    let pairs = keys
        .iter()
        .zip(fields)
        .map(|(key, (_, value))| key.encoded().and("=").and(value.encoded()));
    Some(Text::joined(pairs, "&"))
}

/// Serializes JSON, and sets `has_replaced_key` if something in one of its keys is replaced. The
/// values were replaced earlier, and their placeholders are encoded as JSON when the test runs.
fn json_with_replaced_keys(
    json: &JsonTemplate,
    has_replaced_key: &mut bool,
    replace: Replace<'_>,
) -> Text {
    // `Plain` is a number, a boolean, or `null`. `Typed` is an expression that keeps its type.
    match json {
        JsonTemplate::Plain(written) => written.as_str().into(),
        JsonTemplate::Text(text) => json_string(text),
        JsonTemplate::Typed(expression) => json_placeholder(expression),
        JsonTemplate::List(items) => {
            let items =
                items.iter().map(|item| json_with_replaced_keys(item, has_replaced_key, replace));
            Text::from("[").and(Text::joined(items, ",")).and("]")
        }
        JsonTemplate::Map(members) => {
            let members = members.iter().map(|(key, value)| {
                let key = replace_in_key(key, replace);
                *has_replaced_key |= key.as_literal().is_none();

                let value = json_with_replaced_keys(value, has_replaced_key, replace);
                json_string(&key).and(":").and(value)
            });
            Text::from("{").and(Text::joined(members, ",")).and("}")
        }
    }
}

fn json_string(text: &Text) -> Text {
    match text.as_literal() {
        Some(literal) => double_quoted(literal).as_str().into(),
        None => json_placeholder(&text.string_expression()),
    }
}

fn json_placeholder(expression: &str) -> Text {
    Text::placeholder(format!("json_encode({expression})"))
}
