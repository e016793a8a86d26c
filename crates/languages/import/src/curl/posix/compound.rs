//! Finds the end of a command that contains others, such as `{ a; b; }` or `if a; then b; fi`.

use super::Nesting;
use super::word::ends_word;
use crate::curl::command::Command;
use crate::curl::error::CurlError;
use crate::curl::scanner::Scanner;

/// Keywords that are directly followed by a command.
const COMMAND_PREFIXES: [&str; 5] = ["!", "do", "elif", "else", "then"];

impl<'s> Scanner<'s, '_> {
    /// Reads a pipeline or a compound command, and returns all simple commands in it. Stops before
    /// the separator that follows.
    pub(super) fn read_compound_command(
        &mut self,
        outer: Nesting,
    ) -> Result<Vec<Command>, CurlError> {
        let mut commands = Vec::new();
        // The tokens that will end the open constructs, outermost first.
        let mut closers = Vec::new();

        loop {
            self.read_keywords(&mut closers);
            let closer = if closers.last() == Some(&")") { Some(')') } else { outer.closer };
            let pipeline = self.read_pipeline(Nesting { closer, ..outer })?;

            // A construct can also begin after a pipe, as in `a | while read b`.
            closers.extend(pipeline[1..].iter().filter_map(|command| closer_of(command.program())));
            commands.extend(pipeline);
            if closers.is_empty() || self.rest.is_empty() {
                return Ok(commands);
            }

            // A parenthesis that closes no subshell ends a pattern of `case`.
            let is_in_subshell = closers.last() == Some(&")");
            self.take_while(|c| "\n;&|".contains(c) || (c == ')' && !is_in_subshell));
        }
    }

    /// Consumes the keywords and brackets before a simple command, and tracks them in `closers`.
    fn read_keywords(&mut self, closers: &mut Vec<&'static str>) {
        loop {
            self.skip_blanks();
            let token = self.peek_token();
            if let Some(closer) = closer_of(token) {
                closers.push(closer);
            } else if closers.last() == Some(&token) {
                closers.pop();
            } else if !COMMAND_PREFIXES.contains(&token) {
                return;
            }
            self.take(token.len());
        }
    }

    /// Returns the parenthesis or the word that comes next, as it is written.
    fn peek_token(&self) -> &'s str {
        if self.rest.starts_with(['(', ')']) {
            return &self.rest[..1];
        }
        self.rest.split(|c| ends_word(c) || c == '(' || c == ')').next().unwrap_or_default()
    }
}

fn closer_of(opener: &str) -> Option<&'static str> {
    match opener {
        "{" => Some("}"),
        "(" => Some(")"),
        "if" => Some("fi"),
        "case" => Some("esac"),
        "for" | "until" | "while" => Some("done"),
        _ => None,
    }
}
