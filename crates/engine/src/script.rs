//! VUs that run a script: the script asks, this side answers over the VU's own connections.

mod calls;
mod host;
mod http;
mod meters;
mod numbers;
mod operations;
mod samples;
mod source;
mod urls;

use std::cell::{Cell, OnceCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_expr::{EvalError, Render as _, parse_json};
use hyperscale_metrics::OwnLimit;
use hyperscale_model::Abort;
use hyperscale_model::extension_after;
use hyperscale_net::clock;
use hyperscale_plan::expr::{Expr, Var};
use hyperscale_plan::{Action, JsonTemplate, LoadKind, ScriptPart, ScriptStep, Workflow};
use hyperscale_script::{Ask, Host, Level, Next, Place, Reply, Tags, Thrown, ThrownCause};
use tokio::task::coop::consume_budget;
use tokio::task::yield_now;

use crate::Stop;
use crate::run::Run;
use crate::strain::note_init;
use crate::user::{Flow, User};
pub(crate) use host::ScriptVu;
use host::VuHost;
use http::{Origin, TagSource};
pub(crate) use meters::{Known, Meters};
use numbers::{Numbers, Vus};
use operations::{Open, Operations, beside};
pub(crate) use samples::{SampledVus, sampled_test};
use source::Source;
pub(crate) use source::Sources;

/// A `setup()` makes progress if one of its requests has ended within this time.
const SETUP_SILENCE: Duration = Duration::from_secs(10);

/// What a `setup()` publishes that returns `null`. One that returns nothing publishes `null` itself.
const SETUP_NULL: &str = r#"{"hyperscale:setup":null}"#;

const LEAK_WARNING: &str = "the script has changed a builtin that its VUs share, so they see each \
    other's changes; set the option `ext: { hyperscale: { isolate: true } }`";

/// A call of a script, ready to be made.
pub(crate) struct ScriptOp {
    pub(crate) step: ScriptStep,
    source: Rc<Source>,
    /// The argument, if it is always the same.
    argument: OnceCell<Option<Arc<str>>>,
    numbers: OnceCell<Numbers>,
}

/// Whether a workflow comes from a k6 script, not from a test file that calls functions of one.
pub(crate) fn is_whole_script(workflow: &Workflow) -> bool {
    matches!(
        workflow.steps.first().map(|step| &step.action),
        Some(Action::Script(step)) if step.part != ScriptPart::Step
    )
}

impl std::fmt::Debug for ScriptOp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScriptOp").field("step", &self.step).finish_non_exhaustive()
    }
}

impl ScriptOp {
    pub(crate) fn new(step: &ScriptStep, source: Rc<Source>) -> Self {
        let step = step.clone();
        Self { step, source, argument: OnceCell::new(), numbers: OnceCell::new() }
    }
}

/// Whether a workflow is a scenario of a script.
pub(crate) fn is_scenario(workflow: &Workflow) -> bool {
    let first = workflow.steps.first().map(|step| &step.action);
    matches!(first, Some(Action::Script(step)) if step.part == ScriptPart::Iteration)
}

impl ScriptOp {
    /// The VUs of its workflow that exist from the start.
    pub(crate) fn first_vus(&self, run: &Run) -> u64 {
        self.first_vus_of(run.workflow()).unwrap_or(1)
    }

    fn first_vus_of(&self, workflow: &Workflow) -> Option<u64> {
        let first = &self.source.settings.scenarios[&workflow.name]["preAllocatedVUs"];
        let first = first.as_u64().or_else(|| first.as_str()?.parse().ok());
        first.map(|first| first.min(u64::from(workflow.load.vus_max())))
    }

    /// The numbers of its VUs. Who asks first also tells how many there are.
    fn numbers(&self, run: &Run) -> Numbers {
        *self.numbers.get_or_init(|| {
            let is_load = |known: &&Workflow| match known.steps.first().map(|step| &step.action) {
                Some(Action::Script(step)) => step.part == ScriptPart::Iteration,
                _ => true,
            };
            let vus = |workflow: &Workflow| {
                let all = u64::from(workflow.load.vus_max());
                let from = workflow.start_after;
                let until = from + workflow.load.duration() + workflow.graceful_stop;
                Vus { first: self.first_vus_of(workflow).unwrap_or(all), all, from, until }
            };
            let loads = || run.plan().workflows.iter().filter(is_load);
            let (numbers, first) = Numbers::of_all(&loads().map(vus).collect::<Vec<_>>());
            if self.step.part != ScriptPart::Step {
                record_vus_max(run, first);
            }
            let own = loads().position(|known| known.name == run.workflow().name);
            own.and_then(|own| numbers.get(own).copied()).unwrap_or_default()
        })
    }
}

fn record_vus_max(run: &Run, vus: u64) {
    #[expect(clippy::cast_precision_loss, reason = "metrics are floating")]
    let value = (Known::VusMax as usize, vus as f64);
    let at = run.job_time(clock::now()).unwrap_or_default();
    run.meters.borrow().record(&mut run.recorder.borrow_mut(), value, || at, |_, _| false);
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
        let argument = match argument.as_deref() {
            _ if op.step.part == ScriptPart::Step => argument,
            Some("null") => None,
            Some(SETUP_NULL) => Some("null".into()),
            _ => argument,
        };
        if op.step.part == ScriptPart::Iteration
            && run.workflow().load.kind() != LoadKind::Iterations
        {
            // Slow VUs and dropped starts must leave no gaps in `iterationInTest`.
            self.place.row = run.iterations.take().unwrap_or(self.place.row);
        }
        // Without the script, a VU that is cut here has none to go on with.
        let mut script =
            match self.script.take().filter(|known| Rc::ptr_eq(&known.source, &op.source)) {
                Some(script) => script,
                None => match Box::pin(self.load_script_late(op)).await {
                    Ok(script) => script,
                    // This VU would use up iterations without running them.
                    Err(thrown) if op.step.part == ScriptPart::Iteration => {
                        abort_for_init(&run, &thrown);
                        return Ok(Flow::EndVu);
                    }
                    Err(thrown) => return self.on_thrown(op, &thrown),
                },
            };
        let (begun, limit) = (clock::now(), self.limit);
        script.host.place.set(self.script_place(&run, op));
        let wants_result = op.step.result.is_some();
        let called = match op.step.part {
            ScriptPart::Step => script.vu.call_exactly(&op.step.function, argument, wants_result),
            _ => script.vu.call(&op.step.function, argument, wants_result),
        };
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
        if run.workflow().load.vus_max() > 1 && op.source.has_leaked() {
            script.host.log(Level::Warn, LEAK_WARNING);
        }
        let flow = match result {
            Ok(result) => {
                // A response that was too large ends no call that does not read it.
                self.limit = limit;
                if op.step.part == ScriptPart::Setup
                    && let (Some(transcript), Some(json)) = (&run.transcript, &result)
                {
                    transcript.setup_data(json.clone());
                }
                if let Some(local) = op.step.result {
                    let json = match result.as_deref() {
                        Some("null") if op.step.part == ScriptPart::Setup => SETUP_NULL,
                        json => json.unwrap_or("null"),
                    };
                    self.set(local, parse_json(json).map_err(|e| EvalError(e.to_string()))?);
                }
                Ok(Flow::Next)
            }
            Err(thrown) if thrown.cause == ThrownCause::Stopped && run.stopping().is_some() => {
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
        match thrown.cause {
            ThrownCause::ComputeTime => self.limit = Some(OwnLimit::ComputeTime),
            ThrownCause::Memory => self.limit = Some(OwnLimit::ScriptMemory),
            ThrownCause::Exception | ThrownCause::Stopped | ThrownCause::TimedOut => {}
        }
        let abort = match (op.step.part, thrown.cause) {
            (ScriptPart::Iteration, _) => return Ok(Flow::Next),
            (ScriptPart::Step, _) => return Err(EvalError(thrown.to_string())),
            (ScriptPart::Setup, ThrownCause::TimedOut) => Abort::SetupTimedOut,
            (ScriptPart::Setup, _) => Abort::SetupFailed,
            (ScriptPart::Teardown, ThrownCause::TimedOut) => Abort::TeardownTimedOut,
            (ScriptPart::Teardown, _) => Abort::TeardownFailed,
        };
        self.run.abort(abort, format!("{}() failed: {thrown}", op.step.function), Stop::Graceful);
        Ok(Flow::EndVu)
    }

    /// Runs the VU's init code before the load starts. If that fails, a scenario ends its job; any
    /// other call runs the code again, and reports the failure as its own.
    pub(crate) async fn prepare_script(&mut self, op: &ScriptOp) -> Option<Box<ScriptVu>> {
        let loaded = self.load_script(op).await;
        if let (Err(thrown), ScriptPart::Iteration) = (&loaded, op.step.part) {
            abort_for_init(&self.run, thrown);
        }
        loaded.ok()
    }

    /// Runs the init code of a VU that was not prepared. That time is lag, not latency.
    async fn load_script_late(&mut self, op: &ScriptOp) -> Result<Box<ScriptVu>, Thrown> {
        let began = clock::now();
        let loaded = self.load_script(op).await;
        let took = clock::now().saturating_duration_since(began);
        note_init(took);
        self.run.recorder.borrow_mut().lag(took);
        self.intended = self.intended.map(|intended| intended + took);
        loaded
    }

    /// The argument of a call, as JSON. What another workflow has published stays the same.
    fn argument(&mut self, op: &ScriptOp) -> Result<Option<Arc<str>>, EvalError> {
        let Some(argument) = &op.step.argument else { return Ok(None) };
        let constant = match argument {
            JsonTemplate::Constant(json) => Some(json.clone()),
            JsonTemplate::Placeholder(Expr::Var(Var::Published(workflow, name))) => {
                let published = self.run.work.context.get(*workflow, name);
                published.map(|value| value.json_text())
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
        Place {
            vu: numbers.of(self.place.user),
            iteration: self.place.iteration,
            iteration_in_test: self.place.row,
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
        if op.step.part == ScriptPart::Iteration && op.numbers(&self.run).is_added(self.place.user)
        {
            record_vus_max(&self.run, host.place.get().vu);
        }
        let failed =
            |message: String| Thrown { message, stack: Vec::new(), cause: ThrownCause::Exception };
        if let Some(why) = &op.source.bundle.init_failure {
            return Err(failed(why.clone()));
        }
        let (program, probe) = op.source.program_for(self.place.user).await.map_err(failed)?;
        let as_host: Rc<dyn Host> = Rc::<VuHost>::clone(&host);
        let vu = program.vu(as_host).map_err(|error| failed(error.to_string()))?;
        let mut script = Box::new(ScriptVu { vu, host, source: Rc::clone(&op.source) });
        let environment = Rc::clone(&op.source.environment);
        script.vu.load(environment).map_err(|error| no_stack(&error))?;
        let loaded = self.follow(&mut script, op).await;
        op.source.on_loaded(probe);
        match loaded {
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
        // A limit that the script states is kept, and so are all of k6's.
        let may_extend =
            op.step.part == ScriptPart::Setup && limit.is_none() && !op.source.bundle.is_strict;
        let (run, mut limit) = (Rc::clone(&self.run), limit.unwrap_or(Duration::from_secs(60)));
        {
            let (began, mut following) = (clock::now(), pin!(self.follow(script, op)));
            let mut extensions = (0..).map_while(extension_after).filter(|_| may_extend);
            loop {
                let until = (began + limit).into();
                if let Ok(result) = tokio::time::timeout_at(until, following.as_mut()).await {
                    return result;
                }
                let is_progressing =
                    run.requested_at.get().is_some_and(|at| clock::now() < at + SETUP_SILENCE);
                let Some(more) = extensions.next().filter(|_| is_progressing) else { break };
                limit += more;
                run.progress().extend_setup();
            }
        }
        script.vu.cut();
        let message = format!("it timed out after {limit:?}");
        Err(Thrown { message, stack: Vec::new(), cause: ThrownCause::TimedOut })
    }

    /// Does what the script asks for until its call is over.
    async fn follow(
        &mut self,
        script: &mut ScriptVu,
        op: &ScriptOp,
    ) -> Result<Option<String>, Thrown> {
        let (mut reply, mut open): (_, Open<'_>) = (Reply::Done, None);
        loop {
            reply = match script.vu.step(reply) {
                Next::Over(result) => {
                    // What is still open after an exception is cancelled, as in k6.
                    open.iter_mut().for_each(|operations| operations.give_back(self));
                    return result;
                }
                Next::Asks(Ask::Turn) => {
                    beside(&mut open, pin!(yield_now())).await;
                    Reply::Done
                }
                Next::Asks(Ask::Sleep(time)) => {
                    beside(&mut open, pin!(self.pause(time))).await;
                    Reply::Done
                }
                Next::Asks(Ask::Cookies { jar, url, what }) => {
                    self.cookies(jar.as_ref(), &url, what, op)
                }
                // These must not take memory while the VU waits for anything else.
                Next::Asks(Ask::Http(requests)) => {
                    let_others_go_first().await;
                    open.iter_mut().for_each(|operations| operations.give_back(self));
                    let origin = Origin { host: &script.host, tags: TagSource::Vu(&script.vu) };
                    let reply =
                        beside(&mut open, Box::pin(self.requests(requests, &origin, op))).await;
                    let_others_go_first().await;
                    reply
                }
                Next::Asks(Ask::Call(asked)) => {
                    consume_budget().await; // A call can fail without waiting for anything.
                    Reply::Call(Box::new(beside(&mut open, Box::pin(self.talk(*asked, op))).await))
                }
                Next::Asks(Ask::Start(id, operation)) => {
                    let operations =
                        open.get_or_insert_with(|| Operations::new(op, &script.host).into());
                    Box::pin(operations.start(self, id, *operation, script.vu.call_tags())).await
                }
                Next::Asks(Ask::Wait(wait)) => {
                    consume_budget().await; // There can always be another message.
                    Box::pin(self.wait(&mut open, *wait, op)).await
                }
            };
        }
    }
}

/// Goes to the end of the core's queue; unlike `yield_now`, without polling the sockets first.
///
/// VUs do this before they send and after they have received, so a core takes all responses that are there,
/// then runs their scripts, then sends their requests. The scripts of one round do not delay its time
/// measurements, and the interpreter and the kernel do not push each other out of the caches for every
/// request, which saves a third of the CPU time.
fn let_others_go_first() -> impl Future<Output = ()> {
    let mut has_waited = false;
    std::future::poll_fn(move |cx| {
        if std::mem::replace(&mut has_waited, true) {
            return std::task::Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        std::task::Poll::Pending
    })
}

fn abort_for_init(run: &Run, thrown: &Thrown) {
    run.abort(Abort::InitFailed, format!("the init code failed: {thrown}"), Stop::Graceful);
}

fn no_stack(error: &std::io::Error) -> Thrown {
    let message = format!(
        "no memory for the stack of another VU: {error}; the system may limit the number of mappings \
         (sysctl vm.max_map_count)"
    );
    Thrown { message, stack: Vec::new(), cause: ThrownCause::Memory }
}
