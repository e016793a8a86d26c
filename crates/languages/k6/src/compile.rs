//! From a script to a plan.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use hyperscale_metrics::{StepIndex, StepName, Tags};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::limits::METRICS_MAX;
use hyperscale_plan::{
    Action, Address, After, Dns, DnsFamily, DnsSelect, JsonTemplate, Load, LocalIndex, OnError,
    Plan, Publish, Rounding, ScriptIndex, ScriptPart, ScriptStep, Secrets, Step, TlsVersion,
    Workflow,
};
use hyperscale_protocol_http::{Cookies, HttpSettings};
use hyperscale_script::{ARRAYS_KEY, Bundle, Dialect, Difference, Level, SharedArray};
use hyperscale_yaml::{CompileOptions, Compiled, ScriptCode, compile as compile_test, no_scripts};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::attachments::Cargo;
use crate::bundle::{ComputedImports, Fetch, bundle};
use crate::capabilities::needs_of;
use crate::duration::time;
use crate::files::Files;
use crate::inspect::{Disk, Inspection, inspect, try_vus};
use crate::loaded::{CompileError, Loaded};
use crate::policies::script_policies;
use crate::scenario::Scenario;
use crate::segment::Segment;
use crate::settings::{Notice, Settings};
use crate::threshold::{refusals, thresholds, watched};
use crate::{attachments, describe, scenario, secrets};

/// The name under which `setup()` publishes what it returns.
const SETUP_DATA: &str = "data";
/// Added to the planned duration for the job's deadline.
const DEADLINE_MARGIN: Duration = Duration::from_secs(300);
/// `setup()` and `teardown()` enforce their own timeouts; this margin covers a worker that fails
/// to.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(10);
/// The default of `handleSummaryTimeout`.
pub(crate) const SUMMARY_TIMEOUT: Duration = Duration::from_secs(120);
/// Name of the secret that holds the `tlsAuth` key.
const CLIENT_KEY: &str = "tlsAuth.key";

/// What the option `httpDebug` shows of requests and responses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpDebug {
    /// Request and status lines with headers.
    Heads,
    /// Bodies as well.
    Full,
}

/// The state of a compiled script that the end-of-test summary needs.
#[derive(Debug)]
pub struct Script {
    /// Settings that were given but are not applied.
    pub notices: Vec<Notice>,
    /// Settings from flags, variables, and the configuration file.
    pub settings: Settings,
    /// What `setup()` returned, for `handleSummary()`.
    pub setup_data: Option<Value>,
    pub(crate) bundle: Rc<Bundle>,
    pub(crate) variables: BTreeMap<String, String>,
    pub(crate) inspected: Inspection,
    pub(crate) has_summary: bool,
    /// How long `handleSummary()` can compute.
    pub(crate) summary_timeout: Duration,
    /// Names of the custom metrics that are declared as times.
    pub(crate) times: BTreeSet<String>,
    pub(crate) options: Map<String, Value>,
}

impl Script {
    /// Whether it has `handleSummary()`, which decides what is shown at the end.
    #[must_use]
    pub const fn has_summary(&self) -> bool {
        self.has_summary
    }

    /// Whose behavior it has.
    #[must_use]
    pub fn dialect(&self) -> Dialect {
        self.bundle.dialect
    }

    /// What the functions of its `SharedArray`s have logged, with secrets.
    #[must_use]
    pub fn log_of_arrays(&self) -> &[(Level, String)] {
        &self.inspected.log_of_arrays
    }

    /// Whether its summary may use a tag such as `group`.
    pub(crate) fn has_system_tag(&self, name: &str) -> bool {
        let tags = self.options.get("systemTags").and_then(Value::as_array);
        self.bundle.dialect == Dialect::Own
            || tags.is_none_or(|tags| tags.iter().any(|tag| tag == name))
    }

    /// What is logged of each request.
    #[must_use]
    pub fn http_debug(&self) -> Option<HttpDebug> {
        match self.options.get("httpDebug")?.as_str()? {
            "" => None,
            "full" => Some(HttpDebug::Full),
            _ => Some(HttpDebug::Heads),
        }
    }

    /// Whether TLS certificate verification is skipped.
    #[must_use]
    pub fn is_insecure(&self) -> bool {
        self.options.get("insecureSkipTLSVerify") == Some(&Value::Bool(true))
    }
}

/// Compiles a script into a plan. `sets` override test-file settings, as in
/// `--set run.datacenters=all`.
///
/// # Errors
///
/// If its options are invalid, or its init code aborts the test.
pub fn compile(
    loaded: Loaded,
    sets: &[(String, String)],
) -> Result<(Compiled, Script), CompileError> {
    let segment = Segment::of(&loaded.options)?;
    let summary_timeout = loaded.summary_timeout()?;
    let mut scenarios = scenario::part(loaded.scenarios()?, segment.as_ref());
    let Loaded {
        mut notices,
        settings,
        name,
        bundle: mut made,
        inspected,
        variables,
        mut options,
        ..
    } = loaded;
    let mut warnings = unread_keys(&options);
    for Scenario { name, .. } in scenarios.iter().filter(|it| it.load.duration().is_zero()) {
        notices.push(Notice::Refusal(format!("scenario {name} sends no load: its duration is 0")));
    }
    for (name, scenario) in
        options.get("scenarios").and_then(Value::as_object).into_iter().flatten()
    {
        let browser = &scenario["options"]["browser"];
        if !browser.is_null() && browser["type"] != "chromium" {
            notices.push(Notice::Refusal(format!(
                "the `type` of the browser of scenario {name} must be `chromium`"
            )));
        }
    }
    let mut derived = scenario::derived(&options);
    if segment.is_some() {
        warnings.extend(segment_warnings(&made, &scenarios));
        // Workers read only this number from the scenario options.
        for Scenario { name, preallocated, .. } in &scenarios {
            preallocated.iter().for_each(|vus| derived[name]["preAllocatedVUs"] = json!(vus));
        }
    }
    options.insert("scenarios".to_owned(), Value::Object(derived));

    // Private keys are secrets, but the bundle is sent unmasked.
    let client_certificates = options.remove("tlsAuth");
    let chosen = dialect_of(&settings, &options)?;
    (made.dialect, made.warns_of_differences) = (chosen.unwrap_or_default(), chosen.is_none());
    made.has_plain_log = made.dialect != settings.dialect;
    let mut has_ramp_of_k6 = false;
    for scenario in scenarios.iter_mut().filter(|_| made.dialect == Dialect::K6) {
        if let Load::RampingVus { rounding, .. } = &mut scenario.load {
            (*rounding, has_ramp_of_k6) = (Rounding::Reached, true);
        }
    }
    let tags = options.get("systemTags").and_then(Value::as_array).filter(|_| chosen.is_none());
    if tags.is_some_and(|tags| ["group", "scenario"].iter().any(|it| !tags.contains(&json!(it)))) {
        warnings.push(Difference::SystemTags.warning());
    }
    made.shown_options = Some(describe::for_script(&options, made.dialect));
    let not_secret = not_secret(&settings, &options)?;
    let values = variables.for_vus(settings.is_local);
    let (hidden, mut plain): (BTreeMap<_, _>, BTreeMap<_, _>) = (values.clone().into_iter())
        .partition(|(name, value)| secrets::is_secret(name, value) && !not_secret.contains(name));
    let inherited = plain.extract_if(.., |name, _| !variables.named.contains_key(name));
    made.environment.inherited = inherited.collect();
    for name in ["minIterationDuration", "setupTimeout", "teardownTimeout"] {
        if let Some(given) = options.get_mut(name) {
            let limit = time(given).map_err(|why| format!("{name}: {why}"))?;
            *given = json!(limit.as_secs_f64() * 1e3);
        }
    }
    made.options = Value::Object(options.clone());
    let has = |function: &str| inspected.functions.iter().any(|known| known == function);
    let is_set = |name: &str| options.get(name) == Some(&Value::Bool(true));
    let has_setup = has("setup") && !is_set("noSetup");
    made.has_empty_setup = inspected.needs_network && !has_setup;
    let mut lifecycle = Lifecycle {
        setup: has_setup || made.has_empty_setup,
        teardown: has("teardown") && !is_set("noTeardown"),
    };
    // k6 initializes its VUs before setup(), so nothing is set up for a test that cannot start.
    if made.dialect == Dialect::K6 && (lifecycle.setup || lifecycle.teardown) {
        let first_vus = |it: &Scenario| it.preallocated.unwrap_or_else(|| it.load.vus_max());
        let last = scenarios.iter().map(first_vus).max().map_or(0, u64::from);
        made.init_failure = try_vus(&made, &inspected, &values, last)?;
    }
    if made.init_failure.is_some() {
        lifecycle = Lifecycle { setup: false, teardown: false };
    }
    let cargo = if settings.is_local {
        Cargo::for_this_machine(&inspected)
    } else {
        Cargo::for_gate(&inspected)
    };
    if cargo == Cargo::Files {
        let most = attachments::SUBMITTED_BYTES_MAX >> 20;
        warnings.push(format!(
            "the SharedArrays do not travel: with the files, they exceed {most} MiB"
        ));
    }
    // An array may have parts of a secret, or values that were computed from one.
    let may_tell = !settings.is_local && !hidden.is_empty() && !inspected.arrays.all().is_empty();
    let key = may_tell.then(SharedArray::new_key).transpose().map_err(|error| error.to_string())?;
    let mut blobs = cargo.pack(&mut made, &inspected, key.as_deref())?;
    let code = serde_json::to_vec(&made).map_err(|error| error.to_string())?;
    let script = hyperscale_plan::Script {
        files: blobs.keys().copied().collect(),
        bundle: attachments::add(&mut blobs, code),
        has_additions: inspected.needs_network
            || has_ramp_of_k6
            || !made.arrays.is_empty()
            || !made.environment.withheld.is_empty(),
    };

    let (mut plan, mut secrets) = base_plan(&name, &options, sets, &settings.files)?;
    plan.scripts = vec![script];
    plan.stated_policies = Some(script_policies(made.dialect));
    plan.needs.merge(&needs_of(&made, settings.files.protocols));
    let all = Value::Object(options.clone());
    let no_thresholds = settings.is_on("noThresholds");
    notices.extend(refusals(&all, no_thresholds).into_iter().map(Notice::Refusal));
    if !no_thresholds {
        plan.thresholds = thresholds(&all, &inspected.metrics)?;
    }
    plan.metrics = watched(&all, &inspected.metrics, no_thresholds)?;
    if plan.metrics.len() > METRICS_MAX {
        plan.metrics.truncate(METRICS_MAX);
        warnings
            .push(format!("only {METRICS_MAX} of the `thresholds` without conditions are shown"));
    }
    add_workflows(&mut plan, &scenarios, lifecycle, &options)?;
    for step in plan.workflows.iter_mut().flat_map(|workflow| &mut workflow.steps) {
        if let Action::Script(call) = &mut step.action {
            call.is_interrupted_on_cancel = made.dialect == Dialect::K6;
        }
    }
    connection_settings(&mut plan, &options, &mut warnings)?;
    for address in settings.list("localIPs") {
        plan.net.source_ips.push(address.parse().map_err(|error| format!("{address}: {error}"))?);
    }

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
    secrets.0.extend(secrets::of_sources(&settings.list("secretSource"))?);
    secrets.0.extend(hidden.into_iter().chain(key.map(|key| (ARRAYS_KEY.to_owned(), key))));
    plan.env.extend(plain);
    let is_new = |name: &&String| !plan.secrets.contains(name);
    let names: Vec<String> = secrets.0.keys().filter(is_new).cloned().collect();
    plan.secrets.extend(names);
    plan.validate().map_err(|error| error.to_string())?;
    let compiled = Compiled {
        plan,
        secrets,
        blobs: blobs.into_iter().collect(),
        files: BTreeMap::new(),
        warnings: Vec::new(),
        outputs: Vec::new(),
        detected: BTreeMap::new(),
        sets_max_vus: false,
    };
    notices.extend(warnings.into_iter().map(Notice::Warning));
    let script = Script {
        notices,
        settings,
        setup_data: None,
        bundle: Rc::new(made),
        // `handleSummary()` runs on this machine.
        variables: variables.for_vus(true),
        has_summary: has("handleSummary"),
        summary_timeout: summary_timeout.unwrap_or(SUMMARY_TIMEOUT),
        times: inspected.metrics.iter().filter(|it| it.2).map(|it| it.0.clone()).collect(),
        inspected,
        options,
    };
    Ok((compiled, script))
}

/// An option under `ext.hyperscale`.
fn own_option<T: DeserializeOwned>(
    options: &Map<String, Value>,
    name: &str,
) -> Result<Option<T>, String> {
    let given = options.get("ext").map_or(&Value::Null, |ext| &ext["hyperscale"][name]);
    serde_json::from_value(given.clone()).map_err(|why| format!("`ext.hyperscale.{name}`: {why}"))
}

/// The dialect that the command, a flag, or the script chooses, in this order.
fn dialect_of(
    settings: &Settings,
    options: &Map<String, Value>,
) -> Result<Option<Dialect>, String> {
    let of_script = own_option(options, "likeK6")?;
    let is_forced = settings.dialect == Dialect::K6 || settings.is_like_k6;
    Ok(is_forced.then_some(Dialect::K6).or(of_script))
}

/// The variables that a flag or the script declares not secret.
fn not_secret(settings: &Settings, options: &Map<String, Value>) -> Result<Vec<String>, String> {
    let of_script: Option<Vec<String>> = own_option(options, "notSecret")?;
    Ok([of_script.unwrap_or_default(), settings.not_secret.clone()].concat())
}

/// Warnings about nested option keys that have no effect.
fn unread_keys(options: &Map<String, Value>) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut check = |place: &str, object: &Value, known: &[&str]| {
        let keys = object.as_object().into_iter().flat_map(Map::keys);
        let unknown = keys.filter(|key| !known.contains(&key.as_str()));
        warnings.extend(unknown.map(|key| format!("`{place}`: `{key}` has no effect here")));
    };
    let option = |name: &str| options.get(name).unwrap_or(&Value::Null);
    let own = ["run", "defaults", "labels", "likeK6", "notSecret", "isolate", "memory", "stretch"];
    check("ext.hyperscale", &option("ext")["hyperscale"], &own);
    check("tlsVersion", option("tlsVersion"), &["min", "max"]);
    for (name, scenario) in option("scenarios").as_object().into_iter().flatten() {
        check(&format!("scenarios.{name}.options"), &scenario["options"], &["browser"]);
    }
    for (name, conditions) in option("thresholds").as_object().into_iter().flatten() {
        for condition in conditions.as_array().into_iter().flatten() {
            let known = ["threshold", "abortOnFail", "delayAbortEval"];
            check(&format!("thresholds.{name}"), condition, &known);
        }
    }
    warnings
}

/// Warnings about behavior that differs in an execution segment.
fn segment_warnings(bundle: &Bundle, scenarios: &[Scenario]) -> Vec<String> {
    let is_read = |name: &&str| bundle.modules.values().any(|module| module.code.contains(name));
    let repeated = ["idInTest", "iterationInTest"].into_iter().filter(is_read).map(|name| {
        format!(
            "`{name}` counts within this execution segment, so other segments repeat its values"
        )
    });
    let idle = scenarios.is_empty().then(|| "this execution segment has no load".to_owned());
    repeated.chain(idle).collect()
}

/// Names of the variables that a script reads, without running it. A script that cannot be read has
/// none; loading it gives the reason.
#[must_use]
pub fn variables(path: &Path, files: &Files, fetch: Fetch<'_>) -> BTreeSet<String> {
    let bundled = bundle(path, None, files, fetch, &ComputedImports::new());
    bundled.map_or_else(|_unreadable| BTreeSet::new(), |bundled| bundled.usage.names)
}

/// Compiles a script whose functions are steps of a test file.
///
/// # Errors
///
/// If it cannot be bundled, or its init code throws.
pub fn code(
    path: &Path,
    files: &Files,
    environment: &dyn Fn(&str) -> Option<String>,
    fetch: Fetch<'_>,
) -> Result<ScriptCode, String> {
    let bundled = bundle(path, None, files, fetch, &ComputedImports::new())?;
    let value = |name: &String| Some((name.clone(), environment(name)?));
    let variables: BTreeMap<String, String> =
        bundled.usage.names.iter().filter_map(value).collect();
    let mut made = bundled.bundle;
    let disk =
        Disk { folders: bundled.folders, root: None, files: files.clone(), is_uploaded: true };
    let inspected =
        inspect(&Rc::new(made.clone()), disk, &variables).0.map_err(|error| error.to_string())?;
    // The test file may declare any of the variables secret, and an array may have its value.
    let cargo = if variables.is_empty() { Cargo::for_gate(&inspected) } else { Cargo::Files };
    let blobs = cargo.pack(&mut made, &inspected, None)?;
    made.options = json!({});
    Ok(ScriptCode {
        bundle: serde_json::to_vec(&made).map_err(|error| error.to_string())?,
        files: blobs.into_values().collect(),
        has_additions: !made.arrays.is_empty(),
        needs: needs_of(&made, files.protocols),
        functions: inspected.functions,
    })
}

/// Builds a plan with the settings that k6 lacks, such as datacenters, by compiling
/// `ext.hyperscale` as a test file.
fn base_plan(
    name: &str,
    options: &Map<String, Value>,
    sets: &[(String, String)],
    files: &Files,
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
        protocols: files.protocols,
        name: "ext.hyperscale",
        sets,
        environment: &|name| std::env::var(name).ok(),
        read_file: &|path, _| files.read(Path::new(path)).map_err(|error| error.to_string()),
        read_script: &no_scripts,
    };
    let compiled = compile_test(test.to_string().as_bytes(), &options);
    let Compiled { mut plan, secrets, .. } = compiled.map_err(|errors| errors.to_string())?;
    plan.workflows.clear();
    plan.steps.clear();
    if let Some(limits) = &mut plan.net.bandwidth {
        // The requests of a script have k6's timeouts, and not the default of test files.
        limits.implied_timeout = None;
    }
    plan.source = None;
    Ok((plan, secrets))
}

/// Which of `setup()` and `teardown()` run.
#[derive(Debug, Clone, Copy)]
struct Lifecycle {
    setup: bool,
    teardown: bool,
}

fn add_workflows(
    plan: &mut Plan,
    scenarios: &[Scenario],
    lifecycle: Lifecycle,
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
    let first = u16::from(lifecycle.setup);
    let data = Expr::Var(Var::Published(WorkflowIndex(0), SETUP_DATA.into()));
    let argument = lifecycle.setup.then_some(JsonTemplate::Placeholder(data));
    if lifecycle.setup {
        // The engine extends the default limit of a setup() that makes progress.
        let extended = match options.get("setupTimeout") {
            Some(_) => Duration::ZERO,
            None => hyperscale_model::extensions_max(),
        };
        let load = Load::Once { max_duration: limit("setupTimeout")? + extended + TIMEOUT_MARGIN };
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
        if lifecycle.setup {
            made.after = After { workflows: vec![WorkflowIndex(0)], any_end: false };
        }
        if let Some(Action::Script(step)) = made.steps.first_mut().map(|step| &mut step.action) {
            step.env = scenario.env.iter().cloned().collect();
            step.tags = tags().chain(scenario.tags.iter().cloned()).collect::<Tags>();
        }
        plan.workflows.push(made);
    }
    if scenarios.is_empty() {
        // A segment without load still has its setup(), teardown(), thresholds and summary.
        let load = Load::Once { max_duration: TIMEOUT_MARGIN };
        let mut idle = workflow(plan, "idle", load, "", ScriptPart::Iteration, None);
        idle.steps.clear();
        idle.after.workflows.extend(lifecycle.setup.then_some(WorkflowIndex(0)));
        plan.workflows.push(idle);
    }
    if lifecycle.teardown {
        let load = Load::Once { max_duration: limit("teardownTimeout")? + TIMEOUT_MARGIN };
        let mut teardown =
            workflow(plan, &free("teardown"), load, "teardown", ScriptPart::Teardown, argument);
        let last = u16::try_from(plan.workflows.len()).map_err(|_many| "too many scenarios")?;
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
    plan.run.deadline = plan.planned_duration() + grace + DEADLINE_MARGIN;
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
        is_interrupted_on_cancel: false,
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
        ceiling: None,
    }
}

/// Translates k6's `dns` option. The default TTL is five minutes.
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

/// Applies k6's connection options to the plan.
fn connection_settings(
    plan: &mut Plan,
    options: &Map<String, Value>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let is_set = |name: &str| options.get(name) == Some(&Value::Bool(true));
    let (mut http, net) =
        (HttpSettings::read(&plan.protocols).map_err(|error| error.to_string())?, &mut plan.net);
    http.compression = false;
    http.cookies = if is_set("noCookiesReset") { Cookies::PerVu } else { Cookies::PerIteration };
    net.tls.insecure |= is_set("insecureSkipTLSVerify");
    net.renews_connections = is_set("noVUConnectionReuse");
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
