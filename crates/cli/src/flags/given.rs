//! Records the flags that a command was given, so that its result says what was really tested.

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args as _, Command};
use hyperscale_loader::is_script;
use hyperscale_locust::is_locustfile;
use hyperscale_plan::{ArgumentRecorder, CommandLine};
use hyperscale_yaml::Compiled;

use crate::flags::gate::GateArgs;
use crate::flags::outputs::OutputArgs;
use crate::flags::platform::PlatformArgs;

/// Flags that only affect what this command shows or writes, besides those of [`OutputArgs`]. They
/// include those of k6 and of Locust.
const NOT_RECORDED: [&str; 31] = [
    "api-token",
    "console-output",
    "csv",
    "csv-full-history",
    "debug",
    "dry-run",
    "html",
    "json",
    "json-file",
    "log",
    "log-format",
    "log-output",
    "logfile",
    "loglevel",
    "no-summary",
    "no-usage-report",
    "only-summary",
    "open",
    "print-stats",
    "profile",
    "reconnect-for",
    "skip-log-setup",
    "step",
    "summary-export",
    "summary-mode",
    "summary-time-unit",
    "summary-trend-stats",
    "verbose",
    "web-auth",
    "web-host",
    "web-port",
];

/// Flags that do not change a test, but that a repetition needs, besides those of [`GateArgs`] and
/// [`PlatformArgs`].
const PLACEMENT: [&str; 4] = ["force", "headless", "watch", "workers"];

/// The switches that are not recorded with the overrides. A word after one of them is the name of a user
/// class, which must be.
const LOCUST_SWITCHES: [&str; 7] = [
    "--csv-full-history",
    "--headless",
    "--json",
    "--only-summary",
    "--open",
    "--print-stats",
    "--skip-log-setup",
];

/// The subcommand and the flags of a command line.
#[derive(Debug, Clone, Default)]
pub(crate) struct GivenFlags {
    command: String,
    flags: Vec<GivenFlag>,
}

#[derive(Debug, Clone)]
struct GivenFlag {
    /// With its dashes. It is empty for an operand.
    name: String,
    value: Option<String>,
}

impl GivenFlags {
    /// The flags that the command line or a variable has set, in the order of their definition.
    pub(crate) fn of_matches(command: &str, definition: &Command, matches: &ArgMatches) -> Self {
        let mut flags = Vec::new();
        for arg in definition.get_arguments() {
            let id = arg.get_id().as_str();
            let source = matches.value_source(id);
            let Some(long) = arg
                .get_long()
                .filter(|_| source.is_some_and(|source| source != ValueSource::DefaultValue))
            else {
                continue;
            };

            let name = format!("--{long}");
            for value in matches.get_raw(id).into_iter().flatten() {
                let value = value.to_string_lossy();
                flags.extend(
                    match (arg.get_action().takes_values(), arg.is_require_equals_set()) {
                        (false, _) => (value != "false")
                            .then(|| GivenFlag { name: name.clone(), value: None }),
                        (true, true) => {
                            Some(GivenFlag { name: format!("{name}={value}"), value: None })
                        }
                        (true, false) => {
                            Some(GivenFlag { name: name.clone(), value: Some(value.into_owned()) })
                        }
                    },
                );
            }
        }
        Self { command: command.to_owned(), flags }
    }

    /// The words of a command line that another program parses. A word after a flag counts as its value,
    /// which keeps the words in their order even if it is none.
    pub(crate) fn of_words(command: &str, words: &[OsString]) -> Self {
        let mut words = words.iter().map(|word| word.to_string_lossy().into_owned()).peekable();
        let is_flag = |word: &str| {
            word.strip_prefix('-').is_some_and(|rest| !rest.starts_with(char::is_numeric))
        };

        let mut flags = Vec::new();
        while let Some(word) = words.next() {
            flags.push(match word.split_once('=') {
                _ if !is_flag(&word) => GivenFlag { name: String::new(), value: Some(word) },
                Some((name, value)) if name.starts_with("--") => {
                    GivenFlag { name: name.to_owned(), value: Some(value.to_owned()) }
                }
                _ if !word.starts_with("--") && word.len() > 2 && word.is_char_boundary(2) => {
                    GivenFlag { name: word[..2].to_owned(), value: Some(word[2..].to_owned()) }
                }
                _ => {
                    let takes_value = !LOCUST_SWITCHES.contains(&word.as_str());
                    let value = words.next_if(|next| takes_value && !is_flag(next));
                    GivenFlag { name: word, value }
                }
            });
        }
        Self { command: command.to_owned(), flags }
    }

    /// Adds the command line to the plan of a test. `source` is its file or URL, unless a flag names that.
    pub(crate) fn record(&self, test: &mut Compiled, source: Option<&str>) {
        if self.command.is_empty() {
            return;
        }

        let of_outputs = OutputArgs::augment_args(Command::new(""));
        let of_placement = PlatformArgs::augment_args(GateArgs::augment_args(Command::new("")));
        let mut recorder = ArgumentRecorder::new(&test.plan, &test.secrets);
        let mut line = CommandLine {
            name: self.command.clone(),
            test: source.map(|source| recorder.flag("", Some(source))),
            ..CommandLine::default()
        };

        for GivenFlag { name, value } in &self.flags {
            let long = name.trim_start_matches('-').split('=').next().unwrap_or_default();
            let is_in =
                |group: &Command| group.get_arguments().any(|arg| arg.get_long() == Some(long));
            if NOT_RECORDED.contains(&long) || is_in(&of_outputs) {
                continue;
            }

            let is_placement = PLACEMENT.contains(&long) || is_in(&of_placement);
            let list = if is_placement { &mut line.placement } else { &mut line.overrides };
            list.push(recorder.flag(name, value.as_deref()));
        }

        // A script reads the variables of `--env` too, but the flags already have those. A YAML test
        // keeps them, because the web page repeats it without its flags.
        let invocation = test.plan.invocation.get_or_insert_default();
        if source.is_none_or(|source| is_script(source) || is_locustfile(source)) {
            invocation.variables.retain(|variable| !self.sets_variable(&variable.name));
        }
        invocation.command = Some(line);
        recorder.hide_values(&mut test.plan, &mut test.secrets);
    }

    /// Whether the user has set this flag, as opposed to its default. `name` has its dashes.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.flags.iter().any(|flag| flag.name == name)
    }

    fn sets_variable(&self, name: &str) -> bool {
        let values = self
            .flags
            .iter()
            .filter(|flag| flag.name == "--env")
            .filter_map(|flag| flag.value.as_ref());
        values.filter_map(|value| value.split_once('=')).any(|(given, _)| given == name)
    }
}
