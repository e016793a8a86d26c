//! Compiles a k6 script with the flags and variables of a command, and shows its log and summary.
//! [`command`] is `hyperscale k6`.
//!
//! A script runs in one of two dialects. `Dialect::K6` follows k6 exactly, as `hyperscale k6` must.
//! `Dialect::Own` has the messages and exit codes of `hyperscale run`.

mod adjusting;
pub(crate) mod command;
mod console;
mod ending;
mod summary;

use std::collections::BTreeMap;
use std::path::Path;

pub(crate) use console::Console;
pub(crate) use ending::show as show_ending;
use hyperscale_k6::{
    CompileError, Dialect, Form, Loaded, Notice, Script, Setting, Settings, Values,
};
use hyperscale_plan::units;
use hyperscale_runner::exit::{Exit, Failure};
use hyperscale_yaml::Compiled;
use serde_json::{Value, json};
pub(crate) use summary::{report_exceptions, report_marked_failures};

use crate::console::print::say;
use crate::flags::load::{BehaviorArgs, LoadArgs, ScriptArgs};

/// Compiles a script for `run` and `submit`. `piped` is its content, if it came from standard
/// input.
pub(crate) fn load_script(
    source: &str,
    piped: Option<Vec<u8>>,
    args: &LoadArgs,
) -> Result<(Compiled, Script), Failure> {
    let url_flags = [
        ("--method", args.method.is_some()),
        ("--body", args.body.is_some()),
        ("--header", !args.headers.is_empty()),
    ];
    if let Some((flag, _)) = url_flags.iter().find(|(_, is_given)| *is_given) {
        return Err(Failure::invalid(format!(
            "{flag} is for a URL; set it in the script {source} instead"
        )));
    }

    if args.rate.is_some() && args.iterations.is_some() {
        return Err(Failure::invalid("--iterations and --rate exclude each other; use either"));
    }

    let settings = script_settings(args)?;
    let loaded = Loaded::new(Path::new(source), piped, settings, &hyperscale_k6::fetch)
        .map_err(|error| failure(Dialect::Own, error))?;
    adjusting::compile_adjusted(loaded, args)
}

/// Collects k6's settings from the flags, the environment, and the configuration file.
fn script_settings(args: &LoadArgs) -> Result<Settings, Failure> {
    let mut flags = flag_values(args)?;
    if !args.script.tags.is_empty() {
        let tags = pairs(&args.script.tags, "--tag")?;
        flags.insert("tags".to_owned(), tags.into_iter().collect());
    }

    let mut settings = match &args.runner {
        Some(runner) => runner.settings(flags)?,
        None => {
            let shares_environment = true;
            let protocols = hyperscale_protocols::ALL;
            Settings::new(Dialect::Own, protocols, flags, environment(), shares_environment)
                .map_err(Failure::invalid)?
        }
    };

    let BehaviorArgs { like_k6, not_secret, is_local } = args.script.behavior.clone();
    settings.is_like_k6 |= like_k6;
    settings.not_secret = not_secret;
    settings.is_local = is_local;

    settings.read_file(None).map_err(Failure::invalid)?;
    Ok(settings)
}

/// Compiles a loaded script into a plan, and warns about settings that are not applied.
pub(crate) fn compile(
    loaded: Loaded,
    dialect: Dialect,
    sets: &[String],
) -> Result<(Compiled, Script), Failure> {
    let compiled = hyperscale_k6::compile(loaded, &pairs(sets, "--set")?);
    let (compiled, script) = compiled.map_err(|error| failure(dialect, error))?;
    hyperscale_net::check_client_certificate(&compiled.plan.net.tls, &compiled.secrets)
        .map_err(|error| invalid_script(dialect, Exit::Invalid, &error))?;

    // A refusal is fatal only in k6's dialect. Otherwise, it is printed as a warning.
    for notice in &script.notices {
        if let (Notice::Refusal(why), Dialect::K6) = (notice, script.dialect()) {
            return Err(Failure::invalid(why));
        }
    }

    warn(&script.notices);
    warn_of_unlimited_protocols(&compiled);
    console::show_log_of_arrays(&script, &compiled.secrets);
    Ok((compiled, script))
}

pub(crate) fn warn(notices: &[Notice]) {
    for Notice::Warning(text) | Notice::Refusal(text) | Notice::Error(text) in notices {
        say(&format!("warning: {text}"));
    }
}

/// Names the protocols of a script that its bandwidth limit does not apply to.
fn warn_of_unlimited_protocols(compiled: &Compiled) {
    if compiled.plan.net.bandwidth.is_none() {
        return;
    }
    for (hash, bytes) in &compiled.blobs {
        if compiled.plan.scripts.iter().any(|script| script.bundle == *hash) {
            for warning in hyperscale_yaml::script_bandwidth_warnings(bytes) {
                say(&format!("warning: {warning}"));
            }
        }
    }
}

/// Warns where the outputs of `run` and `submit` differ from k6's.
pub(crate) fn warn_of_outs(script: &Script, outs: &[String]) {
    warn(&script.settings.unused_output_warnings(outs));
    for kind in ["json", "csv", "influxdb"] {
        if outs.iter().any(|out| out.split('=').next() == Some(kind)) {
            say(&format!(
                "hint: --out {kind}= has aggregated metrics; for samples as in k6, use --out k6-{kind}="
            ));
        }
    }
}

/// Warns about script output that stays on the workers of a cluster.
pub(crate) fn warn_of_gate(script: &Script) {
    let given = [
        ("`httpDebug`", script.http_debug().is_some()),
        ("the file for the console", script.settings.text("consoleOutput").is_some()),
    ];
    for (what, _) in given.iter().filter(|(_, is_given)| *is_given) {
        say(&format!("warning: {what} has no effect on a gate; scripts log on their workers"));
    }
}

/// Converts a compile error, with the exit code and the layout of the dialect.
pub(crate) fn failure(dialect: Dialect, error: CompileError) -> Failure {
    let exit = match (&error, dialect) {
        (CompileError::Aborted(why), _) => return Failure::new(Exit::Aborted, why),
        (CompileError::Unreadable(_) | CompileError::Empty(_), Dialect::K6) => Exit::Usage,
        (CompileError::Unreadable(_) | CompileError::Code(_), _) => Exit::ScriptFailed,
        (CompileError::Empty(_) | CompileError::Options(_), _) => Exit::Invalid,
    };
    invalid_script(dialect, exit, &error)
}

fn invalid_script(dialect: Dialect, exit: Exit, error: &dyn std::error::Error) -> Failure {
    let separator = if dialect == Dialect::K6 { ": " } else { "\n\n" };
    Failure::new(exit, format!("the script is invalid{separator}{error}"))
}

/// The environment variables that are valid Unicode.
pub(crate) fn environment() -> BTreeMap<String, String> {
    let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    // On Windows, cmd keeps its own state in hidden variables such as `=C:`.
    std::env::vars_os().filter_map(text).filter(|(name, _)| !name.starts_with('=')).collect()
}

/// Splits the `NAME=VALUE` arguments of a flag.
pub(crate) fn pairs(texts: &[String], flag: &str) -> Result<Vec<(String, String)>, Failure> {
    let pair = |text: &String| match text.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => {
            let message = format!("{flag} `{text}` has no value; write NAME=VALUE");
            Err(Failure::invalid(message))
        }
    };
    texts.iter().map(pair).collect()
}

/// The defaults of `--duration` and `--vus` for the scenario of `--rate`.
const RATE_DURATION_DEFAULT: &str = "10s";
const RATE_VUS_DEFAULT: u32 = 100;

/// Converts the flags of `run` and `submit` to k6's settings.
fn flag_values(args: &LoadArgs) -> Result<Values, Failure> {
    let mut flags = equivalent_settings(args)?;

    // k6 has no shortcut for an arrival rate, so `--rate` becomes a whole scenario.
    if let Some(rate) = &args.rate {
        let scenario = json!({
            "executor": "constant-arrival-rate",
            "rate": units::rate(rate).map_err(Failure::invalid)?,
            "duration": args.duration.as_deref().unwrap_or(RATE_DURATION_DEFAULT),
            "preAllocatedVUs": args.vus.unwrap_or(RATE_VUS_DEFAULT),
        });
        flags.retain(|key, _| !["vus", "duration", "iterations"].contains(&key.as_str()));
        flags.insert("scenarios".to_owned(), json!({ "default": scenario }));
    }

    if args.smoke {
        // These settings would replace the script's scenarios, but a smoke run must try all of
        // them.
        let load_keys = ["vus", "duration", "iterations", "stages", "scenarios"];
        flags.retain(|key, _| !load_keys.contains(&key.as_str()));
    }
    Ok(flags)
}

/// Converts the flags that each correspond to one setting. A flag that is not given is left out, so
/// that it does not override the script's options.
fn equivalent_settings(args: &LoadArgs) -> Result<Values, Failure> {
    // The pattern is exhaustive, so that a new flag cannot be forgotten. `script_settings` applies
    // `tags` and `behavior`.
    let ScriptArgs {
        stages,
        tags: _,
        no_thresholds,
        env,
        behavior: _,
        no_setup,
        no_teardown,
        summary_mode,
        no_summary,
        summary_export,
        trend_stats,
        time_unit,
        secret_sources,
        console_output,
        k6_config,
        k6_off,
        include_system_env_vars,
        options,
    } = &args.script;

    let stages = (!stages.is_empty()).then(|| hyperscale_k6::parse_stages(&stages.join(",")));
    let rps = args.rps.as_deref().map(units::rate);
    // The flag has the same syntax as k6's environment variable for this option.
    let dns = options.dns.as_deref().map(|dns| Form::Dns.parse_variable(dns));
    let stats =
        trend_stats.as_deref().map(|list| list.split(',').map(str::trim).collect::<Value>());

    let given = json!({
        "vus": args.vus,
        "duration": args.duration,
        "iterations": args.iterations,
        "stages": stages.transpose().map_err(Failure::invalid)?,
        "rps": rps.transpose().map_err(Failure::invalid)?,
        "dns": dns.transpose().map_err(Failure::invalid)?,
        "insecureSkipTLSVerify": args.insecure.then_some(true),
        "noThresholds": no_thresholds.then_some(true),
        // An empty list can stay, because it only means that `--env` adds no variables.
        "env": env,
        "noSetup": no_setup.then_some(true),
        "noTeardown": no_teardown.then_some(true),
        "summaryMode": summary_mode,
        "noSummary": no_summary.then_some(true),
        "summaryExport": summary_export,
        "summaryTrendStats": stats,
        "summaryTimeUnit": time_unit,
        "secretSource": (!secret_sources.is_empty()).then_some(secret_sources),
        "consoleOutput": console_output,
        "config": k6_config.as_deref().map(Path::to_string_lossy),
        "includeSystemEnvVars": include_system_env_vars,
    });

    let mut flags = options.to_script_options();
    if let Value::Object(given) = given {
        flags.extend(given);
    }
    flags.retain(|_, value| !value.is_null());

    // These are the switches that the user has turned off, as in `--throw=false`.
    for setting in k6_off.iter().filter_map(|flag| Setting::of_flag(flag)) {
        flags.insert(setting.key.to_owned(), json!(false));
    }
    Ok(flags)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::Parser as _;

    use super::*;
    use crate::commands::{Args, Command};
    use crate::console::usage::translate_k6_flags;

    fn run(line: &str) -> crate::commands::run::RunArgs {
        let words = ["hyperscale", "run"].into_iter().chain(line.split(' ')).map(OsString::from);
        let args = Args::try_parse_from(translate_k6_flags(words.collect()));
        match args.unwrap_or_else(|error| panic!("{line}: {error}")).command {
            Command::Run(args) => *args,
            other => panic!("not run: {other:?}"),
        }
    }

    #[test]
    fn flags_mean_for_scripts_what_they_mean_in_k6() {
        let k6 = run("-q -w -c k6.json -o json=x.json --http-debug=full x.js --rps 4");
        let flags = flag_values(&k6.load).unwrap();

        assert!(k6.outputs.quiet && k6.debug);
        assert_eq!(k6.outputs.outs, ["json=x.json"]);
        let expected = json!({ "rps": 4.0, "throw": true, "config": "k6.json", "env": [] });
        assert_eq!(Value::Object(flags), expected);

        let hey = run("-q 50 -c 7 x.js");
        assert_eq!((hey.load.rate.as_deref(), hey.load.vus), (Some("50/s"), Some(7)));
        let url = run("-q 5 -c 7 http://h/ --rps 4");
        assert_eq!(url.load.rate().map(String::as_str), Some("4/s"));
    }

    #[test]
    fn flags_have_the_spellings_of_k6() {
        let line = "--config=k6.json --no-thresholds=true --throw=false --quiet=0 x.js";

        let expected = json!({
            "config": "k6.json", "noThresholds": true, "throw": false, "quiet": false, "env": [],
        });
        assert_eq!(Value::Object(flag_values(&run(line).load).unwrap()), expected);
    }
}
