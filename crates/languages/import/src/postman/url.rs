//! Assembles the URL of a request, which a collection has as a string or as an object.

use serde_json::Value;

use super::collection::{elements, entry_value, joined_text, text_of};

/// Returns the URL with the values of its path variables (`:id`). It keeps its `{{variables}}`.
pub(super) fn url_text(url: &Value) -> String {
    // If an object has both the components and the `raw` text, Postman uses the components.
    let text = if url.get("host").is_some() {
        join_components(url)
    } else {
        url.as_str().or(url["raw"].as_str()).unwrap_or_default().trim().to_owned()
    };

    let (base, query) = text.split_once('?').unwrap_or((&text, ""));
    let segments: Vec<String> =
        base.split('/').map(|segment| resolve_segment(segment, &url["variable"])).collect();
    let base = segments.join("/");

    if query.is_empty() { base } else { format!("{base}?{query}") }
}

/// Joins the components of a URL. The result has a `?` even if the query is empty.
fn join_components(url: &Value) -> String {
    let scheme = url["protocol"].as_str().map(|scheme| format!("{scheme}://")).unwrap_or_default();
    let host = joined_text(&url["host"], ".");
    let port = url.get("port").map(|port| format!(":{}", text_of(port))).unwrap_or_default();
    let path =
        url.get("path").map(|path| format!("/{}", joined_text(path, "/"))).unwrap_or_default();

    let enabled = elements(&url["query"]).iter().filter(|parameter| parameter["disabled"] != true);
    let parameters: Vec<String> = enabled.map(parameter_text).collect();

    format!("{scheme}{host}{port}{path}?{}", parameters.join("&"))
}

/// Returns `key=value`, or just the key. Only characters that would end either are escaped.
fn parameter_text(parameter: &Value) -> String {
    let key = text_of(&parameter["key"]).replace('=', "%3D");
    let text = match &parameter["value"] {
        Value::Null => key,
        value => format!("{key}={}", text_of(value)),
    };
    text.replace('&', "%26").replace('#', "%23")
}

/// Replaces the path variable in a segment such as `:id` or `:id.json`.
fn resolve_segment(segment: &str, path_variables: &Value) -> String {
    let Some(name) = segment.strip_prefix(':').filter(|name| !name.is_empty()) else {
        return segment.to_owned();
    };
    let (name, extension) = name.split_at(name.find('.').unwrap_or(name.len()));
    let value = entry_value(path_variables, name).map(text_of).unwrap_or_default();

    // Generated collections have a type, such as `<integer>`, in place of a value. An ordinary
    // variable lets the user supply one.
    if value.is_empty() || value.starts_with('<') {
        format!("{{{{{name}}}}}{extension}")
    } else {
        value + extension
    }
}
