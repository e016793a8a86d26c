//! k6 scripts on the command line: their flags and variables, and what k6 shows at the end.

use std::fs::File;
use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use hyperscale_k6::{
    CompileError, HttpAnswer, HttpRequest, Outside, Script, ScriptOptions, Shown, SummaryOptions,
};
use hyperscale_plan::units;
use hyperscale_report::{JobResult, plain};
use hyperscale_testfile::Compiled;
use serde_json::{Map, Value, json};

use crate::console::say;
use crate::exit::{Exit, Failure};
use crate::flags::load::{LoadArgs, ScriptArgs};

type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A variable of the environment; one that is empty is not set.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Whether a variable says yes.
fn is_yes(value: Option<String>) -> bool {
    value.is_some_and(|value| ["1", "t", "true"].contains(&value.to_ascii_lowercase().as_str()))
}

/// Compiles a script with the flags and variables that k6 has. Its text may have been read already.
pub(crate) fn compile(
    source: &str,
    text: Option<&str>,
    args: &LoadArgs,
) -> Result<(Compiled, Script), Failure> {
    let invalid = |message: String| Failure::new(Exit::Invalid, message);
    let of_urls = [
        ("--method", args.method.is_some()),
        ("--body", args.body.is_some()),
        ("--header", !args.headers.is_empty()),
    ];
    if let Some((flag, _)) = of_urls.iter().find(|(_, is_given)| *is_given) {
        return Err(invalid(format!("{flag} is for a URL; the script {source} says it itself")));
    }
    let mut options = options(args, &variable).map_err(invalid)?;
    if !args.script.tags.is_empty() {
        let tags = pairs(&args.script.tags, "--tag")?;
        options.insert("tags".to_owned(), tags.into_iter().collect());
    }
    let variables = pairs(&args.script.env, "--env")?;
    let is_set =
        |name: &str| variable(name).is_some() || variables.iter().any(|(set, _)| set == name);
    for (name, instead) in hyperscale_k6::IGNORED_VARIABLES.iter().filter(|(name, _)| is_set(name))
    {
        say(&format!("warning: the variable {name} has no effect here; {instead}"));
    }
    let sees_environment = args.script.include_system_env_vars != Some(false);
    let given = ScriptOptions {
        defaults: defaults(&args.script).map_err(invalid)?,
        options,
        no_thresholds: args.script.no_thresholds || is_yes(variable("K6_NO_THRESHOLDS")),
        variables,
        environment: &|name| std::env::var(name).ok().filter(|_| sees_environment),
        secrets: hyperscale_k6::secrets(&args.script.secret_sources).map_err(invalid)?,
        sets: pairs(&args.sets, "--set")?,
        fetch: &hyperscale_k6::fetch,
    };
    let compiled = hyperscale_k6::compile(Path::new(source), text, given);
    let (compiled, script) = compiled.map_err(|error| {
        let exit = match &error {
            CompileError::Aborted(why) => return Failure::new(Exit::Aborted, why),
            CompileError::Code(_) => Exit::ScriptFailed,
            CompileError::Options(_) => Exit::Invalid,
        };
        Failure::new(exit, format!("the script is invalid\n\n{error}"))
    })?;
    hyperscale_net::check_client_certificate(&compiled.plan.net.tls, &compiled.secrets)
        .map_err(|why| invalid(format!("the script is invalid\n\n{why}")))?;
    script.warnings.iter().for_each(|warning| say(&format!("warning: {warning}")));
    Ok((compiled, script))
}

/// The names and values of a flag.
pub(crate) fn pairs(texts: &[String], flag: &str) -> Result<Vec<(String, String)>, Failure> {
    let pair = |text: &String| match text.split_once('=') {
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => {
            let message = format!("{flag} `{text}` has no value; write NAME=VALUE");
            Err(Failure::new(Exit::Invalid, message))
        }
    };
    texts.iter().map(pair).collect()
}

/// The options in a file of k6.
fn defaults(args: &ScriptArgs) -> Result<Map<String, Value>, String> {
    let path = args.k6_config.clone().or_else(|| variable("K6_CONFIG").map(PathBuf::from));
    let Some(path) = path else { return Ok(Map::new()) };
    let text =
        hyperscale_text::read(&path).map_err(|error| format!("{}: {error}", path.display()))?;
    serde_json::from_str(&text).map_err(|error| format!("{}: {error}", path.display()))
}

/// The options that flags and variables stand for. Flags weigh more.
fn options(args: &LoadArgs, environment: Environment<'_>) -> Result<Map<String, Value>, String> {
    let mut options = hyperscale_k6::options_of_variables(&|variable| {
        let given =
            |pair: &String| Some(pair.strip_prefix(variable)?.strip_prefix('=')?.to_owned());
        args.script.env.iter().rev().find_map(given).or_else(|| environment(variable))
    })?;
    // A flag for the length of the test replaces all variables for it.
    if args.duration.is_some() || args.iterations.is_some() || !args.script.stages.is_empty() {
        options.retain(|name, _| !["duration", "iterations", "stages"].contains(&name.as_str()));
    }
    let mut set = |name: &str, value: Option<Value>| {
        options.extend(value.map(|value| (name.to_owned(), value)));
    };
    // Each flag is named: a new one must not be forgotten.
    let ScriptArgs {
        stages,
        tags: _,
        no_thresholds: _,
        env: _,
        no_setup,
        no_teardown,
        summary_mode: _,
        no_summary: _,
        summary_export: _,
        trend_stats,
        time_unit,
        secret_sources: _,
        console_output: _,
        k6_config: _,
        include_system_env_vars: _,
        options: others,
    } = &args.script;
    others.given().into_iter().for_each(|(name, value)| set(&name, Some(value)));
    let yes = |is_set: bool| is_set.then_some(json!(true));
    set("vus", args.vus.map(|vus| json!(vus)));
    set("duration", args.duration.as_ref().map(|duration| json!(duration)));
    set("iterations", args.iterations.map(|iterations| json!(iterations)));
    if !stages.is_empty() {
        set("stages", Some(hyperscale_k6::stages(&stages.join(","))?));
    }
    set("insecureSkipTLSVerify", yes(args.insecure));
    set("noSetup", yes(*no_setup));
    set("noTeardown", yes(*no_teardown));
    set("dns", others.dns.as_deref().map(hyperscale_k6::dns).transpose()?);
    if let Some(rps) = &args.rps {
        set("rps", Some(json!(units::rate(rps).map_err(|error| error.to_string())?)));
    }
    set(
        "summaryTrendStats",
        trend_stats.as_deref().map(|list| list.split(',').map(str::trim).collect()),
    );
    set("summaryTimeUnit", time_unit.as_ref().map(|unit| json!(unit)));
    if let Some(rate) = &args.rate {
        let rate = units::rate(rate).map_err(|error| error.to_string())?;
        let scenario = json!({
            "executor": "constant-arrival-rate",
            "rate": rate,
            "duration": args.duration.as_deref().unwrap_or("10s"),
            "preAllocatedVUs": args.vus.unwrap_or(100),
        });
        ["vus", "duration", "iterations"].iter().for_each(|key| drop(options.remove(*key)));
        options.insert("scenarios".to_owned(), json!({ "default": scenario }));
    }
    Ok(options)
}

/// What `handleSummary()` reaches: the network of this machine, and its terminal.
struct Here {
    is_insecure: bool,
}

impl Outside for Here {
    fn send(&self, request: HttpRequest) -> HttpAnswer {
        hyperscale_k6::send(request, self.is_insecure)
    }

    fn log(&self, text: &str) {
        say(&plain(text));
    }
}

/// The file for what a script logs, if it is not for standard error.
pub(crate) fn console(args: &ScriptArgs) -> Result<Option<File>, Failure> {
    let path = args.console_output.clone().or_else(|| variable("K6_CONSOLE_OUTPUT"));
    let open = |path: String| {
        File::create(&path)
            .map_err(|error| Failure::caused(Exit::Io, &format!("cannot write {path}"), &error))
    };
    path.map(open).transpose()
}

/// Shows what k6 shows at the end, and writes the files that the script makes. Returns how the command
/// ends, which may follow from the script.
pub(crate) fn finish(
    script: &Script,
    result: &JobResult,
    args: &ScriptArgs,
    is_colorless: bool,
    exit: Exit,
) -> Result<Exit, Failure> {
    let failed = |why: String| Failure::new(Exit::ScriptFailed, why);
    let shown = tell_errors(result);
    let or_variable = |flag: &Option<String>, name| flag.clone().or_else(|| variable(name));
    if let Some(path) = or_variable(&args.summary_export, "K6_SUMMARY_EXPORT") {
        let text = hyperscale_k6::export(result, script).map_err(failed)?;
        write(&path, &text)?;
    }
    let mode = or_variable(&args.summary_mode, "K6_SUMMARY_MODE");
    let is_off = args.no_summary || is_yes(variable("K6_NO_SUMMARY"));
    let mode = if is_off { "disabled" } else { mode.as_deref().unwrap_or("compact") };
    if mode != "disabled" {
        let has_colors = !is_colorless && std::io::stdout().is_terminal();
        let options = SummaryOptions { is_full: mode == "full", has_colors };
        let here = Here { is_insecure: script.is_insecure() };
        let handled = hyperscale_k6::handle_summary(script, result, Rc::new(here));
        let handled = handled.unwrap_or_else(|why| {
            say(&format!("handleSummary() failed, so here is the usual summary: {why}"));
            None
        });
        match handled {
            Some(files) => {
                for (path, text) in &files {
                    match path.as_str() {
                        "stdout" => print(&text.replace('\u{0}', ""))?,
                        "stderr" => drop(write!(std::io::stderr(), "{text}")),
                        path => write(path, text)?,
                    }
                }
            }
            None => {
                let text = hyperscale_k6::text_summary(result, Some(script), &options);
                print(&format!("\n{}", text.map_err(failed)?))?;
            }
        }
    }
    Ok(match exit {
        Exit::Passed | Exit::Inconclusive if !shown.fails.is_empty() => Exit::MarkedFailed,
        other => other,
    })
}

/// Tells the exceptions of scripts, each kind once.
pub(crate) fn tell_errors(result: &JobResult) -> Shown {
    let shown = Shown::of(result);
    for (error, count) in &shown.errors {
        let times = if *count == 1 { "once".to_owned() } else { format!("{count} times") };
        say(&format!("the script threw {times}: {}", plain(error)));
    }
    for why in &shown.fails {
        say(&format!("the script marked the test as failed: {}", plain(why)));
    }
    shown
}

fn print(text: &str) -> Result<(), Failure> {
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        written => written.map_err(|error| Failure::caused(Exit::Io, "cannot write", &error)),
    }
}

fn write(path: &str, text: &str) -> Result<(), Failure> {
    std::fs::write(path, text)
        .map_err(|error| Failure::caused(Exit::Io, &format!("cannot write {path}"), &error))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;

    use clap::Parser as _;

    use super::*;
    use crate::commands::{Args, Command};
    use crate::usage::own_flags;

    fn run(line: &str) -> crate::commands::run::RunArgs {
        let words = ["hyperscale", "run"].into_iter().chain(line.split(' ')).map(OsString::from);
        let args = Args::try_parse_from(own_flags(words.collect()));
        match args.unwrap_or_else(|error| panic!("{line}: {error}")).command {
            Command::Run(args) => *args,
            other => panic!("not run: {other:?}"),
        }
    }

    #[test]
    fn flags_mean_for_scripts_what_they_mean_in_k6() {
        let k6 = run("-q -w -c k6.json -o json=x.json --http-debug=full x.js --rps 4");
        let options = options(&k6.load, &|_| None).unwrap();

        assert!(k6.outputs.quiet && k6.debug);
        assert_eq!(k6.outputs.outs, ["json=x.json"]);
        assert_eq!(k6.load.script.k6_config, Some("k6.json".into()));
        assert_eq!(Value::Object(options), json!({ "rps": 4.0, "throw": true }));

        let hey = run("-q 50 -c 7 x.js");
        assert_eq!((hey.load.rate.as_deref(), hey.load.vus), (Some("50/s"), Some(7)));
        let url = run("-q 5 -c 7 http://h/ --rps 4");
        assert_eq!(url.load.rate().map(String::as_str), Some("4/s"));
    }

    #[test]
    fn a_duration_flag_replaces_the_variable_for_iterations() {
        let environment = |name: &str| (name == "K6_ITERATIONS").then(|| "4".to_owned());

        let options = options(&run("-d 2s -e K6_VUS=3 x.js").load, &environment).unwrap();

        assert_eq!(options.keys().collect::<Vec<_>>(), ["vus", "duration"]);
    }

    #[test]
    fn variables_are_options() {
        let environment = |name: &str| {
            let value = match name {
                "K6_BLACKLIST_IPS" => "10.0.0.0/8,192.168.0.1/32",
                "K6_DNS" => "ttl=0,select=first",
                _ => return None,
            };
            Some(value.to_owned())
        };

        let options = options(&run("x.js").load, &environment).unwrap();

        let expected = json!({
            "blacklistIPs": ["10.0.0.0/8", "192.168.0.1/32"], "dns": { "ttl": "0", "select": "first" },
        });
        assert_eq!(Value::Object(options), expected);
    }
}
