//! The state that the parsers of all three shells need: a position, variables, and commands.

use std::collections::BTreeMap;

use super::command::Command;
use super::error::CurlError;
use crate::expression::variable;
use crate::model::Test;
use crate::names::is_secret;
use crate::text::Text;

/// The characters that separate words within a line.
pub(super) const BLANKS: [char; 2] = [' ', '\t'];

/// A script that is being parsed.
pub(super) struct Scanner<'s, 'o> {
    pub(super) test: &'s mut Test<'o>,
    /// The text that has not been consumed yet.
    pub(super) rest: &'s str,
    /// The line in which `rest` starts, counted from 1.
    pub(super) line: usize,
    /// The variables that the script has assigned so far. Each use is replaced with the value.
    pub(super) variables: BTreeMap<String, Text>,
    /// The same for bash's arrays.
    pub(super) arrays: BTreeMap<String, Vec<Text>>,
    /// The commands found so far, in the order in which they run.
    pub(super) commands: Vec<Command>,
}

impl<'s, 'o> Scanner<'s, 'o> {
    pub(super) fn new(test: &'s mut Test<'o>, script: &'s str) -> Self {
        Self {
            test,
            rest: script,
            line: 1,
            variables: BTreeMap::new(),
            arrays: BTreeMap::new(),
            commands: Vec::new(),
        }
    }

    pub(super) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    pub(super) fn take(&mut self, bytes: usize) -> &'s str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        self.line += taken.matches('\n').count();
        taken
    }

    pub(super) fn take_char(&mut self) -> Option<char> {
        let c = self.peek()?;
        self.take(c.len_utf8());
        Some(c)
    }

    /// Takes a character within quotes or brackets, where the script must not end.
    pub(super) fn require_char(&mut self, opening_line: usize) -> Result<char, CurlError> {
        self.take_char().ok_or(CurlError::UnclosedQuote { line: opening_line })
    }

    pub(super) fn take_while(&mut self, is_taken: impl Fn(char) -> bool) -> &'s str {
        self.take(self.rest.find(|c| !is_taken(c)).unwrap_or(self.rest.len()))
    }

    pub(super) fn skip_blanks(&mut self) {
        self.take_while(|c| BLANKS.contains(&c));
    }

    /// Consumes the text if it comes next, and returns whether it did.
    pub(super) fn consume(&mut self, text: &str) -> bool {
        let is_next = self.rest.starts_with(text);
        if is_next {
            self.take(text.len());
        }
        is_next
    }

    /// Consumes the line break after a continuation character, and returns whether there was one.
    /// Unlike a shell, this allows blanks in between, because they are almost always a mistake.
    pub(super) fn consume_line_end(&mut self) -> bool {
        if !is_at_line_end(self.rest) {
            return false;
        }
        self.skip_blanks();
        self.consume("\n")
    }

    /// Returns the value of a variable, or a placeholder if the script has not assigned it.
    pub(super) fn variable_value(&self, name: &str) -> Text {
        self.variables.get(name).cloned().unwrap_or_else(|| Text::placeholder(variable(name)))
    }

    /// Assigns a variable. If it is named like a credential, its value becomes a secret.
    pub(super) fn assign(&mut self, name: &str, mut value: Text) {
        if let Some(literal) = value.as_literal()
            && !literal.is_empty()
            && is_secret(name)
        {
            value = Text::placeholder(self.test.declare_secret(name, Some(literal)));
        }
        self.variables.insert(name.to_owned(), value);
    }

    pub(super) fn note_skipped_fallback(&mut self, line: usize) {
        self.note_untranslated(line, "left out: a command after `||`");
    }

    /// Reports syntax whose meaning the test does not keep.
    pub(super) fn note_untranslated(&mut self, line: usize, message: &str) {
        self.test.report.count_untranslated_element(&format!("line {line}"), message);
    }
}

/// Whether a character can be part of a variable's name.
pub(super) fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// Splits a text into the variable name at its start, which may be empty, and the rest.
pub(super) fn split_name(text: &str) -> (&str, &str) {
    text.split_at(text.find(|c| !is_name_char(c)).unwrap_or(text.len()))
}

/// Whether a text has only blanks before a line break.
pub(super) fn is_at_line_end(text: &str) -> bool {
    text.trim_start_matches(BLANKS).starts_with('\n')
}

/// Returns the control character for the letter of an escape, such as the `n` of `\n`. bash and
/// PowerShell use the same letters.
pub(super) fn control_character(letter: char) -> Option<char> {
    Some(match letter {
        'a' => '\x07',
        'b' => '\x08',
        't' => '\t',
        'n' => '\n',
        'v' => '\x0b',
        'f' => '\x0c',
        'r' => '\r',
        'e' => '\x1b',
        _ => return None,
    })
}
