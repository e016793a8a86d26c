//! Writes YAML as a person would: short lists and mappings on one line (flow style), longer ones
//! with a line for each entry (block style), and quotes only where needed.

use super::Yaml;
use crate::expression::{double_quoted, is_unprintable};

/// Maximum line width for flow-style lists and mappings.
const LINE_WIDTH: usize = 100;
const INDENT_WIDTH: usize = 2;
/// Introduces an item of a block-style list.
const ITEM_MARKER: &str = "-";

/// Words that some YAML parsers read as a boolean, a null, or a number, unless they are quoted.
const KEYWORDS: [&str; 12] =
    ["true", "false", "null", "yes", "no", "on", "off", "y", "n", "inf", "nan", "infinity"];

/// The style of the collection around a value. Flow style gives more characters a meaning.
#[derive(Clone, Copy, PartialEq)]
enum Context {
    Block,
    Flow,
}

/// Writes the entries of a mapping or the items of a list below each other. The caller has already
/// indented the first line.
pub(super) fn write_block_style(collection: &Yaml, indent: usize, out: &mut String) {
    for (index, Entry { key, value }) in entries(collection).into_iter().enumerate() {
        if index > 0 {
            out.push_str(&" ".repeat(indent));
        }
        let prefix = key.map_or_else(|| ITEM_MARKER.to_owned(), key_with_colon);
        out.push_str(&prefix);

        let width_left = LINE_WIDTH.saturating_sub(indent + prefix.len() + " ".len());
        let nested_indent = indent + INDENT_WIDTH;
        if let Some(line) = single_line(value, width_left, Context::Block) {
            out.extend([" ", &line, "\n"]);
        } else if let Yaml::Text(text) = value {
            write_literal_block(text, nested_indent, out);
        } else {
            // A nested collection starts below a key, but on the same line as a dash.
            match key {
                Some(_) => out.extend(["\n", &" ".repeat(nested_indent)]),
                None => out.push(' '),
            }
            write_block_style(value, nested_indent, out);
        }
    }
}

/// An entry of a mapping or, without a key, an item of a list.
struct Entry<'a> {
    key: Option<&'a str>,
    value: &'a Yaml,
}

fn entries(collection: &Yaml) -> Vec<Entry<'_>> {
    match collection {
        Yaml::List(items) => items.iter().map(|value| Entry { key: None, value }).collect(),
        Yaml::Map(entries) | Yaml::Block(entries) => {
            entries.iter().map(|(key, value)| Entry { key: Some(key), value }).collect()
        }
        Yaml::Plain(_) | Yaml::Text(_) | Yaml::Path(_) => Vec::new(),
    }
}

/// Keys are quoted by the stricter rules of flow style, wherever they are.
fn key_with_colon(key: &str) -> String {
    scalar(key, Context::Flow) + ":"
}

/// Renders a value on one line, or returns `None` if it should have several. Only collections have
/// to fit into `width_max` bytes, because scalars are never wrapped.
fn single_line(value: &Yaml, width_max: usize, context: Context) -> Option<String> {
    match value {
        Yaml::Plain(text) => Some(text.clone()),
        Yaml::Text(text) if context == Context::Block && suits_literal_block(text) => None,
        Yaml::Text(text) | Yaml::Path(text) => Some(scalar(text, context)),
        Yaml::List(items) if items.is_empty() => Some("[]".to_owned()),
        Yaml::List(_) => flow_style(value, '[', ']', width_max),
        Yaml::Map(entries) | Yaml::Block(entries) if entries.is_empty() => Some("{}".to_owned()),
        Yaml::Map(_) => flow_style(value, '{', '}', width_max),
        Yaml::Block(_) => None,
    }
}

/// Renders a collection between brackets, if that fits into `width_max` bytes.
fn flow_style(collection: &Yaml, open: char, close: char, width_max: usize) -> Option<String> {
    let mut line = format!("{open} ");
    for (index, Entry { key, value }) in entries(collection).into_iter().enumerate() {
        if index > 0 {
            line.push_str(", ");
        }
        if let Some(key) = key {
            line.push_str(&key_with_colon(key));
            line.push(' ');
        }
        let width_left = width_max.checked_sub(line.len())?;
        line.push_str(&single_line(value, width_left, Context::Flow)?);
    }

    line.extend([' ', close]);
    (line.len() <= width_max).then_some(line)
}

/// Renders a string with the lightest quoting that preserves it.
fn scalar(text: &str, context: Context) -> String {
    if text.contains(is_unprintable) {
        double_quoted(text)
    } else if !needs_quotes(text, context) {
        text.to_owned()
    } else if text.contains(['"', '\\']) {
        // Within single quotes, these two characters need no escapes.
        format!("'{}'", text.replace('\'', "''"))
    } else {
        double_quoted(text)
    }
}

/// Whether a parser might read printable text as something other than that string.
fn needs_quotes(text: &str, context: Context) -> bool {
    let has_safe_start = text.starts_with(|c: char| c.is_ascii_alphabetic() || "/$_".contains(c));
    let is_keyword = KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(text));
    let has_syntax = text.ends_with(|c: char| c == ':' || c.is_whitespace())
        || text.contains(": ")
        || text.contains(" #")
        || (context == Context::Flow && text.contains([',', '[', ']', '{', '}', ':', '?']));

    !has_safe_start || is_keyword || has_syntax
}

/// Whether a text has several lines, and a literal block (`|`) preserves it exactly.
fn suits_literal_block(text: &str) -> bool {
    let is_safe_line = |line: &str| {
        let is_only_white_space = !line.is_empty() && line.trim().is_empty();
        !is_only_white_space && !line.contains(|c| c != '\t' && is_unprintable(c))
    };

    // A parser would take leading white space for indentation, and drop trailing empty lines.
    text.trim_end().contains('\n')
        && !text.starts_with(char::is_whitespace)
        && !text.ends_with("\n\n")
        && text.split('\n').all(is_safe_line)
}

fn write_literal_block(text: &str, indent: usize, out: &mut String) {
    // `|` keeps the final line break, and `|-` strips it.
    out.push_str(if text.ends_with('\n') { " |\n" } else { " |-\n" });
    for line in text.lines() {
        if !line.is_empty() {
            out.push_str(&" ".repeat(indent));
        }
        out.extend([line, "\n"]);
    }
}
