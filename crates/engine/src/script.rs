//! VUs that run a script: the script asks, this side answers over the VU's own connections.

use std::borrow::Cow;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyperscale_expr::{EvalError, Render as _};
use hyperscale_metrics::MetricKind;
use hyperscale_model::{BlobHash, Outcome};
use hyperscale_net::{Failure, clock};
use hyperscale_plan::expr::{Expr, Value, Var};
use hyperscale_plan::{Action, JsonTemplate, Load, LoadKind, ScriptPart, ScriptStep, Workflow};
use hyperscale_protocols::{
    Address, Answer, Extent, Files, KEPT_BYTES_MAX, Keep, PlainRequest, Ready, Trace, encode, find,
    prepare, readable_body,
};
use hyperscale_script::{
    Ask, BodyAs, Bundle, CallAnswer, CookieAsk, Host, HttpAnswer, HttpOptions, HttpRequest,
    InstanceInfo, Kind, Level, Limits, Next, Place, Program, ProtocolAsk, Reply, ScenarioInfo,
    SharedArrays, Tags, Thrown, Timings, Vu,
};
use serde::Deserialize;
use tokio::task::yield_now;

use crate::meters::Known;
use crate::run::Run;
use crate::transcript::Transcript;
use crate::user::{Flight, Flow, User, example};
use crate::{Stop, Work};

/// VUs that share a realm: with more, its memory takes long to tidy up.
const VUS_PER_REALM: u64 = 1_000;
/// Iterations of a VU before which its successors begin to count.
const ITERATIONS_MAX: u64 = 1 << 28;
/// URLs of a script that are read once, and the longest of them.
const ADDRESSES_MAX: usize = 1_000;
const ADDRESS_BYTES_MAX: usize = 1 << 10;
/// Requests of `http.asyncRequest()` that a VU has on their way.
const ASYNC_MAX: usize = 1_000;
/// Memory that a script can ask for, for each VU.
const MEMORY_MIB_MAX: usize = 4 << 10;
/// Protocols that modules of scripts use, beside HTTP.
const PROTOCOLS: &[&str] = &["websocket", "grpc"];
/// How messages about `setup()` and `teardown()` that took too long begin.
const TIMED_OUT: &str = "it timed out after";
/// Metric that counts exceptions.
const ERRORS: &str = "script_errors";
/// Metric that counts calls of `exec.test.fail()`.
const FAILS: &str = "test_failed";

/// A call of a script, ready to be made.
pub(crate) struct ScriptOp {
    pub(crate) step: ScriptStep,
    source: Rc<Source>,
    /// The argument, if it is always the same.
    argument: OnceCell<Option<Arc<str>>>,
    numbers: OnceCell<Numbers>,
}

/// A script on one core.
pub(crate) struct Source {
    bundle: Rc<Bundle>,
    settings: Settings,
    environment: Rc<str>,
    shared: Arc<SharedArrays>,
    /// Those that were read before.
    addresses: RefCell<HashMap<String, Rc<Address>>>,
    /// One program for each so many VUs.
    programs: RefCell<BTreeMap<u64, Rc<Program>>>,
    /// When the next request may go, if the script limits them.
    next_request: Cell<Option<Instant>>,
}

/// What the options of a script say about requests.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Settings {
    max_redirects: Option<u32>,
    user_agent: Option<String>,
    batch: Option<usize>,
    batch_per_host: Option<usize>,
    discard_response_bodies: Option<bool>,
    throw: Option<bool>,
    /// Most requests per second of the whole test.
    rps: Option<f64>,
    /// Milliseconds.
    min_iteration_duration: Option<f64>,
    /// Milliseconds.
    setup_timeout: Option<f64>,
    /// Milliseconds.
    teardown_timeout: Option<f64>,
    system_tags: Option<Vec<String>>,
    scenarios: serde_json::Value,
    ext: Extensions,
}

impl Settings {
    /// Whether requests have a tag without being given it.
    fn has_tag(&self, name: &str) -> bool {
        match &self.system_tags {
            Some(tags) => tags.iter().any(|tag| tag == name),
            None => name != "ip",
        }
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Extensions {
    hyperscale: Own,
}

/// Limits that only this system has.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
struct Own {
    /// MiB for the values of a VU.
    memory: Option<usize>,
    /// Seconds that a script may compute without a pause.
    stretch: Option<f64>,
}

impl std::fmt::Debug for ScriptOp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScriptOp").field("step", &self.step).finish_non_exhaustive()
    }
}

impl ScriptOp {
    fn new(step: &ScriptStep, source: Rc<Source>) -> Self {
        let step = step.clone();
        Self { step, source, argument: OnceCell::new(), numbers: OnceCell::new() }
    }
}

/// The scripts that the steps of a workflow call, each read once.
#[derive(Default)]
pub(crate) struct Sources(BTreeMap<usize, Rc<Source>>);

impl Sources {
    pub(crate) fn op(
        &mut self,
        step: &ScriptStep,
        work: &Work,
        shared: &Arc<SharedArrays>,
    ) -> Result<ScriptOp, EvalError> {
        let Work { plan, blobs, secrets, .. } = work;
        let at = step.script.get();
        if let Some(source) = self.0.get(&at) {
            let source = Rc::clone(source);
            return Ok(ScriptOp::new(step, source));
        }
        let script = plan.scripts.get(at).ok_or_else(|| unknown("script"))?;
        let bytes = blobs.get(&script.bundle).ok_or_else(|| unknown("script's code"))?;
        let bundle: Bundle = serde_json::from_slice(bytes)
            .map_err(|error| EvalError(format!("invalid script: {error}")))?;
        let settings = Settings::deserialize(&bundle.options)
            .map_err(|error| EvalError(format!("invalid options: {error}")))?;
        let mut variables = plan.env.clone();
        let is_variable = |name: &String| Some(name) != plan.http.tls.key_secret.as_ref();
        let secrets = secrets.0.iter().filter(|(name, _)| is_variable(name));
        variables.extend(secrets.map(|(name, value)| (name.clone(), value.clone())));
        variables.extend(step.env.clone());
        let environment = serde_json::json!(variables).to_string();
        let source = Source {
            bundle: Rc::new(bundle),
            settings,
            environment: environment.into(),
            shared: Arc::clone(shared),
            addresses: RefCell::default(),
            programs: RefCell::default(),
            next_request: Cell::new(None),
        };
        // Whether its code can be read at all is known before the load begins.
        source.program(0).map_err(EvalError)?;
        let source = Rc::new(source);
        self.0.insert(at, Rc::clone(&source));
        Ok(ScriptOp::new(step, source))
    }
}

fn unknown(what: &str) -> EvalError {
    EvalError(format!("the {what} is missing on this worker"))
}

impl Source {
    fn address(&self, url: &str) -> Result<Rc<Address>, String> {
        let mut known = self.addresses.borrow_mut();
        if let Some(address) = known.get(url) {
            return Ok(Rc::clone(address));
        }
        let address = Rc::new(Address::parse(url)?);
        if url.len() <= ADDRESS_BYTES_MAX {
            if known.len() >= ADDRESSES_MAX {
                known.clear(); // Each request has another one.
            }
            known.insert(url.to_owned(), Rc::clone(&address));
        }
        Ok(address)
    }

    fn program(&self, vu: u64) -> Result<Rc<Program>, String> {
        let number = vu / VUS_PER_REALM;
        if let Some(program) = self.programs.borrow().get(&number) {
            return Ok(Rc::clone(program));
        }
        let Own { memory, stretch } = self.settings.ext.hyperscale;
        let usual = Limits::default();
        let limits = Limits {
            memory: memory.map_or(usual.memory, |mib| mib.min(MEMORY_MIB_MAX) << 20),
            stretch: stretch.map_or(usual.stretch, |seconds| {
                Duration::try_from_secs_f64(seconds).unwrap_or(usual.stretch)
            }),
        };
        let program = Program::new(&self.bundle, limits, Arc::clone(&self.shared));
        let program = Rc::new(program.map_err(|error| error.to_string())?);
        self.programs.borrow_mut().insert(number, Rc::clone(&program));
        Ok(program)
    }
}

/// What a VU has of its script.
pub(crate) struct ScriptVu {
    vu: Vu,
    host: Rc<VuHost>,
    source: Rc<Source>,
}

/// The script's view of its VU and of the load.
struct VuHost {
    run: Rc<Run>,
    place: Cell<Place>,
    source: Rc<Source>,
    tags: Vec<(String, String)>,
}

impl VuHost {
    /// Whether a value has a tag, by what came with it, and the scenario.
    fn has_tag(&self, tags: &Tags<'_>, name: &str, wanted: &str) -> bool {
        let found = tags.get(name);
        match name {
            _ if found.is_some() => found == Some(wanted),
            "scenario" => self.run.workflow().name == wanted,
            _ => wanted.is_empty(),
        }
    }

    fn now(&self) -> Duration {
        self.run.job_time(clock::now()).unwrap_or_default()
    }

    /// Counts values that have the same tags. `has` knows more of them, or says nothing.
    fn count(
        &self,
        values: &[(usize, f64)],
        tags: &Tags<'_>,
        has: impl Fn(&str, &str) -> Option<bool>,
    ) {
        let (mut recorder, meters) = (self.run.recorder.borrow_mut(), self.run.meters.borrow());
        let now = self.now();
        let has = |name: &str, wanted: &str| {
            let own = if tags.get(name).is_none() { has(name, wanted) } else { None };
            own.unwrap_or_else(|| self.has_tag(tags, name, wanted))
        };
        for &value in values {
            meters.record(&mut recorder, value, now, has);
        }
    }

    fn count_one(&self, metric: Known, value: f64, tags: &Tags<'_>) {
        self.count(&[(metric as usize, value)], tags, |_, _| None);
    }

    /// Shows each line of a text.
    fn say(&self, text: &str) {
        if !text.contains('\n') {
            return self.run.log(text);
        }
        // A secret may have several lines, too.
        self.run.work.secrets.mask(text).split('\n').for_each(|line| self.run.log(line));
    }

    /// Counts an exception, and shows the first one of its kind.
    fn count_error(&self, thrown: &Thrown) {
        let place = thrown.stack.first().map_or(String::new(), |call| format!(" at {call}"));
        let text = self.run.work.secrets.mask(&format!("{}{place}", thrown.message));
        let is_first = {
            let mut recorder = self.run.recorder.borrow_mut();
            let mut meters = self.run.meters.borrow_mut();
            meters.error(&mut recorder, ERRORS, &text, self.now())
        };
        if is_first {
            self.run.log(&format!("error: {thrown}"));
        }
    }
}

impl Host for VuHost {
    fn place(&self) -> Place {
        self.place.get()
    }

    fn scenario(&self) -> ScenarioInfo {
        let (run, workflow) = (&self.run, self.run.workflow());
        let now = clock::now();
        let (elapsed, whole) = (run.load_time(now), workflow.load.duration());
        let started = Duration::from_millis(clock::wall_millis()).saturating_sub(elapsed);
        let executor = match workflow.load {
            Load::Once { .. } => "shared-iterations", // What k6 runs once, it calls so.
            _ => workflow.load.executor(),
        };
        ScenarioInfo {
            name: workflow.name.clone(),
            executor: executor.to_owned(),
            started: (started.as_secs_f64() * 1e3).floor(),
            progress: (elapsed.as_secs_f64() / whole.as_secs_f64().max(1e-9)).min(1.0),
        }
    }

    fn tags(&self) -> Vec<(String, String)> {
        self.tags.clone()
    }

    fn instance(&self) -> InstanceInfo {
        let milliseconds = self.now().as_secs_f64() * 1e3;
        let (completed, interrupted, active) = self.run.so_far();
        let initialized = u64::from(self.run.workflow().load.vus_max());
        InstanceInfo { completed, interrupted, active, initialized, milliseconds }
    }

    fn metric(&self, name: &str, kind: Kind, is_time: bool) -> Result<usize, String> {
        let kind = match kind {
            Kind::Counter => MetricKind::Counter,
            Kind::Gauge => MetricKind::Gauge,
            Kind::Rate => MetricKind::Rate,
            Kind::Trend => MetricKind::Distribution,
        };
        let mut recorder = self.run.recorder.borrow_mut();
        self.run.meters.borrow_mut().number(name, kind, is_time, &mut recorder)
    }

    fn record(&self, metric: usize, value: f64, tags: &Tags<'_>) {
        // Times of scripts are milliseconds.
        let is_time = self.run.meters.borrow().is_time(metric);
        let value = if is_time { value / 1e3 } else { value };
        self.count(&[(metric, value)], tags, |_, _| None);
    }

    fn check(&self, name: &str, passed: bool, tags: &Tags<'_>) {
        let has_parts = {
            let mut recorder = self.run.recorder.borrow_mut();
            let mut meters = self.run.meters.borrow_mut();
            meters.check(&mut recorder, (tags.group, name), passed, self.now());
            meters.has_parts(Known::Checks as usize)
        };
        if has_parts {
            let value = f64::from(u8::from(passed));
            let is_it = |tag: &str, wanted: &str| (tag == "check").then(|| wanted == name);
            self.count(&[(Known::Checks as usize, value)], tags, is_it);
        }
    }

    fn group_ended(&self, milliseconds: f64, tags: &Tags<'_>) {
        let seconds = milliseconds / 1e3;
        {
            let mut recorder = self.run.recorder.borrow_mut();
            let mut meters = self.run.meters.borrow_mut();
            meters.group(&mut recorder, tags.group, seconds, self.now());
        }
        self.count_one(Known::GroupDuration, seconds, tags);
    }

    fn log(&self, level: Level, text: &str) {
        match level {
            Level::Debug => {}
            Level::Info => self.say(text),
            Level::Warn => self.say(&format!("warning: {text}")),
            Level::Error => self.say(&format!("error: {text}")),
        }
    }

    fn open(&self, module: &str, path: &str) -> Result<Vec<u8>, String> {
        let files = &self.source.bundle.files;
        let found = [format!("{module}\n{path}"), path.to_owned()]
            .iter()
            .find_map(|name| files.get(name))
            .and_then(|hash| hash.parse::<BlobHash>().ok())
            .and_then(|hash| self.run.work.blobs.get(&hash));
        let why = || {
            format!(
                "cannot open {path:?}: only files that the script opens when it is first loaded travel with it"
            )
        };
        found.map(|bytes| bytes.to_vec()).ok_or_else(why)
    }

    fn secret(&self, name: &str) -> Option<String> {
        self.run.work.secrets.0.get(name).cloned()
    }

    fn options(&self) -> String {
        self.source.bundle.options.to_string()
    }

    fn abort(&self, why: &str) {
        self.run.abort(why.to_owned(), Stop::Now);
    }

    fn fail(&self, why: &str) {
        let mut recorder = self.run.recorder.borrow_mut();
        let is_first = self.run.meters.borrow_mut().error(&mut recorder, FAILS, why, self.now());
        drop(recorder);
        if is_first {
            self.run.log(&format!("error: the script marked the test as failed: {why}"));
        }
    }
}

/// Whether a workflow is a scenario of a script.
pub(crate) fn is_scenario(workflow: &Workflow) -> bool {
    let first = workflow.steps.first().map(|step| &step.action);
    matches!(first, Some(Action::Script(step)) if step.part == ScriptPart::Iteration)
}

/// VUs of a workflow, for their numbers.
#[derive(Debug, Clone, Copy)]
struct Vus {
    /// Those that exist from the start.
    first: u64,
    all: u64,
    from: Duration,
    until: Duration,
}

/// Numbers of a workflow's VUs, from 1, as k6 has them: those that exist from the start come first, of
/// all workflows, then those that are added when they are needed.
#[derive(Debug, Clone, Copy, Default)]
struct Numbers {
    /// VUs that exist from the start, and the numbers before theirs.
    first: u64,
    before_first: u64,
    /// The numbers before those of the other VUs.
    before_others: u64,
}

impl Numbers {
    /// The numbers of each workflow, unique among those that run at the same time; and the VUs of all
    /// that exist from the start.
    fn of_all(workflows: &[Vus]) -> (Vec<Self>, u64) {
        let mut all: Vec<Self> = Vec::new();
        for next in workflows {
            let meets =
                |(other, _): &(&Vus, &Self)| next.from < other.until && other.from < next.until;
            let before = || workflows.iter().zip(&all).filter(meets);
            let firsts = before().map(|(_, known)| known.before_first + known.first);
            let others =
                before().map(|(other, known)| known.before_others + other.all - other.first);
            let (before_first, before_others) =
                (firsts.max().unwrap_or(0), others.max().unwrap_or(0));
            all.push(Self { first: next.first, before_first, before_others });
        }
        let firsts = all.iter().map(|known| known.before_first + known.first).max().unwrap_or(0);
        all.iter_mut().for_each(|numbers| numbers.before_others += firsts);
        (all, firsts)
    }

    /// The number of a VU, which is counted from 0 within its workflow.
    const fn of(&self, vu: u64) -> u64 {
        match vu.checked_sub(self.first) {
            None => self.before_first + vu + 1,
            Some(other) => self.before_others + other + 1,
        }
    }
}

impl ScriptOp {
    /// The numbers of its VUs. Who asks first also tells how many there are.
    fn numbers(&self, run: &Run) -> Numbers {
        *self.numbers.get_or_init(|| {
            let is_load = |known: &&Workflow| match known.steps.first().map(|step| &step.action) {
                Some(Action::Script(step)) => step.part == ScriptPart::Iteration,
                _ => true,
            };
            let vus = |workflow: &Workflow| {
                let all = u64::from(workflow.load.vus_max());
                let first = &self.source.settings.scenarios[&workflow.name]["preAllocatedVUs"];
                let first = first.as_u64().or_else(|| first.as_str()?.parse().ok());
                let from = workflow.start_after;
                let until = from + workflow.load.duration() + workflow.graceful_stop;
                Vus { first: first.map_or(all, |first| first.min(all)), all, from, until }
            };
            let loads = || run.plan().workflows.iter().filter(is_load);
            let (numbers, first) = Numbers::of_all(&loads().map(vus).collect::<Vec<_>>());
            if self.step.part != ScriptPart::Step {
                #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
                let value = (Known::VusMax as usize, first as f64);
                let at = run.job_time(clock::now()).unwrap_or_default();
                run.meters.borrow().record(&mut run.recorder.borrow_mut(), value, at, |_, _| false);
            }
            let own = loads().position(|known| known.name == run.workflow().name);
            own.and_then(|own| numbers.get(own).copied()).unwrap_or_default()
        })
    }
}

impl User {
    /// Calls a function of a script.
    pub(crate) async fn script(&mut self, op: &ScriptOp) -> Result<Flow, EvalError> {
        let run = Rc::clone(&self.run);
        let argument = match op.argument.get() {
            Some(argument) => argument.clone(),
            None => self.argument(op)?,
        };
        if argument.is_none() && op.step.part == ScriptPart::Teardown && op.step.argument.is_some()
        {
            return Ok(Flow::Next); // setup() did not end well: there is nothing to clean up.
        }
        let begun = clock::now();
        // Without the script, a VU that is cut here has none to go on with.
        let mut script =
            match self.script.take().filter(|known| Rc::ptr_eq(&known.source, &op.source)) {
                Some(script) => script,
                None => match self.load_script(op).await {
                    Ok(script) => script,
                    Err(thrown) => return self.on_thrown(op, &thrown),
                },
            };
        script.host.place.set(self.script_place(&run, op));
        let wants_result = op.step.result.is_some();
        let called = script.vu.call(&op.step.function, argument, wants_result);
        let result = match called {
            Ok(()) => match op.step.part {
                // What is rare must not make every call larger.
                ScriptPart::Setup | ScriptPart::Teardown => {
                    Box::pin(self.follow_in_time(&mut script, op)).await
                }
                ScriptPart::Iteration | ScriptPart::Step => self.follow(&mut script, op).await,
            },
            Err(error) => Err(no_stack(&error)),
        };
        if op.step.part == ScriptPart::Iteration {
            let took = clock::now().saturating_duration_since(begun).as_secs_f64();
            script.vu.with_tags(&[], |tags| {
                let tags = Tags { group: "", ..*tags };
                script.host.count_one(Known::Iterations, 1.0, &tags);
                script.host.count_one(Known::IterationDuration, took, &tags);
            });
            if let Some(least) = op.source.settings.min_iteration_duration {
                let least = Duration::try_from_secs_f64(least / 1e3).unwrap_or_default();
                clock::sleep_until(begun + least).await;
            }
        }
        let flow = match result {
            Ok(result) => {
                if op.step.part == ScriptPart::Setup
                    && let (Some(transcript), Some(json)) = (&run.transcript, &result)
                {
                    transcript.setup_data(json.clone());
                }
                if let Some(local) = op.step.result {
                    let json = result.as_deref().unwrap_or("null"); // It has returned nothing.
                    let value = serde_json::from_str(json).map_err(|e| EvalError(e.to_string()))?;
                    self.set(local, Value::from_json(&value));
                }
                Ok(Flow::Next)
            }
            Err(thrown) if thrown.is_stopped && run.stopping().is_some() => {
                Ok(Flow::EndVu) // It has ended the test.
            }
            Err(thrown) => {
                script.host.count_error(&thrown);
                self.on_thrown(op, &thrown)
            }
        };
        self.script = Some(script);
        flow
    }

    fn on_thrown(&mut self, op: &ScriptOp, thrown: &Thrown) -> Result<Flow, EvalError> {
        match op.step.part {
            ScriptPart::Iteration => Ok(Flow::Next),
            ScriptPart::Setup | ScriptPart::Teardown => {
                self.run.abort(format!("{}() failed: {thrown}", op.step.function), Stop::Graceful);
                Ok(Flow::EndVu)
            }
            ScriptPart::Step => Err(EvalError(thrown.to_string())),
        }
    }

    /// The argument of a call, as JSON. What another workflow has published stays the same.
    fn argument(&mut self, op: &ScriptOp) -> Result<Option<Arc<str>>, EvalError> {
        let Some(argument) = &op.step.argument else { return Ok(None) };
        let constant = match argument {
            JsonTemplate::Constant(json) => Some(json.clone()),
            JsonTemplate::Placeholder(Expr::Var(Var::Published(workflow, name))) => {
                let published = self.run.work.context.get(*workflow, name);
                published.map(|value| value.to_json().to_string())
            }
            other => {
                let mut json = String::new();
                self.evaluate(|scope| other.render(scope, &mut json))?;
                return Ok(Some(json.into()));
            }
        };
        Ok(op.argument.get_or_init(|| constant.map(Arc::from)).clone())
    }

    /// Where the script is. `setup()` and `teardown()` belong to no VU.
    fn script_place(&self, run: &Run, op: &ScriptOp) -> Place {
        let numbers = op.numbers(run);
        if matches!(op.step.part, ScriptPart::Setup | ScriptPart::Teardown) {
            return Place::default();
        }
        // Looping VUs that replace those of a lost worker cannot know how far these had come.
        let attempts = match run.workflow().load.kind() {
            LoadKind::Looping => u64::from(run.work.attempt.number.0).saturating_sub(1),
            LoadKind::Iterations | LoadKind::Arrivals => 0,
        };
        let users = u64::from(run.workflow().load.vus_max());
        Place {
            vu: numbers.of(self.place.user),
            iteration: self.place.iteration,
            iteration_in_test: self.place.row + attempts * ITERATIONS_MAX * users,
        }
    }

    async fn load_script(&mut self, op: &ScriptOp) -> Result<Box<ScriptVu>, Thrown> {
        let run = Rc::clone(&self.run);
        let own = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
        let host = Rc::new(VuHost {
            place: Cell::new(self.script_place(&run, op)),
            source: Rc::clone(&op.source),
            tags: op.step.tags.iter().map(own).collect(),
            run,
        });
        let failed = |message: String| Thrown { message, stack: Vec::new(), is_stopped: false };
        let program = op.source.program(self.place.user).map_err(failed)?;
        let as_host: Rc<dyn Host> = Rc::<VuHost>::clone(&host);
        let vu = program.vu(as_host).map_err(|error| failed(error.to_string()))?;
        let mut script = Box::new(ScriptVu { vu, host, source: Rc::clone(&op.source) });
        let environment = Rc::clone(&op.source.environment);
        script.vu.load(environment).map_err(|error| no_stack(&error))?;
        match self.follow(&mut script, op).await {
            Ok(_) => Ok(script),
            Err(thrown) => {
                script.host.count_error(&thrown);
                Err(thrown)
            }
        }
    }

    async fn follow_in_time(
        &mut self,
        script: &mut ScriptVu,
        op: &ScriptOp,
    ) -> Result<Option<String>, Thrown> {
        let settings = &op.source.settings;
        let limit = match op.step.part {
            ScriptPart::Setup => settings.setup_timeout,
            _ => settings.teardown_timeout,
        };
        let limit = limit.and_then(|limit| Duration::try_from_secs_f64(limit / 1e3).ok());
        let limit = limit.unwrap_or(Duration::from_secs(60));
        match tokio::time::timeout(limit, self.follow(script, op)).await {
            Ok(result) => result,
            Err(_late) => {
                script.vu.cut();
                let message = format!("{TIMED_OUT} {limit:?}");
                Err(Thrown { message, stack: Vec::new(), is_stopped: false })
            }
        }
    }

    /// Does what the script asks for until its call is over.
    async fn follow(
        &mut self,
        script: &mut ScriptVu,
        op: &ScriptOp,
    ) -> Result<Option<String>, Thrown> {
        let mut reply = Reply::Done;
        loop {
            reply = match script.vu.step(reply) {
                Next::Over(result) => return result,
                Next::Asks(Ask::Turn) => {
                    yield_now().await;
                    Reply::Done
                }
                Next::Asks(Ask::Sleep(time)) => {
                    clock::sleep_until(clock::now() + time.min(Duration::from_secs(86_400 * 365)))
                        .await;
                    Reply::Done
                }
                Next::Asks(Ask::Cookies { jar, url, what }) => self.cookies(jar, &url, what),
                // These must not take memory while the VU waits for anything else.
                Next::Asks(Ask::Http(requests)) => {
                    Box::pin(self.requests(requests, script, op)).await
                }
                Next::Asks(Ask::Call(asked)) => {
                    Reply::Call(Box::new(Box::pin(self.talk(*asked, op)).await))
                }
            };
        }
    }

    fn cookies(&mut self, jar: u32, url: &str, what: CookieAsk) -> Reply {
        let sessions = &mut self.net.sessions;
        sessions.exchange_jar(jar);
        let reply = match what {
            CookieAsk::Get => Reply::Cookies(sessions.cookies_for(url)),
            CookieAsk::Set(cookie) => match sessions.set_cookie(url, &cookie) {
                Ok(()) => Reply::Done,
                Err(why) => Reply::Refused(format!("invalid cookie: {why}")),
            },
            CookieAsk::Remove(name) => {
                sessions.remove_cookies(url, name.as_deref());
                Reply::Done
            }
        };
        sessions.exchange_jar(jar);
        reply
    }

    /// Takes a step of another protocol. Connections and calls count as requests; messages do not.
    async fn talk(&mut self, asked: ProtocolAsk, op: &ScriptOp) -> CallAnswer {
        let run = Rc::clone(&self.run);
        let failed = |error: String| CallAnswer { error, ..CallAnswer::default() };
        let (ready, label) = match prepared(&asked, &run, &op.source.bundle) {
            Ok(prepared) => prepared,
            Err(why) => return CallAnswer { is_mistake: true, ..failed(why) },
        };
        let mut start = clock::now();
        if !run.lease.holds(start) {
            start = run.lease.held().await;
        }
        let User { net, watchdog, .. } = self;
        net.kept.clear();
        let (trace, keep) = (Trace::default(), Keep::All(KEPT_BYTES_MAX));
        let mut answer = Answer::new(&trace, keep, &mut net.kept, net.notes.as_deref_mut());
        let call = ready.call(&run.protocols, &mut net.sessions, &mut answer);
        let result = watchdog.limit(start, asked.timeout, None, pin!(call)).await;
        let (reason, extent) = (std::mem::take(&mut answer.reason), answer.extent);
        let is_late = result.is_none();
        let result =
            result.unwrap_or_else(|| Err(Failure::new(Outcome::Timeout, "request timeout")));
        let (outcome, error) = match result {
            Ok(outcome) => (outcome, reason),
            Err(failure) => (failure.outcome, failure.message),
        };
        let status = trace.status.get();
        // Types that only the server knows tell late what is wrong with a call.
        let is_mistake =
            outcome == Outcome::Protocol && extent == Extent::Whole && trace.bytes_out.get() == 0;
        if let Some(label) = label.filter(|_| extent != Extent::Begun && !is_mistake) {
            self.has_requested = true;
            let from = self.intended.take();
            let (from, start) = match extent {
                Extent::Ended(since) => (since, since),
                Extent::Whole | Extent::Begun => (from.unwrap_or(start), start),
            };
            let mut flight = Flight { run: &run, step: op.step.step, from, start, trace };
            let sample = flight.sample(outcome, clock::now());
            let mut recorder = run.recorder.borrow_mut();
            let part = recorder.part(op.step.step, &label);
            recorder.request_of_part(part, &sample);
            drop(recorder);
            let trace = std::mem::take(&mut flight.trace);
            flight.land_as(&sample, trace.resent.get());
        }
        let kept = &mut self.net.kept;
        let body = (outcome == Outcome::Ok).then(|| kept.body.clone());
        let is_binary = kept.header("type").as_deref() == Some("binary");
        let head = String::from_utf8_lossy(&kept.head).into_owned();
        kept.free_large();
        CallAnswer { error, is_late, status, body, is_binary, is_mistake, head }
    }

    async fn requests(
        &mut self,
        mut requests: Vec<HttpRequest>,
        script: &ScriptVu,
        op: &ScriptOp,
    ) -> Reply {
        let settings = &op.source.settings;
        let throws = settings.throw == Some(true);
        let answers = match requests.len() {
            1 => match requests.pop() {
                Some(request) => vec![Box::new(self.fetch(request, script, op).await)],
                None => Vec::new(),
            },
            _ => self.batch(requests, script, op).await,
        };
        match answers.iter().find(|answer| throws && !answer.error.is_empty()) {
            Some(failed) => Reply::Refused(failed.error.clone()),
            None => Reply::Http(answers),
        }
    }

    /// Sends requests at once, as many as the options allow. Those that promises stand for do not wait for
    /// each other.
    async fn batch(
        &mut self,
        requests: Vec<HttpRequest>,
        script: &ScriptVu,
        op: &ScriptOp,
    ) -> Vec<Box<HttpAnswer>> {
        let settings = &op.source.settings;
        let host = |request: &HttpRequest| {
            request.url.split('/').nth(2).map(str::to_owned).unwrap_or_default()
        };
        let mut hosts: Vec<String> = requests.iter().map(host).collect();
        hosts.sort();
        hosts.dedup();
        let per_host = settings.batch_per_host.unwrap_or(6).max(1).saturating_mul(hosts.len());
        let is_async = |one: &HttpRequest| one.more.as_ref().is_some_and(|more| more.is_async);
        let most = match requests.iter().all(is_async) {
            true => ASYNC_MAX,
            false => settings.batch.unwrap_or(20).max(1).min(per_host),
        };
        let at_once = most.min(requests.len());
        let mut helpers = self.lend_helpers(at_once);
        let answers: RefCell<Vec<Option<Box<HttpAnswer>>>> =
            RefCell::new(requests.iter().map(|_| None).collect());
        let left = RefCell::new(requests.into_iter().enumerate());
        let work = helpers[..at_once].iter_mut().map(|helper| {
            let (left, answers) = (&left, &answers);
            Box::pin(async move {
                loop {
                    let Some((at, request)) = left.borrow_mut().next() else { return };
                    let answer = helper.fetch(request, script, op).await;
                    answers.borrow_mut()[at] = Some(Box::new(answer));
                }
            })
        });
        futures_util::future::join_all(work).await;
        self.take_helpers(helpers, at_once);
        answers.into_inner().into_iter().flatten().collect()
    }

    /// Sends a request and those that it is redirected to. Each counts.
    async fn fetch(
        &mut self,
        mut request: HttpRequest,
        script: &ScriptVu,
        op: &ScriptOp,
    ) -> HttpAnswer {
        self.has_requested = true;
        let settings = &op.source.settings;
        if let Some(rate) = settings.rps.filter(|rate| *rate > 0.0) {
            Box::pin(self.wait_for_turn(rate, &op.source)).await;
        }
        let more = request.more.take().unwrap_or_default();
        let jar = more.jar;
        self.net.sessions.exchange_jar(jar);
        let mut answer = self.fetch_with(&mut request, &more, script, op).await;
        self.net.sessions.exchange_jar(jar);
        request.more = Some(more);
        answer.request = request;
        let discards = settings.discard_response_bodies == Some(true);
        let body_as = answer.request.more.as_ref().and_then(|more| more.body_as);
        answer.body_as = body_as.unwrap_or(if discards { BodyAs::Nothing } else { BodyAs::Text });
        answer
    }

    /// Waits until another request keeps the test's limit of so many per second. Scenarios have equal shares
    /// of it, and cores their part.
    async fn wait_for_turn(&self, rate: f64, source: &Source) {
        let is_load = |workflow: &&Workflow| !matches!(workflow.load, Load::Once { .. });
        let scenarios = self.run.plan().workflows.iter().filter(is_load).count().max(1);
        #[expect(clippy::cast_precision_loss, reason = "there are few scenarios")]
        let rate = rate * self.run.slice.share() / scenarios as f64;
        let pause = Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::from_secs(3_600));
        let now = clock::now();
        let turn = source.next_request.get().map_or(now, |next| next.max(now));
        source.next_request.set(Some(turn + pause));
        clock::sleep_until(turn).await;
    }

    async fn fetch_with(
        &mut self,
        request: &mut HttpRequest,
        more: &HttpOptions,
        script: &ScriptVu,
        op: &ScriptOp,
    ) -> HttpAnswer {
        let (run, settings) = (Rc::clone(&self.run), &op.source.settings);
        let mut headers = more.headers.clone();
        let mut sent_cookies = String::new();
        let of_jar = self.net.sessions.cookies_for(&request.url);
        if !more.cookies.is_empty() || !of_jar.is_empty() {
            let replaced = |name: &str| {
                more.cookies.iter().any(|(known, _, replaces)| *replaces && known == name)
            };
            let own = more.cookies.iter().map(|(name, value, _)| (name, value));
            let kept = of_jar.iter().filter(|(name, _)| !replaced(name)).map(|(n, v)| (n, v));
            let pairs: Vec<String> =
                own.chain(kept).map(|(name, value)| format!("{name}={value}")).collect();
            sent_cookies = pairs.join("; ");
            let given = headers.iter_mut().find(|(name, _)| name.eq_ignore_ascii_case("cookie"));
            match given {
                Some((_, cookies)) => *cookies = format!("{cookies}; {sent_cookies}"),
                None if more.cookies.is_empty() => {} // The jar goes with the request by itself.
                None => headers.push(("Cookie".to_owned(), sent_cookies.clone())),
            }
        }
        if let Some(agent) = &settings.user_agent
            && !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("user-agent"))
        {
            headers.push(("User-Agent".to_owned(), agent.clone()));
        }
        let is_digest = more.auth.as_deref() == Some("digest");
        let mut body = std::mem::take(&mut request.body);
        let mut plain_body = None;
        if let Some(encodings) = &more.compression {
            plain_body = Some(body.clone());
            match encode(encodings, &body) {
                Some(encoded) => body = encoded,
                None => script.host.log(Level::Warn, &format!("cannot compress with {encodings}")),
            }
            headers.push(("Content-Encoding".to_owned(), encodings.clone()));
        }
        let method = &request.method;
        let ready = op.source.address(&request.url).and_then(|address| {
            let plain = PlainRequest { method, address: &address, headers, body, is_digest };
            Ready::plain(plain, run.context())
        });
        let mut ready = match ready {
            Ok(ready) => ready,
            Err(why) => {
                let failure = Failure::new(Outcome::Protocol, why);
                let hop = Hop { url: &request.url, method: &request.method, more, sent: None };
                return self.count_hop(hop, Err(failure), script);
            }
        };
        request.body = plain_body.unwrap_or_else(|| ready.head_and_body().1.to_vec());
        let timeout = more.timeout.unwrap_or(Duration::from_secs(60));
        let mut redirects = more.redirects.or(settings.max_redirects).unwrap_or(10);
        let is_read = more.body_as != Some(BodyAs::Nothing)
            && (more.body_as.is_some() || settings.discard_response_bodies != Some(true));
        let keep = Keep::All(if is_read { KEPT_BYTES_MAX } else { 0 });
        loop {
            let mut start = clock::now();
            if !run.lease.holds(start) {
                start = run.lease.held().await;
            }
            let from = self.intended.take().unwrap_or(start);
            let flight =
                Flight { run: &run, step: op.step.step, from, start, trace: Trace::default() };
            let User { net, watchdog, .. } = self;
            net.kept.clear();
            let keep = if net.notes.is_some() { Transcript::KEEP } else { keep };
            let mut answer =
                Answer::new(&flight.trace, keep, &mut net.kept, net.notes.as_deref_mut());
            let call = ready.call(&run.protocols, &mut net.sessions, &mut answer);
            let result = watchdog.limit(start, timeout, None, pin!(call)).await;
            let end = clock::now();
            let result = result.unwrap_or_else(|| {
                Err(Failure::new(Outcome::Timeout, "request timeout".to_owned()))
            });
            let result = self.finish_hop(&ready, flight, end, result, more);
            let (method, url) = ready.method_and_url().unwrap_or_default();
            let next = match result.0 {
                Ok(status) if redirects > 0 => ready.redirected(status, &self.net.kept),
                Ok(_) | Err(_) => None,
            };
            let hop = Hop { url, method, more, sent: Some((result.1, start, end)) };
            let mut answer = self.count_hop(hop, result.0, script);
            match next {
                Some(Ok(next)) => {
                    redirects -= 1;
                    ready = next;
                    continue;
                }
                Some(Err(why)) => answer.error = format!("invalid redirect: {why}"),
                None => {}
            }
            answer.sent_cookies = sent_cookies;
            if !is_read {
                answer.body.clear(); // A transcript has wanted it.
            }
            self.net.kept.free_large();
            if answer.status == 0 {
                // Requests that fail before they wait for anything must not keep the core from
                // everything else.
                yield_now().await;
            }
            return answer;
        }
    }

    /// Counts a request among those of its step, and keeps an example of a failure.
    fn finish_hop(
        &mut self,
        ready: &Ready,
        flight: Flight<'_>,
        end: Instant,
        result: Result<Outcome, Failure>,
        more: &HttpOptions,
    ) -> (Result<u16, Failure>, Trace) {
        let (run, step, start) = (Rc::clone(&self.run), flight.step, flight.start);
        let status = flight.trace.status.get().unwrap_or(0);
        let (outcome, message) = match &result {
            Ok(outcome) => match is_expected(more, status) {
                true => (Outcome::Ok, String::new()),
                false if *outcome == Outcome::Ok => {
                    (Outcome::CheckFailed, format!("the script does not expect status {status}"))
                }
                false => (*outcome, String::new()),
            },
            Err(failure) => (failure.outcome, failure.message.clone()),
        };
        if self.net.notes.is_some() {
            self.transcribe(&flight, 0, (outcome, &message), end);
        }
        if outcome != Outcome::Ok {
            self.net.sessions.drop_broken();
            if run.wants_sample(step, outcome) {
                let kept = &self.net.kept;
                let example = example(&run, step, ready, outcome, &message, kept, start);
                run.keep_sample(example, start);
            }
        }
        let sample = flight.sample(outcome, end);
        {
            let mut recorder = run.recorder.borrow_mut();
            let (method, url) = ready.method_and_url().unwrap_or_default();
            let label = (method, url, more.name.as_deref());
            let part = run.meters.borrow_mut().part(&mut recorder, step, label);
            recorder.request_of_part(part, &sample);
        }
        let mut flight = flight;
        let trace = std::mem::take(&mut flight.trace);
        flight.land_as(&sample, trace.resent.get());
        (result.map(|_| status), trace)
    }

    /// Counts a request among k6's metrics, and makes what the script sees of it.
    fn count_hop(
        &mut self,
        hop: Hop<'_>,
        result: Result<u16, Failure>,
        script: &ScriptVu,
    ) -> HttpAnswer {
        let mut answer = HttpAnswer { url: hop.url.to_owned(), ..HttpAnswer::default() };
        match &result {
            Ok(status) => {
                answer.status = *status;
                answer.error_code = if *status >= 400 { 1_000 + status } else { 0 };
                // The VU keeps nothing of what the script gets.
                let kept = &mut self.net.kept;
                answer.body = match readable_body(kept).0 {
                    Cow::Owned(decoded) => decoded,
                    Cow::Borrowed(_) => std::mem::take(&mut kept.body),
                };
                answer.head = std::mem::take(&mut kept.head);
            }
            Err(failure) => {
                (answer.error_code, answer.error) = k6_error(failure);
                if script.host.run.transcript.is_some() {
                    let error =
                        format!("request failed: {} {}: {}", hop.method, hop.url, failure.message);
                    script.host.log(Level::Warn, &error);
                }
            }
        }
        let mut traffic = (0, 0);
        if let Some((trace, start, end)) = &hop.sent {
            let opened =
                trace.connect.get().unwrap_or_default() + trace.tls.get().unwrap_or_default();
            let first = trace.first_byte.get().unwrap_or(*end);
            let connected = *start + opened;
            let sent = trace.sent_at.get().unwrap_or(connected).min(first).max(connected);
            traffic = (trace.bytes_in.get(), trace.bytes_out.get());
            if let Some(peer) = trace.peer.take() {
                (answer.remote, answer.tls) = (peer.address, peer.tls);
            }
            answer.timings = Timings {
                blocked: opened,
                connecting: trace.connect.get().unwrap_or_default(),
                tls: trace.tls.get().unwrap_or_default(),
                sending: sent - connected,
                waiting: first.saturating_duration_since(sent),
                receiving: end.saturating_duration_since(first),
            };
            if result.is_err() {
                answer.timings = Timings::default();
            }
        }
        script.vu.with_tags(&hop.more.tags, |tags| {
            script.host.count_request(&hop, &answer, traffic, tags);
        });
        answer
    }
}

/// A step of a protocol that scripts may use, made ready, with its name if it counts as a request.
fn prepared(
    asked: &ProtocolAsk,
    run: &Run,
    bundle: &Bundle,
) -> Result<(Ready, Option<String>), String> {
    let slot = find(&asked.protocol).filter(|_| PROTOCOLS.contains(&&*asked.protocol));
    let slot = slot.ok_or("scripts cannot use this protocol")?;
    let mut keys: serde_json::Value =
        serde_json::from_str(&asked.keys).map_err(|error| error.to_string())?;
    let mut files = Files::new();
    let mut named = Vec::new();
    for (name, key) in &asked.files {
        let hash = bundle.files.get(key).and_then(|hash| hash.parse::<BlobHash>().ok());
        let bytes = hash.and_then(|hash| Some((hash, run.work.blobs.get(&hash)?.clone())));
        let (hash, bytes) = bytes.ok_or_else(|| format!("the file {name} is missing"))?;
        named.push(serde_json::json!([name, hash.to_string()]));
        files.insert(hash, bytes);
    }
    if !named.is_empty() {
        keys["proto"] = named.into();
    }
    let text = |name: &str| keys.get(name).and_then(serde_json::Value::as_str);
    let label = text("call").or_else(|| text("connect")).or_else(|| text("close"));
    let label = label.map(|label| format!("{} {label}", asked.protocol));
    let call = prepare(slot, &keys, &files)?;
    Ok((Ready::Other(call, asked.keys.clone()), label))
}

/// A request that was made, or could not be made.
struct Hop<'a> {
    url: &'a str,
    method: &'a str,
    more: &'a HttpOptions,
    sent: Option<(Trace, Instant, Instant)>,
}

fn is_expected(more: &HttpOptions, status: u16) -> bool {
    match &more.expected {
        None => (200..400).contains(&status),
        Some(ranges) if ranges.is_empty() => true,
        Some(ranges) => ranges.iter().any(|(from, to)| (*from..=*to).contains(&status)),
    }
}

/// k6's number and words for a failure.
fn k6_error(failure: &Failure) -> (u16, String) {
    let message = failure.message.as_str();
    let has = |part: &str| message.contains(part);
    match failure.outcome {
        Outcome::Timeout => (1_050, "request timeout".to_owned()),
        Outcome::Dns => (1_101, "lookup: no such host".to_owned()),
        Outcome::Connect if has("blocked by the test") => (1_110, message.to_owned()),
        Outcome::Connect if has("refused") => (1_212, "dial: connection refused".to_owned()),
        Outcome::Connect => (1_210, format!("dial: {message}")),
        Outcome::Tls => (1_300, message.to_owned()),
        Outcome::Reset => (1_220, "connection reset by peer".to_owned()),
        _ if has("invalid URL") => (1_020, message.to_owned()),
        _ => (1_000, message.to_owned()),
    }
}

/// The version of HTTP as k6 writes it.
fn proto(head: &[u8]) -> &str {
    match head.split(u8::is_ascii_whitespace).next().unwrap_or_default() {
        b"HTTP/2" => "HTTP/2.0",
        version => std::str::from_utf8(version).unwrap_or_default(),
    }
}

impl VuHost {
    fn count_request(
        &self,
        hop: &Hop<'_>,
        answer: &HttpAnswer,
        (bytes_in, bytes_out): (u64, u64),
        tags: &Tags<'_>,
    ) {
        let is_expected = answer.error.is_empty() && is_expected(hop.more, answer.status);
        let counts_failures = hop.more.expected.as_ref().is_none_or(|ranges| !ranges.is_empty());
        let is_number = |number: u16, wanted: &str| wanted.parse() == Ok(number);
        let has = |name: &str, wanted: &str| {
            if !self.source.settings.has_tag(name) {
                return None;
            }
            Some(match name {
                "proto" => wanted == proto(&answer.head),
                "tls_version" => {
                    let version = answer.tls.map_or("", |(version, _)| version);
                    wanted == version.replace("TLSv1_", "tls1.")
                }
                "ip" => answer.remote.is_some_and(|remote| wanted == remote.ip().to_string()),
                "expected_response" => wanted.parse() == Ok(is_expected),
                "name" => wanted == hop.more.name.as_deref().unwrap_or(hop.url),
                "url" => wanted == hop.url,
                "method" => wanted == hop.method,
                "status" => is_number(answer.status, wanted),
                "error" => wanted == answer.error,
                "error_code" if answer.error_code > 0 => is_number(answer.error_code, wanted),
                _ => return None,
            })
        };
        let timings = &answer.timings;
        let time = |metric: Known, time: Duration| (metric as usize, time.as_secs_f64());
        #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
        let values = [
            (Known::HttpReqs as usize, 1.0),
            (Known::DataReceived as usize, bytes_in as f64),
            (Known::DataSent as usize, bytes_out as f64),
            time(Known::HttpReqDuration, timings.duration()),
            time(Known::HttpReqBlocked, timings.blocked),
            time(Known::HttpReqConnecting, timings.connecting),
            time(Known::HttpReqTlsHandshaking, timings.tls),
            time(Known::HttpReqSending, timings.sending),
            time(Known::HttpReqWaiting, timings.waiting),
            time(Known::HttpReqReceiving, timings.receiving),
            (Known::HttpReqFailed as usize, f64::from(u8::from(!is_expected))),
        ];
        let counted = if counts_failures { &values[..] } else { &values[..values.len() - 1] };
        self.count(counted, tags, has);
    }
}

fn no_stack(error: &std::io::Error) -> Thrown {
    let message = format!(
        "no memory for the stack of another VU: {error}; the system may limit the number of mappings \
         (sysctl vm.max_map_count)"
    );
    Thrown { message, stack: Vec::new(), is_stopped: false }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vus_that_exist_from_the_start_have_the_first_numbers() {
        let vus = |first, all, from, until| {
            let (from, until) = (Duration::from_secs(from), Duration::from_secs(until));
            Vus { first, all, from, until }
        };
        let workflows = [vus(2, 50, 0, 5), vus(3, 3, 0, 5), vus(3, 50, 0, 5), vus(3, 3, 5, 9)];

        let (numbers, first) = Numbers::of_all(&workflows);

        let of = |at: usize| -> Vec<u64> {
            (0..workflows[at].all).map(|vu| numbers[at].of(vu)).collect()
        };
        assert_eq!(first, 8);
        assert_eq!((&of(0)[..3], &of(1)[..]), (&[1, 2, 9][..], &[3, 4, 5][..]));
        assert_eq!((&of(2)[..4], &of(3)[..]), (&[6, 7, 8, 57][..], &[1, 2, 3][..]));
        let mut all = [of(0), of(1), of(2)].concat();
        all.sort_unstable();
        assert!(all.is_sorted_by(|a, b| a < b), "a number comes twice: {all:?}");
    }
}
