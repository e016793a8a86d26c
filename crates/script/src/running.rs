//! Gives host functions access to the VU that is running on this thread, and limits its time.
//!
//! A VU runs as a coroutine. It gives up the thread when it waits for an operation ([`ask`]), and
//! when it has used up its time slice ([`may_continue`]).
#![expect(unsafe_code, reason = "follows pointers to the running VU, and calls QuickJS")]

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use corosensei::Yielder;
use hyperscale_system::clock::thread_cpu_time;
use rquickjs::{Ctx, Exception, Function, Value, qjs};

use crate::ask::{Ask, Reply};
use crate::clock::now;
use crate::state::{Rejection, VuState};
use crate::ticker::TIME_SLICE;
use crate::{native, swap};

/// Maximum number of unhandled rejections that are recorded per iteration.
const REJECTIONS_MAX: usize = 10;

thread_local! {
    /// The running VU, or null. Only `coroutine.rs` sets it, for the duration of one resumption.
    pub(crate) static RUNNING: Cell<*const VuControl> = const { Cell::new(std::ptr::null()) };
}

/// The reason why a VU's script is being terminated.
#[derive(Clone, Copy)]
pub(crate) enum Termination {
    /// The caller stopped the VU, or the script aborted the test.
    Stopped,
    /// The script has computed for too long without waiting.
    ComputeLimit,
}

/// The scheduling state of a VU, shared between its coroutine and the code that resumes it.
pub(crate) struct VuControl {
    /// Suspends the VU. Each coroutine sets it before it runs any script code.
    pub(crate) yielder: Cell<*const Yielder<Reply, Ask>>,
    pub(crate) termination: Cell<Option<Termination>>,
    pub(crate) slice_started_at: Cell<Instant>,
    /// The thread's CPU time at the start of the slice. It is `None` in the first slice after a
    /// wait, so that a VU that waits often never pays for reading that clock.
    cpu_time_at_slice_start: Cell<Option<Duration>>,
    /// Time computed since the script last waited for something.
    compute_time: Cell<Duration>,
    pub(crate) compute_time_max: Cell<Duration>,
    /// Set while the VU creates objects for all VUs. It must not be suspended then, or another VU
    /// could see those objects half built.
    is_creating_shared_objects: Cell<bool>,
    pub(crate) state: Rc<VuState>,
}

impl VuControl {
    pub(crate) fn new(state: Rc<VuState>) -> Self {
        Self {
            yielder: Cell::new(std::ptr::null()),
            termination: Cell::new(None),
            slice_started_at: Cell::new(now()),
            cpu_time_at_slice_start: Cell::new(None),
            compute_time: Cell::new(Duration::ZERO),
            compute_time_max: Cell::new(Duration::MAX),
            is_creating_shared_objects: Cell::new(false),
            state,
        }
    }

    pub(crate) fn reset_compute_time(&self) {
        self.compute_time.set(Duration::ZERO);
        self.cpu_time_at_slice_start.set(None);
    }

    fn is_terminating(&self) -> bool {
        self.termination.get().is_some()
    }
}

/// The running VU. There is none while a realm is set up.
fn running_vu<'a>() -> Option<&'a VuControl> {
    // SAFETY: the pointer is set only while its VU runs. The reference stays on that VU's stack,
    // and the VU's coroutine keeps the `VuControl` alive.
    unsafe { RUNNING.get().as_ref() }
}

/// The running VU, unless it must not be suspended at the moment.
fn suspendable_vu<'a>() -> Option<&'a VuControl> {
    running_vu().filter(|vu| !vu.is_creating_shared_objects.get())
}

/// The state of the running VU.
pub(crate) fn vu_state(ctx: &Ctx<'_>) -> rquickjs::Result<Rc<VuState>> {
    match running_vu() {
        Some(vu) => Ok(Rc::clone(&vu.state)),
        None => Err(Exception::throw_message(ctx, "no VU runs here")),
    }
}

/// Suspends the running VU until there is a reply. Only for host functions.
pub(crate) fn ask(ctx: &Ctx<'_>, ask: Ask) -> rquickjs::Result<Reply> {
    let Some(vu) = suspendable_vu() else {
        return Err(Exception::throw_message(ctx, "a script cannot wait while it is loaded"));
    };

    if !vu.is_terminating() {
        // SAFETY: this code runs in the coroutine that set the yielder, which lives on its stack.
        let reply = unsafe { &*vu.yielder.get() }.suspend(ask);
        // The VU may have been stopped while it was suspended.
        if !vu.is_terminating() {
            return Ok(reply);
        }
    }
    Err(throw_uncatchable(ctx))
}

/// Yields to other VUs if this one has used up its time slice. Returns false if it must end.
///
/// QuickJS calls this regularly. Host functions call it in loops whose length a script or a server
/// controls.
pub(crate) fn may_continue() -> bool {
    let Some(vu) = suspendable_vu() else { return true };
    if vu.is_terminating() {
        return false;
    }
    if vu.slice_started_at.get().elapsed() < TIME_SLICE {
        return true;
    }

    // The limit applies to CPU time, so that time while the thread was descheduled does not count.
    let slice = match vu.cpu_time_at_slice_start.get() {
        Some(start) => thread_cpu_time().saturating_sub(start),
        // The CPU clock was not read before the first slice, so its nominal length counts.
        None => TIME_SLICE,
    };
    let compute_time = vu.compute_time.get() + slice;
    vu.compute_time.set(compute_time);
    if compute_time >= vu.compute_time_max.get() {
        vu.termination.set(Some(Termination::ComputeLimit));
        return false;
    }

    // SAFETY: this code runs in the coroutine that set the yielder, which lives on its stack.
    unsafe { &*vu.yielder.get() }.suspend(Ask::Yield);
    // The VU runs again here. `coroutine.rs` has restarted `slice_started_at`.
    vu.cpu_time_at_slice_start.set(Some(thread_cpu_time()));
    !vu.is_terminating()
}

/// Like [`may_continue`], but throws if the script must end.
pub(crate) fn check_time_limit(ctx: &Ctx<'_>) -> rquickjs::Result<()> {
    if may_continue() { Ok(()) } else { Err(throw_uncatchable(ctx)) }
}

/// Ends the running script as if it were stopped from outside: no `catch` sees it.
pub(crate) fn stop_script(ctx: &Ctx<'_>) -> rquickjs::Error {
    if let Some(vu) = running_vu() {
        vu.termination.set(Some(Termination::Stopped));
    }
    throw_uncatchable(ctx)
}

fn throw_uncatchable(ctx: &Ctx<'_>) -> rquickjs::Error {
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

/// Calls a function that creates objects for all VUs. No other VU runs until it returns.
pub(crate) fn for_all_vus(function: Function<'_>) -> rquickjs::Result<Value<'_>> {
    let Some(vu) = running_vu() else { return function.call(()) };

    let was_creating = vu.is_creating_shared_objects.replace(true);
    let result = native::call_shared(&function);
    vu.is_creating_shared_objects.set(was_creating);
    result
}

/// QuickJS calls this when a promise is rejected, and when a rejected promise gets a handler.
pub(crate) fn track_rejection(_: Ctx<'_>, promise: Value<'_>, reason: Value<'_>, is_handled: bool) {
    let Some(vu) = running_vu() else { return };
    let promise_address = native::object_address(&promise);

    let rejections = &vu.state.unhandled_rejections;
    rejections.borrow_mut().retain(|rejection| rejection.promise_address != promise_address);
    if is_handled || rejections.borrow().len() >= REJECTIONS_MAX {
        return;
    }

    // The list must not be borrowed here: a getter for the message can reject another promise.
    let reason = rejection_message(&reason);
    rejections.borrow_mut().push(Rejection { promise_address, reason });
}

fn rejection_message(reason: &Value<'_>) -> String {
    if let Some(message) = reason.as_exception().and_then(Exception::message) {
        return message;
    }
    let text = reason.as_string().and_then(|text| text.to_string().ok());
    text.unwrap_or_else(|| "an exception without text".to_owned())
}

/// Seeds `Math.random()` of the running VU.
pub(crate) fn seed_random(ctx: &Ctx<'_>, seed: u64) {
    // SAFETY: a `Ctx` always points to a valid context.
    unsafe { swap::seed(ctx.as_raw().as_ptr(), seed) }
}
