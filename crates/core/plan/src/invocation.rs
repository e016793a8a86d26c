//! How a test was started: everything outside of its file that has shaped it.
//!
//! A plan carries this record into its result, so the record never contains a private value. It
//! names a variable instead, through which a repetition must supply that value.

use std::collections::BTreeSet;
use std::fmt;

use hyperscale_model::posix_shell;
use serde::{Deserialize, Serialize};

use crate::blanks;
use crate::mask::MASK;

/// How a test was started.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Invocation {
    /// The command line, unless a gate or the demo has compiled the test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub command: Option<CommandLine>,
    /// The entry of the test's `environments` that was used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<String>,
    /// The environment variables that the test has read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub variables: Vec<Argument>,
    /// The names of those variables that a flag has set, through `--env` or `--env-file`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub set_by_flags: Vec<String>,
    /// The names of the secrets that a test file declares.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<String>,
    /// What has changed a test file, as `--set`, `--threshold`, and `--workflow`. Flags such as
    /// `--rate` appear here as the `--set` that they stand for.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<Argument>,
    /// The names that the test or the user has marked as public. It is absent in the records of
    /// releases that took all values for public, unless their names looked secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public: Option<BTreeSet<String>>,
}

/// The parts of a command line that decide what a test does, and where.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CommandLine {
    /// The subcommand, such as `run` or `k6 run`.
    pub name: String,
    /// The file or the URL of the test, unless a flag names it.
    pub test: Option<Argument>,
    /// The flags that change the test, even if their values came from variables.
    pub overrides: Vec<Argument>,
    /// The flags that only choose the machines.
    pub placement: Vec<Argument>,
}

/// A flag, an operand, or a variable, with its value.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Argument {
    /// The flag with its dashes, or the variable. It is empty for an operand.
    pub name: String,
    /// The value, or the part of it before its secret. A switch has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The variable that must supply the rest of the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret: Option<String>,
}

/// Shows it as it was typed, but with a mask for its secret.
impl fmt::Display for Argument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        let Some(value) = self.shown_value() else { return Ok(()) };
        write!(f, "{}{value}", if self.name.is_empty() { "" } else { " " })
    }
}

impl Argument {
    /// The value with a mask for its secret. This is for display, and never for input.
    #[must_use]
    pub fn shown_value(&self) -> Option<String> {
        let mask = if self.secret.is_some() { MASK } else { "" };
        Some(format!("{}{mask}", self.value.as_ref()?))
    }
}

impl Invocation {
    /// The overrides as the user has given them.
    #[must_use]
    pub fn overrides(&self) -> &[Argument] {
        self.command.as_ref().map_or(&self.changes, |command| &command.overrides)
    }

    /// The names of the variables whose values are private, from the environment or from `--env`.
    pub fn private_variables(&self) -> impl Iterator<Item = &str> {
        let arguments = self.variables.iter().chain(self.overrides());
        arguments.filter(|argument| argument.secret.is_some()).filter_map(|argument| match argument
            .name
            .as_str()
        {
            "--env" => argument.value.as_ref()?.strip_suffix('='),
            name => Some(name).filter(|name| !name.starts_with('-')),
        })
    }

    /// The command for a POSIX shell that repeats the test with the same random values. The shell
    /// refuses it until the variable of each secret is set. Without a file name, it says `FILE`.
    #[must_use]
    pub fn repeating_command(&self, seed: u64) -> String {
        let mut line = self.program_words();
        match &self.command {
            Some(command) => {
                line.push(command.name.clone());
                line.extend(
                    command
                        .test
                        .iter()
                        .chain(&command.overrides)
                        .chain(&command.placement)
                        .map(shell_words),
                );
            }
            None => {
                line.push("run FILE".to_owned());
                line.extend(self.changes.iter().map(shell_words));
            }
        }

        let sets_seed = |flag: &Argument| {
            flag.value.as_ref().is_some_and(|value| value.starts_with("run.seed="))
        };
        if !self.overrides().iter().any(sets_seed) {
            line.push(format!("--set run.seed={seed}"));
        }
        line.join(" ")
    }

    /// The command that searches for the capacity of the same test, with the same target.
    #[must_use]
    pub fn search_command(&self, max_rate: f64) -> String {
        const OWN_FLAGS: [&str; 11] = [
            "--bandwidth",
            "--env",
            "--env-file",
            "--environment",
            "--gate",
            "--host",
            "--insecure",
            "--not-secret",
            "--set",
            "--threshold",
            "--workflow",
        ];

        let mut line = self.program_words();
        line.push("capacity".to_owned());
        let test = self.command.as_ref().and_then(|command| command.test.as_ref());
        line.push(test.map_or_else(|| "FILE".to_owned(), shell_words));

        let placement = self.command.iter().flat_map(|command| &command.placement);
        let flags = self.overrides().iter().chain(placement);
        line.extend(flags.filter(|flag| OWN_FLAGS.contains(&flag.name.as_str())).map(shell_words));
        line.push(format!("--max-rate {max_rate}/s"));
        line.join(" ")
    }

    /// The name of the program, after the variables that the test has read from the shell.
    fn program_words(&self) -> Vec<String> {
        let is_settable = |name: &String| {
            is_shell_name(name) && !blanks::is_blank(name) && !self.set_by_flags.contains(name)
        };
        let settable = self.variables.iter().filter(|variable| is_settable(&variable.name));
        let assignments =
            settable.map(|variable| format!("{}={}", variable.name, shell_value(variable)));
        assignments.chain(["hyperscale".to_owned()]).collect()
    }
}

fn is_shell_name(name: &str) -> bool {
    !name.starts_with(|c: char| c.is_ascii_digit())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

fn shell_words(argument: &Argument) -> String {
    let Some(value) = &argument.value else { return posix_shell::quote(&argument.name).into() };
    if argument.name.is_empty() {
        return shell_value(argument);
    }

    // A parser would take a separate value that begins with a dash for another flag.
    let may_begin_with_dash =
        value.starts_with('-') || (value.is_empty() && argument.secret.is_some());
    let is_joined = argument.name.starts_with("--") && may_begin_with_dash;
    format!(
        "{}{}{}",
        posix_shell::quote(&argument.name),
        if is_joined { '=' } else { ' ' },
        shell_value(argument)
    )
}

fn shell_value(Argument { value, secret, .. }: &Argument) -> String {
    let value = value.as_deref().unwrap_or_default();
    match secret {
        Some(variable) if value.is_empty() => format!("\"${{{variable}:?}}\""),
        Some(variable) => format!("{}\"${{{variable}:?}}\"", posix_shell::quote(value)),
        None => posix_shell::quote(value).into(),
    }
}
