//! Errors in GraphQL results, which servers send with the status 200.

use crate::Json;

/// The first error in a result, or in a list of them such as the events of a subscription.
#[must_use]
pub fn graphql_error(json: Json<'_>) -> Option<String> {
    if !json.text().starts_with('[') {
        return result_error(json);
    }

    // The event that ends a stream is an empty string, and not a result.
    let results = || json.children().map(|(_, event)| event).filter(|event| event.text() != "\"\"");
    match results().next() {
        Some(_) => results().find_map(result_error),
        None => Some("the response has no result".to_owned()),
    }
}

fn result_error(result: Json<'_>) -> Option<String> {
    let errors = member(result, "errors");
    let Some(errors) = errors.filter(|errors| !is_empty(*errors)) else {
        return member(result, "data").is_none().then(|| "the result has no `data`".to_owned());
    };

    // `errors` should be a list of objects with a `message`. Any other form is shown as it is.
    let first = errors.children().next().map_or(errors, |(_, first)| first);
    let message = member(first, "message").unwrap_or(first);
    Some(message.string().map_or_else(|| message.text().to_owned(), String::from))
}

fn is_empty(json: Json<'_>) -> bool {
    json.text() == "\"\""
        || (json.text().starts_with(['[', '{']) && json.children().next().is_none())
}

/// A member of an object, unless it is `null`.
fn member<'j>(object: Json<'j>, name: &str) -> Option<Json<'j>> {
    if !object.text().starts_with('{') {
        return None;
    }
    let (_, value) = object.children().find(|(key, _)| key.text() == name)?;
    (value.text() != "null").then_some(value)
}
