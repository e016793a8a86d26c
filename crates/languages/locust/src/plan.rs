//! From a description to a plan. A generated test file has one workflow per class, so loads,
//! thresholds, and `--set` are compiled as for any test. Tasks then replace its steps.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use hyperscale_model::BlobHash;
use hyperscale_plan::{
    Action, ArgumentRecorder, Capabilities, CoreSpread, Director, InvalidPlan, Load, LocustStep,
    OtherVariables, Plan, Policies, Step, TimeBase, VariableUse,
};
use hyperscale_protocol::Registry;
use hyperscale_yaml::{CompileOptions, Compiled, Diagnostics, no_scripts, unsupported_override};
use serde_json::{Map, Value, json};

use crate::description::{Description, LoadSource, Pace};
use crate::launch::PRIVATE_SETTINGS;
use crate::load::{ClassLoad, class_loads, duration_text};

/// The tag with which a threshold selects the requests of one name.
pub const NAME_TAG: &str = "name";
/// Time beyond the load for installing packages, and for the listeners of the start and the stop.
const DEADLINE_MARGIN_S: f64 = 1_800.0;
/// Each request has its own timeouts. Without any, Python waits about as long as the kernel.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(130);

/// The settings of a test file that apply to a locustfile. Python builds the requests, and has its
/// own timeouts, cookies, and redirects.
const LOCUSTFILE_SETTINGS: [&str; 21] = [
    "name",
    "description",
    "labels",
    "tags",
    "secrets",
    "workflows",
    "thresholds",
    "warmup",
    "run",
    "observe",
    "outputs",
    "defaults.samples",
    "defaults.net",
    "defaults.tls",
    "defaults.http.version",
    "defaults.http.connections",
    "defaults.http.pool_size",
    "defaults.http.min_connections",
    "defaults.http.max_requests",
    "defaults.http.max_age",
    "defaults.http.idle",
];

/// The settings of a plan that do not come from Locust.
#[derive(Debug, Clone, Copy)]
pub struct PlanOptions<'a> {
    /// When tasks start, as it was sent to the first process.
    pub pace: Pace,
    /// Thresholds in the syntax of test files.
    pub thresholds: &'a [String],
    /// The paths and values of `--set`.
    pub sets: &'a [(String, String)],
    /// The variables and options whose values results may show.
    pub public: &'a [String],
}

/// Why a locustfile with its flags does not make a plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// No user class has any load.
    #[error("the test has no users; see --users, or what its shape returns")]
    NoUsers,
    /// A threshold selects requests by a name with a wildcard.
    #[error("a threshold needs the whole name of a request, not `{0}`")]
    WildcardName(String),
    /// A load, a threshold or an override is invalid.
    #[error("{}", without_excerpts(.0))]
    Invalid(Diagnostics),
    /// The flags limit the bandwidth.
    #[error(
        "a locustfile cannot have a bandwidth limit, because Python opens its own sockets; remove \
         the limit, or use a YAML test or a k6 script"
    )]
    BandwidthLimit,
    /// An override has added this workflow, or replaced its steps.
    #[error("--set: `{0}` is not a user class with load")]
    NotAUserClass(String),
    /// An override names the target.
    #[error("--set target has no effect on a locustfile; use --host URL")]
    TargetOverride,
    /// An override has this path, which only a test file reads.
    #[error("--set {0} has no effect on a locustfile; set it in the Python code instead")]
    UnusedOverride(String),
    /// The finished plan fails validation.
    #[error(transparent)]
    Plan(InvalidPlan),
}

/// Writes each error on one line, because the user has never seen the generated test file.
fn without_excerpts(errors: &Diagnostics) -> String {
    errors.items.iter().map(|error| error.one_line()).collect::<Vec<_>>().join("\n")
}

/// Compiles the description of a locustfile.
///
/// # Errors
///
/// If it has no load, or a threshold or an override is invalid.
pub fn compile(mut test: Description, options: PlanOptions<'_>) -> Result<Compiled, PlanError> {
    let file = generate_test_file(&test, options)?;
    let mut compiled = compile_file(&file.content, options.sets)?;

    let launch = attach_blob(&mut compiled, json!(test.launch).to_string().into());
    let archive = test.archive.take().map(|bytes| attach_blob(&mut compiled, bytes));
    replace_placeholders(&mut compiled.plan, &file.classes, launch, archive)?;
    apply_locust_rules(&mut compiled.plan, &test);
    allow_commands(&mut compiled.plan, &test).map_err(PlanError::Plan)?;

    compiled.plan.secrets.push(PRIVATE_SETTINGS.to_owned());
    compiled.secrets.0.insert(PRIVATE_SETTINGS.to_owned(), std::mem::take(&mut test.private));
    record_variables(&mut compiled, &test, options.public);
    compiled.files = test.files;

    compiled.plan.validate().map_err(PlanError::Plan)?;
    Ok(compiled)
}

/// Records the variables that the file may read, and those that set Locust's own options. Their
/// private values are hidden, and so are those of the file's own options.
fn record_variables(compiled: &mut Compiled, test: &Description, public: &[String]) {
    let Compiled { plan, secrets, variables: usage, .. } = compiled;
    let others =
        if test.reads_any_variable { OtherVariables::Any } else { OtherVariables::OfRuntime };
    *usage = VariableUse { names: test.variable_names.clone(), others };

    let of_locust = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with("LOCUST_"));
    let mut variables: BTreeMap<String, String> = of_locust.chain(test.variables.clone()).collect();
    variables.retain(|name, _| usage.may_read(name));

    plan.invocation.get_or_insert_default().public = Some(public.iter().cloned().collect());
    let mut recorder = ArgumentRecorder::new(plan, secrets);
    // The command line has these options already, so only their values matter here.
    for (name, value) in &test.custom_options {
        recorder.variable(name, value);
    }
    let recorded = variables.iter().map(|(name, value)| recorder.variable(name, value));
    plan.invocation.get_or_insert_default().variables.extend(recorded);
    recorder.hide_values(plan, secrets);
}

struct GeneratedFile {
    content: Value,
    /// The name of the Python class, by the name of its workflow.
    classes: BTreeMap<String, String>,
}

/// Writes a test file with the thresholds, and a workflow of placeholder steps for each user class.
fn generate_test_file(
    test: &Description,
    options: PlanOptions<'_>,
) -> Result<GeneratedFile, PlanError> {
    // The pace selects the kind of load: users over time, a number of iterations, or a rate.
    // Classes without any load are left out.
    let loads = class_loads(test, options.pace);
    if loads.is_empty() {
        return Err(PlanError::NoUsers);
    }

    let names = request_names(options.thresholds)?;
    let steps = placeholders(&names);
    let graceful_stop = duration_text(test.stop_seconds);
    let mut workflows = Map::new();
    let mut classes = BTreeMap::new();
    for ClassLoad { class, load } in loads {
        let name = workflow_name(&class.name, &workflows);
        let workflow = json!({ "load": load, "graceful_stop": graceful_stop, "steps": steps });
        workflows.insert(name.clone(), workflow);
        classes.insert(name, class.name.clone());
    }

    let content = json!({
        "name": test.name,
        // Python serializes requests as HTTP/1.1, so the runtime refuses any other version.
        "defaults": { "http": { "version": "1.1" } },
        "run": { "deadline": duration_text(test.seconds + DEADLINE_MARGIN_S) },
        "workflows": workflows,
        "thresholds": options.thresholds,
    });
    Ok(GeneratedFile { content, classes })
}

fn attach_blob(compiled: &mut Compiled, bytes: Vec<u8>) -> BlobHash {
    let hash = BlobHash::of(&bytes);
    compiled.blobs.push((hash, bytes));
    hash
}

/// Gives each workflow a single step that runs the tasks of its class. The plan keeps the names and
/// tags of the placeholders, under which the requests are counted.
fn replace_placeholders(
    plan: &mut Plan,
    classes: &BTreeMap<String, String>,
    launch: BlobHash,
    archive: Option<BlobHash>,
) -> Result<(), PlanError> {
    for workflow in &mut plan.workflows {
        let class = classes.get(&workflow.name);
        let first_action = workflow.steps.first().map(|step| &step.action);
        let (Some(class), Some(Action::Request(first))) = (class, first_action) else {
            return Err(PlanError::NotAUserClass(workflow.name.clone()));
        };

        let task = LocustStep { step: first.step, class: class.clone(), launch, archive };
        workflow.steps = vec![Step { when: None, name: None, action: Action::Locust(task.into()) }];
    }
    Ok(())
}

/// Replaces the defaults of test files where Locust behaves differently.
fn apply_locust_rules(plan: &mut Plan, test: &Description) {
    // Locust has one stop timeout, both for ramping down and for the end of the test.
    for workflow in &mut plan.workflows {
        if let Load::RampingVus { graceful_ramp_down, .. } = &mut workflow.load {
            *graceful_ramp_down = workflow.graceful_stop;
        }
    }

    plan.policies = Policies {
        runs_until_stopped: !test.has_end,
        short_ramp: test.short_ramp,
        keeps_processes: test.launch.settings["reads_worker_index"] == true,
        ..locustfile_policies()
    };
    plan.needs.insert(Capabilities::PYTHON);
    plan.run.warmup = plan.run.warmup.max(Duration::from_secs_f64(test.warmup_seconds));
    plan.net.connect_timeout = CONNECT_TIMEOUT;
    plan.net.tls_timeout = CONNECT_TIMEOUT;
}

/// Lets Locust's runner set the number of users, if the test needs that.
fn allow_commands(plan: &mut Plan, test: &Description) -> Result<(), InvalidPlan> {
    let director = match test.load_source {
        LoadSource::Plan => return Ok(()),
        LoadSource::PlanThenRunner => Director::Optional,
        LoadSource::Runner => Director::Required,
    };

    plan.run.cores = test.processes.or(plan.run.cores);
    plan.set_director(director)
}

/// Returns the rules that spread and count users as Locust does.
fn locustfile_policies() -> Policies {
    Policies {
        time_base: TimeBase::UntilLastVu,
        core_spread: CoreSpread::SameMixOnEachCore,
        names_requests_at_run_time: true,
        has_external_requests: true,
        iterations_are_tasks: true,
        ..Policies::default()
    }
}

fn compile_file(file: &Value, sets: &[(String, String)]) -> Result<Compiled, PlanError> {
    match unsupported_override(sets, &LOCUSTFILE_SETTINGS) {
        Some(path) if path == "target" => return Err(PlanError::TargetOverride),
        Some(path) => return Err(PlanError::UnusedOverride(path)),
        None => {}
    }

    let options = CompileOptions {
        protocols: Registry::default(),
        name: "the flags",
        sets,
        environment: &|name| std::env::var(name).ok(),
        read_file: &|path, _| hyperscale_system::files::read_input(path).map_err(Into::into),
        read_script: &no_scripts,
    };
    let mut compiled = hyperscale_yaml::compile(file.to_string().as_bytes(), &options)
        .map_err(PlanError::Invalid)?;
    if compiled.plan.net.bandwidth.is_some() {
        return Err(PlanError::BandwidthLimit);
    }

    // The generated text would mean nothing to the user.
    compiled.plan.source = None;
    compiled.warnings.iter_mut().for_each(|warning| warning.location = None);
    Ok(compiled)
}

/// The names of requests that thresholds select with `{name=X}`, or exclude with `{name=!X}`.
fn request_names(thresholds: &[String]) -> Result<BTreeSet<&str>, PlanError> {
    let mut names = BTreeSet::new();
    for threshold in thresholds {
        let Some((_, rest)) = threshold.split_once('{') else { continue };
        let Some((filter, _)) = rest.rsplit_once('}') else { continue };
        for (key, value) in filter.split(',').filter_map(|tag| tag.split_once(['=', ':'])) {
            if key.trim() == NAME_TAG {
                names.insert(value.trim().trim_start_matches('!'));
            }
        }
    }

    if let Some(name) = names.iter().find(|name| name.contains('*')) {
        return Err(PlanError::WildcardName((*name).to_owned()));
    }
    Ok(names)
}

/// A step for all requests, and one for each name. The last step stands for exceptions, so that
/// thresholds can select failed iterations.
fn placeholders(names: &BTreeSet<&str>) -> Value {
    let request =
        |name: String, tags| json!({ "name": name, "get": "http://localhost/", "tags": tags });

    let mut steps = vec![request("requests".to_owned(), json!({}))];
    for name in names {
        let number = steps.len() + 1;
        steps.push(request(format!("requests {number}"), json!({ NAME_TAG: name })));
    }
    steps.push(json!({ "fail": "exception" }));
    Value::Array(steps)
}

/// Python allows more characters in a name than a test file does.
fn workflow_name(class: &str, taken: &Map<String, Value>) -> String {
    let mut name = class.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
    while taken.contains_key(&name) {
        name.push('_');
    }
    name
}
