//! k6 scripts on the command line: their flags and variables, and what k6 shows at the end.

use std::ffi::OsString;
use std::fs::File;
use std::io::{IsTerminal as _, Write as _};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use hyperscale_k6::{
    CompileError, HttpAnswer, HttpOptions, HttpRequest, Outside, Script, ScriptOptions, Shown,
    SummaryOptions,
};
use hyperscale_plan::{NetSettings, Secrets, units};
use hyperscale_protocols::http::HttpSettings;
use hyperscale_protocols::{
    Address, Answer, KEPT_BYTES_MAX, Keep, KeptResponse, PlainRequest, Protocols, Ready, Sessions,
    Trace, readable_body,
};
use hyperscale_report::{JobResult, plain};
use hyperscale_testfile::{Compiled, ScriptCode};
use serde_json::{Map, Value, json};
use tokio::task::LocalSet;

use crate::args::{LoadArgs, ScriptArgs};
use crate::console::say;
use crate::exit::{Exit, Failure};

/// Time for a module that is imported by its address.
const FETCH_MAX: Duration = Duration::from_secs(30);
/// Redirects to such a module.
const REDIRECTS_MAX: u32 = 10;

/// Environment variables of k6 for options, and how their values are read.
const VARIABLES: &[(&str, &str, Read)] = &[
    ("K6_VUS", "vus", Read::Json),
    ("K6_DURATION", "duration", Read::Text),
    ("K6_ITERATIONS", "iterations", Read::Json),
    ("K6_STAGES", "stages", Read::Stages),
    ("K6_NO_SETUP", "noSetup", Read::Json),
    ("K6_NO_TEARDOWN", "noTeardown", Read::Json),
    ("K6_SETUP_TIMEOUT", "setupTimeout", Read::Text),
    ("K6_TEARDOWN_TIMEOUT", "teardownTimeout", Read::Text),
    ("K6_MAX_REDIRECTS", "maxRedirects", Read::Json),
    ("K6_RPS", "rps", Read::Json),
    ("K6_BLACKLIST_IPS", "blacklistIPs", Read::List),
    ("K6_BLOCK_HOSTNAMES", "blockHostnames", Read::List),
    ("K6_DNS", "dns", Read::Dns),
    ("K6_SYSTEM_TAGS", "systemTags", Read::List),
    ("K6_MIN_ITERATION_DURATION", "minIterationDuration", Read::Text),
    ("K6_NO_VU_CONNECTION_REUSE", "noVUConnectionReuse", Read::Json),
    ("K6_BATCH", "batch", Read::Json),
    ("K6_BATCH_PER_HOST", "batchPerHost", Read::Json),
    ("K6_USER_AGENT", "userAgent", Read::Text),
    ("K6_INSECURE_SKIP_TLS_VERIFY", "insecureSkipTLSVerify", Read::Json),
    ("K6_NO_CONNECTION_REUSE", "noConnectionReuse", Read::Json),
    ("K6_NO_COOKIES_RESET", "noCookiesReset", Read::Json),
    ("K6_DISCARD_RESPONSE_BODIES", "discardResponseBodies", Read::Json),
    ("K6_THROW", "throw", Read::Json),
    ("K6_SUMMARY_TREND_STATS", "summaryTrendStats", Read::List),
    ("K6_SUMMARY_TIME_UNIT", "summaryTimeUnit", Read::Text),
];

/// Variables of k6 that mean nothing here, with what to do instead.
const IGNORED: &[(&str, &str)] = &[
    ("K6_OUT", "use --out"),
    ("K6_WEB_DASHBOARD", "use --open"),
    ("K6_WEB_DASHBOARD_EXPORT", "use --out html=PATH"),
    ("K6_HTTP_DEBUG", "use --debug"),
    ("K6_LOG_OUTPUT", "add `2> PATH`"),
    ("K6_LOCAL_IPS", "requests leave from the addresses that the system chooses"),
    ("K6_EXECUTION_SEGMENT", "the load is divided automatically"),
    ("K6_EXECUTION_SEGMENT_SEQUENCE", "the load is divided automatically"),
    ("K6_HOSTS", "use the option `hosts`"),
    ("K6_TAGS", "use --tag"),
    ("K6_THRESHOLDS", "use the option `thresholds`"),
    ("K6_TLSAUTH", "use the option `tlsAuth`"),
    ("K6_TLS_CIPHER_SUITES", "use the option `tlsVersion`"),
    ("K6_PAUSED", "use `hyperscale jobs pause`"),
    ("K6_LINGER", "results are kept in `hyperscale history`"),
    ("K6_INCLUDE_SYSTEM_ENV_VARS", "use --include-system-env-vars"),
    ("K6_TRACES_OUTPUT", "use --out"),
];

type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A variable of the environment; one that is empty is not set.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Whether a variable says yes.
fn is_yes(value: Option<String>) -> bool {
    value.is_some_and(|value| ["1", "t", "true"].contains(&value.to_ascii_lowercase().as_str()))
}

#[derive(Debug, Clone, Copy)]
enum Read {
    Text,
    /// A number, `true` or `false`.
    Json,
    List,
    Stages,
    /// `ttl=5m,select=first`.
    Dns,
}

impl Read {
    fn value(self, text: &str) -> Result<Value, String> {
        match self {
            Self::Text => Ok(json!(text)),
            Self::Json => serde_json::from_str(text.trim())
                .map_err(|_other| format!("invalid value `{text}`")),
            Self::List => Ok(text.split(',').map(|part| json!(part.trim())).collect()),
            Self::Stages => stages(text),
            Self::Dns => {
                let settings = text.split(',').map(|setting| {
                    let (name, value) = setting.split_once('=')?;
                    Some((name.trim().to_owned(), json!(value.trim())))
                });
                let settings: Option<Map<String, Value>> = settings.collect();
                settings.map(Value::Object).ok_or_else(|| {
                    format!("invalid value `{text}`; write ttl=5m,select=random,policy=any")
                })
            }
        }
    }
}

/// `10s:20,1m:0` as k6's stages.
pub(crate) fn stages(text: &str) -> Result<Value, String> {
    let stage = |stage: &str| {
        let (duration, target) = stage.trim().split_once(':')?;
        Some(json!({ "duration": duration, "target": target.trim().parse::<u64>().ok()? }))
    };
    let all: Option<Vec<Value>> = text.split(',').map(stage).collect();
    all.map(Value::Array).ok_or_else(|| format!("invalid stages `{text}`; write 10s:20,1m:0"))
}

/// Whether an argument names a script.
pub(crate) fn is_script(source: &str) -> bool {
    let kind = Path::new(source).extension().and_then(|extension| extension.to_str());
    matches!(kind, Some("js" | "ts" | "mjs" | "cjs" | "mts"))
}

/// Flags of k6 that have another meaning for tests that are no scripts, as our own.
pub(crate) fn own_flags(line: Vec<OsString>) -> Vec<OsString> {
    let word = |at: usize| line.get(at).and_then(|word| word.to_str()).unwrap_or_default();
    let is_load = ["run", "submit"].contains(&word(1));
    if !is_load {
        return line;
    }
    let has_script = (2..line.len()).any(|at| is_script(word(at)));
    let own = |at: usize| match word(at) {
        // wrk, hey and oha have a rate or a number of connections there.
        "-q" if crate::args::rate_text(word(at + 1)).is_err() => Some("--quiet"),
        _ if !has_script => None,
        "-c" | "--config" if word(at + 1).ends_with(".json") => Some("--k6-config"),
        "-v" | "--verbose" => Some("--log=info"),
        "-w" => Some("--throw"),
        flag if flag.starts_with("--http-debug=") => Some("--debug"),
        _ => None,
    };
    (0..line.len()).map(|at| own(at).map_or_else(|| line[at].clone(), OsString::from)).collect()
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
    for (name, instead) in IGNORED.iter().filter(|(name, _)| is_set(name)) {
        say(&format!("warning: the variable {name} has no effect here; {instead}"));
    }
    let sees_environment = args.script.include_system_env_vars != Some(false);
    let given = ScriptOptions {
        defaults: defaults(&args.script).map_err(invalid)?,
        options,
        no_thresholds: args.script.no_thresholds || is_yes(variable("K6_NO_THRESHOLDS")),
        variables,
        environment: &|name| std::env::var(name).ok().filter(|_| sees_environment),
        secrets: secrets(&args.script.secret_sources).map_err(invalid)?,
        sets: pairs(&args.sets, "--set")?,
        fetch: &fetch,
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

/// Compiles a script whose functions are steps of a test file.
pub(crate) fn code(path: &Path) -> Result<ScriptCode, String> {
    hyperscale_k6::code(path, &|name| std::env::var(name).ok(), &fetch)
}

/// The secrets of `mock=NAME=VALUE,…` and `file=PATH`, whose lines are `NAME=VALUE`. Those of a source with
/// `name=SOURCE` are called `SOURCE/NAME`.
fn secrets(sources: &[String]) -> Result<Vec<(String, String)>, String> {
    let mut all = Vec::new();
    for source in sources {
        let invalid = || format!("--secret-source `{source}`: write mock=NAME=VALUE or file=PATH");
        let (kind, given) = source.split_once('=').ok_or_else(invalid)?;
        let is_setting = |part: &&str| *part == "default" || part.starts_with("name=");
        let (settings, parts): (Vec<&str>, Vec<&str>) = given.split(',').partition(is_setting);
        let source_name = settings.iter().find_map(|setting| setting.strip_prefix("name="));
        let is_default =
            source_name.is_none() || sources.len() == 1 || settings.contains(&"default");
        let text = match kind {
            "mock" => parts.join("\n"),
            "file" => {
                let path = parts.join(",");
                let path = path.strip_prefix("filename=").unwrap_or(&path);
                hyperscale_text::read(path).map_err(|error| format!("{path}: {error}"))?
            }
            _ => return Err(invalid()),
        };
        for line in text.lines().filter(|line| !line.trim().is_empty()) {
            let (name, value) = line.split_once('=').ok_or_else(invalid)?;
            let (name, value) = (name.trim(), value.trim().trim_matches('"'));
            all.extend(is_default.then(|| (name.to_owned(), value.to_owned())));
            all.extend(source_name.map(|source| (format!("{source}/{name}"), value.to_owned())));
        }
    }
    Ok(all)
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
    let mut options = Map::new();
    for (variable, option, read) in VARIABLES {
        let given =
            |pair: &String| Some(pair.strip_prefix(variable)?.strip_prefix('=')?.to_owned());
        if let Some(text) =
            args.script.env.iter().rev().find_map(given).or_else(|| environment(variable))
        {
            let value = read.value(&text).map_err(|why| format!("{variable}: {why}"))?;
            options.insert((*option).to_owned(), value);
        }
    }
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
        set("stages", Some(self::stages(&stages.join(","))?));
    }
    set("insecureSkipTLSVerify", yes(args.insecure));
    set("noSetup", yes(*no_setup));
    set("noTeardown", yes(*no_teardown));
    set("dns", others.dns.as_deref().map(|dns| Read::Dns.value(dns)).transpose()?);
    if let Some(rps) = &args.rps {
        set("rps", Some(json!(units::rate(rps).map_err(|error| error.to_string())?)));
    }
    set("summaryTrendStats", trend_stats.as_deref().map(|s| Read::List.value(s)).transpose()?);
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

/// Fetches a module by its address.
fn fetch(url: &str) -> Result<String, String> {
    let more = HttpOptions { timeout: Some(FETCH_MAX), ..HttpOptions::default() };
    let request = HttpRequest {
        method: "GET".to_owned(),
        url: url.to_owned(),
        body: Vec::new(),
        more: Some(Box::new(more)),
    };
    let answer = send(request, false);
    match answer.status {
        200..300 => Ok(String::from_utf8_lossy(&answer.body).into_owned()),
        0 => Err(format!("cannot fetch {url}: {}", answer.error)),
        status => Err(format!("cannot fetch {url}: status {status}")),
    }
}

/// Sends a request outside of any load, on a thread of its own: the caller may be a task.
fn send(request: HttpRequest, is_insecure: bool) -> HttpAnswer {
    let more = request.more.as_deref().cloned().unwrap_or_default();
    let timeout = more.timeout.unwrap_or(Duration::from_secs(60));
    let work = || {
        let plain = PlainRequest {
            method: &request.method,
            address: &Address::parse(&request.url)?,
            headers: more.headers.clone(),
            body: request.body.clone(),
            is_digest: more.auth.as_deref() == Some("digest"),
            replaced_cookies: Vec::new(),
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| error.to_string())?;
        let exchange = exchange(plain, more.redirects.unwrap_or(REDIRECTS_MAX), is_insecure);
        LocalSet::new()
            .block_on(&runtime, async { tokio::time::timeout(timeout, exchange).await })
            .map_err(|_late| format!("no response within {} s", timeout.as_secs()))?
    };
    let received = std::thread::scope(|scope| scope.spawn(work).join());
    let body_as = more.body_as.unwrap_or_default();
    let answer = HttpAnswer { request, body_as, ..HttpAnswer::default() };
    match received.unwrap_or_else(|_panic| Err("the request panicked".to_owned())) {
        Ok(Received { url, status, head, body }) => {
            HttpAnswer { url, status, head, body, ..answer }
        }
        Err(error) => HttpAnswer { error, error_code: 1_000, ..answer },
    }
}

/// The last response of an exchange.
struct Received {
    url: String,
    status: u16,
    head: Vec<u8>,
    body: Vec<u8>,
}

async fn exchange(
    plain: PlainRequest<'_>,
    mut redirects: u32,
    is_insecure: bool,
) -> Result<Received, String> {
    let (mut settings, secrets) = (NetSettings::default(), Secrets::default());
    settings.tls.insecure = is_insecure;
    let protocols = Protocols::of_client(&settings, &HttpSettings::default(), &secrets);
    protocols.dialer().use_environment();
    let mut ready = Ready::plain(plain)?;
    let (mut kept, mut sessions) = (KeptResponse::default(), Sessions::default());
    loop {
        let trace = Trace::default();
        kept.clear();
        let mut answer = Answer::new(&trace, Keep::All(KEPT_BYTES_MAX), &mut kept, None);
        let called = ready.call(&protocols, &mut sessions, &mut answer).await;
        called.map_err(|failure| failure.message)?;
        let status = trace.status.get().unwrap_or(0);
        match ready.redirected(status, &kept).filter(|_| redirects > 0) {
            Some(next) => ready = next?,
            None => {
                let url = ready.method_and_url().map_or("", |(_, url)| url).to_owned();
                let body = readable_body(&kept).0.into_owned();
                return Ok(Received { url, status, head: kept.head.clone(), body });
            }
        }
        redirects -= 1;
    }
}

/// What `handleSummary()` reaches: the network of this machine, and its terminal.
struct Here {
    is_insecure: bool,
}

impl Outside for Here {
    fn send(&self, request: HttpRequest) -> HttpAnswer {
        send(request, self.is_insecure)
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
    use clap::Parser as _;

    use super::*;
    use crate::args::{Args, Command};

    #[test]
    fn stages_are_read_as_k6_writes_them() {
        let expected =
            json!([{ "duration": "10s", "target": 20 }, { "duration": "1m", "target": 0 }]);
        assert_eq!(stages("10s:20, 1m:0").unwrap(), expected);
        assert!(stages("10s").unwrap_err().contains("10s:20"));
    }

    fn run(line: &str) -> crate::args::RunArgs {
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

    #[test]
    fn scripts_are_known_by_their_names() {
        assert!(is_script("a/b.test.js") && is_script("load.ts"));
        assert!(!is_script("test.yaml") && !is_script("http://host/app.js/x") && !is_script("-"));
    }
}
