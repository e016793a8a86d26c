//! Expands variables (`$NAME`, `${NAME}`) and command substitutions (`$(…)`, backticks).
//!
//! No program is ever run. A value that is not known during the import becomes a placeholder: an
//! expression that the test evaluates.

use super::Nesting;
use crate::curl::command::{Command, OutputVariable, Stream};
use crate::curl::error::CurlError;
use crate::curl::scanner::{Scanner, is_name_char};
use crate::expression::variable;
use crate::names::is_secret;
use crate::text::Text;

/// Maximum nesting of `$(…)`, which limits the parser's recursion.
const DEPTH_MAX: usize = 8;

impl Scanner<'_, '_> {
    /// Reads what follows a `$`, and returns its value.
    pub(super) fn read_expansion(&mut self, nesting: Nesting) -> Result<Text, CurlError> {
        if self.consume("(") {
            return self.read_substitution(')', nesting);
        }

        let line = self.line;
        let is_braced = self.consume("{");
        let name = self.take_while(is_name_char);
        if is_braced {
            let modifier = self.take_while(|c| c != '}');
            // This consumes the `}`, and fails if the script ends before it.
            self.require_char(line)?;

            if let Some(default) = literal_default(modifier) {
                return Ok(self.value_or_default(name, default));
            }
            if !modifier.is_empty() {
                self.note_untranslated(line, "`${…}` is read as a plain variable");
            }
        }

        Ok(match name {
            "" => "$".into(),
            "RANDOM" => Text::placeholder("random_int(0, 32767)".to_owned()),
            // A variable that the script has not assigned gives a placeholder, which later becomes
            // an environment variable or a secret of the test.
            _ => self.variable_value(name),
        })
    }

    /// Returns the value of `${NAME:-default}`. The default replaces an unset or empty variable.
    fn value_or_default(&mut self, name: &str, default: &str) -> Text {
        match self.variables.get(name) {
            Some(value) if !value.is_empty() => value.clone(),
            Some(_) if is_secret(name) && !default.is_empty() => {
                Text::placeholder(self.test.declare_secret(name, Some(default)))
            }
            Some(_) => default.into(),
            // Unless the script assigns the variable, the environment can override the default.
            None => Text::placeholder(self.test.declare_env(name, Some(default))),
        }
    }

    /// Reads a command substitution up to and including `closer`, and returns its output.
    pub(super) fn read_substitution(
        &mut self,
        closer: char,
        outer: Nesting,
    ) -> Result<Text, CurlError> {
        let line = self.line;
        if outer.depth == DEPTH_MAX {
            return Err(CurlError::NestedTooDeeply { line, limit: DEPTH_MAX });
        }

        // Only the first pipeline is used. Further ones are parsed just to find the end. Each stops
        // before its separator, which `require_char` consumes.
        let nesting = Nesting { closer: Some(closer), depth: outer.depth + 1 };
        let mut pipeline = self.read_pipeline(nesting)?;
        let is_only_pipeline = self.peek() == Some(closer);
        while self.require_char(line)? != closer {
            self.read_pipeline(nesting)?;
        }

        let output =
            if is_only_pipeline { self.translate_output(line, &mut pipeline) } else { None };
        // The requests of the first pipeline are sent even if their output cannot be used.
        self.commands.extend(pipeline.into_iter().filter(|command| command.program() == "curl"));
        if let Some(output) = output {
            return Ok(output);
        }

        // Nothing assigns this variable, so it becomes an environment variable of the test.
        let message = "a value that another program computes is read from the environment";
        self.note_untranslated(line, message);
        Ok(Text::placeholder(variable(&format!("line {line}"))))
    }

    /// Returns the output of `curl`, of `curl | jq -r PATH`, or of a simple command such as `echo`.
    fn translate_output(&mut self, line: usize, pipeline: &mut [Command]) -> Option<Text> {
        match pipeline {
            [curl] if curl.program() == "curl" => Some(self.capture_output(curl, None)),
            [curl, filter] if curl.program() == "curl" => {
                Some(self.capture_output(curl, Some(jq_path(filter)?)))
            }
            [command] => {
                let output = self.predicted_text(command)?;
                Some(match output.as_literal() {
                    Some(literal) => literal.trim_end_matches('\n').into(),
                    // After `ID=$(uuidgen)`, all uses of `$ID` must get the same value.
                    None => self.evaluate_once(line, "output", output.trimmed()),
                })
            }
            _ => None,
        }
    }

    /// Makes a curl command store its response in a variable, and returns a placeholder for that.
    fn capture_output(&self, curl: &mut Command, json_path: Option<String>) -> Text {
        let name = self.new_variable_name("output");
        let placeholder = Text::placeholder(variable(&name));
        curl.output_variable = Some(OutputVariable { name, json_path });
        placeholder
    }

    /// Returns the text that a command prints, if it is known without running the script.
    fn predicted_text(&self, command: &Command) -> Option<Text> {
        let file = match command.predicted_output()? {
            Stream::Text(text) => return Some(text),
            Stream::File(file) => file,
        };
        if self.commands.iter().any(|earlier| earlier.may_write(&file)) {
            return None;
        }

        let bytes = (self.test.options.read_file)(&file)?;
        Some(std::str::from_utf8(&bytes).ok()?.into())
    }
}

/// Returns the default of `${NAME:-default}`, given the text after the name, if it is plain text.
fn literal_default(modifier: &str) -> Option<&str> {
    modifier.strip_prefix(":-").filter(|default| !default.contains(['$', '"', '\'', '`']))
}

/// Returns the JSONPath for a command that selects one value, such as `jq -r .items[0].id`.
fn jq_path(command: &Command) -> Option<String> {
    let words: Vec<&str> = command.words.iter().map(Text::as_literal).collect::<Option<_>>()?;
    let (["jq", "-r", filter] | ["jq", filter, "-r"]) = words[..] else { return None };

    let is_path =
        filter.starts_with('.') && filter.chars().all(|c| is_name_char(c) || ".[]".contains(c));
    let selects_all_elements = filter.contains("[]");
    if !is_path || selects_all_elements {
        return None;
    }
    Some(format!("${}", filter.trim_end_matches('.').replace(".[", "[")))
}
