//! `hyperscale k6`: k6's command line. A link or a copy of this program named `k6` accepts it too.

mod line;
pub(crate) mod outs;
mod run;

use std::env::consts::{ARCH, OS};
use std::ffi::OsString;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::ArgMatches;
use clap::error::ErrorKind;
use hyperscale_k6::{Dialect, K6_VERSION, Loaded, Settings, SettingsError, Values, fetch};
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_system::files::{OutputFile, Readers, note_input};
use hyperscale_wire::SOFTWARE;
pub(crate) use line::K6Args;
use serde_json::json;

use crate::console::k6_log::{Format, K6Log};
use crate::console::logging;
use crate::console::print::{print, print_bytes, print_json, say};
use crate::flags::global::LogArgs;
use crate::k6;

/// The name of the command and its arguments, if a command line is k6's.
pub(crate) fn split_command_line(line: &[OsString]) -> Option<(&'static str, &[OsString])> {
    match line {
        [program, words @ ..] if Path::new(program).file_name()? == "k6" => Some(("k6", words)),
        [_, first, words @ ..] if first == "k6" => Some(("hyperscale k6", words)),
        _ => None,
    }
}

pub(crate) async fn k6(name: &'static str, words: &[OsString]) -> Result<Exit, Failure> {
    let outcome = Box::pin(dispatch(name, words)).await;
    // A failure before the flags were read has k6's format too.
    K6Log::DEFAULT.start();
    outcome
}

/// Parses the arguments after `name`, which is `k6` or `hyperscale k6`, and runs their subcommand.
async fn dispatch(name: &'static str, words: &[OsString]) -> Result<Exit, Failure> {
    // This is the clap definition of k6's subcommands and flags.
    let mut root = line::root(name);
    let matches = match root.try_get_matches_from_mut(words) {
        Ok(matches) => matches,
        Err(help) if help.kind() == ErrorKind::DisplayHelp => {
            return print(help.to_string().trim_end()).map(|()| Exit::Passed);
        }
        Err(error) => return Err(usage(one_line_message(&error))),
    };

    let done = match matches.subcommand() {
        Some(("run", matches)) => {
            let definition = root.find_subcommand("run").unwrap_or(&root);
            return Box::pin(run::run(
                definition,
                matches,
                read_settings(matches, ScriptUse::Run)?,
            ))
            .await;
        }
        Some(("inspect", matches)) => inspect(matches),
        Some(("archive", matches)) => archive(matches),
        Some(("version", matches)) if line::is_on(matches, "json") => {
            let version = json!({ "version": format!("v{K6_VERSION}"), "hyperscale": SOFTWARE });
            print(&version.to_string())
        }
        Some(("version", _)) => print(&version()),
        // For a k6 command that Hyperscale lacks, the message says what to do instead.
        Some((other, _)) => Err(usage(line::refusal(other))),
        None if matches.get_flag("version") => print(&version()),
        None => print(root.render_help().to_string().trim_end()),
    };
    done.map(|()| Exit::Passed)
}

/// Parses the flags of `k6 run`, without its script.
pub(crate) fn parse_run_flags(words: &[String]) -> Result<Values, Failure> {
    let matches = line::run_flags().try_get_matches_from(words);
    line::flags(&matches.map_err(|error| usage(one_line_message(&error)))?)
}

/// Shortens clap's message to one line for k6's log, without the usage and the pointer to `--help`.
fn one_line_message(error: &clap::Error) -> String {
    let text = error.to_string();
    let text = text.split("\n\nUsage:").next().unwrap_or_default();
    let text = text.split("\n\nFor more").next().unwrap_or_default();

    let joined = text.replace("\n\n", "; ");
    let words: Vec<&str> = joined.trim_start_matches("error:").split_whitespace().collect();
    words.join(" ")
}

fn version() -> String {
    format!("k6 v{K6_VERSION} (hyperscale {SOFTWARE}, {OS}/{ARCH})")
}

fn inspect(matches: &ArgMatches) -> Result<(), Failure> {
    let loaded = load_without_running(matches)?;
    k6::warn(&loaded.notices);

    let description = if line::is_on(matches, "execution-requirements") {
        loaded.requirements().map_err(|error| k6::failure(Dialect::K6, error))?
    } else {
        loaded.describe_options()
    };
    print_json(&description)
}

fn archive(matches: &ArgMatches) -> Result<(), Failure> {
    let mut loaded = load_without_running(matches)?;
    let includes_variables = !line::is_on(matches, "exclude-env-vars");
    let bytes = loaded
        .archive(includes_variables, &fetch)
        .map_err(|error| k6::failure(Dialect::K6, error))?;
    k6::warn(&loaded.notices);

    match file_argument(matches, "archive-out") {
        Some(path) => OutputFile::claim(path, "the archive")
            .map_err(std::io::Error::from)
            .and_then(|file| file.replace(&bytes, Readers::Usual))
            .map_err(|error| usage(format!("cannot write {}: {error}", path.display()))),
        None => print_bytes(&bytes),
    }
}

fn load_without_running(matches: &ArgMatches) -> Result<Loaded, Failure> {
    let mut settings = read_settings(matches, ScriptUse::LoadOnly)?;
    settings.never_runs = true;
    load(matches, settings)
}

/// What a subcommand does with its script.
enum ScriptUse {
    Run,
    LoadOnly,
}

/// Reads flags, variables and the configuration file, and starts the log that they ask for.
fn read_settings(matches: &ArgMatches, script_use: ScriptUse) -> Result<Settings, Failure> {
    // As in k6, only `run` passes the environment of the process to the script by default.
    let shares_environment = matches!(script_use, ScriptUse::Run);
    let flags = line::flags(matches)?;
    let mut settings = Settings::new(
        Dialect::K6,
        hyperscale_protocols::ALL,
        flags,
        k6::environment(),
        shares_environment,
    )
    .map_err(settings_failure)?;
    settings.is_local = true; // `run` changes this for `--gate` and `--on`.

    // The log starts first, so that an error in the file has the requested format.
    note_input(file_argument(matches, "file").unwrap_or(Path::new("/dev/stdin")));
    start_log(&settings)?;
    settings.read_file(default_config_file().as_deref()).map_err(settings_failure)?;
    Ok(settings)
}

fn settings_failure(error: SettingsError) -> Failure {
    match error {
        SettingsError::Usage(cause) => usage(cause.to_string()),
        SettingsError::Options(cause) => Failure::new(Exit::Invalid, cause.to_string()),
    }
}

fn default_config_file() -> Option<PathBuf> {
    Some(hyperscale_system::paths::config_directory()?.join("k6").join("config.json"))
}

/// Starts the log in k6's format, and Hyperscale's diagnostic log with matching settings.
fn start_log(settings: &Settings) -> Result<(), Failure> {
    let (format, unknown) = match settings.text("logFormat") {
        None | Some("text") => (Format::Text, None),
        Some("json") => (Format::Json, None),
        Some("raw") => (Format::Raw, None),
        Some(other) => (Format::Text, Some(other)),
    };
    let output = settings.text("logOutput").unwrap_or("stderr");
    let mut k6_log = K6Log::new(format, output).map_err(|error| usage(error.to_string()))?;
    k6_log.has_precise_times = settings.is_on("logNsTimestamps");
    k6_log.start();

    if let Some(name) = unknown {
        say(&format!("warning: the log format `{name}` has no effect here; use text, json or raw"));
    }

    let level = if settings.is_on("verbose") { "info" } else { "warn" };
    let log = std::env::var("HYPERSCALE_LOG").unwrap_or_else(|_unset| level.to_owned());
    let log_format = if format == Format::Json { "json" } else { "text" }.to_owned();
    logging::start(&LogArgs { log, log_format }, false)
}

/// Loads the script or the archive that a command names.
fn load(matches: &ArgMatches, settings: Settings) -> Result<Loaded, Failure> {
    let (path, piped) = match file_argument(matches, "file") {
        Some(path) => (path, None),
        None => {
            let mut bytes = Vec::new();
            let read = std::io::stdin().read_to_end(&mut bytes);
            read.map_err(|error| usage(format!("cannot read standard input: {error}")))?;
            (Path::new("stdin.js"), Some(bytes))
        }
    };
    let loaded = Loaded::new(path, piped, settings, &fetch);

    K6Log::refuse_input().map_err(|error| usage(error.to_string()))?;
    loaded.map_err(|error| k6::failure(Dialect::K6, error))
}

/// Returns the path in an argument, or `None` for `-`, which means standard input or output.
fn file_argument<'a>(matches: &'a ArgMatches, id: &str) -> Option<&'a Path> {
    matches.get_one::<PathBuf>(id).map(PathBuf::as_path).filter(|path| path.as_os_str() != "-")
}

fn usage(message: String) -> Failure {
    Failure::new(Exit::Usage, message)
}
