//! The state that a VU has outside of QuickJS. Host functions read and change it.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use rquickjs::{Ctx, Exception, Object};

use crate::differences::{Behavior, Difference};
use crate::handles::PersistentValue;
use crate::host::Host;
use crate::shared_arrays::{BuildPermit, SharedArray, SharedArrayError, SharedArrays};
use crate::shared_json::SharedJson;
use crate::tags::Tags;

/// Bytes that a VU can reserve without triggering a garbage collection.
const GC_THRESHOLD_MIN: usize = 8 << 20;

/// The state of a VU outside of QuickJS.
pub(crate) struct VuState {
    pub(crate) host: Rc<dyn Host>,
    /// The path of the current group, such as `::shop::login`.
    pub(crate) group: RefCell<String>,
    pub(crate) tags: RefCell<Vec<(String, String)>>,

    shared_arrays: Arc<SharedArrays>,
    /// One copy of the permit for each array that the VU is building. There are several if the
    /// function that builds an array creates another.
    build_permits: RefCell<Vec<BuildPermit>>,
    /// The shared arrays that the script uses. An index into this list is an array's handle.
    open_arrays: RefCell<Vec<Arc<SharedArray>>>,
    /// The argument of the VU's calls, if it is too large for a copy.
    pub(crate) shared_argument: RefCell<Option<Arc<SharedJson>>>,

    pub(crate) unhandled_rejections: RefCell<Vec<Rejection>>,
    pub(crate) behavior: Rc<Behavior>,
    /// False in the init context, true once an exported function has been called.
    pub(crate) is_past_init: Cell<bool>,
    /// Whether our JavaScript modules know that the VU is past its init code and in no group.
    pub(crate) is_prepared_for_iterations: Cell<bool>,
    /// The ranges that `http.setResponseCallback()` has made the default for the VU's requests.
    pub(crate) expected_statuses: RefCell<Option<Vec<(u16, u16)>>>,
    /// Whether the VU may have timers, connections, or operations for its event loop to handle.
    pub(crate) needs_event_loop: Cell<bool>,

    /// The sum of the VU's [`MemoryReservation`]s, at most `memory_limit`.
    reserved_bytes: Rc<Cell<usize>>,
    pub(crate) memory_limit: usize,
    /// Set when the current call reaches a memory limit, inside or outside of QuickJS.
    pub(crate) ran_out_of_memory: Cell<bool>,
    /// The seed of `Math.random()` for the next call, unless the script has chosen its own.
    pub(crate) next_seed: Cell<Option<u64>>,
    pub(crate) has_own_seed: Cell<bool>,
    /// Reserving more bytes than this triggers a garbage collection.
    gc_threshold: Cell<usize>,

    program_created_at: Instant,
    /// The exports of the entry module, once it is loaded.
    pub(crate) exports: RefCell<Option<PersistentValue<Object<'static>>>>,
    pub(crate) last_argument: RefCell<Option<CachedArgument>>,
}

/// A rejected promise that has no handler so far.
pub(crate) struct Rejection {
    pub(crate) promise_address: usize,
    pub(crate) reason: String,
}

/// The argument of a call, kept so that the next call with the same JSON need not parse it.
pub(crate) struct CachedArgument {
    pub(crate) json: Arc<str>,
    /// An object whose property `value` is the parsed argument.
    pub(crate) holder: PersistentValue<Object<'static>>,
}

/// Memory outside of QuickJS, such as a response, that counts against a VU until this is dropped.
pub(crate) struct MemoryReservation {
    pub(crate) bytes: usize,
    total: Rc<Cell<usize>>,
}

impl Drop for MemoryReservation {
    fn drop(&mut self) {
        self.total.set(self.total.get() - self.bytes);
    }
}

impl VuState {
    /// The state of a VU that has not loaded its script yet. `host` is its interface to the program
    /// that runs it, `memory_limit` is in bytes, and `behavior` says whether to follow k6 where
    /// Hyperscale's default differs.
    pub(crate) fn new(
        host: Rc<dyn Host>,
        shared_arrays: Arc<SharedArrays>,
        program_created_at: Instant,
        memory_limit: usize,
        behavior: Rc<Behavior>,
    ) -> Self {
        Self {
            tags: RefCell::new(host.tags()),
            host,
            group: RefCell::default(),

            shared_arrays,
            build_permits: RefCell::default(),
            open_arrays: RefCell::default(),
            shared_argument: RefCell::default(),

            unhandled_rejections: RefCell::default(),
            behavior,
            is_past_init: Cell::new(false),
            is_prepared_for_iterations: Cell::new(false),
            expected_statuses: RefCell::default(),
            needs_event_loop: Cell::new(false),

            reserved_bytes: Rc::default(),
            memory_limit,
            ran_out_of_memory: Cell::new(false),
            next_seed: Cell::new(None),
            has_own_seed: Cell::new(false),
            gc_threshold: Cell::new(GC_THRESHOLD_MIN),

            // This is the zero of the clock for the script's timers and group durations.
            program_created_at,
            exports: RefCell::default(),
            last_argument: RefCell::default(),
        }
    }

    /// Counts memory that a script's object owns in Rust. Throws if the VU would exceed its limit.
    pub(crate) fn reserve_memory(
        &self,
        ctx: &Ctx<'_>,
        bytes: usize,
    ) -> rquickjs::Result<MemoryReservation> {
        // QuickJS does not see this memory, so it would not collect unreachable owners in time.
        let reserved = self.reserved_bytes.get();
        if reserved > self.gc_threshold.get() || reserved + bytes > self.memory_limit {
            ctx.run_gc();
            self.gc_threshold.set(GC_THRESHOLD_MIN.max(2 * self.reserved_bytes.get()));
        }

        let total = self.reserved_bytes.get() + bytes;
        if total > self.memory_limit {
            self.ran_out_of_memory.set(true);
            let limit_mib = self.memory_limit >> 20;
            let message = format!(
                "out of memory: the script holds more than {limit_mib} MiB of responses, documents, and cookies"
            );
            return Err(Exception::throw_range(ctx, &message));
        }

        self.reserved_bytes.set(total);
        Ok(MemoryReservation { bytes, total: Rc::clone(&self.reserved_bytes) })
    }

    /// Whether to do as k6 does in a case where Hyperscale's default differs. This may warn the
    /// user, so call it only once the script is known to be in that case.
    pub(crate) fn follows_k6(&self, ctx: &Ctx<'_>, difference: Difference) -> bool {
        self.warn_of_difference(ctx, difference);
        self.behavior.is_k6
    }

    /// Warns once per realm that k6 would behave differently, unless the user has chosen a dialect.
    pub(crate) fn warn_of_difference(&self, ctx: &Ctx<'_>, difference: Difference) {
        if self.behavior.take_warning(difference) {
            self.host.warn(&(caller_prefix(ctx) + &difference.warning()));
        }
    }

    /// False in `setup()` and `teardown()`, which run as VU 0.
    fn is_in_scenario(&self) -> bool {
        self.host.position().vu > 0
    }

    /// The value of `group` or `scenario`, if the VU has that tag.
    pub(crate) fn system_tag(&self, name: &str) -> Option<String> {
        if !self.host.has_system_tag(name) {
            return None;
        }
        match name {
            "group" => Some(self.group.borrow().clone()),
            "scenario" if self.is_in_scenario() => Some(self.host.scenario().name),
            _ => None,
        }
    }

    /// Monotonic milliseconds since the program was created.
    pub(crate) fn elapsed_ms(&self) -> f64 {
        self.program_created_at.elapsed().as_secs_f64() * 1e3
    }

    /// Calls `work` with all tags of a sample that has the tags `own` and is recorded now.
    pub(crate) fn with_tags<R>(
        &self,
        own: &[(String, String)],
        work: impl FnOnce(&Tags<'_>) -> R,
    ) -> R {
        let group = self.group.borrow();
        let vu_tags = self.tags.borrow();
        work(&Tags { group: &group, vu: &vu_tags, own })
    }

    /// Returns a handle by which the script reads a shared array, if the array exists.
    pub(crate) fn open_array(&self, name: &str) -> Option<usize> {
        self.shared_arrays.get(name).map(|array| self.new_handle(array))
    }

    /// Takes the permit to build shared arrays. Returns false if another VU holds it.
    pub(crate) fn begin_building(&self) -> bool {
        let mut permits = self.build_permits.borrow_mut();
        if let Some(outer_permit) = permits.last().cloned() {
            permits.push(outer_permit);
            return true;
        }

        let Some(permit) = self.shared_arrays.try_build_permit() else { return false };
        permits.push(permit);
        self.host.on_building(true);
        true
    }

    /// Undoes one [`Self::begin_building`]. The outermost call releases the permit.
    pub(crate) fn end_building(&self) {
        let mut permits = self.build_permits.borrow_mut();
        if permits.pop().is_some() && permits.is_empty() {
            self.host.on_building(false);
        }
    }

    /// Makes an array of JSON elements available to all VUs, and returns a handle for it.
    pub(crate) fn share_array(
        &self,
        name: String,
        elements: Vec<String>,
    ) -> Result<usize, SharedArrayError> {
        let array = self.shared_arrays.add(name, SharedArray::from_elements(elements))?;
        Ok(self.new_handle(array))
    }

    fn new_handle(&self, array: Arc<SharedArray>) -> usize {
        let mut arrays = self.open_arrays.borrow_mut();
        arrays.push(array);
        arrays.len() - 1
    }

    pub(crate) fn array(&self, handle: usize) -> Option<Arc<SharedArray>> {
        self.open_arrays.borrow().get(handle).cloned()
    }
}

/// The current position in the user's script, as `file:line:column: `; empty if there is none.
pub(crate) fn caller_prefix(ctx: &Ctx<'_>) -> String {
    let stack = Exception::from_message(ctx.clone(), "").ok().and_then(|error| error.stack());

    // `js/errors.js` writes the message, then `at NAME (POSITION)` for each frame of user code.
    let innermost_frame = stack.as_deref().and_then(|stack| stack.lines().nth(1));
    match innermost_frame.and_then(|frame| frame.split_once(" (")) {
        Some((_, position)) => format!("{}: ", position.trim_end_matches(')')),
        None => String::new(),
    }
}
