//! Compiles the test that the command line names: a URL, a YAML file, a k6 script, or a locustfile.
//!
//! Flags reach a YAML test as overrides of the form `PATH=VALUE`, like those of `--set`. For a URL,
//! a test file is generated, so that the same compiler checks it.

use std::collections::BTreeSet;
use std::io::Read as _;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use hyperscale_loader::{Changes, LoadError, Purpose, Test};
use hyperscale_locust::is_locustfile;
use hyperscale_plan::limits::NAME_CHARS_MAX;
use hyperscale_plan::{Load, Plan, Workflow, redact_credentials};
use hyperscale_yaml::{
    Adjustments, Compiled, Diagnostic, Diagnostics, FileRole, Severity, is_k6_script,
    url_without_scheme,
};
use serde_json::{Value, json};
use url::Url;

use crate::exit::{Exit, Failure};
use crate::flags::load::{LoadArgs, ScriptArgs, ScriptOptionArgs};
use crate::flags::locust::LocustfileArgs;
use crate::input::basic_auth::AuthenticatedUrl;
use crate::input::request_aliases::alias_warning;
use crate::input::smoke::reduce_to_smoke_run;
use crate::k6;

/// Read limit. It exceeds the compiler's size limit, so that the compiler reports oversized files.
const FILE_BYTES_READ: u64 = 2 << 20;

/// The kinds of tests that take their settings in the format of a test file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TestKind {
    Url,
    Yaml,
    Locustfile,
}

impl TestKind {
    const fn description(self) -> &'static str {
        match self {
            Self::Url => "a URL",
            Self::Yaml => "a test file",
            Self::Locustfile => "a locustfile",
        }
    }
}

/// The variable through which the compiler reads the credentials of a URL as a secret.
const AUTH_VARIABLE: &str = "BASIC_AUTH";

/// Returns the URL that an argument names, or `None` for a file. The scheme is optional if the rest
/// is clearly an address, as in `localhost:8080/shop` or `:8080`.
pub(super) fn as_url(source: &str) -> Option<String> {
    if source.starts_with("http://") || source.starts_with("https://") {
        return Some(source.to_owned());
    }

    let authority = source.split(['/', '?']).next().unwrap_or_default();
    let host = match authority.rsplit_once(':') {
        // Accept out-of-range ports, so that the error is about the URL.
        Some((host, port)) if !port.is_empty() && port.bytes().all(|b| b.is_ascii_digit()) => host,
        _ if authority == "localhost" || authority.parse::<Ipv4Addr>().is_ok() => authority,
        _ => return None,
    };
    if Path::new(source).exists() {
        return None;
    }

    let host = if host.is_empty() { "localhost" } else { host };
    let port_and_path = &source[authority.rfind(':').unwrap_or(authority.len())..];
    Some(format!("http://{host}{port_and_path}"))
}

/// Generates a test with one request from a URL and flags, and compiles it.
fn compile_url(source: &str, args: &LoadArgs) -> Result<Compiled, Failure> {
    let authenticated =
        AuthenticatedUrl::of(source, args.auth.as_deref()).map_err(Failure::invalid)?;
    let source = authenticated.url.as_str();

    let mut test = generate_test(source, args)?;
    if authenticated.token.is_some() {
        add_basic_auth(&mut test)?;
    }

    // JSON is valid YAML, so the usual compiler can read it.
    let mut file = TestFile::of_text(&test.to_string(), source, Path::new("."));
    file.auth_token = authenticated.token;
    let mut compiled = file.compile_with(&args.overrides(), args, flag_errors)?;

    hide_generated_file(&mut compiled, source);
    compiled.warnings.extend(untyped_body_warning(args));
    Ok(compiled)
}

fn generate_test(source: &str, args: &LoadArgs) -> Result<Value, Failure> {
    let url = Url::parse(source).map_err(|error| {
        let shown = redact_credentials(source);
        Failure::caused(Exit::Invalid, &format!("invalid URL `{shown}`"), &error)
    })?;
    let load = load_for_url(args)?;
    let step = request_step(source, url.path(), args)?;

    // The name includes the port, so that the history keeps the servers on one host apart.
    let port = url.port().map_or_else(String::new, |port| format!(":{port}"));
    let name = format!("{}{port}", url.host_str().unwrap_or("target"));

    let mut test = settings_from_flags(TestKind::Url, args)?;
    test["name"] = json!(name);
    test["workflows"] = json!({ "main": { "load": load, "steps": [step] } });
    Ok(test)
}

/// Builds the only step of the test. As in curl, a body makes `POST` the default method.
fn request_step(url: &str, url_path: &str, args: &LoadArgs) -> Result<Value, Failure> {
    let default_method = if args.body.is_some() { "POST" } else { "GET" };
    let method = args.method.as_deref().unwrap_or(default_method).to_ascii_uppercase();
    let mut step = json!({ "http": { "method": method, "url": url } });

    // The name omits the host, which is in the test's name. A URL with placeholders keeps the default
    // name, because parsing has percent-encoded them in `url_path`.
    if !url.contains("${") {
        step["name"] = json!(format!("{method} {url_path}"));
    }
    if let Some(body) = &args.body {
        add_body(&mut step, body, &args.headers)?;
    }
    Ok(step)
}

/// Adds the value of `--body`, which is either `@FILE` or text. JSON text gets its content type.
fn add_body(step: &mut Value, body: &str, headers: &[String]) -> Result<(), Failure> {
    if let Some(path) = body.strip_prefix('@') {
        std::fs::File::open(path).map_err(|error| {
            Failure::caused(Exit::Invalid, &format!("cannot read the body from {path}"), &error)
        })?;
        step["file"] = json!(path);
        return Ok(());
    }

    step["text"] = json!(body);
    let is_json = matches!(serde_json::from_str(body), Ok(Value::Object(_) | Value::Array(_)));
    let has_type =
        headers.iter().any(|header| header.to_ascii_lowercase().starts_with("content-type"));
    if is_json && !has_type {
        step["headers"] = json!({ "content-type": "application/json" });
    }
    Ok(())
}

/// Removes all references to the generated test file, which the user has never seen.
fn hide_generated_file(compiled: &mut Compiled, name: &str) {
    compiled.plan.source = None;
    compiled.files.remove(name);

    // There is no file that could declare secrets.
    compiled.warnings.retain(|warning| warning.link != Some("secrets"));
    for warning in compiled.warnings.iter_mut().filter(|warning| !points_at_flag(warning)) {
        warning.location = None;
        warning.link = None;
    }
}

/// The defaults of `--vus` and `--duration` for a URL.
const URL_VUS_DEFAULT: u32 = 10;
const URL_DURATION_DEFAULT: &str = "10s";

const ITERATIONS_WITH_RATE: &str = "--iterations and --rate exclude each other; use either";

/// Returns the `load` of the test that is generated for a URL.
fn load_for_url(args: &LoadArgs) -> Result<Value, Failure> {
    if let Some(load) = ramping_load(args)? {
        return Ok(load);
    }

    let vus = args.vus.unwrap_or(URL_VUS_DEFAULT);
    let duration = args.duration.as_deref().unwrap_or(URL_DURATION_DEFAULT);
    match (args.iterations, args.rate()) {
        (Some(_), Some(_)) => Err(Failure::invalid(ITERATIONS_WITH_RATE)),
        (Some(total), None) => Ok(shared_iterations(total, vus, args.duration.as_deref())),
        (None, Some(rate)) => {
            let mut load = arrival_rate(rate, duration);
            if let Some(max_vus) = args.vus {
                load["max_vus"] = json!(max_vus);
            }
            Ok(load)
        }
        (None, None) => Ok(json!({ "vus": vus, "duration": duration })),
    }
}

/// Returns the load of `--iterations`, with no more VUs than there are iterations.
fn shared_iterations(total: u64, vus: u32, max_duration: Option<&str>) -> Value {
    let vus = u64::from(vus).min(total.max(1));
    let mut load = json!({ "executor": "shared-iterations", "vus": vus, "total": total });
    if let Some(duration) = max_duration {
        load["max_duration"] = json!(duration);
    }
    load
}

fn arrival_rate(rate: &str, duration: &str) -> Value {
    json!({ "executor": "constant-arrival-rate", "rate": rate, "duration": duration })
}

/// Returns a warning if the body comes from a file, and no flag sets its content type.
fn untyped_body_warning(args: &LoadArgs) -> Option<Diagnostic> {
    let path = args.body.as_deref()?.strip_prefix('@')?;
    let mut flags = args.headers.iter().chain(&args.sets);
    let has_type = flags.any(|flag| flag.to_ascii_lowercase().contains("content-type"));

    (!has_type).then(|| Diagnostic {
        severity: Severity::Warning,
        message: format!(
            "{path} is sent without a content type; add one, such as \
             -H 'content-type: application/json'"
        ),
        location: None,
        notes: Vec::new(),
        link: None,
    })
}

/// Sends the credentials as a secret, which keeps them out of the plan and of all results.
fn add_basic_auth(test: &mut Value) -> Result<(), Failure> {
    let header = &mut test["defaults"]["headers"]["authorization"];
    if !header.is_null() {
        let message =
            "basic authentication and an `authorization` header exclude each other; use either";
        return Err(Failure::invalid(message));
    }

    *header = json!("Basic ${secrets.basic_auth}");
    test["secrets"] = json!({ "basic_auth": { "env": AUTH_VARIABLE } });
    Ok(())
}

/// Compiles `text` as if it were a file in `directory`.
pub(crate) fn compile_text(text: &str, name: &str, directory: &Path) -> Result<Compiled, Failure> {
    TestFile::of_text(text, name, directory).compile(&[], &LoadArgs::default())
}

/// Whether the diagnostic points at the value of `--set` or `--threshold`.
fn points_at_flag(diagnostic: &Diagnostic) -> bool {
    diagnostic.location.as_ref().is_some_and(|place| place.file.starts_with("--"))
}

/// Reports the errors of a test built from flags, without excerpts of its generated source.
fn flag_errors(errors: &Diagnostics) -> Failure {
    let messages: Vec<String> = errors
        .items
        .iter()
        .map(|error| if points_at_flag(error) { error.to_string() } else { error.one_line() })
        .collect();
    Failure::invalid(messages.join("\n"))
}

fn file_errors(errors: &Diagnostics) -> Failure {
    Failure::invalid(format!("the test is invalid\n\n{errors}"))
}

/// Converts the flags other than the load into the top-level keys of a test file.
fn settings_from_flags(kind: TestKind, args: &LoadArgs) -> Result<Value, Failure> {
    // The pattern is exhaustive, so that a new flag cannot be ignored by accident.
    let LoadArgs {
        vus: _,
        duration: _,
        rate: _,
        rps: _,
        iterations: _,
        iterations_alias: _,
        method: _,
        headers,
        body: _,
        auth: _,
        smoke: _,
        adjust: _,
        insecure,
        sets: _,
        environment: _,
        cores: _,
        max_missing: _,
        warmup: _,
        purpose: _,
        observe: _,
        locust: _,
        usage: _,
        script,
    } = args;
    refuse_script_flags(kind, script)?;

    let mut settings = json!({});
    if *insecure {
        settings["defaults"]["tls"]["insecure"] = json!(true);
    }
    if let Some(max) = script.options.max_redirects {
        settings["defaults"]["http"]["redirects"] = json!(max);
    }
    if script.options.no_connection_reuse {
        settings["defaults"]["http"]["max_requests"] = json!(1);
    }
    if let Some(agent) = &script.options.user_agent {
        settings["defaults"]["headers"]["user-agent"] = json!(agent);
    }
    add_headers(&mut settings, &self::headers(headers)?);

    for (name, value) in k6::pairs(&script.tags, "--tag")? {
        settings["tags"][name] = json!(value);
    }
    if script.no_thresholds {
        settings["thresholds"] = json!([]);
    }
    Ok(settings)
}

/// Adds default headers. A name that is given several times gets the list of all its values.
fn add_headers(settings: &mut Value, headers: &[(String, String)]) {
    for (name, value) in headers {
        let values: Vec<&String> =
            headers.iter().filter(|(other, _)| other == name).map(|(_, value)| value).collect();
        settings["defaults"]["headers"][name] =
            if values.len() > 1 { json!(values) } else { json!(value) };
    }
}

/// Fails on the first flag that only a k6 script supports, so that none is silently ignored.
fn refuse_script_flags(kind: TestKind, script: &ScriptArgs) -> Result<(), Failure> {
    // The patterns are exhaustive, so that each new flag needs a decision. Those with `_` are allowed.
    let ScriptArgs {
        stages: _,
        tags: _,
        no_thresholds: _,
        env,
        behavior,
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
        k6_off: _,
        include_system_env_vars,
        options,
    } = script;
    let ScriptOptionArgs {
        user_agent: _,
        max_redirects: _,
        block_hostnames,
        blacklist_ip,
        batch,
        batch_per_host,
        min_iteration_duration,
        throw,
        no_connection_reuse: _,
        discard_response_bodies,
        no_vu_connection_reuse,
        system_tags,
        dns,
        no_usage_report: _,
    } = options;

    const SUMMARY: &str =
        "the summary is the same for all tests, and --out json=PATH has all metrics";
    const BLOCK: &str = "a test reaches only the hosts in its URLs";
    const BATCH: &str = "in a test file, `parallel` sends requests at the same time";

    // Each row has a flag, whether it is given, and what to do instead.
    let script_flags = [
        (
            "--env",
            !env.is_empty() && kind != TestKind::Locustfile,
            "set an environment variable: `NAME=VALUE hyperscale run …`, or choose with --environment",
        ),
        ("--like-k6", behavior.like_k6, "a test file has only one behavior"),
        ("--not-secret", !behavior.not_secret.is_empty(), "a test file declares its `secrets`"),
        ("--no-setup", *no_setup, "for a test file, use --set 'setup=[]'"),
        ("--no-teardown", *no_teardown, "for a test file, use --set 'teardown=[]'"),
        ("--summary-mode", summary_mode.is_some(), SUMMARY),
        ("--no-summary", *no_summary, "add `> /dev/null`"),
        ("--summary-export", summary_export.is_some(), "use --out json=PATH"),
        ("--summary-trend-stats", trend_stats.is_some(), SUMMARY),
        ("--summary-time-unit", time_unit.is_some(), SUMMARY),
        ("--console-output", console_output.is_some(), "add `2> PATH`"),
        ("--k6-config", k6_config.is_some(), "a test file has all settings"),
        (
            "--include-system-env-vars",
            include_system_env_vars.is_some(),
            "a test has only the variables that it names",
        ),
        ("--no-vu-connection-reuse", *no_vu_connection_reuse, "use --no-connection-reuse"),
        ("--system-tags", !system_tags.is_empty(), "a test file chooses its tags"),
        ("--dns", dns.is_some(), "use --set defaults.net.dns.ttl=5m"),
        ("--secret-source", !secret_sources.is_empty(), "declare `secrets` in a test file"),
        ("--block-hostnames", !block_hostnames.is_empty(), BLOCK),
        ("--blacklist-ip", !blacklist_ip.is_empty(), BLOCK),
        ("--batch", batch.is_some(), BATCH),
        ("--batch-per-host", batch_per_host.is_some(), BATCH),
        (
            "--min-iteration-duration",
            min_iteration_duration.is_some(),
            "use --rate to start iterations at a fixed rate",
        ),
        ("--throw", *throw, "use --set workflows.NAME.on_error=end-iteration"),
        (
            "--discard-response-bodies",
            *discard_response_bodies,
            "bodies that no step reads are not kept",
        ),
    ];

    if let Some((flag, _, instead)) = script_flags.iter().find(|(_, is_given, _)| *is_given) {
        let message =
            format!("{flag} is for k6 scripts, not for {}: {instead}", kind.description());
        return Err(Failure::invalid(message));
    }
    Ok(())
}

/// Returns the settings of [`settings_from_flags`] as `PATH=VALUE` overrides.
fn setting_overrides(kind: TestKind, args: &LoadArgs) -> Result<Vec<String>, Failure> {
    let mut sets = Vec::new();
    flatten_into(&settings_from_flags(kind, args)?, "", &mut sets);
    Ok(sets)
}

/// Flattens a mapping into overrides such as `defaults.tls.insecure=true`.
fn flatten_into(values: &Value, path: &str, sets: &mut Vec<String>) {
    match values {
        Value::Object(values) => {
            for (name, value) in values {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                flatten_into(value, &path, sets);
            }
        }
        value => sets.push(format!("{path}={value}")),
    }
}

/// Returns the load of `--stage`, if that flag is given. `--vus` is then the number at the start.
fn ramping_load(args: &LoadArgs) -> Result<Option<Value>, Failure> {
    if args.script.stages.is_empty() {
        return Ok(None);
    }

    let others = [
        ("--duration", args.duration.is_some()),
        ("--rate", args.rate().is_some()),
        ("--iterations", args.iterations.is_some()),
    ];
    if let Some((other, _)) = others.iter().find(|(_, is_given)| *is_given) {
        return Err(Failure::invalid(format!(
            "--stage and {other} exclude each other; use either"
        )));
    }

    let k6_stages =
        hyperscale_k6::stages(&args.script.stages.join(",")).map_err(Failure::invalid)?;
    let stages: Value = k6_stages
        .as_array()
        .into_iter()
        .flatten()
        .map(|stage| json!({ "to": stage["target"], "over": stage["duration"] }))
        .collect();
    let start = args.vus.unwrap_or(0);
    Ok(Some(json!({ "executor": "ramping-vus", "start_vus": start, "stages": stages })))
}

/// Splits the values of `--header` into lower-case names and values.
// RENAME: parse_headers
pub(crate) fn headers(texts: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let split = |text: &String| match text.split_once(':') {
        Some((name, value)) => Ok((name.trim().to_ascii_lowercase(), value.trim().to_owned())),
        None => {
            let message = format!("--header `{text}` has no colon; write 'name: value'");
            Err(Failure::invalid(message))
        }
    };
    texts.iter().map(split).collect()
}

/// Compiles the URL or file that a command names, and applies the flags that all kinds of tests
/// share.
// RENAME: load_test
pub(crate) fn of(source: &str, args: &LoadArgs) -> Result<Test, Failure> {
    if args.locust != LocustfileArgs::default() && !is_locustfile(source) {
        let message = "--host and --spawn-rate are for locustfiles; other tests have \
                       --set target=URL, and --stage 30s:20 for a ramp";
        return Err(Failure::invalid(message));
    }

    let mut test = match as_url(source) {
        Some(_) if args.environment.is_some() => {
            return Err(Failure::invalid("--environment is for test files, not for a URL"));
        }
        Some(url) => compile_url(&url, args)?.into(),
        None => of_path(source, args)?,
    };
    apply_run_flags(&mut test.compiled.plan, args)?;

    if args.smoke {
        reduce_to_smoke_run(&mut test.compiled);
    } else if let Some(warning) = alias_warning(&test, args) {
        test.compiled.warnings.push(warning);
    }
    name_partial_run(&mut test.compiled.plan, args);
    Ok(test)
}

/// Applies the flags that change how a run is measured and evaluated.
fn apply_run_flags(plan: &mut Plan, args: &LoadArgs) -> Result<(), Failure> {
    plan.run.max_missing = args.max_missing.or(plan.run.max_missing);
    if let Some(warmup) = args.warmup {
        plan.run.warmup = warmup;
        plan.check_warmup().map_err(|error| Failure::invalid(format!("--warmup: {error}")))?;
    }
    args.observe.apply(plan).map_err(Failure::invalid)
}

/// Appends the selected workflows and `(smoke run)` to the name. The history finds baselines by name,
/// and must not compare such a run with the full test.
fn name_partial_run(plan: &mut Plan, args: &LoadArgs) {
    let selected: BTreeSet<&str> = args.adjust.workflows.iter().map(String::as_str).collect();
    let mut suffix = String::new();
    if !selected.is_empty() {
        let names = Vec::from_iter(selected).join(", ");
        let names: String = names.chars().take(NAME_CHARS_MAX / 2).collect();
        suffix = format!(" (only {names})");
    }
    if args.smoke {
        suffix.push_str(" (smoke run)");
    }

    let room = NAME_CHARS_MAX - suffix.chars().count();
    plan.name = plan.name.chars().take(room).chain(suffix.chars()).collect();
}

/// Runs the check that a gate applies to plans submitted over HTTP.
pub(crate) fn check_protocols(plan: &Plan) -> Result<(), Failure> {
    hyperscale_protocol_http::check(plan)
        .map_err(|problem| Failure::invalid(format!("the plan is invalid: {problem}")))
}

/// Compiles the test in a file of any language. The source `-` is standard input.
// RENAME: load_file
pub(crate) fn of_path(source: &str, args: &LoadArgs) -> Result<Test, Failure> {
    let exists = Path::new(source).exists();
    if !exists && let Some(hint) = missing_file_hint(source) {
        return Err(Failure::invalid(hint));
    }
    // A missing file may be a URL without its scheme, which the error from reading it explains.
    if args.auth.is_some() && (exists || source == "-") {
        let message = "--auth is for a URL. A script or locustfile sets its own credentials; for a \
                       YAML test, write --set 'defaults.auth={ basic: { user: USER, password: PASSWORD } }'";
        return Err(Failure::invalid(message));
    }

    if is_locustfile(source) {
        let mut sets = args.overrides();
        sets.extend(setting_overrides(TestKind::Locustfile, args)?);
        return crate::locust::load_locustfile(source, args, &sets);
    }
    if hyperscale_loader::is_script(source) {
        return compile_script(source, None, args);
    }

    // Standard input has no extension, so its content decides the language.
    let file = TestFile::read(source)?;
    if source == "-" && is_k6_script(&file.text) {
        return compile_script("stdin.js", Some(file.text), args);
    }
    compile_yaml(source, &file, args).map(Test::from)
}

/// Explains a missing file that is really a URL of another protocol, or has the wrong extension.
fn missing_file_hint(source: &str) -> Option<String> {
    if let Some((scheme, _)) = source.split_once("://") {
        return Some(format!(
            "only http:// and https:// URLs run without a test file; for {scheme}://, write one, \
             such as with `hyperscale new`"
        ));
    }

    let candidates = ["yaml", "yml", "js", "ts", "py"]
        .map(|extension| Path::new(source).with_extension(extension));
    let similar = candidates.iter().find(|path| path.is_file())?;
    Some(format!("there is no file {source}; did you mean {}?", similar.display()))
}

fn compile_script(name: &str, piped: Option<Vec<u8>>, args: &LoadArgs) -> Result<Test, Failure> {
    if args.environment.is_some() {
        let message = format!("--environment is for test files; give {name} its values with --env");
        return Err(Failure::invalid(message));
    }

    let (compiled, script) = k6::load_script(name, piped, args)?;
    Ok(Test { compiled, script: Some(script), locustfile: None })
}

/// Compiles a YAML test. If flags change its load, it is compiled twice: first to learn the load as
/// it is written, and then with the new load. A smoke run ignores those flags.
fn compile_yaml(source: &str, file: &TestFile, args: &LoadArgs) -> Result<Compiled, Failure> {
    let url_flags = [("--method", args.method.is_some()), ("--body", args.body.is_some())];
    if let Some((flag, _)) = url_flags.iter().find(|(_, is_given)| *is_given) {
        let message = format!(
            "{flag} is for a URL; to change a step of {source}, use \
             --set workflows.NAME.steps.0.…=VALUE"
        );
        return Err(Failure::invalid(message));
    }

    let mut sets = args.overrides();
    sets.extend(args.environment.iter().map(|name| format!("environment={name}")));
    sets.extend(setting_overrides(TestKind::Yaml, args)?);
    let written = file.compile(&sets, args)?;
    if !has_load_flags(args) || args.smoke {
        return Ok(written);
    }

    // The file's load supplies the values that the flags leave open.
    sets.push(load_override(&written, args)?);
    // Data files can be large, and are about to be read again.
    drop(written.blobs);

    let mut compiled = file.compile(&sets, args)?;
    let workflows = written.plan.workflows.iter().zip(&compiled.plan.workflows);
    compiled
        .warnings
        .extend(workflows.filter_map(|(old, new)| replaced_load_warning(old, &new.load)));
    Ok(compiled)
}

/// Names the keys of a workflow's load that have no counterpart in the load of the flags.
fn replaced_load_warning(workflow: &Workflow, new_load: &Load) -> Option<Diagnostic> {
    let kept = shaping_keys(new_load);
    let mut lost = shaping_keys(&workflow.load);
    lost.retain(|key| !kept.contains(key));

    (!lost.is_empty()).then(|| Diagnostic {
        severity: Severity::Warning,
        message: format!(
            "the flags replace the load of `{}`, which leaves out its `{}`",
            workflow.name,
            lost.join("` and `")
        ),
        location: None,
        notes: Vec::new(),
        link: Some("load"),
    })
}

/// Returns the keys that spread a load over time.
fn shaping_keys(load: &Load) -> Vec<&'static str> {
    let mut keys = match load {
        _ if load.recording().is_some() => vec!["replay"],
        Load::RampingVus { .. } | Load::RampingArrivalRate { .. } => vec!["stages"],
        Load::ConstantArrivalRate { .. } => vec!["rate"],
        _ => Vec::new(),
    };
    if load.is_poisson() {
        keys.push("distribution");
    }
    keys
}

/// Converts the load flags into a `PATH=VALUE` override for the compiled `file`, whose own load
/// supplies the values that the flags leave open.
fn load_override(file: &Compiled, args: &LoadArgs) -> Result<String, Failure> {
    let workflow = workflow_to_change(&file.plan, &args.adjust.workflows)?;
    let path = format!("workflows.{}.load", workflow.name);
    if let Some(load) = ramping_load(args)? {
        return Ok(format!("{path}={load}"));
    }

    let duration = match &args.duration {
        Some(duration) => duration.clone(),
        None => format!("{}ms", workflow.load.duration().as_millis()),
    };
    let vus = args.vus.unwrap_or_else(|| workflow.load.vus_max().max(1));

    let load = match (args.iterations, args.rate()) {
        (Some(_), Some(_)) => return Err(Failure::invalid(ITERATIONS_WITH_RATE)),
        (Some(total), None) => shared_iterations(total, vus, Some(&duration)),
        (None, Some(rate)) => {
            let mut load = arrival_rate(rate, &duration);
            if workflow.load.is_poisson() {
                load["distribution"] = json!("poisson");
            }
            // Only an explicit limit is kept. The VUs of a closed model, or the default for another
            // rate, do not fit this rate.
            if args.vus.is_some() || file.sets_max_vus {
                load["max_vus"] = json!(vus);
            }
            load
        }
        (None, None) if args.vus.is_some() => {
            json!({ "executor": "constant-vus", "vus": vus, "duration": duration })
        }
        // `--duration` alone keeps the executor.
        (None, None) => return Ok(format!("{path}.{}={duration}", duration_key(workflow, &path)?)),
    };
    Ok(format!("{path}={load}"))
}

fn has_load_flags(args: &LoadArgs) -> bool {
    args.vus.is_some()
        || args.duration.is_some()
        || args.rate().is_some()
        || args.iterations.is_some()
        || !args.script.stages.is_empty()
}

/// Returns the workflow that the load flags apply to. There must be exactly one among those that
/// `--workflow` has `selected` (by default, all), apart from workflows that run only once.
fn workflow_to_change<'p>(plan: &'p Plan, selected: &[String]) -> Result<&'p Workflow, Failure> {
    let candidates: Vec<&Workflow> = plan
        .workflows
        .iter()
        .filter(|workflow| selected.is_empty() || selected.contains(&workflow.name))
        .filter(|workflow| !matches!(workflow.load, Load::Once { .. }))
        .collect();

    match candidates[..] {
        [workflow] => Ok(workflow),
        [] => Err(Failure::invalid(
            "--vus, --duration, --rate, --iterations and --stage change a load, and all workflows \
             of this test or selection run once",
        )),
        [Workflow { name: first, .. }, ..] => {
            let names: Vec<&str> =
                candidates.iter().map(|workflow| workflow.name.as_str()).collect();
            let names = names.join(", ");
            Err(Failure::invalid(format!(
                "--vus, --duration, --rate, --iterations and --stage change the load of one workflow, \
                 and this test has {names}\n  \
                 to run one of them with this load: --workflow {first}\n  \
                 to run each of them once: --smoke\n  \
                 to run all and change one: --set 'workflows.{first}.load={{ vus: 50, duration: 1m }}'"
            )))
        }
    }
}

/// Returns the key that sets the duration of a workflow's load, which is at `path` in the file.
fn duration_key(workflow: &Workflow, path: &str) -> Result<&'static str, Failure> {
    let Workflow { name, load, .. } = workflow;
    match load {
        Load::ConstantVus { .. }
        | Load::ConstantArrivalRate { .. }
        | Load::ExternallyControlled { .. } => Ok("duration"),
        Load::PerVuIterations { .. } | Load::SharedIterations { .. } | Load::Once { .. } => {
            Ok("max_duration")
        }
        _ if load.recording().is_some() => Err(Failure::invalid(format!(
            "the rows of `{name}` decide its duration; change it with --set {path}.speed=2"
        ))),
        Load::RampingVus { .. } | Load::RampingArrivalRate { .. } => {
            Err(Failure::invalid(format!(
                "--duration alone cannot change the stages of `{name}`; give --vus or --rate as well, \
                 or override {path}.stages"
            )))
        }
    }
}

/// A test file, or standard input.
pub(crate) struct TestFile {
    name: String,
    text: Vec<u8>,
    /// The directory of its data files.
    directory: PathBuf,
    /// The value of [`AUTH_VARIABLE`], for a test that is generated from a URL.
    auth_token: Option<String>,
}

impl TestFile {
    fn of_text(text: &str, name: &str, directory: &Path) -> Self {
        Self {
            name: name.to_owned(),
            text: text.into(),
            directory: directory.to_owned(),
            auth_token: None,
        }
    }

    /// Reads a file; `-` is standard input.
    pub(crate) fn read(source: &str) -> Result<Self, Failure> {
        let mut text = Vec::new();
        let (name, directory, read) = if source == "-" {
            let read = std::io::stdin().take(FILE_BYTES_READ).read_to_end(&mut text);
            ("standard input", Path::new("."), read)
        } else {
            let read = std::fs::File::open(source)
                .and_then(|file| file.take(FILE_BYTES_READ).read_to_end(&mut text));
            (source, Path::new(source).parent().unwrap_or(Path::new(".")), read)
        };

        read.map_err(|error| {
            let hint = match (error.kind(), url_without_scheme(source)) {
                (std::io::ErrorKind::NotFound, Some(url)) => format!("; for the URL write {url}"),
                (std::io::ErrorKind::NotFound, None) => {
                    "; for a URL write http://…, for a new test file `hyperscale new test.yaml`"
                        .to_owned()
                }
                _ => String::new(),
            };
            let message = format!("cannot read the test file {name}: {error}{hint}");
            Failure::invalid(message)
        })?;
        Ok(Self { name: name.to_owned(), text, directory: directory.to_owned(), auth_token: None })
    }

    /// Returns whether the file is a test, a library for other tests, or YAML of another tool.
    pub(super) fn role(&self, environment: Option<&str>) -> FileRole {
        hyperscale_loader::file_role(&self.text, &self.name, &self.directory, environment)
    }

    fn compile(&self, sets: &[String], args: &LoadArgs) -> Result<Compiled, Failure> {
        self.compile_with(sets, args, file_errors)
    }

    /// Compiles the file with the `PATH=VALUE` overrides in `sets`, and with the flags that add
    /// thresholds or select workflows. `to_failure` formats the errors of the compiler.
    fn compile_with(
        &self,
        sets: &[String],
        args: &LoadArgs,
        to_failure: fn(&Diagnostics) -> Failure,
    ) -> Result<Compiled, Failure> {
        let sets = split_overrides(sets)?;
        let thresholds = args.added_thresholds();
        let changes = Changes {
            sets: &sets,
            variable: self.auth_token.as_deref().map(|token| (AUTH_VARIABLE, token)),
            adjustments: Adjustments {
                thresholds: &thresholds,
                replaces_thresholds: args.smoke,
                workflows: &args.adjust.workflows,
                may_lack_secrets: args.purpose == Purpose::Check,
            },
        };

        let Self { text, name, directory, .. } = self;
        hyperscale_loader::changed_test_file(
            text,
            name,
            directory,
            hyperscale_protocols::ALL,
            changes,
        )
        .map_err(|error| match &error {
            LoadError::Invalid(errors) => to_failure(errors),
            LoadError::Certificate(_) => {
                Failure::invalid(format!("the test is invalid\n\n{error}"))
            }
        })
    }
}

fn split_overrides(sets: &[String]) -> Result<Vec<(String, String)>, Failure> {
    let split = |set: &String| match set.split_once('=') {
        Some((path, value)) => Ok((path.to_owned(), value.to_owned())),
        None => Err(Failure::invalid(format!("--set `{set}` has no value; write path=value"))),
    };
    sets.iter().map(split).collect()
}

#[cfg(test)]
mod flag_tests;

#[cfg(test)]
mod tests;
