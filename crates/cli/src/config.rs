//! Settings from a file, environment variables, and flags, in increasing precedence.
//!
//! [`SETTINGS`] lists them all. Each is a flag of some command, which defines its help, variable,
//! default, and validation. A value from the file or a variable becomes the flag's default, so that
//! clap parses all three sources.

mod file;
mod render;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Command, CommandFactory as _, FromArgMatches as _};
use hyperscale_outputs::redact_credentials;
use hyperscale_runner::exit::{Exit, Failure};

use crate::commands::{self, Args};
use crate::config::file::{File, Position};
use crate::console::groups::with_groups;
use crate::console::ignored_gate::GATE_VARIABLE;
use crate::console::usage::is_test;
use crate::flags::given::GivenFlags;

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
    setting("api_behind_proxy", Kind::Switch),
    setting("health", Kind::Text),
    setting("metrics", Kind::Text),
    setting("otlp_endpoint", Kind::Text),
    setting("out", Kind::Outputs),
    setting("tokens", Kind::Tokens),
    setting("certs", Kind::Text),
    setting("init", Kind::Switch),
    setting("ca", Kind::Text),
    setting("write_join_token", Kind::Text),
    setting("join_token", Kind::Secret),
    setting("join_token_file", Kind::Text),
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
    /// The command's full name, such as `hyperscale cluster status`.
    command: String,
    /// The settings that this command has.
    effective: Vec<EffectiveSetting>,
    /// A warning, if a gate is configured but the command sends load without it.
    pub(crate) gate_warning: Option<String>,
}

#[derive(Debug)]
pub(crate) enum ParseError {
    /// The flags are wrong, or help was asked for.
    Usage(clap::Error),
    /// The file or a variable is wrong.
    Setting(Failure),
}

/// Looks up an environment variable. Tests supply their own environment.
type Variables<'a> = &'a dyn Fn(&str) -> Option<OsString>;

/// Parses the command line, with the variables and the configuration file.
pub(crate) fn parse(
    line: impl IntoIterator<Item = OsString>,
    variables: Variables<'_>,
) -> Result<ParsedArgs, ParseError> {
    let line: Vec<OsString> = line.into_iter().collect();
    let mut sources = Sources { file: None, variables };
    let mut root = with_defaults(with_groups(Args::command()), &line, &sources);
    let mut matches = match_line(&mut root, &line, &sources)?;

    // The command line names the file, whose values are defaults for the command line. So with a
    // file, the line is parsed twice. Only the first pass can show the help, and needs its groups.
    let path = matches.get_one::<PathBuf>("config").cloned();
    if let Some(path) = path.or_else(|| variables("HYPERSCALE_CONFIG").map(PathBuf::from)) {
        sources.file = Some(File::read(&path).map_err(ParseError::Setting)?);
        root = with_defaults(Args::command(), &line, &sources);
        matches = match_line(&mut root, &line, &sources)?;
    }

    let mut args = Args::from_arg_matches(&matches).map_err(ParseError::Usage)?;
    let selected = SelectedCommand::find(&root, &matches);
    let effective = selected.effective_settings(&sources);
    note_explicit_settings(&mut args.command, &effective);
    if let Some(given) = args.command.given_flags() {
        *given = GivenFlags::of_matches(
            selected.definition.get_name(),
            selected.definition,
            selected.matches,
        );
    }

    let ignored_gate = args.command.gate_ignored_by().zip(sources.gate_setting());
    let gate_warning = ignored_gate.map(|(ignored_by, setting)| ignored_by.warning(&setting));
    Ok(ParsedArgs { args, command: selected.full_name, effective, gate_warning })
}

/// Tells a node which settings the user has chosen. It may learn the others when it joins.
fn note_explicit_settings(command: &mut commands::Command, effective: &[EffectiveSetting]) {
    let explicit = effective.iter().filter(|value| value.origin != Origin::Default);
    let keys = explicit.map(|value| value.setting.key);
    match command {
        commands::Command::Gate(args)
        | commands::Command::Manager(args)
        | commands::Command::Worker(args) => args.explicit_settings.extend(keys),
        commands::Command::Serve(args) => args.node.explicit_settings.extend(keys),
        _ => {}
    }
}

/// The sources of settings other than flags. A flag's ID in clap is the key of its setting.
struct Sources<'a> {
    file: Option<File>,
    variables: Variables<'a>,
}

impl Sources<'_> {
    /// Returns the values that the variable of a flag, or else the file, gives it.
    fn values(&self, arg: &Arg) -> Option<Vec<OsString>> {
        if let Some(value) = variable_name(arg).and_then(self.variables) {
            return Some(vec![value]);
        }

        let values = self.file.as_ref()?.values(arg.get_id().as_str())?;
        Some(values.iter().map(OsString::from).collect())
    }

    /// Names the variable or the line of the file that sets a gate, even if the command has no flag
    /// for it.
    fn gate_setting(&self) -> Option<String> {
        if (self.variables)(GATE_VARIABLE).is_some_and(|gate| !gate.is_empty()) {
            return Some(GATE_VARIABLE.to_owned());
        }
        Some(format!("the gate in {}", self.file.as_ref()?.position("gate")?))
    }

    /// Returns where a flag that is absent from the command line gets its value.
    fn origin(&self, arg: &Arg) -> Origin {
        if let Some(name) = variable_name(arg)
            && (self.variables)(name).is_some()
        {
            return Origin::Variable(name.to_owned());
        }

        let position = self.file.as_ref().and_then(|file| file.position(arg.get_id().as_str()));
        position.map_or(Origin::Default, Origin::File)
    }

    /// Returns the variable, or the position in the file, that has this value for a flag.
    fn origin_of_value(&self, arg: &Arg, value: &str) -> Option<Origin> {
        if let Some(name) = variable_name(arg)
            && (self.variables)(name).is_some_and(|content| content == value)
        {
            return Some(Origin::Variable(name.to_owned()));
        }

        let file = self.file.as_ref()?;
        let key = arg.get_id().as_str();
        let is_in_file = file.values(key)?.iter().any(|entry| entry == value);
        if is_in_file { file.position(key).map(Origin::File) } else { None }
    }
}

fn variable_name(arg: &Arg) -> Option<&str> {
    arg.get_env()?.to_str()
}

/// Sets the defaults of the command's flags, and of its subcommands' flags, from the sources.
/// Skips the subcommands that `line` cannot select, which have hundreds of flags.
fn with_defaults(mut command: Command, line: &[OsString], sources: &Sources<'_>) -> Command {
    for setting in SETTINGS {
        if find_arg(&command, setting.key).is_some() {
            command = command.mut_arg(setting.key, |arg| with_default(arg, setting.kind, sources));
        }
    }

    let is_in_line = |name: &str| line.iter().any(|word| word == name);
    command.mut_subcommands(|subcommand| {
        let is_named =
            is_in_line(subcommand.get_name()) || subcommand.get_all_aliases().any(is_in_line);
        if is_named { with_defaults(subcommand, line, sources) } else { subcommand }
    })
}

fn with_default(mut arg: Arg, kind: Kind, sources: &Sources<'_>) -> Arg {
    // The help shows defaults and variables, and these kinds can contain credentials.
    if matches!(kind, Kind::Secret | Kind::Tokens | Kind::Outputs) {
        arg = arg.hide_env_values(true).hide_default_value(true);
    }

    match sources.values(&arg) {
        // A required flag must be given explicitly.
        Some(values) if !arg.is_required_set() => arg.default_values(values),
        _ => arg,
    }
}

fn find_arg<'a>(command: &'a Command, key: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|arg| arg.get_id() == key)
}

/// Lets clap parse the command line, and improves its error messages.
fn match_line(
    root: &mut Command,
    line: &[OsString],
    sources: &Sources<'_>,
) -> Result<ArgMatches, ParseError> {
    let mut error = match root.try_get_matches_from_mut(line) {
        Ok(matches) => return Ok(matches),
        Err(error) => error,
    };
    if let Some(failure) = invalid_setting(&error, root, sources) {
        return Err(ParseError::Setting(failure));
    }

    // Clap quotes the invalid value, which can be a URL with a password.
    if let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) {
        error.insert(ContextKind::InvalidValue, ContextValue::String(redact_credentials(value)));
    }

    // In `run --config test.yaml`, the flag has taken the test, which clap then reports as missing.
    let config = line.iter().skip_while(|word| *word != "--config").nth(1);
    if error.kind() == ErrorKind::MissingRequiredArgument
        && let Some(test) = config.and_then(|path| path.to_str()).filter(|path| is_test(path))
    {
        let tip = format!("--config is for settings in TOML; pass {test} without it");
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    Err(ParseError::Usage(error))
}

/// Returns an error that names the variable or file position of an invalid value, if it came from
/// there. Clap's own message would blame a flag that the user has not typed.
fn invalid_setting(error: &clap::Error, root: &Command, sources: &Sources<'_>) -> Option<Failure> {
    if !matches!(error.kind(), ErrorKind::ValueValidation | ErrorKind::InvalidValue) {
        return None;
    }
    let Some(ContextValue::String(flag)) = error.get(ContextKind::InvalidArg) else { return None };
    let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue) else {
        return None;
    };

    // Clap names the flag as `--window <DURATION>`, without its subcommand, so all are searched.
    let name = flag.trim_start_matches('-').split([' ', '=']).next()?;
    let (key, origin) = all_args(root)
        .into_iter()
        .filter(|arg| arg.get_long() == Some(name))
        .find_map(|arg| Some((arg.get_id().as_str(), sources.origin_of_value(arg, value)?)))?;

    let reason = rejection_reason(error, value);
    let value = redact_credentials(value);
    let message = format!(
        "the configuration is invalid\n\nerror: invalid value `{value}` for `{key}`\n  --> {origin}\n   \
         = {reason}"
    );
    Some(Failure::new(Exit::Invalid, message))
}

fn rejection_reason(error: &clap::Error, value: &str) -> String {
    if value.is_empty() {
        "it is empty; give it a value or remove it".to_owned()
    } else if let Some(parser_error) = std::error::Error::source(error) {
        parser_error.to_string()
    } else if let Some(ContextValue::Strings(choices)) = error.get(ContextKind::ValidValue) {
        format!("expected one of: {}", choices.join(", "))
    } else {
        "invalid value".to_owned()
    }
}

fn all_args(command: &Command) -> Vec<&Arg> {
    command.get_arguments().chain(command.get_subcommands().flat_map(all_args)).collect()
}

/// The innermost subcommand on a command line.
struct SelectedCommand<'a> {
    full_name: String,
    definition: &'a Command,
    matches: &'a ArgMatches,
}

impl<'a> SelectedCommand<'a> {
    fn find(root: &'a Command, matches: &'a ArgMatches) -> Self {
        let mut selected =
            Self { full_name: root.get_name().to_owned(), definition: root, matches };
        while let Some((name, matches)) = selected.matches.subcommand()
            && let Some(definition) = selected.definition.find_subcommand(name)
        {
            let full_name = format!("{} {name}", selected.full_name);
            selected = Self { full_name, definition, matches };
        }
        selected
    }

    fn effective_settings(&self, sources: &Sources<'_>) -> Vec<EffectiveSetting> {
        let mut effective = Vec::new();
        for &setting in SETTINGS {
            let key = setting.key;
            let Some(arg) = find_arg(self.definition, key) else { continue };

            let origin = if self.matches.value_source(key) == Some(ValueSource::CommandLine) {
                Origin::Flag(arg.get_long().unwrap_or(key).to_owned())
            } else {
                sources.origin(arg)
            };
            let raw_values = self.matches.get_raw(key).into_iter().flatten();
            let values = raw_values.map(|value| value.to_string_lossy().into_owned()).collect();
            effective.push(EffectiveSetting { setting, values, origin });
        }
        effective
    }
}

#[cfg(test)]
mod tests;
