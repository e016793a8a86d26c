//! Parses `.env` files, in the syntax that the dotenv libraries of Go and Ruby share.
//!
//! ```text
//! # A comment
//! export HOST=shop.test      # `export` is optional
//! URL=https://${HOST}/cart
//! GREETING="Hello,\nworld"
//! PASSWORD='pa$SWORD'
//! ```
//!
//! `$NAME` refers only to earlier lines, never to the environment. A script can parse such a text
//! on a worker, and must not learn that worker's variables.

mod compose;

use std::collections::BTreeMap;

pub use self::compose::ComposeVariables;

/// A line that is not an assignment. The message omits its text, which may be a secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DotenvError {
    /// The line has no valid name, or no `=`.
    #[error("line {line} is not an assignment; write NAME=VALUE")]
    NoAssignment {
        /// Counted from 1.
        line: usize,
    },
    /// A quoted value has no end.
    #[error("the quote in line {line} is never closed")]
    OpenQuote {
        /// Counted from 1.
        line: usize,
    },
    /// A `${` begins no reference that Compose knows.
    #[error("line {line} has an invalid `${{`; if it is part of the value, use single quotes")]
    InvalidReference {
        /// Counted from 1.
        line: usize,
    },
    /// A reference has no value. The message omits its name, which may be the end of a password.
    #[error(
        "line {line} refers to a variable that is not set; if its `$` is part of the value, put \
         the value in single quotes, and otherwise set the variable or write `${{NAME:-}}`"
    )]
    Unset {
        /// Counted from 1.
        line: usize,
    },
    /// A reference such as `${NAME:?}` has no value.
    #[error("line {line} requires the variable `{name}`, which is not set")]
    Required {
        /// Counted from 1.
        line: usize,
        /// The name of the variable.
        name: String,
    },
    /// References have made a value too large.
    #[error("the value in line {line} has more than 1 MiB")]
    TooLong {
        /// Counted from 1.
        line: usize,
    },
}

/// Returns the variables that a text assigns. If a name occurs twice, the later value wins.
///
/// # Errors
///
/// If a line is neither an assignment, a comment, nor empty.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, DotenvError> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let line_of = |rest: &str| text[..text.len() - rest.len()].matches('\n').count() + 1;

    let mut variables = BTreeMap::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        if rest.starts_with('#') {
            rest = split_line(rest).1.trim_start();
            continue;
        }

        let (name, after_name) =
            split_name(rest).ok_or_else(|| DotenvError::NoAssignment { line: line_of(rest) })?;
        let (value, after_value) = split_value(after_name, &variables)
            .ok_or_else(|| DotenvError::OpenQuote { line: line_of(rest) })?;
        variables.insert(name.to_owned(), value);
        rest = after_value.trim_start();
    }
    Ok(variables)
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Returns the name of an assignment, and the text after its `=` or `:`.
fn split_name(statement: &str) -> Option<(&str, &str)> {
    let (left, rest) = statement.split_once(['=', ':'])?;
    let exported = left.strip_prefix("export").filter(|name| name.starts_with([' ', '\t']));
    let name = exported.unwrap_or(left).trim_matches([' ', '\t']);

    let is_valid = name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.' | '-'));
    (is_valid && !name.is_empty()).then_some((name, rest))
}

/// Returns a value and the text after it, or `None` if its quote is never closed.
fn split_value<'a>(text: &'a str, earlier: &BTreeMap<String, String>) -> Option<(String, &'a str)> {
    let trimmed = text.trim_start_matches([' ', '\t']);
    if let Some(quoted) = trimmed.strip_prefix('\'') {
        let (value, rest) = split_quoted(quoted, '\'')?;
        return Some((value.to_owned(), rest));
    }
    if let Some(quoted) = trimmed.strip_prefix('"') {
        let (value, rest) = split_quoted(quoted, '"')?;
        return Some((expand(value, Escapes::All, earlier), rest));
    }

    // A `#` begins a comment only after a space, so that a URL keeps its fragment.
    let (line, rest) = split_line(text);
    let comment = [" #", "\t#"].iter().filter_map(|mark| line.find(mark)).min();
    let value = line[..comment.unwrap_or(line.len())].trim();
    Some((expand(value, Escapes::OnlyDollar, earlier), rest))
}

/// Splits a text at the first `quote` that no backslash escapes.
fn split_quoted(text: &str, quote: char) -> Option<(&str, &str)> {
    let mut characters = text.char_indices();
    while let Some((index, character)) = characters.next() {
        if character == quote {
            return Some((&text[..index], &text[index + 1..]));
        }
        if character == '\\' {
            characters.next();
        }
    }
    None
}

/// The characters that a backslash escapes.
#[derive(Clone, Copy, PartialEq)]
enum Escapes {
    All,
    OnlyDollar,
}

/// Replaces escapes and references. A reference to an unknown variable becomes empty.
fn expand(value: &str, escapes: Escapes, earlier: &BTreeMap<String, String>) -> String {
    let mut expanded = String::new();
    let mut characters = value.chars();
    while let Some(character) = characters.next() {
        let rest = characters.as_str();
        if character == '\\' && (escapes == Escapes::All || rest.starts_with('$')) {
            expanded.extend(characters.next().map(unescape));
        } else if character == '$'
            && let Some((name, after)) = split_reference(rest)
        {
            expanded.push_str(earlier.get(name).map_or("", String::as_str));
            characters = after.chars();
        } else {
            expanded.push(character);
        }
    }
    expanded
}

const fn unescape(character: char) -> char {
    match character {
        'n' => '\n',
        'r' => '\r',
        other => other,
    }
}

/// Splits `NAME` or `{NAME}` from the text after a `$`. Such a name has no lowercase letters.
fn split_reference(text: &str) -> Option<(&str, &str)> {
    let braced = text.strip_prefix('{');
    let text = braced.unwrap_or(text);
    let length = text.bytes().take_while(|c| matches!(c, b'A'..=b'Z' | b'0'..=b'9' | b'_')).count();

    let (name, rest) = text.split_at(length);
    let rest = if braced.is_some() { rest.strip_prefix('}')? } else { rest };
    (!name.is_empty()).then_some((name, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_unquoted_and_expanded() {
        let cases = [
            ("A=two words  # note", "two words"),
            ("export A = 1", "1"),
            ("A: yaml=style", "yaml=style"),
            ("A=http://h/#top", "http://h/#top"),
            ("A= # nothing", ""),
            ("A=\nB=1", ""),
            ("\u{feff}# note\r\n\r\nA=1\r\nA=2\r\n", "2"),
            (r#"A="a\n\"b\" # c\\" # note"#, "a\n\"b\" # c\\"),
            ("A='one\n$B \\n'", "one\n$B \\n"),
            ("B=x\nA=$B/${B}y/\\$B/$b/$UNSET/$", "x/xy/$B/$b//$"),
            ("A=C:\\new", "C:\\new"),
            ("A=$PATH", ""),
        ];

        for (text, expected) in cases {
            assert_eq!(parse(text).unwrap()["A"], expected, "{text}");
        }
    }

    #[test]
    fn an_error_names_its_line() {
        assert_eq!(parse("A=1\n\nsecret\nB=2"), Err(DotenvError::NoAssignment { line: 3 }));
        assert_eq!(parse("=1"), Err(DotenvError::NoAssignment { line: 1 }));
        assert_eq!(parse("A=1\nB=\"open\nC=2"), Err(DotenvError::OpenQuote { line: 2 }));
    }
}
