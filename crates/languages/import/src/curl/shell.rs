//! What the three shells have in common: commands as words, and variables.

use std::collections::BTreeMap;

use crate::expression::variable;
use crate::model::Test;
use crate::names::is_secret;
use crate::text::Text;

/// A command with its redirections.
#[derive(Debug, Clone, Default)]
pub(super) struct Command {
    pub(super) line: usize,
    pub(super) words: Vec<Text>,
    pub(super) input: Option<Input>,
    /// The file that gets its output.
    pub(super) writes: Option<String>,
    /// The variable that gets its output, with the JSONPath that `jq` takes from it.
    pub(super) output: Option<(String, Option<String>)>,
}

/// Standard input.
#[derive(Debug, Clone)]
pub(super) enum Input {
    Text(Text),
    File(String),
}

impl Command {
    pub(super) fn may_write(&self, file: &str) -> bool {
        let is_output = |pair: &[Text]| {
            let option = pair[0].literal_prefix();
            pair[1].literal_prefix() == file
                && (option == "--output" || (option.starts_with('-') && option.ends_with('o')))
        };
        self.writes.as_deref() == Some(file) || self.words.windows(2).any(is_output)
    }

    /// The name of its program, without a directory or `.exe`.
    pub(super) fn program(&self) -> &str {
        let path = self.words.first().map_or("", Text::literal_prefix);
        path.rsplit(['/', '\\']).next().unwrap_or_default().trim_end_matches(".exe")
    }
}

/// A script that is being read.
pub(super) struct Script<'s, 'o> {
    pub(super) test: &'s mut Test<'o>,
    pub(super) rest: &'s str,
    pub(super) line: usize,
    pub(super) values: BTreeMap<String, Text>,
    pub(super) arrays: BTreeMap<String, Vec<Text>>,
    pub(super) commands: Vec<Command>,
}

impl<'s> Script<'s, '_> {
    pub(super) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    pub(super) fn take(&mut self, bytes: usize) -> &'s str {
        let (taken, rest) = self.rest.split_at(bytes);
        self.rest = rest;
        self.line += taken.matches('\n').count();
        taken
    }

    pub(super) fn next(&mut self) -> Option<char> {
        self.peek().inspect(|c| _ = self.take(c.len_utf8()))
    }

    /// Takes a text if it comes next.
    pub(super) fn has(&mut self, start: &str) -> bool {
        self.rest.starts_with(start) && !self.take(start.len()).is_empty()
    }

    pub(super) fn take_while(&mut self, is_taken: impl Fn(char) -> bool) -> &'s str {
        self.take(self.rest.find(|c| !is_taken(c)).unwrap_or(self.rest.len()))
    }

    /// Takes the end of a line after the character that continues it. Blanks there are a slip.
    pub(super) fn has_line_end(&mut self) -> bool {
        let after = self.rest.trim_start_matches([' ', '\t']);
        after.starts_with('\n') && !self.take(self.rest.len() - after.len() + 1).is_empty()
    }

    /// The next character inside a quote that was opened on `line`.
    pub(super) fn quoted(&mut self, line: usize) -> Result<char, String> {
        self.next().ok_or_else(|| format!("the quote in line {line} is not closed"))
    }

    pub(super) fn value(&self, name: &str) -> Text {
        self.values.get(name).cloned().unwrap_or_else(|| Text::placeholder(variable(name)))
    }

    pub(super) fn assign(&mut self, name: &str, mut value: Text) {
        if let Some(fixed) = value.as_literal().filter(|it| is_secret(name) && !it.is_empty()) {
            value = Text::placeholder(self.test.declare_secret(name, Some(fixed)));
        }
        self.values.insert(name.to_owned(), value);
    }

    pub(super) fn note(&mut self, line: usize, what: &str) {
        self.test.report.count_element(&format!("line {line}"), Err(what.to_owned()));
    }
}

pub(super) fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

/// The name in a `%NAME%` of `cmd.exe`, after its first sign. Escapes of a URL are none.
pub(super) fn percent_name(after: &str) -> Option<&str> {
    let name = &after[..after.find(|c| !is_name_char(c))?];
    let is_escape = name.bytes().take(2).all(|it| it.is_ascii_hexdigit());
    (after[name.len()..].starts_with('%') && !is_escape).then_some(name)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shell {
    Posix,
    Cmd,
    /// PowerShell.
    Pwsh,
}

impl Shell {
    /// Decides by the first piece of syntax that only one shell has.
    pub(super) fn of(text: &str) -> Self {
        let (mut rest, mut is_quoted, mut last) = (text, false, '\n');
        let (mut is_windows, mut is_in_backticks) = (false, false);
        while let Some(c) = rest.chars().next() {
            let after = &rest[c.len_utf8()..];
            let starts = |all: &[&str]| {
                let is = |it: &&str| {
                    rest.get(..it.len()).is_some_and(|own| own.eq_ignore_ascii_case(it))
                };
                all.iter().any(is)
            };
            let ends_line = after.trim_start_matches([' ', '\t']).starts_with('\n');
            let is_first = !is_quoted && last == '\n';
            let mut skipped = 0;
            match c {
                _ if starts(&["$env:", "${env:"]) => return Self::Pwsh,
                _ if is_first && starts(&["invoke-", "$session", "iwr ", "irm "]) => {
                    return Self::Pwsh;
                }
                _ if is_first && starts(&["@echo", "rem ", "::"]) => return Self::Cmd,
                '`' if !is_in_backticks && (ends_line || after.starts_with(['"', '$'])) => {
                    return Self::Pwsh;
                }
                '`' => is_in_backticks = !is_in_backticks,
                '^' if !is_quoted && (ends_line || after.starts_with('"')) => return Self::Cmd,
                '\\' if !is_quoted && ends_line => return Self::Posix,
                '\\' => skipped = after.chars().next().map_or(0, char::len_utf8),
                '$' | '<' if !is_quoted && after.starts_with(['\'', '<']) => return Self::Posix,
                '\'' if !is_quoted && is_windows => return Self::Pwsh,
                '\'' if !is_quoted => skipped = after.find('\'').map_or(after.len(), |at| at + 1),
                '#' if !is_quoted && last.is_whitespace() => {
                    skipped = after.find('\n').unwrap_or(after.len());
                }
                '"' if is_quoted && (after.starts_with(['"', '^']) || after.starts_with("%\"")) => {
                    return Self::Cmd;
                }
                '"' => is_quoted = !is_quoted,
                '%' => is_windows |= percent_name(after).is_some_and(|it| it.len() > 2),
                _ => is_windows |= !is_quoted && starts(&["curl.exe"]),
            }
            (rest, last) = (&after[skipped..], c);
        }
        if is_windows { Self::Cmd } else { Self::Posix }
    }
}
