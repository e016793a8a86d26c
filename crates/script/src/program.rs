//! A script on one core, and the VUs that run it.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rquickjs::context::EvalOptions;
use rquickjs::promise::PromiseState;
use rquickjs::{CatchResultExt as _, CaughtError, Ctx, Exception, Function, Object, Type, Value};

use crate::api;
use crate::ask::{Ask, Reply};
use crate::bundle::Bundle;
use crate::clock::now;
use crate::dialect::Dialect;
use crate::differences::Behavior;
use crate::digits::Digits;
use crate::handles::{PersistentValue, Realm};
use crate::library;
use crate::native::{guard_arrays, parse_json, take_out_of_memory};
use crate::realm::{self, Job, RealmError, Step, User};
use crate::shared_arrays::SharedArrays;
use crate::state::{CallTags, Host, State, Tags};

/// Compute limit for loading, and the lowest one for `setup`, `teardown`, and `handleSummary`.
const LOADING_MAX: Duration = Duration::from_secs(60);

/// Resource limits of one VU.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Bytes for its values, and as many for the responses that it holds.
    pub memory: usize,
    /// Maximum compute time between two waits.
    pub stretch: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory: 256 << 20, stretch: Duration::from_secs(1) }
    }
}

/// A script that is ready for VUs, on one core.
pub struct Program {
    realm: Realm,
    limits: Limits,
    shared: Arc<SharedArrays>,
    zero: Instant,
    behavior: Rc<Behavior>,
    functions: Rc<Functions>,
}

/// The JavaScript entry points through which VUs are called.
struct Functions {
    enter: PersistentValue<Function<'static>>,
    call: PersistentValue<Function<'static>>,
    pump: PersistentValue<Function<'static>>,
    instantiate: PersistentValue<Function<'static>>,
    result_as_json: PersistentValue<Function<'static>>,
}

/// Why a script cannot be run at all.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The engine does not start.
    #[error(transparent)]
    Realm(#[from] RealmError),
    /// The code does not compile or load.
    #[error("{0}")]
    Script(String),
}

/// The error that ended a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Thrown {
    /// The exception, such as `TypeError: send is not a function`.
    pub message: String,
    /// The stack trace, one frame per entry, with positions in the script's source files.
    pub stack: Vec<String>,
    /// The kind of error.
    pub cause: ThrownCause,
}

/// The reason why a call ended early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ThrownCause {
    /// An exception that the script did not catch.
    Exception,
    /// The VU was stopped by its caller, or the script aborted the test.
    Stopped,
    /// It computed for too long without a pause.
    ComputeTime,
    /// It reached its limit of memory.
    Memory,
    /// `setup()` or `teardown()` took too long.
    TimedOut,
}

impl std::fmt::Display for Thrown {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)?;
        self.stack.iter().try_for_each(|call| write!(f, "\n\tat {call}"))
    }
}

/// The result of resuming a VU.
#[derive(Debug)]
pub enum Next {
    /// It waits for a reply.
    Asks(Ask),
    /// The call has finished, with its result as JSON if that was requested.
    Over(Result<Option<String>, Thrown>),
}

impl Program {
    /// Compiles a script. Programs with the same `shared` share their `SharedArray` data.
    ///
    /// # Errors
    ///
    /// If the engine cannot start or the code does not compile.
    pub fn new(
        bundle: &Rc<Bundle>,
        limits: Limits,
        shared: Arc<SharedArrays>,
    ) -> Result<Self, LoadError> {
        let realm = Realm::new()?;
        let made = realm.with(|ctx| {
            let made = prepare(ctx, &realm, bundle).catch(ctx);
            made.map_err(|error| LoadError::Script(thrown(error).to_string()))
        });
        Ok(Self {
            functions: Rc::new(made?),
            realm,
            limits,
            shared,
            zero: now(),
            behavior: Rc::new(Behavior::new(bundle.dialect, bundle.warns_of_differences)),
        })
    }

    /// A new VU, whose script has not begun.
    ///
    /// # Errors
    ///
    /// If there is no memory for it.
    pub fn vu(&self, host: Rc<dyn Host>) -> Result<Vu, RealmError> {
        let Limits { memory, stretch } = self.limits;
        let (shared, behavior) = (Arc::clone(&self.shared), Rc::clone(&self.behavior));
        let state = State::new(host, shared, self.zero, memory, behavior);
        let user = self.realm.user(memory, Rc::new(state))?;
        Ok(Vu { job: None, user, functions: Rc::clone(&self.functions), stretch })
    }
}

fn prepare<'js>(ctx: &Ctx<'js>, realm: &Realm, bundle: &Rc<Bundle>) -> rquickjs::Result<Functions> {
    let function = |code: &str, name: &str| -> rquickjs::Result<Function<'js>> {
        let mut options = EvalOptions::default();
        options.strict = false; // CommonJS may be sloppy; the others say so themselves.
        options.filename = Some(name.to_owned());
        ctx.eval_with_options(code, options)
    };
    let source = Rc::clone(bundle);
    let place = move |name: String, line: u32, column: u32| {
        let module = source.modules.get(&name);
        let (line, column) =
            module.and_then(|module| module.source_place(line, column)).unwrap_or((line, column));
        format!("{name}:{line}:{column}")
    };
    let errors = function(include_str!("js/errors.js"), "k6:errors")?;
    errors.call::<_, ()>((Function::new(ctx.clone(), place)?,))?;
    let files = Object::new(ctx.clone())?;
    let nothing = Value::new_undefined(ctx.clone());
    let host = api::host(ctx)?;
    host.set("followsK6", bundle.dialect == Dialect::K6)?;
    host.set("guardsEnvironment", bundle.environment.is_guarded)?;
    host.set("withheld", bundle.environment.withheld.clone())?;
    host.set("likelyWithheld", bundle.environment.likely.clone())?;
    let given = (files.clone(), nothing, host);
    library::compile(ctx.clone(), "files.js".to_owned())?.call::<_, ()>(given)?;
    let load: Function<'js> = files.get::<_, Object<'js>>("exports")?.get("load")?;
    let k6: Object<'js> = load.call(("realm.js",))?;
    let modules = Object::new(ctx.clone())?;
    for (name, module) in &bundle.modules {
        let (made, imports) = (Object::new(ctx.clone())?, Object::new(ctx.clone())?);
        for (text, target) in &module.imports {
            imports.set(text, target)?;
        }
        made.set("run", function(&module.code, name)?)?;
        made.set("kind", module.kind.name())?;
        made.set("imports", imports)?;
        modules.set(name, made)?;
    }
    let link = function(include_str!("js/link.js"), "k6:link")?;
    let builtin: Function<'js> = k6.get("builtin")?;
    let open = Function::new(ctx.clone(), api::open)?;
    let settle = Function::new(ctx.clone(), settle)?;
    let (entry, pump) = (bundle.entry.as_str(), k6.get::<_, Function<'js>>("pump")?);
    let outside = Object::new(ctx.clone())?;
    outside.set("builtin", builtin)?;
    outside.set("checkRequire", k6.get::<_, Function<'js>>("checkRequire")?)?;
    outside.set("open", open)?;
    outside.set("settle", settle)?;
    outside.set("pump", pump.clone())?;
    outside.set("missing", Function::new(ctx.clone(), api::missing)?)?;
    let folder = bundle.folder.clone().unwrap_or_else(|| "file:///".to_owned());
    let locate = move |module: String, relative: String| {
        let module = url::Url::parse(&folder).and_then(|folder| folder.join(&module));
        module.and_then(|module| module.join(&relative)).map_or(relative, String::from)
    };
    outside.set("locate", Function::new(ctx.clone(), locate)?)?;
    let instantiate: Function<'js> = link.call((modules, entry, outside))?;
    guard_arrays(ctx)?;
    Ok(Functions {
        enter: realm.keep(k6.get("enter")?),
        call: realm.keep(k6.get("call")?),
        pump: realm.keep(pump),
        instantiate: realm.keep(instantiate),
        result_as_json: realm.keep(k6.get("resultAsJson")?),
    })
}

/// Runs the VU's promise jobs and timers until none is left. Returns `value`, resolved.
fn settle<'js>(
    ctx: Ctx<'js>,
    value: Value<'js>,
    pump: Function<'js>,
) -> rquickjs::Result<Value<'js>> {
    let state = realm::state(&ctx)?;
    loop {
        if let Err(job) = ctx.drain_jobs() {
            let thrown = job.into_value(&ctx)?;
            return Err(ctx.throw(thrown));
        }
        // As in k6, an unhandled rejection ends the call at once, like an exception. A rejection of
        // the function's own promise is reported below.
        let mut rejected = state.rejected.take().into_iter();
        if let Some((_, why)) = rejected.find(|(promise, _)| *promise != realm::address(&value)) {
            let why = format!("unhandled promise rejection: {why}");
            return Err(Exception::throw_message(&ctx, &why));
        }
        let has_thrown =
            || value.as_promise().is_some_and(|it| it.state() == PromiseState::Rejected);
        // Most calls leave no timers or operations, and skip the event loop.
        if !state.has_more.get() || has_thrown() || !pump.call::<_, bool>(())? {
            break;
        }
    }
    match value.as_promise().map(rquickjs::Promise::result::<Value<'js>>) {
        Some(None) => Err(Exception::throw_message(&ctx, "a promise was never settled")),
        Some(Some(result)) => result,
        None => Ok(value),
    }
}

/// The line that imports a well-known name of k6.
fn import_of(name: &str) -> Option<String> {
    let module = match name {
        "http" | "ws" | "encoding" => return Some(format!("import {name} from 'k6/{name}'")),
        "check" | "fail" | "group" | "sleep" => "k6",
        "Counter" | "Gauge" | "Rate" | "Trend" => "k6/metrics",
        "SharedArray" => "k6/data",
        _ => return None,
    };
    Some(format!("import {{ {name} }} from '{module}'"))
}

/// Extracts the message, stack trace, and cause of an exception.
fn thrown(error: CaughtError<'_>) -> Thrown {
    let mut cause = ThrownCause::Exception;
    let (message, stack) = match &error {
        CaughtError::Exception(exception) => {
            // A script may give its error a name that is not a string; the message is still used.
            let name = exception.get("name").unwrap_or_else(|_no_text| "Error".to_owned());
            let mut message = exception.message().unwrap_or_default();
            if name == "InternalError" && message.is_empty() {
                message.push_str("out of memory"); // There was none left for the message.
            }
            // QuickJS has no class for these, and sets no flag for strings or regular expressions.
            if name == "InternalError"
                && (message.starts_with("out of memory") || message == "string too long")
            {
                cause = ThrownCause::Memory;
            }
            if let Some(import) = message.strip_suffix(" is not defined").and_then(import_of) {
                message = format!("{message} (add `{import}`)");
            }
            let stack = exception.stack().unwrap_or_default();
            let calls = stack.lines().filter_map(|line| line.trim().strip_prefix("at "));
            let message = if message.is_empty() { name } else { format!("{name}: {message}") };
            (message, calls.map(str::to_owned).collect())
        }
        // Out of memory: QuickJS could not even allocate the exception.
        CaughtError::Value(value) if value.type_of() == Type::Uninitialized => {
            ("null".to_owned(), Vec::new())
        }
        CaughtError::Value(value) => {
            let text = value.get::<rquickjs::Coerced<String>>().map(|text| text.0);
            (text.unwrap_or_else(|_error| "an exception without text".to_owned()), Vec::new())
        }
        CaughtError::Error(error) => (error.to_string(), Vec::new()),
    };
    Thrown { message, stack, cause }
}

type Outcome = Result<Option<String>, Thrown>;

/// A virtual user of a script.
pub struct Vu {
    job: Option<Job<Outcome>>,
    user: User,
    functions: Rc<Functions>,
    stretch: Duration,
}

impl Drop for Vu {
    fn drop(&mut self) {
        self.cut();
    }
}

impl Vu {
    /// Begins to load the script's modules, with `environment` as JSON in `__ENV`.
    ///
    /// # Errors
    ///
    /// If there is no memory for its stack.
    pub fn load(&mut self, environment: Rc<str>) -> std::io::Result<()> {
        let (functions, state) = (Rc::clone(&self.functions), Rc::clone(self.user.state()));
        self.start(LOADING_MAX, move |ctx| {
            let number = state.host.place().vu;
            #[expect(clippy::cast_precision_loss, reason = "numbers of scripts are floating")]
            functions.enter.get(ctx)?.call::<_, ()>((number as f64, &*environment))?;
            let exports: Object<'_> = functions.instantiate.get(ctx)?.call(())?;
            // Finishes async calls that were not awaited, such as one that opens a file.
            let nothing = Value::new_undefined(ctx.clone());
            settle(ctx.clone(), nothing, functions.pump.get(ctx)?)?;
            *state.exports.borrow_mut() = Some(functions.enter.beside(exports));
            Ok(None)
        })
    }

    /// Begins to read an export as JSON. A function gives `true`; other values without a JSON form
    /// give no result.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn export(&mut self, name: &str) -> std::io::Result<()> {
        let (state, name) = (Rc::clone(self.user.state()), name.to_owned());
        self.start(LOADING_MAX, move |ctx| {
            let exports = exports(ctx, &state)?;
            let value: Value<'_> = exports.get(name)?;
            if value.is_function() {
                return Ok(Some("true".to_owned()));
            }
            ctx.json_stringify(value)?.map(|text| text.to_string()).transpose()
        })
    }

    /// The names of all functions that the script exports, as JSON.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn functions(&mut self) -> std::io::Result<()> {
        let state = Rc::clone(self.user.state());
        self.start(LOADING_MAX, move |ctx| {
            let mut names = Vec::new();
            for pair in exports(ctx, &state)?.props::<String, Value<'_>>() {
                let (name, value) = pair?;
                if value.is_function() {
                    names.push(name);
                }
            }
            ctx.json_stringify(names)?.map(|text| text.to_string()).transpose()
        })
    }

    /// Begins to call an exported function with a JSON argument. The VU reuses the parsed argument
    /// while calls pass the same `Arc`.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn call(
        &mut self,
        function: &str,
        argument: Option<Arc<str>>,
        wants_result: bool,
    ) -> std::io::Result<()> {
        self.call_with(function, argument, wants_result, None)
    }

    /// Like [`Self::call`] of a function that does nothing.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn call_nothing(&mut self) -> std::io::Result<()> {
        self.start(self.stretch, |_| Ok(None))
    }

    /// Like [`Self::call`], for a step of a test file, whose numbers keep their digits: integers
    /// that a `Number` would round become a `BigInt`, and fractions that are only passed through
    /// return unchanged.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn call_exactly(
        &mut self,
        function: &str,
        argument: Option<Arc<str>>,
        wants_result: bool,
    ) -> std::io::Result<()> {
        let digits = Digits::of(argument.as_deref().unwrap_or_default());
        self.call_with(function, argument, wants_result, Some(digits))
    }

    fn call_with(
        &mut self,
        function: &str,
        argument: Option<Arc<str>>,
        wants_result: bool,
        digits: Option<Digits>,
    ) -> std::io::Result<()> {
        let (functions, state) = (Rc::clone(&self.functions), Rc::clone(self.user.state()));
        let function = function.to_owned();
        let stretch = match function.as_str() {
            "setup" | "teardown" | "handleSummary" => self.stretch.max(LOADING_MAX),
            _ => self.stretch,
        };
        self.start(stretch, move |ctx| {
            #[expect(clippy::cast_precision_loss, reason = "numbers of scripts are floating")]
            let iteration = state.host.place().iteration as f64;
            let group = match function.as_str() {
                "setup" | "teardown" => format!("::{function}"),
                _ => String::new(),
            };
            state.group.borrow_mut().clone_from(&group);
            let called: Function<'_> = exports(ctx, &state)?.get(function.as_str())?;
            let argument = match argument {
                Some(_) if let Some(value) = digits.as_ref().and_then(|it| it.argument(ctx)) => {
                    value?
                }
                Some(json) => parsed(ctx, &state, &functions, json)?,
                None => Value::new_undefined(ctx.clone()),
            };
            let is_new = state.has_more.replace(false);
            state.rejected.borrow_mut().clear(); // Those of a call that has thrown.
            state.runs.set(true);
            let given = (called, argument, iteration, group, is_new);
            let result: Value<'_> = functions.call.get(ctx)?.call(given)?;
            let result = settle(ctx.clone(), result, functions.pump.get(ctx)?)?;
            if !wants_result {
                return Ok(None);
            }
            match &digits {
                Some(digits) => digits.result(ctx, result),
                None if matches!(function.as_str(), "setup" | "handleSummary") => {
                    functions.result_as_json.get(ctx)?.call((function, result))
                }
                None => ctx.json_stringify(result)?.map(|text| text.to_string()).transpose(),
            }
        })
    }

    fn start(
        &mut self,
        stretch: Duration,
        work: impl FnOnce(&Ctx<'_>) -> rquickjs::Result<Option<String>> + 'static,
    ) -> std::io::Result<()> {
        self.cut();
        let state = Rc::clone(self.user.state());
        let job = self.user.begin(stretch, move |ctx| {
            let result = work(ctx).catch(ctx).map_err(thrown);
            state.was_full.update(|was_full| was_full | take_out_of_memory());
            if state.was_full.get() {
                ctx.run_gc(); // The cycles that it has left would fail its next call as well.
            }
            result
        })?;
        self.job = Some(job);
        Ok(())
    }

    /// Resumes the VU with the reply to its last [`Ask`]; pass [`Reply::Done`] the first time.
    pub fn step(&mut self, reply: Reply) -> Next {
        let panicked = || Thrown {
            message: "a function of the script engine panicked".to_owned(),
            stack: Vec::new(),
            cause: ThrownCause::Exception,
        };
        let Some(job) = &mut self.job else { return Next::Over(Err(panicked())) };
        let step = job.step(&mut self.user, reply);
        if take_out_of_memory() {
            self.user.state().was_full.set(true);
        }
        let result = match step {
            Step::Asks(ask) => return Next::Asks(ask),
            Step::Over(result) => result.unwrap_or_else(|| Err(panicked())),
        };
        if result.is_err() {
            self.user.state().has_more.set(true); // It may have left timers or operations.
        }
        self.job = None;
        let was_full = self.user.state().was_full.take();
        Next::Over(result.map_err(|thrown| match self.user.was_endless() {
            true => Thrown {
                message: format!(
                    "the script computed for {:?} without a pause, and was stopped",
                    self.user.stretch()
                ),
                cause: ThrownCause::ComputeTime,
                ..thrown
            },
            false if self.user.was_stopped() => Thrown { cause: ThrownCause::Stopped, ..thrown },
            // The flag decides the cause. The text only keeps the message from saying it twice.
            false if was_full && !thrown.message.contains("out of memory") => Thrown {
                message: format!("out of memory, and then: {}", thrown.message),
                cause: ThrownCause::Memory,
                ..thrown
            },
            false if was_full => Thrown { cause: ThrownCause::Memory, ..thrown },
            false => thrown,
        }))
    }

    /// The tags of a value that the VU records now.
    pub fn with_tags<R>(&self, own: &[(String, String)], work: impl FnOnce(&Tags<'_>) -> R) -> R {
        self.user.state().with_tags(own, work)
    }

    /// A snapshot of its tags, for samples that are recorded later.
    #[must_use]
    pub fn call_tags(&self) -> CallTags {
        self.with_tags(&[], |tags| CallTags { group: tags.group.to_owned(), vu: tags.vu.to_vec() })
    }

    /// Aborts the current call. The script's `catch` and `finally` blocks do not run.
    pub fn cut(&mut self) {
        if let Some(mut job) = self.job.take() {
            job.cut(&mut self.user);
            self.user.state().has_more.set(true);
        }
    }
}

fn exports<'js>(ctx: &Ctx<'js>, state: &State) -> rquickjs::Result<Object<'js>> {
    match &*state.exports.borrow() {
        Some(exports) => exports.get(ctx),
        None => Err(Exception::throw_message(ctx, "the script was not loaded")),
    }
}

/// Parses an argument, or reuses the value from the last call if it is the same one.
fn parsed<'js>(
    ctx: &Ctx<'js>,
    state: &State,
    functions: &Functions,
    json: Arc<str>,
) -> rquickjs::Result<Value<'js>> {
    if let Some((known, value)) = &*state.argument.borrow()
        && Arc::ptr_eq(known, &json)
    {
        return value.get(ctx)?.get("value");
    }
    let (holder, value) = (Object::new(ctx.clone())?, parse_json(ctx, &json)?);
    holder.set("value", value.clone())?;
    *state.argument.borrow_mut() = Some((json, functions.enter.beside(holder)));
    Ok(value)
}
