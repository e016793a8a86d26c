//! The commands and flags of k6, from the table of its settings.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Args as _, Command, FromArgMatches, value_parser};
use hyperscale_k6::{Effect, Form, SETTINGS, Scope, Setting, Values};
use hyperscale_runner::exit::Failure;

use super::run::OwnArgs;
use super::usage;

/// Commands of k6 that do not exist here, with what to do instead.
const MISSING: &[(&[&str], &str)] = &[
    (
        &["cloud", "login"],
        "tests run on your own machines, with `run --gate` or `run --on kubernetes`",
    ),
    (&["new"], "use `hyperscale new`"),
    (
        &["pause", "resume", "scale"],
        "send `PATCH /v1/status` to the REST API, or use the keys of `hyperscale watch`",
    ),
    (&["stats", "status"], "use `hyperscale status` or `hyperscale watch`"),
    (&["completion"], "use `hyperscale completions`"),
    (&["features"], "the only supported feature is `run --features merge-run-tags`"),
    (&["deps", "x"], "extensions of k6 do not run here"),
];

const RUN_SCOPES: &[Scope] =
    &[Scope::Script, Scope::Machine, Scope::Loading, Scope::Run, Scope::Later];

/// Represents `k6` in the help and completions of `hyperscale`. [`root`] parses its arguments.
#[derive(Debug)]
pub(crate) struct K6Args;

impl clap::Args for K6Args {
    fn augment_args(command: Command) -> Command {
        let global_args = args_of(&[Scope::Global])
            .map(|arg| arg.global(true).help_heading("Options of all commands"));
        command
            .args(global_args)
            .subcommands([run_command(), inspect_command(), archive_command(), version_command()])
            .args_override_self(true)
            .disable_version_flag(true)
            .after_help(
                "Examples:
  hyperscale k6 run -u 10 -d 30s --out json=samples.json script.js
  hyperscale k6 run --gate 10.0.0.5:7780 script.js
  ln -s \"$(command -v hyperscale)\" ~/.local/bin/k6",
            )
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for K6Args {
    fn from_arg_matches(_: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self)
    }

    fn update_from_arg_matches(&mut self, _: &ArgMatches) -> Result<(), clap::Error> {
        Ok(())
    }
}

/// The parser for the arguments after `name`.
pub(super) fn root(name: &'static str) -> Command {
    let version = Arg::new("version").long("version").action(ArgAction::SetTrue);
    K6Args::augment_args(Command::new("k6").bin_name(name).no_binary_name(true))
        .about(format!(
            "Run, inspect or archive a script, using the flags of k6 {}",
            hyperscale_k6::K6_VERSION
        ))
        .arg(version.help("Print the version"))
        .allow_external_subcommands(true)
        .external_subcommand_value_parser(value_parser!(OsString))
}

/// The error message for an unsupported command.
pub(super) fn refusal(command: &str) -> String {
    match MISSING.iter().find(|(names, _)| names.contains(&command)) {
        Some((_, instead)) => format!("Hyperscale does not have `k6 {command}`; {instead}"),
        None => format!("unknown command `{command}`; expected run, inspect, archive or version"),
    }
}

/// A parser for only those flags of `run` that k6 has.
pub(super) fn run_flags() -> Command {
    let command = Command::new("k6 run").no_binary_name(true).args_override_self(true);
    command.args(args_of(RUN_SCOPES)).args(args_of(&[Scope::Global])).disable_help_flag(true)
}

fn run_command() -> Command {
    OwnArgs::augment_args(script_command("run", RUN_SCOPES))
        // `HYPERSCALE_GATE` is meant for other commands, and must not send the load elsewhere.
        .mut_arg("gate", |gate| {
            gate.env(None)
                .help("Run on a cluster, through the gate at this address, such as 10.0.0.5:7780")
        })
        .mut_arg("on", |on| on.conflicts_with("gate"))
        .about("Run a script or an archive")
}

fn inspect_command() -> Command {
    script_command("inspect", &[Scope::Loading])
        .about("Print the options of a script or an archive as JSON")
        .arg(new_switch(
            "execution-requirements",
            "Also print the scenarios, total duration and maximum VUs",
        ))
}

fn archive_command() -> Command {
    let destination = Arg::new("archive-out")
        .long("archive-out")
        .short('O')
        .value_name("PATH")
        .help("File to write, or `-` for standard output")
        .default_value("archive.tar")
        .value_parser(value_parser!(PathBuf));

    script_command("archive", &[Scope::Script, Scope::Machine, Scope::Loading])
        .about("Pack a script with its options and files")
        .arg(destination)
        .arg(new_switch("exclude-env-vars", "Do not store environment variables in the archive"))
}

fn version_command() -> Command {
    Command::new("version")
        .about("Print the k6 version that this command is compatible with")
        .arg(new_switch("json", "Print the version as JSON"))
}

/// A subcommand that takes a script, and the flags of the settings in these scopes.
fn script_command(name: &'static str, scopes: &[Scope]) -> Command {
    let file = Arg::new("file").value_name("FILE").required(true);
    let file = file.help("Script or archive; `-` for standard input");
    Command::new(name).arg(file.value_parser(value_parser!(PathBuf))).args(args_of(scopes))
}

/// Equals the ID of the global `hyperscale` flag with the same name, so that it replaces that flag.
fn id_of(setting: &Setting) -> String {
    setting.flag.replace('-', "_")
}

/// The flags of the settings in these scopes. An empty `flag` means that a setting has none.
fn args_of(scopes: &[Scope]) -> impl Iterator<Item = Arg> {
    let is_included =
        |setting: &&Setting| !setting.flag.is_empty() && scopes.contains(&setting.scope);
    SETTINGS.iter().filter(is_included).map(|setting| {
        let arg = Arg::new(id_of(setting)).long(setting.flag).short(setting.short);
        let arg = arg.help(match setting.effect {
            Effect::Applied(help) | Effect::AppliedInK6(help) => help.to_owned(),
            Effect::Ignored(why) => format!("No effect: {why}"),
        });
        let arg = arg.value_name("VALUE").action(ArgAction::Append);
        match (setting.form, setting.key) {
            (Form::Switch, _) => as_switch(arg),
            (_, "httpDebug") => with_optional_value(arg, "headers"),
            (_, "config") => arg.value_parser(value_parser!(PathBuf)),
            _ => arg.allow_hyphen_values(true),
        }
    })
}

/// Accepts `--name=VALUE`, and `--name` alone for the implied value.
fn with_optional_value(arg: Arg, implied_value: &'static str) -> Arg {
    arg.num_args(0..=1).require_equals(true).default_missing_value(implied_value)
}

fn new_switch(name: &'static str, help: &'static str) -> Arg {
    as_switch(Arg::new(name).long(name).help(help))
}

/// Makes a flag a switch as k6 has them, which also accepts `--name=false`.
fn as_switch(arg: Arg) -> Arg {
    let check = |text: &str| Form::Switch.parse_flag(&[text]).map(|is_on| is_on == true);
    with_optional_value(arg, "true").value_name("BOOL").action(ArgAction::Set).value_parser(check)
}

/// Whether a switch of one command is on.
pub(super) fn is_on(matches: &ArgMatches, id: &str) -> bool {
    matches.get_one(id) == Some(&true)
}

/// The settings that flags give.
pub(super) fn flags(matches: &ArgMatches) -> Result<Values, Failure> {
    let mut flags = Values::new();
    for setting in SETTINGS.iter().filter(|setting| !setting.flag.is_empty()) {
        // No command has all flags.
        let Ok(Some(given)) = matches.try_get_raw(&id_of(setting)) else { continue };

        let given: Vec<_> = given.map(|text| text.to_string_lossy()).collect();
        let value = setting.form.parse_flag(&given.iter().map(AsRef::as_ref).collect::<Vec<_>>());
        let value = value.map_err(|error| usage(format!("--{}: {error}", setting.flag)))?;
        flags.insert(setting.key.to_owned(), value);
    }
    Ok(flags)
}
