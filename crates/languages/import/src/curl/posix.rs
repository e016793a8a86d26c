//! Parses a script for a POSIX shell, with bash's arrays, here-strings, and `$'…'`.
//!
//! A script is a list of pipelines (`pipeline`), whose commands consist of words (`word`). A word
//! can contain expansions (`expansion`), and these can in turn contain pipelines. Variables are
//! expanded during parsing, so the resulting commands contain their values.

mod ansi_c;
mod compound;
mod expansion;
mod pipeline;
mod word;

use super::command::Command;
use super::error::CurlError;
use super::scanner::{Scanner, is_name_char};
use crate::expression::variable;
use crate::text::Text;

/// Words that are ignored at the start of a command. The `$` is a prompt that was copied with it.
const IGNORED_PREFIXES: [&str; 5] = ["$", "export", "local", "readonly", "time"];

/// The constructs around the text that is being parsed.
#[derive(Clone, Copy, Default)]
struct Nesting {
    /// The `)` or backtick that closes the innermost construct, and so ends a word or a command.
    closer: Option<char>,
    /// Number of enclosing command substitutions.
    depth: usize,
}

/// A word of the form `NAME=value`.
struct Assignment {
    name: String,
    value: Text,
}

impl Assignment {
    fn parse(word: &Text) -> Option<Self> {
        let (name, value) = word.split_once('=');
        let name = name.as_literal()?;
        if name.is_empty() || !name.chars().all(is_name_char) {
            return None;
        }
        Some(Self { name: name.to_owned(), value: value? })
    }
}

impl Scanner<'_, '_> {
    /// Adds all commands of the script to the scanner's list.
    pub(super) fn read_posix_script(&mut self) -> Result<(), CurlError> {
        let mut nesting = Nesting::default();
        let mut is_fallback = false;

        while !self.rest.is_empty() {
            self.skip_blanks();
            if !is_fallback && self.consume("(") {
                let message = "variables that a subshell sets stay set after it";
                self.note_untranslated(self.line, message);
                nesting.closer = Some(')');
            }

            // Both stop before the separator, such as `;`, a line break, or the subshell's `)`.
            if is_fallback {
                self.skip_fallback(nesting)?;
            } else {
                let pipeline = self.read_pipeline(nesting)?;
                self.add_pipeline(pipeline);
            }
            if self.peek() == Some(')') {
                nesting.closer = None;
            }

            // Any other separator is skipped. `&&` counts as two, with an empty command in between.
            is_fallback = self.consume("||");
            if is_fallback {
                self.skip_whitespace_and_comments();
            } else {
                self.take_char();
            }
        }
        Ok(())
    }

    fn skip_whitespace_and_comments(&mut self) {
        self.take_while(char::is_whitespace);
        while self.consume("#") {
            self.take_while(|c| c != '\n');
            self.take_while(char::is_whitespace);
        }
    }

    /// Skips the pipeline or group after `||`, which runs only after a failure. The report lists it
    /// if it would send a request or assign a variable.
    fn skip_fallback(&mut self, nesting: Nesting) -> Result<(), CurlError> {
        let line = self.line;
        let arrays_before = self.arrays.clone();
        let command_count = self.commands.len();
        let skipped = self.read_compound_command(nesting)?;

        // Parsing has already stored arrays and the commands of `$(…)`, so that must be undone.
        let assigns_array = self.arrays != arrays_before;
        self.arrays = arrays_before;
        let substitutions = self.commands.split_off(command_count);

        let sends_request = skipped.iter().any(mentions_curl)
            || substitutions.iter().any(|command| command.program() == "curl");
        if sends_request || assigns_array || skipped.iter().any(starts_with_assignment) {
            self.note_skipped_fallback(line);
        }
        Ok(())
    }

    /// Passes the output of each command to the next, and keeps the commands that need a step or a
    /// note.
    fn add_pipeline(&mut self, pipeline: Vec<Command>) {
        let command_count = pipeline.len();
        let mut piped_output = None;

        for (index, mut command) in pipeline.into_iter().enumerate() {
            let assignments = self.take_assignments(&mut command.words);
            // Assignments before a program set only its environment, and those next to a pipe run
            // in a subshell. Neither kind changes the script's variables.
            if command.words.is_empty() && command_count == 1 {
                self.apply_assignments(assignments);
            }

            let is_last = index + 1 == command_count;
            command.stdin = command.stdin.or(piped_output);
            // The output is known only for a few simple commands, such as `echo` and `cat`.
            piped_output = if is_last { None } else { command.predicted_output() };

            // In `echo … | curl … | jq`, the `echo` has become curl's input, and `jq` only formats.
            let is_filter_or_known_input = index > 0 || piped_output.is_some();
            if mentions_curl(&command) || !is_filter_or_known_input {
                self.commands.push(command);
            }
        }
    }

    /// Removes the assignments from the start of a command, and returns them.
    fn take_assignments(&mut self, words: &mut Vec<Text>) -> Vec<Assignment> {
        let prefix_count = ignored_prefix_count(words);
        words.drain(..prefix_count);

        let assignments: Vec<Assignment> = words.iter().map_while(Assignment::parse).collect();
        words.drain(..assignments.len());
        if assignments.iter().any(|assignment| assignment.name.to_lowercase().ends_with("_proxy")) {
            let message = "variables for a proxy are not read; set `defaults.net.proxy`";
            self.test.report.note_target("", message);
        }
        assignments
    }

    fn apply_assignments(&mut self, assignments: Vec<Assignment>) {
        for Assignment { name, mut value } in assignments {
            // After `ID=$RANDOM`, all uses of `$ID` must get the same number.
            if value.expression().contains("random_int(") {
                value = self.evaluate_once(self.line, &name, value);
            }
            self.assign(&name, value);
        }
    }

    /// Makes the test store a value in a new variable, and returns a placeholder that reads it.
    fn evaluate_once(&mut self, line: usize, name: &str, value: Text) -> Text {
        let name = self.new_variable_name(name);
        self.commands.push(Command::assignment(line, &name, value));
        Text::placeholder(variable(&name))
    }

    /// Appends the current position to a name, to tell its variable from others. The test file does
    /// not show what follows the line break.
    fn new_variable_name(&self, name: &str) -> String {
        format!("{name}\n{}", self.rest.len())
    }
}

fn mentions_curl(command: &Command) -> bool {
    command.words.iter().any(|word| word.as_literal() == Some("curl"))
}

fn starts_with_assignment(command: &Command) -> bool {
    let first_word = command.words.get(ignored_prefix_count(&command.words));
    first_word.and_then(Assignment::parse).is_some()
}

fn ignored_prefix_count(words: &[Text]) -> usize {
    let literals = words.iter().map_while(Text::as_literal);
    literals.take_while(|word| IGNORED_PREFIXES.contains(word)).count()
}
