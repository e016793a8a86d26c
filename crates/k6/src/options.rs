//! From a script to a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::{StepIndex, StepName, Tags};
use hyperscale_model::{BlobHash, WorkflowIndex};
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::limits::METRICS_MAX;
use hyperscale_plan::{
    Action, Address, After, Dns, DnsFamily, DnsSelect, JsonTemplate, Load, LocalIndex, OnError,
    Plan, Publish, ScriptIndex, ScriptPart, ScriptStep, Secrets, Step, TlsVersion, Workflow,
};
use hyperscale_protocols::http::{Cookies, HttpSettings};
use hyperscale_script::Bundle;
use hyperscale_testfile::{
    CompileOptions, Compiled, ScriptCode, compile as compile_test, no_scripts,
};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use crate::bundle::{Fetch, bundle};
use crate::inspect::inspect;
use crate::load::{self, SHORTCUTS, Scenario, recase, scenarios, time};
use crate::threshold::{thresholds, watched};

/// The name under which `setup()` publishes what it returns.
const SETUP_DATA: &str = "data";
/// Time beyond the planned one after which a job ends whatever happens.
const SLACK: Duration = Duration::from_secs(300);
/// Words in names of variables whose values are not for everybody.
const SECRET_WORDS: &[&str] =
    &["password", "passwd", "secret", "token", "apikey", "api_key", "credential", "private"];

/// Options of k6 that mean nothing here, with what to do instead.
const IGNORED: &[(&str, &str)] = &[
    ("noVUConnectionReuse", "use noConnectionReuse"),
    ("httpDebug", "use --debug"),
    ("executionSegment", "the load is divided automatically"),
    ("paused", "use `hyperscale jobs pause`"),
    ("tlsCipherSuites", "use tlsVersion"),
    ("executionSegmentSequence", "the load is divided automatically"),
];

/// All options of k6.
const KNOWN: &[&str] = &[
    "batch",
    "batchPerHost",
    "blacklistIPs",
    "blockHostnames",
    "cloud",
    "discardResponseBodies",
    "dns",
    "duration",
    "executionSegment",
    "executionSegmentSequence",
    "ext",
    "hosts",
    "httpDebug",
    "insecureSkipTLSVerify",
    "iterations",
    "maxRedirects",
    "metricSamplesBufferSize",
    "minIterationDuration",
    "noConnectionReuse",
    "noCookiesReset",
    "noSetup",
    "noTeardown",
    "noVUConnectionReuse",
    "paused",
    "rps",
    "scenarios",
    "setupTimeout",
    "stages",
    "summaryTimeUnit",
    "summaryTrendStats",
    "systemTags",
    "tags",
    "teardownTimeout",
    "thresholds",
    "throw",
    "tlsAuth",
    "tlsCipherSuites",
    "tlsVersion",
    "userAgent",
    "vus",
];

/// `setup()` and `teardown()` end at their own timeouts; this is for a worker that does not.
const TIMEOUT_SLACK: Duration = Duration::from_secs(10);
/// The secret that is the key of `tlsAuth`.
const CLIENT_KEY: &str = "tlsAuth.key";

/// What a script is compiled with.
#[expect(missing_debug_implementations, reason = "its functions have nothing to show")]
pub struct ScriptOptions<'a> {
    /// Options from a configuration file, which those of the script replace.
    pub defaults: Map<String, Value>,
    /// Options from the command line and the environment, which replace those of the script.
    pub options: Map<String, Value>,
    /// Whether thresholds only choose what the summary shows.
    pub no_thresholds: bool,
    /// Variables for `__ENV` (`-e`).
    pub variables: Vec<(String, String)>,
    /// Secrets for the module `k6/secrets`.
    pub secrets: Vec<(String, String)>,
    /// The value of an environment variable.
    pub environment: &'a dyn Fn(&str) -> Option<String>,
    /// Overrides of settings that test files have (`--set run.datacenters=all`).
    pub sets: Vec<(String, String)>,
    /// Fetches a module by its address.
    pub fetch: Fetch<'a>,
}

/// Why a script is not compiled.
#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// Its code cannot be read, or throws.
    #[error("{0}")]
    Code(String),
    /// The init code called `exec.test.abort()`.
    #[error("{0}")]
    Aborted(String),
    /// Its options are wrong.
    #[error("{0}")]
    Options(String),
}

impl From<String> for CompileError {
    fn from(why: String) -> Self {
        Self::Options(why)
    }
}

/// What is left of a script once it is compiled: what the end of its test needs.
#[derive(Debug)]
pub struct Script {
    /// What its author should know.
    pub warnings: Vec<String>,
    /// What `setup()` returned, for `handleSummary()`.
    pub setup_data: Option<Value>,
    pub(crate) bundle: Rc<Bundle>,
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) files: BTreeMap<String, Vec<u8>>,
    pub(crate) has_summary: bool,
    pub(crate) options: Map<String, Value>,
}

impl Script {
    /// Whether it has `handleSummary()`, which decides what is shown at the end.
    #[must_use]
    pub const fn has_summary(&self) -> bool {
        self.has_summary
    }

    /// Whether it accepts any certificate.
    #[must_use]
    pub fn is_insecure(&self) -> bool {
        self.options.get("insecureSkipTLSVerify") == Some(&Value::Bool(true))
    }
}

/// Compiles a script, whose text may have been read already.
///
/// # Errors
///
/// What is wrong with it, in words.
pub fn compile(
    path: &Path,
    source: Option<&str>,
    given: ScriptOptions<'_>,
) -> Result<(Compiled, Script), CompileError> {
    let bundled = bundle(path, source, given.fetch).map_err(CompileError::Code)?;
    let mut variables: BTreeMap<String, String> = BTreeMap::new();
    for name in &bundled.variables {
        variables.extend((given.environment)(name).map(|value| (name.clone(), value)));
    }
    variables.extend(given.variables);
    let mut made = bundled.bundle;
    let inspected = inspect(&Rc::new(made.clone()), bundled.folders, &variables)?;
    let mut of_script = match inspected.options {
        Value::Object(options) => options,
        Value::Null => Map::new(),
        other => return Err(format!("`options` must be an object, not {other}").into()),
    };
    of_script.retain(|_, value| !value.is_null());
    let mut warnings: Vec<String> = recase(&mut of_script, KNOWN)
        .into_iter()
        .map(|name| format!("the script has an unknown option `{name}`"))
        .collect();
    if of_script.is_empty()
        && made.modules.get(&made.entry).is_some_and(|entry| declares_options(&entry.code))
    {
        warnings.push(
            "`options` is not exported and has no effect; write `export const options`".to_owned(),
        );
    }
    let sets_vus = given.options.contains_key("vus");
    let mut options = given.defaults;
    for higher in [of_script, given.options] {
        override_load(&mut options, &higher);
        options.extend(higher);
    }
    if sets_vus && options.contains_key("scenarios") {
        warnings.push("--vus has no effect on `scenarios`, as in k6".to_owned());
    }

    if bundled.reads_any_variable {
        warnings.push(
            "the script only gets environment variables that it names; pass others with -e"
                .to_owned(),
        );
    }
    for (name, instead) in IGNORED {
        if options.contains_key(*name) {
            warnings.push(format!("the option `{name}` has no effect here; {instead}"));
        }
    }
    let scenarios = scenarios(&options)?;
    for scenario in &scenarios {
        if !inspected.functions.contains(&scenario.function) {
            let start = match scenario.function.as_str() {
                "default" => "export default function ()".to_owned(),
                name => format!("export function {name}()"),
            };
            return Err(format!(
                "scenario {}: the script exports no function `{}`; write `{start} {{ … }}`",
                scenario.name, scenario.function
            )
            .into());
        }
    }
    if !options.contains_key("scenarios") {
        options.insert("scenarios".to_owned(), json!({ "default": load::shortcut(&options)? }));
    }

    // Files travel as blobs of their own.
    let mut blobs = BTreeMap::new();
    let mut add = |bytes: Vec<u8>| {
        let hash = BlobHash(Sha256::digest(&bytes).into());
        blobs.insert(hash, bytes);
        hash
    };
    let mut files = BTreeSet::new();
    for (name, bytes) in &inspected.files {
        let hash = add(bytes.clone());
        made.files.insert(name.clone(), hash.to_string());
        files.insert(hash);
    }
    // Keys are secrets, and the script travels as it is.
    let client_certificates = options.remove("tlsAuth");
    for name in ["minIterationDuration", "setupTimeout", "teardownTimeout"] {
        if let Some(given) = options.get_mut(name) {
            let limit = time(given).map_err(|why| format!("{name}: {why}"))?;
            *given = json!(limit.as_secs_f64() * 1e3);
        }
    }
    made.options = Value::Object(options.clone());
    let code = serde_json::to_vec(&made).map_err(|error| error.to_string())?;
    let script = hyperscale_plan::Script { bundle: add(code), files: files.into_iter().collect() };

    let name = path.file_stem().map_or("script".into(), |name| name.to_string_lossy());
    let (mut plan, mut secrets) = base_plan(&name, &options, &given.sets)?;
    plan.scripts = vec![script];
    let all = Value::Object(options.clone());
    if !given.no_thresholds {
        plan.thresholds = thresholds(&all, &inspected.metrics)?;
    }
    plan.metrics = watched(&all, &inspected.metrics, given.no_thresholds)?;
    if plan.metrics.len() > METRICS_MAX {
        plan.metrics.truncate(METRICS_MAX);
        warnings
            .push(format!("only {METRICS_MAX} of the `thresholds` without conditions are shown"));
    }
    let has = |function: &str| inspected.functions.iter().any(|known| known == function);
    let is_set = |name: &str| options.get(name) == Some(&Value::Bool(true));
    let parts = Parts {
        setup: has("setup") && !is_set("noSetup"),
        teardown: has("teardown") && !is_set("noTeardown"),
    };
    add_workflows(&mut plan, &scenarios, parts, &options)?;
    connection_settings(&mut plan, &options, &mut warnings)?;

    if let Some(Value::Array(certificates)) = client_certificates
        && let Some(first) = certificates.first()
    {
        let text = |name: &str| first.get(name).and_then(Value::as_str).map(str::to_owned);
        if certificates.len() > 1 {
            warnings.push("`tlsAuth`: only the first certificate is used".to_owned());
        }
        if first.get("domains").and_then(Value::as_array).is_some_and(|all| !all.is_empty()) {
            let warning =
                "`tlsAuth`: `domains` has no effect; any server that asks gets the certificate";
            warnings.push(warning.to_owned());
        }
        if text("password").is_some() {
            return Err("`tlsAuth`: encrypted keys do not work; decrypt it first, such as with \
                        `openssl pkey -in key.pem -out plain.pem`"
                .to_owned()
                .into());
        }
        plan.net.tls.cert = text("cert");
        plan.net.tls.key_secret = Some(CLIENT_KEY.to_owned());
        secrets.0.insert(CLIENT_KEY.to_owned(), text("key").unwrap_or_default());
    }
    secrets.0.extend(given.secrets);
    for (name, value) in &variables {
        let lower = name.to_ascii_lowercase();
        let has_proxy_password = lower.contains("proxy") && value.contains('@');
        if has_proxy_password || SECRET_WORDS.iter().any(|word| lower.contains(word)) {
            secrets.0.insert(name.clone(), value.clone());
        } else {
            plan.env.insert(name.clone(), value.clone());
        }
    }
    let is_new = |name: &&String| !plan.secrets.contains(name);
    let names: Vec<String> = secrets.0.keys().filter(is_new).cloned().collect();
    plan.secrets.extend(names);
    plan.validate()?;
    let compiled = Compiled {
        plan,
        secrets,
        blobs: blobs.into_iter().collect(),
        warnings: Vec::new(),
        outputs: Vec::new(),
        detected: BTreeMap::new(),
    };
    let script = Script {
        warnings,
        setup_data: None,
        bundle: Rc::new(made),
        variables,
        files: inspected.files,
        has_summary: has("handleSummary"),
        options,
    };
    Ok((compiled, script))
}

/// Whether compiled code has a variable `options` that describes a load.
fn declares_options(code: &str) -> bool {
    code.split(" options = {").skip(1).filter_map(|rest| rest.split("};").next()).any(|options| {
        ["vus:", "stages:", "scenarios:", "thresholds:"].iter().any(|key| options.contains(key))
    })
}

/// Compiles a script whose functions are steps of a test file.
///
/// # Errors
///
/// What is wrong with it, in words.
pub fn code(
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
    fetch: Fetch<'_>,
) -> Result<ScriptCode, String> {
    let bundled = bundle(path, None, fetch)?;
    let value = |name: &String| Some((name.clone(), environment(name)?));
    let variables: BTreeMap<String, String> = bundled.variables.iter().filter_map(value).collect();
    let mut made = bundled.bundle;
    let inspected = inspect(&Rc::new(made.clone()), bundled.folders, &variables)
        .map_err(|error| error.to_string())?;
    for (name, bytes) in &inspected.files {
        made.files.insert(name.clone(), BlobHash(Sha256::digest(bytes).into()).to_string());
    }
    made.options = json!({});
    Ok(ScriptCode {
        bundle: serde_json::to_vec(&made).map_err(|error| error.to_string())?,
        files: inspected.files.into_values().collect(),
        functions: inspected.functions,
    })
}

/// Whoever says what the load is means it instead of all that was said before.
fn override_load(options: &mut Map<String, Value>, higher: &Map<String, Value>) {
    if SHORTCUTS.iter().any(|key| higher.contains_key(*key)) {
        SHORTCUTS.iter().for_each(|key| drop(options.remove(*key)));
    }
}

/// What a test file would say about everything that k6 does not know, such as datacenters.
fn base_plan(
    name: &str,
    options: &Map<String, Value>,
    sets: &[(String, String)],
) -> Result<(Plan, Secrets), String> {
    let own = options.get("ext").and_then(|ext| ext.get("hyperscale")).and_then(Value::as_object);
    let mut test = json!({
        "name": name,
        "workflows": { "main": { "load": "once", "steps": [{ "log": "-" }] } },
    });
    for key in ["run", "defaults", "labels"] {
        if let Some(value) = own.and_then(|own| own.get(key)) {
            test[key] = value.clone();
        }
    }
    let proxy = test.pointer("/defaults/net/proxy").and_then(Value::as_str);
    if proxy.is_some_and(|proxy| proxy.contains('@')) {
        return Err(
            "`ext.hyperscale`: options are stored with the test, so the proxy cannot have a \
                    password there; use HTTP_PROXY and HTTPS_PROXY, or --set defaults.net.proxy=URL"
                .to_owned(),
        );
    }
    let options = CompileOptions {
        name: "ext.hyperscale",
        sets,
        environment: &|name| std::env::var(name).ok(),
        read_file: &|path, _| std::fs::read(path).map_err(|error| error.to_string()),
        read_script: &no_scripts,
    };
    let compiled = compile_test(test.to_string().as_bytes(), &options);
    let Compiled { mut plan, secrets, .. } = compiled.map_err(|errors| errors.to_string())?;
    plan.workflows.clear();
    plan.steps.clear();
    plan.source = None;
    Ok((plan, secrets))
}

/// Functions that run once.
#[derive(Debug, Clone, Copy)]
struct Parts {
    setup: bool,
    teardown: bool,
}

fn add_workflows(
    plan: &mut Plan,
    scenarios: &[Scenario],
    parts: Parts,
    options: &Map<String, Value>,
) -> Result<(), String> {
    let free = |name: &str| {
        let mut name = name.to_owned();
        while scenarios.iter().any(|scenario| scenario.name == name) {
            name.push('_');
        }
        name
    };
    let limit = |key: &str| match options.get(key) {
        Some(value) => time(value).map_err(|why| format!("{key}: {why}")),
        None => Ok(Duration::from_secs(60)),
    };
    let tags = || {
        let all = options.get("tags").and_then(Value::as_object).into_iter().flatten();
        all.map(|(name, value)| {
            (name.clone(), value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        })
    };
    let first = u16::from(parts.setup);
    let data = Expr::Var(Var::Published(WorkflowIndex(0), SETUP_DATA.into()));
    let argument = parts.setup.then_some(JsonTemplate::Placeholder(data));
    if parts.setup {
        let load = Load::Once { max_duration: limit("setupTimeout")? + TIMEOUT_SLACK };
        let mut setup = workflow(plan, &free("setup"), load, "setup", ScriptPart::Setup, None);
        setup.locals = vec![SETUP_DATA.to_owned()];
        let publish = Publish { name: SETUP_DATA.to_owned(), local: LocalIndex(0), collect: None };
        setup.publish = vec![publish];
        if let Some(Action::Script(step)) = setup.steps.first_mut().map(|step| &mut step.action) {
            step.result = Some(LocalIndex(0));
            step.tags = tags().collect();
        }
        plan.workflows.push(setup);
    }
    for scenario in scenarios {
        let Scenario { name, load, function, .. } = scenario;
        let mut made =
            workflow(plan, name, load.clone(), function, ScriptPart::Iteration, argument.clone());
        made.start_after = scenario.start;
        made.graceful_stop = scenario.graceful_stop;
        if parts.setup {
            made.after = After { workflows: vec![WorkflowIndex(0)], any_end: false };
        }
        if let Some(Action::Script(step)) = made.steps.first_mut().map(|step| &mut step.action) {
            step.env = scenario.env.iter().cloned().collect();
            step.tags = tags().chain(scenario.tags.iter().cloned()).collect::<Tags>();
        }
        plan.workflows.push(made);
    }
    if parts.teardown {
        let load = Load::Once { max_duration: limit("teardownTimeout")? + TIMEOUT_SLACK };
        let mut teardown =
            workflow(plan, &free("teardown"), load, "teardown", ScriptPart::Teardown, argument);
        let last = u16::try_from(scenarios.len()).map_err(|_many| "too many scenarios")? + first;
        teardown.after =
            After { workflows: (first..last).map(WorkflowIndex).collect(), any_end: true };
        if let Some(Action::Script(step)) = teardown.steps.first_mut().map(|step| &mut step.action)
        {
            step.tags = tags().collect();
        }
        plan.workflows.push(teardown);
    }
    let grace = plan.workflows.iter().map(|workflow| workflow.graceful_stop).sum::<Duration>();
    plan.run.deadline = Duration::MAX;
    plan.run.deadline = plan.planned_duration() + grace + SLACK;
    Ok(())
}

fn workflow(
    plan: &mut Plan,
    name: &str,
    load: Load,
    function: &str,
    part: ScriptPart,
    argument: Option<JsonTemplate>,
) -> Workflow {
    let index = |length: usize| u16::try_from(length).unwrap_or(u16::MAX);
    let step = StepIndex(index(plan.steps.len()));
    plan.steps.push(StepName {
        workflow: WorkflowIndex(index(plan.workflows.len())),
        name: format!("{name}/requests"),
        tags: Tags::default(),
    });
    let call = ScriptStep {
        step,
        script: ScriptIndex(0),
        function: function.to_owned(),
        argument,
        result: None,
        part,
        env: BTreeMap::new(),
        tags: Tags::default(),
    };
    Workflow {
        name: name.to_owned(),
        after: After::default(),
        load,
        steps: vec![Step { name: None, when: None, action: Action::Script(Box::new(call)) }],
        locals: Vec::new(),
        publish: Vec::new(),
        start_after: Duration::ZERO,
        graceful_stop: Duration::from_secs(30),
        cores: None,
        on_error: OnError::Continue,
        vu_setup: Vec::new(),
        vu_teardown: Vec::new(),
        finally: Vec::new(),
    }
}

/// What k6's option `dns` says. Without it, everything is kept for five minutes.
fn dns_settings(dns: &Map<String, Value>) -> Result<Dns, String> {
    let word = |name: &str| dns.get(name).and_then(Value::as_str).map(str::to_ascii_lowercase);
    let ttl = match dns.get("ttl") {
        Some(Value::String(text)) if text == "inf" => None,
        Some(ttl) => Some(time(ttl).map_err(|error| format!("`dns.ttl`: {error}"))?),
        None => Some(Duration::from_secs(300)),
    };
    let select = match word("select").as_deref() {
        Some("first") => DnsSelect::First,
        Some("roundrobin") => DnsSelect::RoundRobin,
        Some("random") | None => DnsSelect::Random,
        Some(other) => return Err(format!("`dns.select`: unknown value `{other}`")),
    };
    let (family, prefer) = match word("policy").as_deref() {
        Some("onlyipv4") => (DnsFamily::V4, DnsFamily::Auto),
        Some("onlyipv6") => (DnsFamily::V6, DnsFamily::Auto),
        Some("preferipv4") => (DnsFamily::Auto, DnsFamily::V4),
        Some("preferipv6") => (DnsFamily::Auto, DnsFamily::V6),
        Some("any") | None => (DnsFamily::Auto, DnsFamily::Auto),
        Some(other) => return Err(format!("`dns.policy`: unknown value `{other}`")),
    };
    Ok(Dns { family, prefer, select, ttl })
}

/// What k6's options say about connections.
fn connection_settings(
    plan: &mut Plan,
    options: &Map<String, Value>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let is_set = |name: &str| options.get(name) == Some(&Value::Bool(true));
    let (mut http, net) = (HttpSettings::read(&plan.protocols)?, &mut plan.net);
    http.compression = false;
    http.cookies = if is_set("noCookiesReset") { Cookies::PerVu } else { Cookies::PerIteration };
    net.tls.insecure |= is_set("insecureSkipTLSVerify");
    if is_set("noConnectionReuse") {
        http.max_requests = Some(1);
    }
    http.write(&mut plan.protocols);
    let hosts = options.get("hosts").and_then(Value::as_object).into_iter().flatten();
    for (name, address) in hosts {
        let address: Address = address
            .as_str()
            .unwrap_or_default()
            .parse()
            .map_err(|error| format!("`hosts`: {name}: {error}"))?;
        net.resolve.insert(name.to_ascii_lowercase(), vec![address]);
    }
    for name in ["blockHostnames", "blacklistIPs"] {
        for rule in options.get(name).and_then(Value::as_array).into_iter().flatten() {
            let rule = rule.as_str().unwrap_or_default().parse();
            net.blocked.push(rule.map_err(|error| format!("`{name}`: {error}"))?);
        }
    }
    if let Some(dns) = options.get("dns").and_then(Value::as_object) {
        net.dns = dns_settings(dns)?;
    }
    let Some(given) = options.get("tlsVersion") else { return Ok(()) };
    let bound = |name: &str| given.get(name).unwrap_or(given).as_str();
    let version = |name: &str| match bound(name) {
        Some("tls1.2") => Some(TlsVersion::V1_2),
        Some("tls1.3") => Some(TlsVersion::V1_3),
        _ => None,
    };
    (net.tls.min, net.tls.max) = (version("min"), version("max"));
    if let (Some(max), None) = (bound("max"), net.tls.max) {
        warnings.push(format!("`tlsVersion`: `{max}` has no effect here; TLS 1.2 or 1.3 is used"));
    }
    Ok(())
}
