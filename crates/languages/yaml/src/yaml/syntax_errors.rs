//! Adds advice to the errors of the YAML parser.
//!
//! The parser's errors have no kinds, so their causes are recognized by parts of their messages.

use saphyr_parser::ScanError;

use super::limits::depth_error;
use super::source_map::SourceMap;
use crate::diagnostics::{Draft, Span};

pub(super) fn explain_syntax_error(error: &ScanError, source: &SourceMap<'_>) -> Draft {
    let span = Span::byte_at(source.source, source.byte_offset(error.marker()));
    let before = source.text.get(..span.start as usize).unwrap_or_default();
    let reason = error.info();

    if reason.contains("recursion limit") {
        return depth_error(span);
    }
    if let Some(draft) = indentation_error(span, reason, before) {
        return draft.link("yaml");
    }

    let draft = Draft::error(span, format!("this is not valid YAML: {reason}")).link("yaml");
    match advice_for(reason, before) {
        Some(advice) => draft.note(advice),
        None => draft,
    }
}

/// `reason` is the parser's message, and `before` is the text up to the error.
fn advice_for(reason: &str, before: &str) -> Option<&'static str> {
    let advice = if before.ends_with('$') {
        "inside `[…]` and `{…}`, put text that contains `${…}` in quotes"
    } else if reason.contains("escape") || reason.contains("hexadecimal number") {
        r"in double quotes, `\` starts an escape; use single quotes, or write a path with `/`"
    } else if reason.contains("tab") {
        "indent with spaces"
    } else if reason.contains("mapping values") || reason.contains("simple key") {
        "check the indentation of this line and the previous one; put text that contains `: ` in quotes"
    } else if reason.contains("flow sequence") || reason.contains("flow mapping") {
        "a closing bracket may be missing; inside `[…]` and `{…}`, put text that contains `,` or brackets in quotes"
    } else if reason.contains("unknown anchor") {
        "put text that starts with `*` in quotes"
    } else {
        return None;
    };
    Some(advice)
}

/// Explains a parser error whose cause is the indentation of its line. `before` is the text up to
/// the error.
fn indentation_error(span: Span, reason: &str, before: &str) -> Option<Draft> {
    let (above, line) = before.rsplit_once('\n')?;
    let content = line.trim_start_matches(' ');

    // A key that is indented too far continues the value above it, so the parser stops at its colon.
    let is_at_first_key = reason.contains("mapping values") && !content.contains(':');
    // A line that is indented less, but matches no outer level, fails at its first character.
    let is_at_line_start = reason.contains("while parsing a block") && content.is_empty();
    if !is_at_first_key && !is_at_line_start {
        return None;
    }

    // Compare with the nearest line above that is neither blank nor a comment.
    let previous =
        above.lines().rfind(|line| !matches!(line.trim().chars().next(), None | Some('#')))?;
    if is_at_first_key && !previous.contains(": ") {
        // The cause is more likely a missing colon or space in the previous line.
        return None;
    }

    let column = line.len() - content.len() + 1;
    let previous_column = previous.len() - previous.trim_start_matches([' ', '-']).len() + 1;

    let message =
        "this is not valid YAML: the indentation of this line does not fit the lines above";
    let columns =
        format!("it starts in column {column}, and the key above it in column {previous_column}");
    let rule =
        "align the keys of one mapping with each other, and the `-` of one list with each other";
    Some(Draft::error(span, message).note(columns).note(rule))
}

#[cfg(test)]
mod tests {

    use saphyr_parser::Parser;

    use super::*;

    #[test]
    fn a_windows_path_in_double_quotes_gets_advice() {
        for path in [r"C:\Users\a.yaml", r"C:\data\a.yaml", r"C:\ud800.yaml"] {
            let text = format!("include: \"{path}\"");
            let error = Parser::new_from_str(&text).find_map(Result::err).unwrap();

            let advice = advice_for(error.info(), "include: ");

            assert!(advice.is_some_and(|advice| advice.contains("single quotes")), "{error}");
        }
    }
}
