//! Parses `.env` files as Docker Compose does.
//!
//! Unlike the syntax of the parent module, this one reads the environment, and has defaults such as
//! `${PORT:-80}`.

use std::collections::{BTreeMap, BTreeSet};

use super::{DotenvError, split_line, split_name, split_quoted};

/// Maximum nesting of references, as in `${A:-${B}}`.
const DEPTH_MAX: usize = 32;
/// Maximum size of a value. Each line can double that of the line before it.
const VALUE_BYTES_MAX: usize = 1 << 20;

/// The variables of the files that have been read so far.
#[derive(Debug, Default)]
pub struct ComposeVariables {
    /// If a name occurs twice, the later value wins.
    pub values: BTreeMap<String, String>,
    /// The variables of the files that other lines refer to.
    pub referenced: BTreeSet<String>,
}

impl ComposeVariables {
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
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");

        let mut line = 1;
        let mut counted = text.as_str();
        let mut rest = text.trim_start();
        while !rest.is_empty() {
            // A name without a value passes on the variable of the environment, which is there anyway.
            let (first_line, next_lines) = split_line(rest);
            if rest.starts_with('#') || is_bare_name(first_line) {
                rest = next_lines.trim_start();
                continue;
            }

            line += counted[..counted.len() - rest.len()].matches('\n').count();
            counted = rest;
            let (name, after_name) = split_name(rest).ok_or(DotenvError::NoAssignment { line })?;
            let mut expander = Expander { variables: self, environment, line };
            let (value, after_value) = expander.split_value(after_name)?;

            self.values.insert(name.to_owned(), value);
            rest = after_value.trim_start();
        }
        Ok(())
    }
}

fn is_bare_name(line: &str) -> bool {
    let (_, rest) = split_variable(line.strip_prefix("export ").unwrap_or(line).trim());
    rest.is_empty()
}

/// Replaces the references in the value of one assignment.
struct Expander<'a> {
    variables: &'a mut ComposeVariables,
    environment: &'a dyn Fn(&str) -> Option<String>,
    line: usize,
}

impl Expander<'_> {
    /// Returns a value and the text after it.
    fn split_value<'t>(&mut self, text: &'t str) -> Result<(String, &'t str), DotenvError> {
        let open_quote = DotenvError::OpenQuote { line: self.line };
        let trimmed = text.trim_start_matches([' ', '\t']);
        if let Some(quoted) = trimmed.strip_prefix('\'') {
            let (value, rest) = split_quoted(quoted, '\'').ok_or(open_quote)?;
            return Ok((value.replace("\\'", "'"), rest));
        }
        if let Some(quoted) = trimmed.strip_prefix('"') {
            let (value, rest) = split_quoted(quoted, '"').ok_or(open_quote)?;
            return Ok((self.expand(&unescape(value), 0)?, rest));
        }

        let (line, rest) = split_line(text);
        let value = line.split(" #").next().unwrap_or_default().trim();
        Ok((self.expand(value, 0)?, rest))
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

            if expanded.len() > VALUE_BYTES_MAX {
                return Err(DotenvError::TooLong { line: self.line });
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
        let value = self.lookup(name).filter(|value| after_colon.is_none() || !value.is_empty());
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

    fn lookup(&mut self, name: &str) -> Option<String> {
        let Some(value) = self.variables.values.get(name) else { return (self.environment)(name) };
        self.variables.referenced.insert(name.to_owned());
        Some(value.clone())
    }

    /// Compose would insert nothing for an unset variable, and so cut off a password with a `$`.
    fn required_value(&mut self, name: &str) -> Result<String, DotenvError> {
        self.lookup(name).ok_or(DotenvError::Unset { line: self.line })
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

    use super::*;

    fn read(text: &str) -> Result<ComposeVariables, DotenvError> {
        let environment = |name: &str| match name {
            "host" => Some("shop.test".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        let mut variables = ComposeVariables::default();
        variables.read(text, &environment)?;
        Ok(variables)
    }

    #[test]
    fn values_follow_the_documentation_of_compose() {
        let cases = [
            ("A=two words # note", "two words"),
            ("A=a#b", "a#b"),
            ("export A = 1\r\n", "1"),
            ("A: 1", "1"),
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
            ("A='open", DotenvError::OpenQuote { line: 1 }),
            ("A=${open", DotenvError::InvalidReference { line: 1 }),
            ("A=${host/a/b}", DotenvError::InvalidReference { line: 1 }),
            ("A=${EMPTY:?}", DotenvError::Required { line: 1, name: "EMPTY".to_owned() }),
            (&doubling, DotenvError::TooLong { line: 22 }),
        ];

        for (text, expected) in cases {
            assert_eq!(read(text).unwrap_err(), expected);
        }
    }

    proptest! {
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
