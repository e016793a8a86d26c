//! Many VUs of one script in one QuickJS realm, with one realm per thread.
//!
//! A VU's code runs as a coroutine on its own small stack. A host function that must wait yields an
//! [`Ask`] to the caller, and the VU is suspended until the [`Reply`] arrives: the script sees an
//! ordinary blocking call.
#![expect(unsafe_code, reason = "stacks and QuickJS' raw functions; everything above is safe")]

use crate::handles::PersistentValue;
use crate::handles::Realm;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use corosensei::stack::{DefaultStack, Stack as _};
use corosensei::{Coroutine, CoroutineResult, Yielder};
use rquickjs::{ArrayBuffer, Context, Ctx, Exception, Function, Persistent, Runtime, Value, qjs};

use crate::ask::{Ask, Reply};
use crate::clock::{now, thread_busy};
use crate::native;
use crate::state::State;
use crate::swap::{self, JsUser};
use crate::ticker::Ticker;

/// Address space of one stack. Only the pages that were touched cost memory.
const STACK_BYTES: usize = 1 << 20;
/// Stack reserved for host functions and QuickJS' own C code below the deepest frame of a script.
const MARGIN_BYTES: usize = 64 << 10;
/// Maximum number of unhandled rejections that are recorded per iteration.
const REJECTED_MAX: usize = 10;
/// Compute time after which a VU yields to others.
const SLICE: Duration = Duration::from_millis(5);

type Turn = Coroutine<Reply, Ask, (), DefaultStack>;

thread_local! {
    static RUNNING: Cell<*const Running> = const { Cell::new(std::ptr::null()) };
    static STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
}

/// The reason why a VU's script is being terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cut {
    No,
    /// The caller stopped the VU, or the script aborted the test.
    Dropped,
    /// It has computed for too long without a pause.
    Endless,
}

/// The state of the running VU that [`ask`] and the host functions need.
struct Running {
    yielder: Cell<*const Yielder<Reply, Ask>>,
    cut: Cell<Cut>,
    since: Cell<Instant>,
    /// The thread's CPU time at the start of the slice; `None` in the first slice after a wait.
    busy: Cell<Option<Duration>>,
    /// Time computed since the script last waited for something.
    computed: Cell<Duration>,
    stretch_max: Cell<Duration>,
    /// Set while it creates objects for all VUs, which no other may see half done.
    is_sharing: Cell<bool>,
    state: Rc<State>,
}

/// QuickJS could not be started.
#[derive(Debug, thiserror::Error)]
pub enum RealmError {
    /// QuickJS is out of memory, or failed to create the runtime or the context.
    #[error("cannot start the script engine")]
    Engine(#[from] rquickjs::Error),
    /// Its private layout is not the one that was found when this program was built.
    #[error("this script engine was built with another layout than expected")]
    Layout,
    /// The system refuses another thread.
    #[error("cannot start the timer thread of the script engine")]
    Ticker(#[source] std::io::Error),
    /// There is no memory for another VU.
    #[error("no memory for another user of the script")]
    Memory,
}

impl Realm {
    pub(crate) fn new() -> Result<Self, RealmError> {
        let runtime = Runtime::new()?;
        runtime.set_host_promise_rejection_tracker(Some(Box::new(on_rejection)));
        let context = Context::full(&runtime)?;
        let raw = context.as_raw().as_ptr();
        // SAFETY: the runtime lives as long as the context; the handler takes no data.
        unsafe {
            let runtime = qjs::JS_GetRuntime(raw);
            qjs::JS_SetInterruptHandler(runtime, Some(interrupt), std::ptr::null_mut());
        }
        // SAFETY: a valid context without users.
        if !unsafe { swap::check(raw) } {
            return Err(RealmError::Layout);
        }
        Ok(Self { context, _ticker: Ticker::shared().map_err(RealmError::Ticker)? })
    }

    /// Accesses what all VUs share: host functions and the script's code. Nothing in `f` may wait,
    /// and no VU may be running.
    pub(crate) fn with<R>(&self, f: impl FnOnce(&Ctx<'_>) -> R) -> R {
        self.context.with(|ctx| f(&ctx))
    }

    /// Keeps a function for later. It holds the realm too: QuickJS aborts when a value outlives it.
    pub(crate) fn keep<'js>(&self, function: Function<'js>) -> PersistentValue<Function<'static>> {
        let value = Persistent::save(&function.ctx().clone(), function);
        PersistentValue { value, realm: self.clone() }
    }

    /// Creates a VU whose values may take up to `memory` bytes; 0 means no limit.
    pub(crate) fn user(&self, memory: usize, state: Rc<State>) -> Result<User, RealmError> {
        // SAFETY: a valid context.
        let own = unsafe { JsUser::new(self.context.as_raw().as_ptr(), memory) };
        let running = Running {
            yielder: Cell::new(std::ptr::null()),
            cut: Cell::new(Cut::No),
            since: Cell::new(now()),
            busy: Cell::new(None),
            computed: Cell::new(Duration::ZERO),
            stretch_max: Cell::new(Duration::MAX),
            is_sharing: Cell::new(false),
            state,
        };
        let own = own.ok_or(RealmError::Memory)?;
        Ok(User { own, running: Rc::new(running), realm: self.clone() })
    }
}

/// One VU of a realm: its own globals, promise jobs, and state.
/// Field order matters: the state may hold script values, so it must drop before the realm.
pub(crate) struct User {
    own: JsUser,
    running: Rc<Running>,
    realm: Realm,
}

impl User {
    pub(crate) fn state(&self) -> &Rc<State> {
        &self.running.state
    }

    /// Whether the caller stopped the VU, or the script aborted the test.
    pub(crate) fn was_stopped(&self) -> bool {
        self.running.cut.get() == Cut::Dropped
    }

    /// Whether its script was ended because it computed for too long.
    pub(crate) fn was_endless(&self) -> bool {
        self.running.cut.get() == Cut::Endless
    }

    /// How long it may compute without a pause.
    pub(crate) fn stretch(&self) -> Duration {
        self.running.stretch_max.get()
    }

    /// Begins `job` as this VU. Host functions called from it may [`ask`].
    pub(crate) fn begin<R: 'static>(
        &mut self,
        stretch_max: Duration,
        job: impl FnOnce(&Ctx<'_>) -> R + 'static,
    ) -> std::io::Result<Job<R>> {
        let stack = match STACKS.with_borrow_mut(Vec::pop) {
            Some(stack) => stack,
            None => DefaultStack::new(STACK_BYTES)?,
        };
        let limit = stack.limit().get() + MARGIN_BYTES;
        let (running, context) = (Rc::clone(&self.running), self.realm.context.as_raw());
        running.cut.set(Cut::No);
        running.computed.set(Duration::ZERO);
        running.busy.set(None);
        running.stretch_max.set(stretch_max);
        let result = Rc::new(Cell::new(None));
        let out = Rc::clone(&result);
        let turn = Turn::with_stack(stack, move |yielder, _begin| {
            running.yielder.set(yielder);
            // SAFETY: `Job::step` made this VU current; the realm outlives the turn.
            let ctx = unsafe { Ctx::from_raw(context) };
            out.set(Some(job(&ctx)));
        });
        Ok(Job { limit, turn: Some(turn), has_waited: true, result })
    }
}

impl Drop for User {
    fn drop(&mut self) {
        // SAFETY: the owner has ended this VU's job, so it is neither running nor suspended.
        unsafe { self.own.free(self.realm.context.as_raw().as_ptr()) };
    }
}

/// A script call in progress.
pub(crate) struct Job<R> {
    limit: usize,
    turn: Option<Turn>,
    /// False if its last [`Ask`] completes immediately, so that its time slice continues.
    has_waited: bool,
    result: Rc<Cell<Option<R>>>,
}

/// The result of resuming a job.
pub(crate) enum Step<R> {
    /// It waits for a reply.
    Asks(Ask),
    /// It has finished. There is no result if a host function panicked.
    Over(Option<R>),
}

impl<R> Job<R> {
    /// Runs the VU until it waits or finishes.
    pub(crate) fn step(&mut self, user: &mut User, reply: Reply) -> Step<R> {
        let Some(turn) = self.turn.as_mut() else { return Step::Over(self.result.take()) };
        let (context, own) = (user.realm.context.as_raw().as_ptr(), &raw mut user.own);
        if self.has_waited {
            user.running.since.set(now());
        }
        let step = {
            let _entered = Entered::new(&user.running, context, own, self.limit);
            turn.resume(reply)
        };
        match step {
            CoroutineResult::Yield(ask) => {
                self.has_waited = !matches!(ask, Ask::Cookies { .. } | Ask::Start(..));
                if self.has_waited && !matches!(ask, Ask::Turn) {
                    user.running.computed.set(Duration::ZERO);
                    user.running.busy.set(None);
                }
                Step::Asks(ask)
            }
            CoroutineResult::Return(()) => {
                if let Some(turn) = self.turn.take() {
                    STACKS.with_borrow_mut(|stacks| stacks.push(turn.into_stack()));
                }
                Step::Over(self.result.take())
            }
        }
    }

    /// Ends a job early. A suspended stack holds C frames and must not be unwound, so the job runs
    /// to its end, with every wait failing.
    pub(crate) fn cut(&mut self, user: &mut User) {
        let Some(turn) = &self.turn else { return };
        if !turn.started() || turn.done() {
            self.turn = None; // If it is done here, a host function panicked.
            return;
        }
        user.running.cut.set(Cut::Dropped);
        while matches!(self.step(user, Reply::Done), Step::Asks(_)) {}
    }
}

/// Guard that makes one VU the realm's current one, and undoes that even if a host function panics.
struct Entered {
    outer: *const Running,
    context: *mut qjs::JSContext,
    own: *mut JsUser,
}

impl Entered {
    fn new(
        running: &Rc<Running>,
        context: *mut qjs::JSContext,
        own: *mut JsUser,
        limit: usize,
    ) -> Self {
        // SAFETY: both pointers are valid while the user lives, and `drop` leaves again.
        unsafe { (*own).enter(context, limit) };
        Self { outer: RUNNING.replace(Rc::as_ptr(running)), context, own }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        RUNNING.set(self.outer);
        // SAFETY: as in `new`.
        unsafe { (*self.own).leave(self.context) };
    }
}

/// The running VU; there is none while a realm is set up.
fn running<'a>() -> Option<&'a Running> {
    // SAFETY: set by `Job::step` for as long as the user runs, and host functions return before
    // that ends; each user has its own.
    unsafe { RUNNING.get().as_ref() }
}

/// The state of the running VU.
pub(crate) fn state(ctx: &Ctx<'_>) -> rquickjs::Result<Rc<State>> {
    match running() {
        Some(running) => Ok(Rc::clone(&running.state)),
        None => Err(Exception::throw_message(ctx, "no VU runs here")),
    }
}

/// Suspends the running VU until there is a reply. Only for host functions.
pub(crate) fn ask(ctx: &Ctx<'_>, ask: Ask) -> rquickjs::Result<Reply> {
    let Some(running) = running().filter(|it| !it.is_sharing.get()) else {
        return Err(Exception::throw_message(ctx, "a script cannot wait while it is loaded"));
    };
    if running.cut.get() == Cut::No {
        // SAFETY: the user's turn has set it, and runs on the stack that it belongs to.
        let reply = unsafe { &*running.yielder.get() }.suspend(ask);
        if running.cut.get() == Cut::No {
            return Ok(reply);
        }
    }
    Err(uncatchable(ctx))
}

/// Calls a function that creates objects for all VUs, without a pause.
#[expect(clippy::needless_pass_by_value, reason = "QuickJS calls it")]
pub(crate) fn for_all_vus(function: Function<'_>) -> rquickjs::Result<Value<'_>> {
    let Some(running) = running() else { return function.call(()) };
    let was_sharing = running.is_sharing.replace(true);
    let result = native::call_shared(&function);
    running.is_sharing.set(was_sharing);
    result
}

/// An exception that no script can catch.
fn uncatchable(ctx: &Ctx<'_>) -> rquickjs::Error {
    let error = Exception::throw_internal(ctx, "the VU was stopped");
    // SAFETY: takes and gives back the exception thrown in the line above.
    unsafe {
        let raw = ctx.as_raw().as_ptr();
        let value = qjs::JS_GetException(raw);
        qjs::JS_SetUncatchableError(raw, value);
        qjs::JS_Throw(raw, value);
    }
    error
}

/// QuickJS calls this after each tick of the [`Ticker`].
extern "C" fn interrupt(_: *mut qjs::JSContext, _: *mut std::ffi::c_void) -> std::ffi::c_int {
    i32::from(!may_continue())
}

/// Yields to other VUs if this one has used up its time slice; false if it must end. Host functions
/// call this in loops whose length a script or a server controls.
pub(crate) fn may_continue() -> bool {
    let Some(running) = running().filter(|it| !it.is_sharing.get()) else { return true };
    if running.cut.get() != Cut::No {
        return false;
    }
    if running.since.get().elapsed() < SLICE {
        return true;
    }
    // Uses CPU time, so that time while the thread was descheduled does not count.
    let slice = running.busy.get().map_or(SLICE, |begun| thread_busy().saturating_sub(begun));
    let computed = running.computed.get() + slice;
    running.computed.set(computed);
    if computed >= running.stretch_max.get() {
        running.cut.set(Cut::Endless);
        return false;
    }
    // SAFETY: as in `ask`.
    unsafe { &*running.yielder.get() }.suspend(Ask::Turn);
    running.busy.set(Some(thread_busy()));
    running.cut.get() == Cut::No
}

/// Ends the script unless it [may continue](may_continue).
pub(crate) fn checkpoint(ctx: &Ctx<'_>) -> rquickjs::Result<()> {
    if may_continue() { Ok(()) } else { Err(uncatchable(ctx)) }
}

/// Called when a promise is rejected, or when a rejected one gets a handler.
#[expect(clippy::needless_pass_by_value, reason = "QuickJS calls it")]
fn on_rejection(_: Ctx<'_>, promise: Value<'_>, reason: Value<'_>, is_handled: bool) {
    let Some(running) = running() else { return };
    let mut rejected = running.state.rejected.borrow_mut();
    rejected.retain(|(known, _)| *known != address(&promise));
    if !is_handled && rejected.len() < REJECTED_MAX {
        let exception = reason.as_exception().and_then(Exception::message);
        let text = || reason.as_string().and_then(|text| text.to_string().ok());
        let why = exception.or_else(text).unwrap_or_else(|| "an exception without text".to_owned());
        rejected.push((address(&promise), why));
    }
}

/// The identity of an object.
pub(crate) fn address(value: &Value<'_>) -> usize {
    // SAFETY: only read, not followed.
    unsafe { qjs::JS_VALUE_GET_PTR(value.as_raw()) as usize }
}

/// A Rust value that scripts hold: implement [`JsClass`](rquickjs::class::JsClass) for it.
pub(crate) struct Host<T: 'static>(pub(crate) T);

// SAFETY: a 'static value holds no script value with a shorter lifetime.
unsafe impl<'js, T: 'static> rquickjs::JsLifetime<'js> for Host<T> {
    type Changed<'to> = Host<T>;
}

impl<'js, T: 'static> rquickjs::class::Trace<'js> for Host<T> {
    fn trace<'a>(&self, _: rquickjs::class::Tracer<'a, 'js>) {}
}

/// A copy of the bytes that a buffer or a view of one holds; `None` for anything else.
pub(crate) fn bytes_of(value: &Value<'_>) -> Option<Vec<u8>> {
    let object = value.as_object()?;
    if let Some(buffer) = ArrayBuffer::from_object(object.clone()) {
        // SAFETY: copied before anything else runs.
        return unsafe { buffer.as_bytes() }.map(<[u8]>::to_vec);
    }
    let buffer = ArrayBuffer::from_value(object.get("buffer").ok()?)?;
    let (start, length) = (object.get::<_, usize>("byteOffset"), object.get("byteLength"));
    let (start, length): (usize, usize) = (start.ok()?, length.ok()?);
    // SAFETY: as above.
    let bytes = unsafe { buffer.as_bytes() }?;
    Some(bytes.get(start..start.checked_add(length)?)?.to_vec())
}

/// Ends the running script as if it were stopped from outside: no `catch` sees it.
pub(crate) fn stop(ctx: &Ctx<'_>) -> rquickjs::Error {
    if let Some(running) = running() {
        running.cut.set(Cut::Dropped);
    }
    uncatchable(ctx)
}

/// Seeds `Math.random()` of the running VU.
pub(crate) fn seed(ctx: &Ctx<'_>, seed: u64) {
    // SAFETY: a valid context.
    unsafe { swap::seed(ctx.as_raw().as_ptr(), seed) }
}
