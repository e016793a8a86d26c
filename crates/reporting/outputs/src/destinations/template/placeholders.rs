//! Substitutes `${NAME}` in request templates.

use serde_json::Value;

use crate::live::rows::plain_text;

/// How values are written into a template.
#[derive(Clone, Copy)]
pub(super) enum Escaping {
    None,
    /// Inside a JSON string, a value becomes escaped text. Elsewhere, it becomes a JSON value.
    Json,
}

/// Substitutes placeholders. Those without a value stay as written, so that users notice them.
pub(super) fn fill(
    template: &str,
    escaping: Escaping,
    mut lookup: impl FnMut(&str) -> Option<Value>,
) -> String {
    let mut filled = String::with_capacity(template.len());
    let mut is_in_string = false;
    let mut rest = template;

    while let Some(Placeholder { before, name, after }) = first_placeholder(rest) {
        filled.push_str(before);
        if count_unescaped_quotes(before) % 2 == 1 {
            is_in_string = !is_in_string;
        }

        // `plain_text` gives a string without its quotes, and any other value as JSON.
        let replacement = match (lookup(name.trim()), escaping) {
            (None, _) => format!("${{{name}}}"),
            (Some(value), Escaping::None) => plain_text(&value),
            (Some(value), Escaping::Json) if is_in_string => escape_for_json_string(&value),
            (Some(value), Escaping::Json) => value.to_string(),
        };
        filled.push_str(&replacement);
        rest = after;
    }
    filled + rest
}

/// Returns the names of all placeholders, in order.
pub(super) fn names(template: &str) -> Vec<&str> {
    let mut names = Vec::new();
    let mut rest = template;
    while let Some(Placeholder { name, after, .. }) = first_placeholder(rest) {
        names.push(name.trim());
        rest = after;
    }
    names
}

struct Placeholder<'a> {
    before: &'a str,
    name: &'a str,
    after: &'a str,
}

fn first_placeholder(text: &str) -> Option<Placeholder<'_>> {
    let (before, rest) = text.split_once("${")?;
    let (name, after) = rest.split_once('}')?;
    Some(Placeholder { before, name, after })
}

fn count_unescaped_quotes(json: &str) -> usize {
    json.replace(r"\\", "").replace(r#"\""#, "").matches('"').count()
}

fn escape_for_json_string(value: &Value) -> String {
    let quoted = Value::from(plain_text(value)).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}
