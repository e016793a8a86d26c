//! Parses `.env` files, in the syntax of Docker Compose.
//!
//! ```text
//! # A comment
//! export HOST=shop.test      # `export` is optional
//! URL=https://${HOST}:${PORT:-443}/cart
//! GREETING="Hello,\nworld"
//! PASSWORD='pa$sword'
//! ```
//!
//! The caller supplies the environment. A script can parse such a text on a worker, and must not
//! learn that worker's variables, which rules out the `dotenvy` crate.
//!
//! Time and memory are linear in the size of the text: each assignment consumes the lines that it
//! scans, and there are limits on the nesting of references and on the text that they insert.

use std::collections::{BTreeMap, BTreeSet};

/// Maximum nesting of references, as in `${A:-${B}}`.
const DEPTH_MAX: usize = 32;
/// Maximum size of all values that the references of a file read. Without a limit, each line could
/// double the value of the line before it.
const REFERENCED_BYTES_MAX: usize = 4 << 20;
const BLANKS: [char; 2] = [' ', '\t'];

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
    /// A quoted value is followed by something other than a comment.
    #[error(
        "the value in line {line} has text after its closing quote; put all of it in the quotes"
    )]
    AfterQuote {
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
    /// The references of a file have inserted too much text.
    #[error(
        "the references up to line {line} expand to more than {} MiB; use fewer of them",
        REFERENCED_BYTES_MAX >> 20
    )]
    TooLong {
        /// Counted from 1.
        line: usize,
    },
}

/// The variables of the files that have been read so far.
#[derive(Debug, Default)]
pub struct Variables {
    /// If a name occurs twice, the later value wins.
    pub values: BTreeMap<String, String>,
    /// The variables of the files that other lines refer to.
    pub referenced: BTreeSet<String>,
}

impl Variables {
    /// Adds the variables of a file. References prefer earlier lines to the `environment`.
    ///
    /// # Errors
    ///
    /// If a line is malformed, or refers to a variable that is not set.
    pub fn read(
        &mut self,
        text: &str,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), DotenvError> {
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let mut expander = Expander { variables: self, environment, line: 1, referenced_bytes: 0 };

        let mut counted = text.as_str();
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            // A name without a value passes on the variable of the environment, which is there anyway.
            let (first_line, next_lines) = split_line(rest);
            if rest.starts_with('#') || is_bare_name(first_line) {
                rest = next_lines.trim_start();
                continue;
            }

            expander.line += counted[..counted.len() - rest.len()].matches('\n').count();
            counted = rest;

            let line = expander.line;
            let (name, after_name) = split_name(rest).ok_or(DotenvError::NoAssignment { line })?;
            let (value, after_value) = expander.split_value(after_name)?;
            expander.variables.values.insert(name.to_owned(), value);
            rest = after_value.trim_start();
        }
        Ok(())
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Returns the name of an assignment, and the text after its `=` or `:`.
fn split_name(statement: &str) -> Option<(&str, &str)> {
    let (left, rest) = statement.split_once(['=', ':'])?;
    let exported = left.strip_prefix("export").filter(|name| name.starts_with(BLANKS));
    let name = exported.unwrap_or(left).trim_matches(BLANKS);

    let is_valid = name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '.' | '-'));
    (is_valid && !name.is_empty()).then_some((name, rest))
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

fn is_bare_name(line: &str) -> bool {
    let (_, rest) = split_variable(line.strip_prefix("export ").unwrap_or(line).trim());
    rest.is_empty()
}

/// Replaces the references in the values of one file.
struct Expander<'a> {
    variables: &'a mut Variables,
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// The line in which the current assignment begins.
    line: usize,
    /// The size of all values that references have read so far.
    referenced_bytes: usize,
}

impl Expander<'_> {
    /// Returns a value and the text after it.
    fn split_value<'t>(&mut self, text: &'t str) -> Result<(String, &'t str), DotenvError> {
        let open_quote = DotenvError::OpenQuote { line: self.line };
        let trimmed = text.trim_start_matches(BLANKS);
        if let Some(quoted) = trimmed.strip_prefix('\'') {
            let (value, rest) = split_quoted(quoted, '\'').ok_or(open_quote)?;
            return Ok((value.replace("\\'", "'"), self.finish_line(rest)?));
        }
        if let Some(quoted) = trimmed.strip_prefix('"') {
            let (value, rest) = split_quoted(quoted, '"').ok_or(open_quote)?;
            return Ok((self.expand(&unescape(value), 0)?, self.finish_line(rest)?));
        }

        // A `#` begins a comment only after a blank, so that a URL keeps its fragment.
        let (line, rest) = split_line(text);
        let comment = [" #", "\t#"].iter().filter_map(|mark| line.find(mark)).min();
        let value = line[..comment.unwrap_or(line.len())].trim();
        Ok((self.expand(value, 0)?, rest))
    }

    /// Skips the comment after a closing quote, and returns the following lines.
    fn finish_line<'t>(&self, after_quote: &'t str) -> Result<&'t str, DotenvError> {
        let (remainder, next_lines) = split_line(after_quote);
        let remainder = remainder.trim_start();
        if remainder.is_empty() || remainder.starts_with('#') {
            Ok(next_lines)
        } else {
            Err(DotenvError::AfterQuote { line: self.line })
        }
    }

    fn expand(&mut self, mut text: &str, depth: usize) -> Result<String, DotenvError> {
        let mut expanded = String::new();
        while let Some((before, after)) = text.split_once('$') {
            expanded.push_str(before);
            let (name, after_name) = split_variable(after);

            if let Some(braced) = after.strip_prefix('{') {
                let end = closing_brace(braced).filter(|_| depth < DEPTH_MAX);
                let end = end.ok_or(DotenvError::InvalidReference { line: self.line })?;
                expanded += &self.expand_braced(&braced[..end], depth + 1)?;
                text = &braced[end + 1..];
            } else if name.is_empty() {
                expanded.push('$');
                text = after.strip_prefix('$').unwrap_or(after);
            } else {
                expanded += &self.required_value(name)?;
                text = after_name;
            }
        }
        Ok(expanded + text)
    }

    /// Expands what stands between `${` and `}`.
    fn expand_braced(&mut self, reference: &str, depth: usize) -> Result<String, DotenvError> {
        let invalid = DotenvError::InvalidReference { line: self.line };
        let (name, operation) = split_variable(reference);
        if name.is_empty() {
            return Err(invalid);
        }
        if operation.is_empty() {
            return self.required_value(name);
        }

        // With a colon, an empty variable counts as unset.
        let after_colon = operation.strip_prefix(':');
        let value = self.lookup(name)?.filter(|value| after_colon.is_none() || !value.is_empty());
        match (after_colon.unwrap_or(operation).split_at_checked(1), value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(value),
            (Some(("-", text)), None) | (Some(("+", text)), Some(_)) => self.expand(text, depth),
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", _)), None) => {
                Err(DotenvError::Required { line: self.line, name: name.to_owned() })
            }
            _ => Err(invalid),
        }
    }

    fn lookup(&mut self, name: &str) -> Result<Option<String>, DotenvError> {
        let value = match self.variables.values.get(name) {
            Some(value) => {
                self.variables.referenced.insert(name.to_owned());
                Some(value.clone())
            }
            None => (self.environment)(name),
        };

        self.referenced_bytes += value.as_ref().map_or(0, String::len);
        if self.referenced_bytes > REFERENCED_BYTES_MAX {
            return Err(DotenvError::TooLong { line: self.line });
        }
        Ok(value)
    }

    /// Compose would insert nothing for an unset variable, and so cut off a password with a `$`.
    fn required_value(&mut self, name: &str) -> Result<String, DotenvError> {
        self.lookup(name)?.ok_or(DotenvError::Unset { line: self.line })
    }
}

/// Splits the name of a variable from the start of a text. The name is empty if there is none.
fn split_variable(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    text.split_at(text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len()))
}

fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1;
    text.bytes().position(|byte| {
        open += i32::from(byte == b'{') - i32::from(byte == b'}');
        open == 0
    })
}

/// Replaces the escapes of a value in double quotes. Any other backslash stays.
fn unescape(text: &str) -> String {
    let mut unescaped = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match (character, if character == '\\' { characters.next() } else { None }) {
            (_, Some('n')) => unescaped.push('\n'),
            (_, Some('r')) => unescaped.push('\r'),
            (_, Some('t')) => unescaped.push('\t'),
            (_, Some('$')) => unescaped.push_str("$$"),
            (_, Some(escaped @ ('\\' | '"'))) => unescaped.push(escaped),
            (_, other) => unescaped.extend(std::iter::once(character).chain(other)),
        }
    }
    unescaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn read(text: &str) -> Result<Variables, DotenvError> {
        let environment = |name: &str| match name {
            "host" => Some("shop.test".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        let mut variables = Variables::default();
        variables.read(text, &environment)?;
        Ok(variables)
    }

    #[test]
    fn values_follow_the_documentation_of_compose() {
        let cases = [
            ("A=two words # note", "two words"),
            ("A=a#b", "a#b"),
            ("export A = 1\r\n", "1"),
            ("A: yaml=style", "yaml=style"),
            ("A= # nothing", ""),
            ("A=1\t# note", "1"),
            ("A=\nB=1", ""),
            ("# note\r\n\r\nA=1\rA=2\r\n", "2"),
            (r#"A="a\n\"b\" # c\\" # note"#, "a\n\"b\" # c\\"),
            ("PASSED_ON\nA=1", "1"),
            ("A=\"a # b\" # note", "a # b"),
            ("A='$host ${host}'", "$host ${host}"),
            (r"A='Let\'s go\t'", r"Let's go\t"),
            (r#"A="{\"a\":\t\"\\ \d \$host\"}""#, "{\"a\":\t\"\\ \\d $host\"}"),
            (r"A=C:\temp", r"C:\temp"),
            ("A='one\ntwo'", "one\ntwo"),
            ("host=file\nB=80\nA=$host:${B}", "file:80"),
            ("A=5$ $$host $1", "5$ $host $1"),
            ("A=${NONE:-a}${EMPTY:-b}${EMPTY-c}${NONE-${NONE:-${host}}}", "abshop.test"),
            ("A=${host:+a}${EMPTY:+b}${EMPTY+c}${NONE+d}${host:?e}${EMPTY?f}", "acshop.test"),
        ];

        for (text, expected) in cases {
            assert_eq!(read(text).unwrap().values["A"], expected, "{text}");
        }
    }

    #[test]
    fn an_error_names_its_line() {
        let doubling = format!("A=x\n{}", "A=$A$A\n".repeat(40));
        let cases = [
            ("A=1\ntwo words", DotenvError::NoAssignment { line: 2 }),
            ("# note\n\nA='1\n2'\nPASSWORD=Xy7$kq2!z", DotenvError::Unset { line: 5 }),
            ("A=\"${NONE}\"", DotenvError::Unset { line: 1 }),
            ("=1", DotenvError::NoAssignment { line: 1 }),
            ("A=1\nB=\"abc\"def", DotenvError::AfterQuote { line: 2 }),
            ("A='open", DotenvError::OpenQuote { line: 1 }),
            ("A=${open", DotenvError::InvalidReference { line: 1 }),
            ("A=${host/a/b}", DotenvError::InvalidReference { line: 1 }),
            ("A=${EMPTY:?}", DotenvError::Required { line: 1, name: "EMPTY".to_owned() }),
            (&doubling, DotenvError::TooLong { line: 23 }),
        ];

        for (text, expected) in cases {
            assert_eq!(read(text).unwrap_err(), expected);
        }
    }

    #[test]
    fn the_limit_on_references_covers_the_whole_file() {
        let large = "x".repeat(REFERENCED_BYTES_MAX / 4);

        // The second reference inserts nothing, but has to read the value.
        for assignment in ["B=$A\n", "B=${A:+}\n"] {
            let text = format!("A={large}\n{}", assignment.repeat(10));

            assert_eq!(read(&text).err(), Some(DotenvError::TooLong { line: 6 }));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn any_value_survives_double_quotes_and_a_reference(value in r#"[A=$\{\}'"\\n #\r\né]{0,20}"#) {
            let escaped = value
                .replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('$', r"\$")
                .replace('\r', r"\r");

            let variables = read(&format!("A=\"{escaped}\"\nB=$A")).unwrap();

            prop_assert_eq!(&variables.values["A"], &value);
            prop_assert_eq!(&variables.values["B"], &value);
        }

        #[test]
        fn an_error_for_any_text_names_a_line_that_exists(text in r#"[A=$\{\}:?+'"\\ #\né-]{0,40}"#) {
            if let Err(error) = read(&text) {
                let message = error.to_string();
                let mut lines = 1..=text.lines().count();
                prop_assert!(lines.any(|line| message.contains(&format!("line {line} "))), "{message}");
            }
        }
    }
}
