//! Settings from a file, environment variables, and flags, in increasing precedence.
//!
//! [`SETTINGS`] lists them all. Each is a flag of some command, which defines its help, variable,
//! default, and validation. A value from the file or a variable becomes the flag's default, so that
//! clap parses all three sources.

mod file;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, CommandFactory as _, FromArgMatches as _};
use hyperscale_outputs::redact_credentials;

use crate::commands::Args;
use crate::config::file::{File, Position};
use crate::console::groups::with_groups;
use crate::console::usage::is_test;
use crate::exit::{Exit, Failure};

/// The type of a setting in the file, and how it is displayed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Text,
    Count,
    Switch,
    List,
    /// A list of `KIND=URL`, shown without credentials.
    Outputs,
    /// Shown as asterisks.
    Secret,
    /// `NAME:ROLE:TOKEN`, with the token shown as asterisks.
    Tokens,
}

/// A setting. Its key in the file is the flag's name with `_` for `-`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Setting {
    key: &'static str,
    kind: Kind,
}

const fn setting(key: &'static str, kind: Kind) -> Setting {
    Setting { key, kind }
}

/// All settings, in the order of the documentation.
const SETTINGS: &[Setting] = &[
    setting("roles", Kind::List),
    setting("name", Kind::Text),
    setting("listen", Kind::Text),
    setting("advertise", Kind::Text),
    setting("join", Kind::List),
    setting("gates", Kind::List),
    setting("peers", Kind::List),
    setting("start_as", Kind::Text),
    setting("voters", Kind::Text),
    setting("api", Kind::Text),
    setting("api_certs", Kind::Text),
    setting("health", Kind::Text),
    setting("metrics", Kind::Text),
    setting("otlp_endpoint", Kind::Text),
    setting("out", Kind::Outputs),
    setting("tokens", Kind::Tokens),
    setting("certs", Kind::Text),
    setting("data_dir", Kind::Text),
    setting("samples_dir", Kind::Text),
    setting("history", Kind::Text),
    setting("history_mib", Kind::Count),
    setting("cluster", Kind::Text),
    setting("environment", Kind::Text),
    setting("datacenter", Kind::Text),
    setting("cores", Kind::Count),
    setting("memory", Kind::Text),
    setting("container", Kind::Text),
    setting("allow_target", Kind::List),
    setting("deny_target", Kind::List),
    setting("allow_plugin", Kind::List),
    setting("allow_python", Kind::Switch),
    setting("window", Kind::Text),
    setting("execution_lease", Kind::Text),
    setting("renewal", Kind::Text),
    setting("leader_lease", Kind::Text),
    setting("election", Kind::Text),
    setting("retention", Kind::Text),
    setting("drain", Kind::Text),
    setting("stop_limit", Kind::Text),
    setting("core_silence", Kind::Text),
    setting("job_silence", Kind::Text),
    setting("reap_voters_after", Kind::Text),
    setting("max_vus", Kind::Count),
    setting("max_rate", Kind::Count),
    setting("max_duration", Kind::Text),
    setting("max_jobs", Kind::Count),
    setting("max_data", Kind::Count),
    setting("max_cores", Kind::List),
    setting("max_priority", Kind::List),
    setting("sizing", Kind::Text),
    setting("api_rate", Kind::Count),
    setting("api_burst", Kind::Count),
    setting("api_connections", Kind::Count),
    setting("gate", Kind::List),
    setting("gate_ca", Kind::Text),
    setting("api_token", Kind::Secret),
    setting("log", Kind::Text),
    setting("log_format", Kind::Text),
];

/// Where a value comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Origin {
    Default,
    File(Position),
    Variable(String),
    Flag(String),
}

impl std::fmt::Display for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File(position) => write!(f, "{position}"),
            Self::Variable(name) => write!(f, "variable {name}"),
            Self::Flag(name) => write!(f, "flag --{name}"),
        }
    }
}

/// The value of a setting for one command.
#[derive(Debug, Clone, PartialEq, Eq)]
struct EffectiveSetting {
    setting: Setting,
    /// Empty if it is not set.
    values: Vec<String>,
    origin: Origin,
}

/// A command line with everything that settings add to it.
#[derive(Debug)]
pub(crate) struct ParsedArgs {
    pub(crate) args: Args,
    /// The command's name, and its settings.
    command: String,
    effective: Vec<EffectiveSetting>,
}

#[derive(Debug)]
pub(crate) enum ParseError {
    /// The flags are wrong, or help was asked for.
    Usage(clap::Error),
    /// The file or a variable is wrong.
    Setting(Failure),
}

type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// Parses the command line, with the variables and the configuration file.
pub(crate) fn parse(
    line: impl IntoIterator<Item = OsString>,
    variables: Variables<'_>,
) -> Result<ParsedArgs, ParseError> {
    let line: Vec<OsString> = line.into_iter().collect();
    let mut root = with_defaults(with_groups(Args::command()), None, variables);
    let mut matches = read_line(&mut root, &line, None, variables)?;
    // The command line names the file, whose values are defaults for the command line.
    let path = matches.get_one::<PathBuf>("config").cloned();
    let path = path.or_else(|| variables("HYPERSCALE_CONFIG").map(PathBuf::from));
    let file = path.map(|path| File::read(&path)).transpose().map_err(ParseError::Setting)?;
    if file.is_some() {
        root = with_defaults(Args::command(), file.as_ref(), variables);
        matches = read_line(&mut root, &line, file.as_ref(), variables)?;
    }
    let args = Args::from_arg_matches(&matches).map_err(ParseError::Usage)?;
    let (path, command, matches) = innermost(&root, &matches);
    let effective = effective(command, matches, file.as_ref(), variables);
    Ok(ParsedArgs { args, command: path, effective })
}

/// Sets the defaults of the command's flags from the file and the variables.
fn with_defaults(mut command: Command, file: Option<&File>, variables: Variables<'_>) -> Command {
    let settings: Vec<Setting> =
        SETTINGS.iter().filter(|setting| has(&command, setting.key)).copied().collect();
    for Setting { key, kind } in settings {
        command = command.mut_arg(key, |mut arg| {
            if matches!(kind, Kind::Secret | Kind::Tokens | Kind::Outputs) {
                arg = arg.hide_env_values(true).hide_default_value(true);
            }
            let variable = arg.get_env().and_then(|name| variables(&name.to_string_lossy()));
            let value = match (variable, file.and_then(|file| file.values(key))) {
                (Some(value), _) => vec![value],
                (None, Some(values)) => values.iter().map(OsString::from).collect(),
                (None, None) => return arg,
            };
            // A required flag must be given explicitly.
            if arg.is_required_set() { arg } else { arg.default_values(value) }
        });
    }
    command.mut_subcommands(|command| with_defaults(command, file, variables))
}

fn has(command: &Command, key: &str) -> bool {
    command.get_arguments().any(|arg| arg.get_id() == key)
}

fn read_line(
    root: &mut Command,
    line: &[OsString],
    file: Option<&File>,
    variables: Variables<'_>,
) -> Result<ArgMatches, ParseError> {
    root.try_get_matches_from_mut(line).map_err(|mut error| {
        if let Some(failure) = at_origin(&error, root, file, variables) {
            return ParseError::Setting(failure);
        }
        if let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) {
            error
                .insert(ContextKind::InvalidValue, ContextValue::String(redact_credentials(value)));
        }
        let config = line.iter().skip_while(|word| *word != "--config").nth(1);
        if error.kind() == ErrorKind::MissingRequiredArgument
            && let Some(test) = config.and_then(|path| path.to_str()).filter(|path| is_test(path))
        {
            let tip = format!("--config is for settings in TOML; pass {test} without it");
            error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        }
        ParseError::Usage(error)
    })
}

/// An error that names the variable or file position of an invalid value, if it came from there.
fn at_origin(
    error: &clap::Error,
    command: &Command,
    file: Option<&File>,
    variables: Variables<'_>,
) -> Option<Failure> {
    if !matches!(error.kind(), ErrorKind::ValueValidation | ErrorKind::InvalidValue) {
        return None;
    }
    let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg) else { return None };
    let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) else {
        return None;
    };
    let name = flag.trim_start_matches('-').split([' ', '=']).next()?;
    let mut args = all_args(command).into_iter().filter(|arg| arg.get_long() == Some(name));
    let (key, origin) = args.find_map(|arg| {
        let key = arg.get_id().as_str();
        let has_value = |name: &&str| variables(name).is_some_and(|set| set == **value);
        if let Some(variable) = arg.get_env().and_then(|name| name.to_str()).filter(has_value) {
            return Some((key, Origin::Variable(variable.to_owned())));
        }
        let file = file.filter(|file| file.values(key).is_some_and(|all| all.contains(value)))?;
        Some((key, Origin::File(file.position(key)?)))
    })?;
    let why = match (std::error::Error::source(error), error.get(ContextKind::ValidValue)) {
        _ if value.is_empty() => "it is empty; give it a value or remove it".to_owned(),
        (Some(source), _) => source.to_string(),
        (None, Some(ContextValue::Strings(words))) => {
            format!("expected one of: {}", words.join(", "))
        }
        (None, _) => "invalid value".to_owned(),
    };
    let value = redact_credentials(value);
    let message = format!(
        "the configuration is invalid\n\nerror: invalid value `{value}` for `{key}`\n  --> {origin}\n   \
         = {why}"
    );
    Some(Failure::new(Exit::Invalid, message))
}

fn all_args(command: &Command) -> Vec<&Arg> {
    let own = command.get_arguments();
    own.chain(command.get_subcommands().flat_map(all_args)).collect()
}

/// The innermost subcommand: its full name, definition, and matches.
fn innermost<'a>(
    command: &'a Command,
    matches: &'a ArgMatches,
) -> (String, &'a Command, &'a ArgMatches) {
    let (mut command, mut matches, mut path) = (command, matches, command.get_name().to_owned());
    while let Some((name, inner)) = matches.subcommand() {
        let Some(found) = command.find_subcommand(name) else { break };
        (command, matches) = (found, inner);
        path.push(' ');
        path.push_str(name);
    }
    (path, command, matches)
}

fn effective(
    command: &Command,
    matches: &ArgMatches,
    file: Option<&File>,
    variables: Variables<'_>,
) -> Vec<EffectiveSetting> {
    let mut effective = Vec::new();
    for &setting in SETTINGS {
        let key = setting.key;
        let Some(arg) = command.get_arguments().find(|arg| arg.get_id() == key) else { continue };
        let variable = arg.get_env().map(|name| name.to_string_lossy().into_owned());
        let position = file.and_then(|file| file.position(key));
        let is_variable = variable.as_deref().is_some_and(|name| variables(name).is_some());
        let origin = match (matches.value_source(key), position) {
            (Some(ValueSource::CommandLine), _) => {
                Origin::Flag(arg.get_long().unwrap_or(key).to_owned())
            }
            (_, _) if is_variable => Origin::Variable(variable.unwrap_or_default()),
            (_, Some(position)) => Origin::File(position),
            (_, None) => Origin::Default,
        };
        let values = matches.get_raw(key).into_iter().flatten();
        let values = values.map(|value| value.to_string_lossy().into_owned()).collect();
        effective.push(EffectiveSetting { setting, values, origin });
    }
    effective
}

impl ParsedArgs {
    /// The effective settings as TOML, each with its origin.
    pub(crate) fn shown(&self) -> String {
        let mut text = format!("# Settings of `{}`, with their sources.\n", self.command);
        for EffectiveSetting { setting, values, origin } in &self.effective {
            let key = setting.key;
            let value = match (setting.kind, values.as_slice()) {
                (_, []) => {
                    text.push_str(&format!("# {key} is not set\n"));
                    continue;
                }
                (Kind::Text, [first, ..]) => quoted(first),
                (Kind::Count | Kind::Switch, [first, ..]) => first.clone(),
                (Kind::Secret, _) => quoted("********"),
                (Kind::List, all) => list(all.iter().cloned()),
                (Kind::Outputs, all) => list(all.iter().map(|out| redact_credentials(out))),
                (Kind::Tokens, all) => list(all.iter().map(|token| masked(token))),
            };
            text.push_str(&format!("{key} = {value} # {origin}\n"));
        }
        text
    }
}

fn list(values: impl Iterator<Item = String>) -> String {
    format!("[{}]", values.map(|value| quoted(&value)).collect::<Vec<_>>().join(", "))
}

fn masked(token: &str) -> String {
    match token.rsplit_once(':') {
        Some((who, _)) => format!("{who}:********"),
        None => "********".to_owned(),
    }
}

/// A basic string of TOML.
fn quoted(text: &str) -> String {
    let mut quoted = String::from('"');
    for c in text.chars() {
        match c {
            '"' | '\\' => quoted.extend(['\\', c]),
            c if c.is_control() => quoted.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => quoted.push(c),
        }
    }
    quoted.push('"');
    quoted
}

#[cfg(test)]
mod tests;
