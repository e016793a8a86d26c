//! Assembles the URL of a request, which a collection has as a string or as an object.

use serde_json::Value;

use super::collection::{elements, entry_value, joined_text, text_of};
use crate::request::Auth;
use crate::text::{Text, percent_decoded};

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
    let credentials = credentials_text(&url["auth"]);
    let host = joined_text(&url["host"], ".");
    let port = url.get("port").map(|port| format!(":{}", text_of(port))).unwrap_or_default();
    let path =
        url.get("path").map(|path| format!("/{}", joined_text(path, "/"))).unwrap_or_default();

    let enabled = elements(&url["query"]).iter().filter(|parameter| parameter["disabled"] != true);
    let parameters: Vec<String> = enabled.map(parameter_text).collect();

    format!("{scheme}{credentials}{host}{port}{path}?{}", parameters.join("&"))
}

/// Returns `user:password@`, or an empty string if the URL has neither.
fn credentials_text(auth: &Value) -> String {
    let user = text_of(&auth["user"]);
    match text_of(&auth["password"]).as_str() {
        "" if user.is_empty() => String::new(),
        "" => format!("{user}@"),
        password => format!("{user}:{password}@"),
    }
}

/// Removes `user:password@` from a URL, and returns it as basic authentication. The credentials may
/// contain variables, and the URL may lack its scheme.
pub(super) fn take_credentials(url: &mut Text) -> Option<Auth> {
    let prefix = url.literal_prefix();
    // A variable at the start may hold a whole URL, whose path would then contain the `@`.
    if prefix.is_empty() {
        return None;
    }
    let scheme = match prefix.split_once("://") {
        Some((name, _)) if !name.contains(['/', '?', '#']) => format!("{name}://"),
        _ => String::new(),
    };

    // A password may contain `@`, so the host follows the last one before the path.
    let mut parts = url.skip_bytes(scheme.len()).split('@', usize::MAX);
    let host_index = parts.iter().position(|part| part.has_any_of(&['/', '?', '#']));
    let from_host = parts.split_off(host_index.unwrap_or(parts.len() - 1));
    if parts.is_empty() {
        return None;
    }
    *url = Text::from(scheme.as_str()).and(Text::joined(from_host, "@"));

    let decode = |encoded: &str| Text::from(percent_decoded(encoded).as_deref().unwrap_or(encoded));
    let (user, password) = Text::joined(parts, "@").map_literals(decode).split_once(':');
    Some(Auth::password("basic", user, password.unwrap_or_default()))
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
