//! Recognizes the shell for which a script is written.

use super::cmd::probable_variable_name;
use super::scanner::is_at_line_end;

#[derive(Debug, Clone, Copy)]
pub(super) enum Shell {
    Posix,
    /// `cmd.exe`.
    Cmd,
    /// PowerShell.
    Pwsh,
}

impl Shell {
    /// Decides by the first piece of syntax that only one shell has.
    pub(super) fn detect(script: &str) -> Self {
        let mut detector = Detector {
            rest: script,
            previous: '\n',
            is_in_double_quotes: false,
            is_in_backticks: false,
            is_windows: false,
        };

        while let Some(c) = detector.rest.chars().next() {
            let after = &detector.rest[c.len_utf8()..];
            if let Some(shell) = detector.by_keyword().or_else(|| detector.by_symbol(c, after)) {
                return shell;
            }
            detector.advance(c, after);
        }

        if detector.is_windows { Self::Cmd } else { Self::Posix }
    }
}

/// A position in a script whose shell is not known yet.
struct Detector<'s> {
    /// The script from the current character on.
    rest: &'s str,
    previous: char,
    is_in_double_quotes: bool,
    is_in_backticks: bool,
    /// Whether `curl.exe` or a `%VARIABLE%` has occurred. That is a hint, but does not decide.
    is_windows: bool,
}

impl<'s> Detector<'s> {
    /// Returns the shell that the word at the current position gives away.
    fn by_keyword(&self) -> Option<Shell> {
        let is_line_start = !self.is_in_double_quotes && self.previous == '\n';

        if self.is_at_any(&["$env:", "${env:"])
            || (is_line_start && self.is_at_any(&["invoke-", "$session", "iwr ", "irm "]))
        {
            Some(Shell::Pwsh)
        } else if is_line_start && self.is_at_any(&["@echo", "rem ", "::"]) {
            Some(Shell::Cmd)
        } else {
            None
        }
    }

    /// Returns the shell that the current character and the text after it give away.
    fn by_symbol(&self, c: char, after: &str) -> Option<Shell> {
        let is_quoted = self.is_in_double_quotes;

        let shell = match c {
            // Each shell has its own character to escape a quote or a line break.
            '`' if self.is_in_backticks => return None,
            '`' if is_at_line_end(after) || after.starts_with(['"', '$']) => Shell::Pwsh,
            '^' if !is_quoted && (is_at_line_end(after) || after.starts_with('"')) => Shell::Cmd,
            '\\' if !is_quoted && is_at_line_end(after) => Shell::Posix,
            // This is `$'…'` or a here-document.
            '$' | '<' if !is_quoted && after.starts_with(['\'', '<']) => Shell::Posix,
            // `cmd.exe` has no single quotes.
            '\'' if !is_quoted && self.is_windows => Shell::Pwsh,
            // A string for `cmd.exe` doubles its quotes, and is interrupted for a `^` or a `%`.
            '"' if is_quoted && (after.starts_with(['"', '^']) || after.starts_with("%\"")) => {
                Shell::Cmd
            }
            _ => return None,
        };
        Some(shell)
    }

    /// Moves past the current character, and past an escape, a single-quoted string, or a comment
    /// that it starts, because their content says nothing about the shell.
    fn advance(&mut self, c: char, after: &'s str) {
        let is_quoted = self.is_in_double_quotes;
        let mut skipped_bytes = 0;

        match c {
            '\\' => skipped_bytes = after.chars().next().map_or(0, char::len_utf8),
            '\'' if !is_quoted => {
                skipped_bytes = after.find('\'').map_or(after.len(), |quote| quote + 1);
            }
            '#' if !is_quoted && self.previous.is_whitespace() => {
                skipped_bytes = after.find('\n').unwrap_or(after.len());
            }
            '`' => self.is_in_backticks = !self.is_in_backticks,
            '"' => self.is_in_double_quotes = !is_quoted,
            // A shorter name may be part of a format string, such as `%Y%m%d`.
            '%' => {
                self.is_windows |= probable_variable_name(after).is_some_and(|name| name.len() > 2);
            }
            _ => self.is_windows |= !is_quoted && self.is_at_any(&["curl.exe"]),
        }

        self.rest = &after[skipped_bytes..];
        self.previous = c;
    }

    /// Whether one of the texts comes next, in upper or lower case.
    fn is_at_any(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| {
            self.rest.get(..text.len()).is_some_and(|next| next.eq_ignore_ascii_case(text))
        })
    }
}
