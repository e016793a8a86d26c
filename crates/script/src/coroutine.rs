//! Runs each call of a VU as a coroutine on its own small stack.
//!
//! A host function that must wait yields an [`Ask`] to the caller, and the VU is suspended until
//! the [`Reply`] arrives. Meanwhile, other VUs run in the same QuickJS runtime, the *realm*.
#![expect(unsafe_code, reason = "switches QuickJS between VUs")]

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use corosensei::stack::{DefaultStack, Stack as _};
use corosensei::{Coroutine, CoroutineResult};
use hyperscale_system::C_STACK_FACTOR;
use rquickjs::{Ctx, qjs};

use crate::ask::{Ask, Reply};
use crate::handles::Realm;
use crate::realm::RealmError;
use crate::running::{RUNNING, Termination, VuControl};
use crate::state::VuState;
use crate::swap::ExecutionState;

/// Address space of one stack. Only the pages that were touched cost memory.
const STACK_BYTES: usize = C_STACK_FACTOR * (1 << 20);
/// Stack reserved for host functions and QuickJS' own C code below the deepest frame of a script.
const MARGIN_BYTES: usize = C_STACK_FACTOR * (60 << 10);

/// The heap grows in steps of this size, which is enough for [`VUS_PER_HEAP_STEP`] small VUs.
const HEAP_STEP_BYTES: usize = 1 << 20;
const VUS_PER_HEAP_STEP: u64 = 64;

type ScriptCoroutine<R> = Coroutine<Reply, Ask, R, DefaultStack>;

thread_local! {
    /// The stacks of finished tasks. Reusing one saves mapping a new one for each iteration.
    static FREE_STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
    static CREATED_VUS: Cell<u64> = const { Cell::new(0) };
}

/// What a VU keeps in its realm from one call to the next.
///
/// Field order matters: `control` may hold script values, so it must drop before the realm.
pub(crate) struct VuContext {
    /// The VU's globals, promise jobs, and other state that is swapped into QuickJS while it runs.
    engine_state: ExecutionState,
    control: Rc<VuControl>,
    realm: Realm,
}

impl VuContext {
    /// Creates a VU whose values may take up to `memory_limit` bytes; 0 means no limit.
    pub(crate) fn new(
        realm: &Realm,
        memory_limit: usize,
        state: Rc<VuState>,
    ) -> Result<Self, RealmError> {
        grow_heap_ahead();

        // SAFETY: the realm's context is valid, and the VU keeps that realm for all later calls.
        let engine_state =
            unsafe { ExecutionState::new(realm.context.as_raw().as_ptr(), memory_limit) };
        Ok(Self {
            engine_state: engine_state.ok_or(RealmError::Memory)?,
            control: Rc::new(VuControl::new(state)),
            realm: realm.clone(),
        })
    }

    pub(crate) fn state(&self) -> &Rc<VuState> {
        &self.control.state
    }

    /// Why the latest task was terminated, if it was.
    pub(crate) fn termination(&self) -> Option<Termination> {
        self.control.termination.get()
    }

    /// How long the latest task may compute without waiting.
    pub(crate) fn compute_time_max(&self) -> Duration {
        self.control.compute_time_max.get()
    }

    /// Prepares to run `work` as this VU. It starts with the first [`Task::resume`]. The task is
    /// terminated if it computes for longer than `compute_time_max` without waiting.
    pub(crate) fn new_task<R: 'static>(
        &mut self,
        compute_time_max: Duration,
        work: impl FnOnce(&Ctx<'_>) -> R + 'static,
    ) -> std::io::Result<Task<R>> {
        let stack = match FREE_STACKS.with_borrow_mut(Vec::pop) {
            Some(stack) => stack,
            None => DefaultStack::new(STACK_BYTES)?,
        };
        // `stack.limit()` includes the guard pages, and on Arm, one page can exceed the margin.
        let stack_limit = stack.base().get() - (STACK_BYTES - MARGIN_BYTES);

        // All tasks of a VU use this state, so the caller cancels the previous task first.
        let control = Rc::clone(&self.control);
        control.termination.set(None);
        control.reset_compute_time();
        control.compute_time_max.set(compute_time_max);

        let context = self.realm.context.as_raw();
        let coroutine = ScriptCoroutine::<R>::with_stack(stack, move |yielder, _first_reply| {
            // Host functions suspend the VU through this pointer.
            control.yielder.set(yielder);
            // SAFETY: `Task::resume` made this VU current, and the realm outlives the coroutine.
            let ctx = unsafe { Ctx::from_raw(context) };
            work(&ctx)
        });
        Ok(Task { stack_limit, coroutine: Some(coroutine), gets_new_slice: true })
    }
}

impl Drop for VuContext {
    fn drop(&mut self) {
        // SAFETY: the owner has ended this VU's task, so it is neither running nor suspended.
        unsafe { self.engine_state.free(self.realm.context.as_raw().as_ptr()) };
    }
}

/// Makes room for the next VUs. glibc extends the heap of a thread only as far as one allocation
/// needs, which takes a system call for each page. Pages that stay untouched cost no memory.
fn grow_heap_ahead() {
    CREATED_VUS.set(CREATED_VUS.get() + 1);
    if CREATED_VUS.get().is_multiple_of(VUS_PER_HEAP_STEP) {
        drop(std::hint::black_box(Vec::<u8>::with_capacity(HEAP_STEP_BYTES)));
    }
}

/// A script call in progress.
pub(crate) struct Task<R> {
    /// The lowest address that the script may reach. The stack grows downward.
    stack_limit: usize,
    /// `None` once the task has finished.
    coroutine: Option<ScriptCoroutine<R>>,
    /// Whether the next resumption starts a new time slice, the time that a VU may run before it
    /// must yield to others.
    gets_new_slice: bool,
}

/// The result of resuming a task.
pub(crate) enum TaskStatus<R> {
    /// The task waits for a reply.
    Suspended(Ask),
    /// The task has finished. There is no result if it had ended before.
    Finished(Option<R>),
}

impl<R> Task<R> {
    /// Runs the VU until it waits or finishes. `reply` is the result of the operation for which it
    /// was suspended. The first call ignores it.
    pub(crate) fn resume(&mut self, vu: &mut VuContext, reply: Reply) -> TaskStatus<R> {
        let Some(coroutine) = self.coroutine.as_mut() else {
            return TaskStatus::Finished(None);
        };

        // A time slice is how long a VU may run before it must yield to the others. The compute
        // time adds up the slices since its last wait, and ends the call at `compute_time_max`.
        // `may_continue` in `running.rs`, which QuickJS calls regularly, enforces both limits.
        if self.gets_new_slice {
            vu.control.slice_started_at.set(vu.realm.ticker.start_slice());
        } else {
            vu.realm.ticker.continue_slice(vu.control.slice_started_at.get());
        }
        let outcome = {
            let _entered = EnteredVu::new(vu, self.stack_limit);
            coroutine.resume(reply)
        };
        vu.realm.ticker.pause_slice();

        match outcome {
            CoroutineResult::Yield(ask) => {
                // Only a real wait resets the compute time. Otherwise, an endless loop would escape
                // its limit by reading cookies, or by being forced to yield.
                // `Start` begins an asynchronous operation without waiting for it.
                let completes_at_once = matches!(ask, Ask::Cookies { .. } | Ask::Start(..));
                self.gets_new_slice = !completes_at_once;
                if !completes_at_once && !matches!(ask, Ask::Yield) {
                    vu.control.reset_compute_time();
                }
                TaskStatus::Suspended(ask)
            }
            CoroutineResult::Return(result) => {
                if let Some(coroutine) = self.coroutine.take() {
                    FREE_STACKS.with_borrow_mut(|stacks| stacks.push(coroutine.into_stack()));
                }
                TaskStatus::Finished(Some(result))
            }
        }
    }

    /// Ends the task early. A suspended stack holds C frames and must not be unwound, so the task
    /// runs to its end, with every wait failing.
    pub(crate) fn cancel(&mut self, vu: &mut VuContext) {
        let Some(coroutine) = &self.coroutine else { return };
        if !coroutine.started() || coroutine.done() {
            self.coroutine = None; // If it is done here, a host function panicked.
            return;
        }

        vu.control.termination.set(Some(Termination::Stopped));
        while matches!(self.resume(vu, Reply::Done), TaskStatus::Suspended(_)) {}
    }
}

/// Guard that makes one VU the realm's current one, and undoes that even if a host function panics.
struct EnteredVu<'a> {
    previous: *const VuControl,
    context: *mut qjs::JSContext,
    engine_state: &'a mut ExecutionState,
}

impl<'a> EnteredVu<'a> {
    fn new(vu: &'a mut VuContext, stack_limit: usize) -> Self {
        let context = vu.realm.context.as_raw().as_ptr();
        // SAFETY: the VU was created in this context and keeps it alive. `drop` leaves it again.
        unsafe { vu.engine_state.enter(context, stack_limit) };

        let previous = RUNNING.replace(Rc::as_ptr(&vu.control));
        Self { previous, context, engine_state: &mut vu.engine_state }
    }
}

impl Drop for EnteredVu<'_> {
    fn drop(&mut self) {
        RUNNING.set(self.previous);
        // SAFETY: `new` entered this context, which the borrowed VU still keeps alive.
        unsafe { self.engine_state.leave(self.context) };
    }
}
