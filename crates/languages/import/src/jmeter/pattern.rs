//! Translates JMeter's dialects of regular expressions and of JSONPath into those of the engine.

use hyperscale_expr::{InvalidPattern, PatternKind};

use crate::expression::double_quoted;
use crate::text::Text;

/// A pattern that the engine rejects even after its translation.
#[derive(Debug, thiserror::Error)]
pub(super) enum PatternError {
    #[error("a pattern is not supported: {0}")]
    Regex(#[source] InvalidPattern),
    #[error("a path is not supported: {0}")]
    JsonPath(#[source] InvalidPattern),
}

/// Translates a regular expression. It can be validated only if it has no variables.
pub(super) fn translate_regex(perl: &Text) -> Result<Text, PatternError> {
    let pattern = perl.map_literals(|literal| adjust_escapes(literal).as_str().into());
    if let Some(literal) = pattern.as_literal() {
        PatternKind::Regex.check(literal).map_err(PatternError::Regex)?;
    }
    Ok(pattern)
}

/// Returns a regular expression that must match all of a text.
pub(super) fn anchored(pattern: Text) -> Text {
    Text::from("^(?:").and(pattern).and(")$")
}

/// Adds and removes backslashes where JMeter's Perl syntax differs from the engine's:
///
/// - In Perl, braces are literal unless they form a quantifier.
/// - In Perl, `[`, `&`, and `~` are literal in a class. The engine nests and combines classes.
/// - In Perl, any symbol can be escaped. The engine reads `\<` and `\>` as word boundaries, and
///   rejects escapes of characters outside ASCII.
fn adjust_escapes(perl: &str) -> String {
    let mut pattern = String::new();
    // Inside a class, this is the position of its first member in `pattern`.
    let mut class_start = None;

    let mut chars = perl.chars();
    while let Some(c) = chars.next() {
        let rest = chars.as_str();
        match (c, class_start) {
            ('\\', _) => {
                let Some(escaped) = chars.next() else { break };
                if escaped.is_ascii() && !matches!(escaped, '<' | '>') {
                    pattern.push('\\');
                }
                pattern.push(escaped);
            }

            ('[', None) => {
                pattern.push(c);
                class_start = Some(pattern.len() + usize::from(rest.starts_with('^')));
            }
            ('[', Some(_)) if let Some(class) = posix_class(rest) => {
                pattern.extend(["[", class]);
                chars = rest[class.len()..].chars();
            }
            // As the first member of a class, `]` is literal.
            (']', Some(start)) if start < pattern.len() => {
                pattern.push(c);
                class_start = None;
            }

            ('{', None) if let Some(bounds) = quantifier_bounds(rest) => {
                pattern.extend(["{", bounds, "}"]);
                chars = rest[bounds.len() + "}".len()..].chars();
            }
            ('{' | '}', _) | ('[' | '&' | '~', Some(_)) => pattern.extend(['\\', c]),
            _ => pattern.push(c),
        }
    }
    pattern
}

/// Returns the rest of a class such as `[:alpha:]`, which means the same in both syntaxes.
fn posix_class(after_bracket: &str) -> Option<&str> {
    let (name, _) = after_bracket.strip_prefix(':')?.split_once(":]")?;
    let is_name = name.trim_start_matches('^').bytes().all(|byte| byte.is_ascii_lowercase());
    (is_name && !name.is_empty()).then(|| &after_bracket[..name.len() + "::]".len()])
}

/// Returns the bounds, such as `2,5`, if the text after a `{` continues a quantifier.
fn quantifier_bounds(after_brace: &str) -> Option<&str> {
    let (bounds, _) = after_brace.split_once('}')?;
    let is_quantifier = bounds.starts_with(|c: char| c.is_ascii_digit())
        && bounds.bytes().all(|byte| byte.is_ascii_digit() || byte == b',');
    is_quantifier.then_some(bounds)
}

/// Translates a path for Jayway JsonPath, which JMeter uses. That library needs no leading `$`, and
/// allows any name after a dot, so `user.first-name` becomes `$.user["first-name"]`.
pub(super) fn translate_json_path(written: &str) -> Result<String, PatternError> {
    let written = written.trim();
    let segments = written.strip_prefix('$').map_or_else(|| format!(".{written}"), str::to_owned);

    // A segment consists of dots, a name, and any brackets, such as `..items[0]`.
    let mut path = String::from("$");
    let mut rest = segments.as_str();
    while rest.starts_with('.') {
        let is_recursive = rest.starts_with("..");
        let segment = rest.trim_start_matches('.');
        let (name, after_name) =
            segment.split_at(segment.find(['.', '[']).unwrap_or(segment.len()));
        let (brackets, after_segment) = after_name.split_at(segment_end(after_name));

        // A single dot must not precede a bracket.
        if is_recursive {
            path.push_str("..");
        } else if !name.is_empty() && !needs_quotes(name) {
            path.push('.');
        }
        if needs_quotes(name) {
            path.push_str(&format!("[{}]", double_quoted(name)));
        } else {
            path.push_str(name);
        }
        path.push_str(brackets);
        rest = after_segment;
    }
    path.push_str(rest);

    PatternKind::Json.check(&path).map_err(PatternError::JsonPath)?;
    Ok(path)
}

fn needs_quotes(name: &str) -> bool {
    let is_wildcard_or_call = name == "*" || name.ends_with(')');
    let is_identifier = !name.starts_with(char::is_numeric)
        && name.chars().all(|c| c.is_alphanumeric() || c == '_');
    !is_wildcard_or_call && !is_identifier
}

/// Returns the position of the first dot outside brackets, or else the end of the text.
fn segment_end(text: &str) -> usize {
    let mut depth = 0;
    for (index, c) in text.char_indices() {
        match c {
            '[' => depth += 1,
            ']' => depth -= 1,
            '.' if depth == 0 => return index,
            _ => {}
        }
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bracket_in_a_class_is_literal_unless_it_starts_a_posix_class() {
        assert_eq!(adjust_escapes("[[:alpha:]&]+"), r"[[:alpha:]\&]+");
        assert_eq!(adjust_escapes("[[:]+"), r"[\[:]+");
    }
}
