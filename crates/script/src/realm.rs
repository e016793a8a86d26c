//! Creates a realm: the QuickJS runtime that all VUs of one script share on one thread.
#![expect(unsafe_code, reason = "calls raw functions of QuickJS")]

use std::ffi::{c_int, c_void};

use rquickjs::{Context, Ctx, Function, Persistent, Runtime, qjs};

use crate::handles::{PersistentValue, Realm};
use crate::running::{may_continue, track_rejection};
use crate::swap;
use crate::ticker::Ticker;

/// QuickJS could not be started.
#[derive(Debug, thiserror::Error)]
pub enum RealmError {
    /// QuickJS is out of memory, or failed to create the runtime or the context.
    #[error("cannot start the script engine")]
    Engine(#[from] rquickjs::Error),
    /// Its private layout is not the one that was found when this program was built.
    #[error("this script engine was built with an unexpected memory layout")]
    Layout,
    /// The system refuses another thread, or its timer.
    #[error("cannot start the timer thread of the script engine")]
    Ticker(#[source] std::io::Error),
    /// There is no memory for another VU.
    #[error("there is not enough memory for another VU")]
    Memory,
}

impl Realm {
    pub(crate) fn new() -> Result<Self, RealmError> {
        let runtime = Runtime::new()?;
        runtime.set_host_promise_rejection_tracker(Some(Box::new(track_rejection)));
        let context = Context::full(&runtime)?;

        let raw = context.as_raw().as_ptr();
        // SAFETY: the runtime lives as long as the context; the handler takes no data.
        unsafe {
            let runtime = qjs::JS_GetRuntime(raw);
            qjs::JS_SetInterruptHandler(runtime, Some(interrupt), std::ptr::null_mut());
        }

        // SAFETY: the context was just created, so it is valid and has no VUs.
        if !unsafe { swap::has_expected_layout(raw) } {
            return Err(RealmError::Layout);
        }
        Ok(Self { context, ticker: Ticker::of_this_thread().map_err(RealmError::Ticker)? })
    }

    /// Accesses what all VUs share: host functions and the script's code. Nothing in `f` may wait,
    /// and no VU may be running.
    pub(crate) fn with<R>(&self, f: impl FnOnce(&Ctx<'_>) -> R) -> R {
        self.context.with(|ctx| f(&ctx))
    }

    /// Keeps a function for later. The handle keeps the realm alive too, because QuickJS aborts if
    /// a value outlives its runtime.
    pub(crate) fn persist<'js>(
        &self,
        function: Function<'js>,
    ) -> PersistentValue<Function<'static>> {
        let value = Persistent::save(&function.ctx().clone(), function);
        PersistentValue { value, realm: self.clone() }
    }
}

/// QuickJS calls this after each tick of the [`Ticker`]. A result of 1 terminates the script.
extern "C" fn interrupt(_: *mut qjs::JSContext, _: *mut c_void) -> c_int {
    c_int::from(!may_continue())
}
