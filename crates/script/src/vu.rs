//! A virtual user: starts calls into its script, and runs them step by step.

use std::borrow::Cow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use rquickjs::atom::PredefinedAtom;
use rquickjs::{Atom, CatchResultExt as _, Ctx, Exception, Function, IntoJs as _, Object, Value};

use crate::ask::{Ask, Reply};
use crate::coroutine::{Task, TaskStatus, VuContext};
use crate::digits::ExactDigits;
use crate::entry_points::EntryPoints;
use crate::event_loop::settle;
use crate::native::{parse_json, take_out_of_memory};
use crate::program::Limits;
use crate::running::{Termination, seed_random};
use crate::shared_json::SharedJson;
use crate::state::{CachedArgument, VuState};
use crate::tags::{CallTags, Tags};
use crate::thrown::{Thrown, ThrownCause};
use crate::values::to_json;

/// Compute limit for loading, and the lowest one for `setup`, `teardown`, and `handleSummary`.
/// These run only once, and may process large amounts of data.
const LOADING_MAX: Duration = Duration::from_secs(60);

/// A virtual user of a script.
///
/// Methods such as [`Self::load`] and [`Self::call`] only prepare a call, and cancel the previous
/// one if it is unfinished. [`Self::step`] runs the call.
pub struct Vu {
    /// The call in progress.
    task: Option<Task<Result<Option<String>, Thrown>>>,
    context: VuContext,
    entry_points: Rc<EntryPoints>,
    /// How long an iteration may compute without waiting.
    compute_time_max: Duration,
}

/// The result of resuming a VU.
#[derive(Debug)]
pub enum Next {
    /// It waits for a reply.
    Asks(Ask),
    /// The call has finished, with its result as JSON if that was requested.
    Finished(Result<Option<String>, Thrown>),
}

impl Drop for Vu {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl Vu {
    pub(crate) fn new(
        context: VuContext,
        entry_points: Rc<EntryPoints>,
        compute_time_max: Duration,
    ) -> Self {
        Self { task: None, context, entry_points, compute_time_max }
    }

    /// Begins to load the script's modules, with `environment` as JSON in `__ENV`.
    ///
    /// # Errors
    ///
    /// If there is no memory for its stack.
    pub fn load(&mut self, environment: Rc<str>) -> std::io::Result<()> {
        let entry_points = Rc::clone(&self.entry_points);
        let state = Rc::clone(self.context.state());
        self.start(LOADING_MAX, move |ctx| {
            #[expect(clippy::cast_precision_loss, reason = "JavaScript numbers are floats")]
            let vu_number = state.host.position().vu as f64;
            entry_points.define_globals.get(ctx)?.call::<_, ()>((vu_number, &*environment))?;
            let exports: Object<'_> = entry_points.instantiate.get(ctx)?.call(())?;

            // Finishes async calls that were not awaited, such as one that opens a file.
            let undefined = Value::new_undefined(ctx.clone());
            settle(ctx.clone(), undefined, entry_points.handle_event.get(ctx)?)?;

            let exports = entry_points.instantiate.persist_in_same_realm(exports);
            *state.exports.borrow_mut() = Some(exports);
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
        let state = Rc::clone(self.context.state());
        let name = name.to_owned();
        self.start(LOADING_MAX, move |ctx| {
            let exports = exports(ctx, &state)?;
            let value: Value<'_> = exports.get(name)?;
            if value.is_function() {
                return Ok(Some("true".to_owned()));
            }
            to_json(ctx, value)
        })
    }

    /// Begins to list the names of all functions that the script exports, as JSON.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn functions(&mut self) -> std::io::Result<()> {
        let state = Rc::clone(self.context.state());
        self.start(LOADING_MAX, move |ctx| {
            let mut names = Vec::new();
            for pair in exports(ctx, &state)?.props::<String, Value<'_>>() {
                let (name, value) = pair?;
                if value.is_function() {
                    names.push(name);
                }
            }
            to_json(ctx, names.into_js(ctx)?)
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
        self.start_export_call(function, argument, wants_result, None)
    }

    /// Like [`Self::call`], with an argument that the VU does not copy. It must be the same in all
    /// calls of the VU.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn call_with_shared(
        &mut self,
        function: &str,
        argument: &Arc<SharedJson>,
    ) -> std::io::Result<()> {
        let state = self.context.state();
        state.shared_argument.borrow_mut().get_or_insert_with(|| Arc::clone(argument));

        // An empty text stands for the shared argument.
        let known = state.last_argument.borrow().as_ref().map(|cached| Arc::clone(&cached.json));
        let placeholder = known.filter(|json| json.is_empty()).unwrap_or_else(|| "".into());
        self.start_export_call(function, Some(placeholder), false, None)
    }

    /// Like [`Self::call`] of a function that does nothing.
    ///
    /// # Errors
    ///
    /// As [`Self::load`].
    pub fn call_nothing(&mut self) -> std::io::Result<()> {
        self.start(self.compute_time_max, |_| Ok(None))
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
        let digits = ExactDigits::from_json(argument.as_deref().unwrap_or_default());
        self.start_export_call(function, argument, wants_result, Some(Box::new(digits)))
    }

    /// Seeds `Math.random()` for the next call, unless the script has called `randomSeed()`.
    pub fn seed_next_call(&mut self, seed: u64) {
        let state = self.context.state();
        state.next_seed.set((!state.has_own_seed.get()).then_some(seed));
    }

    fn start_export_call(
        &mut self,
        function: &str,
        argument: Option<Arc<str>>,
        wants_result: bool,
        digits: Option<Box<ExactDigits>>,
    ) -> std::io::Result<()> {
        let compute_time_max = match function {
            "setup" | "teardown" | "handleSummary" => self.compute_time_max.max(LOADING_MAX),
            _ => self.compute_time_max,
        };
        let call = ExportCall {
            entry_points: Rc::clone(&self.entry_points),
            state: Rc::clone(self.context.state()),
            function: match function {
                "default" => Cow::Borrowed("default"),
                name => Cow::Owned(name.to_owned()),
            },
            digits,
            wants_result,
        };
        self.start(compute_time_max, move |ctx| call.run(ctx, argument))
    }

    /// Makes `work` the current call.
    fn start(
        &mut self,
        compute_time_max: Duration,
        work: impl FnOnce(&Ctx<'_>) -> rquickjs::Result<Option<String>> + 'static,
    ) -> std::io::Result<()> {
        self.cancel();

        let state = Rc::clone(self.context.state());
        let task = self.context.new_task(compute_time_max, move |ctx| {
            if let Some(seed) = state.next_seed.take() {
                seed_random(ctx, seed);
            }
            let result = work(ctx).catch(ctx).map_err(Thrown::from_caught);
            if take_out_of_memory() {
                state.ran_out_of_memory.set(true);
            }
            if state.ran_out_of_memory.get() {
                // Unreachable cycles from this call would make the next call fail as well.
                ctx.run_gc();
            }
            result
        })?;
        self.task = Some(task);
        Ok(())
    }

    /// Resumes the VU with the reply to its last [`Ask`]; pass [`Reply::Done`] the first time.
    pub fn step(&mut self, reply: Reply) -> Next {
        let Some(task) = &mut self.task else { return Next::Finished(Err(engine_panic())) };
        let status = task.resume(&mut self.context, reply);

        // QuickJS has one such flag for the thread, so it must be read before another VU runs.
        if take_out_of_memory() {
            self.context.state().ran_out_of_memory.set(true);
        }
        let result = match status {
            TaskStatus::Suspended(ask) => return Next::Asks(ask),
            TaskStatus::Finished(result) => result.unwrap_or_else(|| Err(engine_panic())),
        };

        if result.is_err() {
            // The call may have left timers or operations, which the next call must clear.
            self.context.state().needs_event_loop.set(true);
        }
        self.task = None;
        let ran_out_of_memory = self.context.state().ran_out_of_memory.take();
        Next::Finished(result.map_err(|thrown| self.with_root_cause(thrown, ran_out_of_memory)))
    }

    /// Attributes an exception to the limit or the stop that led to it, if there was one.
    fn with_root_cause(&self, mut thrown: Thrown, ran_out_of_memory: bool) -> Thrown {
        match self.context.termination() {
            Some(Termination::ComputeLimit) => {
                let limit = self.context.compute_time_max();
                thrown.cause = ThrownCause::ComputeTime;
                thrown.message =
                    format!("the script computed for {limit:?} without a pause, and was stopped");
            }
            Some(Termination::Stopped) => thrown.cause = ThrownCause::Stopped,
            None if ran_out_of_memory => {
                thrown.cause = ThrownCause::Memory;
                // The script may have caught the first exception, and failed later as a result.
                if !thrown.message.contains("out of memory") {
                    thrown.message = format!("out of memory, and then: {}", thrown.message);
                }
                let limit_mib = self.context.state().memory_limit >> 20;
                thrown.message += &memory_advice(limit_mib);
            }
            None => {}
        }
        thrown
    }

    /// Calls `work` with all tags of a sample that has the tags `own` and is recorded now.
    pub fn with_tags<R>(&self, own: &[(String, String)], work: impl FnOnce(&Tags<'_>) -> R) -> R {
        self.context.state().with_tags(own, work)
    }

    /// A snapshot of its tags, for samples that are recorded later.
    #[must_use]
    pub fn call_tags(&self) -> CallTags {
        self.with_tags(&[], |tags| CallTags { group: tags.group.to_owned(), vu: tags.vu.to_vec() })
    }

    /// Aborts the current call. The script's `catch` and `finally` blocks do not run.
    pub fn cancel(&mut self) {
        if let Some(mut task) = self.task.take() {
            task.cancel(&mut self.context);
            self.context.state().needs_event_loop.set(true);
        }
    }
}

/// A call of a function that the script exports.
struct ExportCall {
    entry_points: Rc<EntryPoints>,
    state: Rc<VuState>,
    function: Cow<'static, str>,
    /// Present if numbers must keep their digits, as in [`Vu::call_exactly`].
    digits: Option<Box<ExactDigits>>,
    wants_result: bool,
}

impl ExportCall {
    /// Calls the function, and then runs the event loop until the call's async work is done.
    fn run(&self, ctx: &Ctx<'_>, argument: Option<Arc<str>>) -> rquickjs::Result<Option<String>> {
        let state = &self.state;
        #[expect(clippy::cast_precision_loss, reason = "JavaScript numbers are floats")]
        let iteration = state.host.position().iteration as f64;

        // As in k6, these two functions record their metrics in groups named after them.
        let group = match &*self.function {
            "setup" | "teardown" => format!("::{}", self.function),
            _ => String::new(),
        };
        state.group.borrow_mut().clone_from(&group);

        let function: Function<'_> = match &*self.function {
            "default" => exports(ctx, state)?.get(PredefinedAtom::Default)?,
            name => exports(ctx, state)?.get(name)?,
        };
        let argument = match argument {
            Some(json) => self.parse_argument(ctx, json)?,
            None => Value::new_undefined(ctx.clone()),
        };

        // Timers and rejections that the previous call left behind must not affect this one.
        let resets_event_loop = state.needs_event_loop.replace(false);
        state.unhandled_rejections.borrow_mut().clear();
        // Host functions read this flag to reject what init code must not do, such as requests.
        state.is_past_init.set(true);

        // JavaScript keeps its own copy of `group`, for nested groups and the tags of connections.
        // An iteration that succeeds leaves that copy as the next iteration needs it.
        let was_prepared = state.is_prepared_for_iterations.replace(group.is_empty());
        if !was_prepared || !group.is_empty() || resets_event_loop {
            self.entry_points.prepare_calls.get(ctx)?.call::<_, ()>((group, resets_event_loop))?;
        }
        let iteration_name: Atom<'_> = self.entry_points.iteration_name.clone().restore(ctx)?;
        ctx.globals().set(iteration_name, iteration)?;

        // `settle` runs the event loop, and replaces a promise with its result.
        let result: Value<'_> = function.call((argument,))?;
        let result = settle(ctx.clone(), result, self.entry_points.handle_event.get(ctx)?)?;
        if self.wants_result { self.serialize_result(ctx, result) } else { Ok(None) }
    }

    /// Parses the argument, or reuses the value from the last call if that had the same argument.
    fn parse_argument<'js>(&self, ctx: &Ctx<'js>, json: Arc<str>) -> rquickjs::Result<Value<'js>> {
        if let Some(digits) = &self.digits
            && let Some(argument) = digits.argument_with_big_ints(ctx)
        {
            return argument;
        }
        if let Some(cached) = &*self.state.last_argument.borrow()
            && Arc::ptr_eq(&cached.json, &json)
        {
            return cached.holder.get(ctx)?.get("value");
        }

        let holder = Object::new(ctx.clone())?;
        let shared_root = self.state.shared_argument.borrow().as_ref().map(|shared| shared.root());
        let value = match shared_root.filter(|_| json.is_empty()) {
            Some(root) => self.entry_points.shared_argument.get(ctx)?.call((root,))?,
            None => parse_json(ctx, &json)?,
        };
        holder.set("value", value.clone())?;
        let holder = self.entry_points.prepare_calls.persist_in_same_realm(holder);
        *self.state.last_argument.borrow_mut() = Some(CachedArgument { json, holder });
        Ok(value)
    }

    fn serialize_result<'js>(
        &self,
        ctx: &Ctx<'js>,
        result: Value<'js>,
    ) -> rquickjs::Result<Option<String>> {
        if let Some(digits) = &self.digits {
            return digits.serialize_result(ctx, result);
        }
        match &*self.function {
            // k6 converts these results by its own rules, which `js/results.js` implements.
            name @ ("setup" | "handleSummary") => {
                self.entry_points.result_as_json.get(ctx)?.call((name, result))
            }
            _ => to_json(ctx, result),
        }
    }
}

fn memory_advice(limit_mib: usize) -> String {
    let remedy = if limit_mib < Limits::MEMORY_MAX >> 20 {
        "raise `ext.hyperscale.memory` in the options, or keep large data in a SharedArray"
    } else {
        "use less data, or split it into several SharedArrays"
    };
    format!(" (the limit is {limit_mib} MiB: {remedy})")
}

fn engine_panic() -> Thrown {
    Thrown::without_stack("a function of the script engine panicked".to_owned())
}

fn exports<'js>(ctx: &Ctx<'js>, state: &VuState) -> rquickjs::Result<Object<'js>> {
    match &*state.exports.borrow() {
        Some(exports) => exports.get(ctx),
        None => Err(Exception::throw_message(ctx, "the script was not loaded")),
    }
}
