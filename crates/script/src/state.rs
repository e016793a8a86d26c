//! The state of a VU outside of QuickJS, and the interface to its host.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use rquickjs::{Ctx, Exception, Object};

use crate::differences::{Behavior, Difference, Differences};
use crate::handles::PersistentValue;
use crate::shared_arrays::{SharedArray, SharedArrays};

/// The runtime that runs a VU: it receives metrics and logs, and provides data without blocking.
pub trait Host {
    /// The VU's number and current iteration.
    fn place(&self) -> Place;
    /// The scenario that the VU runs.
    fn scenario(&self) -> ScenarioInfo;
    /// Initial tags of the VU.
    fn tags(&self) -> Vec<(String, String)> {
        Vec::new()
    }
    /// Whether a system tag, such as `group`, is enabled.
    fn has_system_tag(&self, _name: &str) -> bool {
        true
    }
    /// Sets or removes an entry of the metadata that the samples of the VU have.
    ///
    /// # Errors
    ///
    /// If they would be too large.
    fn set_metadata(&self, _name: String, _value: Option<String>) -> Result<(), String> {
        Ok(())
    }
    /// Progress of the load, as far as this instance knows it.
    fn instance(&self) -> InstanceInfo;
    /// Registers a custom metric and returns its index.
    ///
    /// # Errors
    ///
    /// If its name cannot be used.
    fn metric(&self, name: &str, kind: Kind, is_time: bool) -> Result<usize, String>;
    /// Records a sample of a custom metric.
    fn record(&self, metric: usize, value: f64, tags: &Tags<'_>);
    /// Records the result of a check.
    fn check(&self, name: &str, passed: bool, tags: &Tags<'_>);
    /// Records the duration of a group that has ended.
    fn group_ended(&self, milliseconds: f64, tags: &Tags<'_>);
    /// Logs a message of the script.
    fn log(&self, level: Level, text: &str);
    /// Warns of something that does not work as the script expects. It may say the same again.
    fn warn(&self, text: &str) {
        self.log(Level::Warn, text);
    }
    /// The differences from k6 that the VU's requests have met since the last call.
    fn take_differences(&self) -> Differences {
        Differences::default()
    }
    /// Init code wants the network. Returns true if there is none here, so that a worker must run
    /// that code.
    fn leaves_to_workers(&self) -> bool {
        false
    }
    /// The VU begins or ends to build a `SharedArray`.
    fn on_building(&self, _is_building: bool) {}
    /// The variables that the VU's scenario adds to `__ENV`, as JSON.
    fn scenario_environment(&self) -> Option<String> {
        None
    }
    /// Opens a file from a module of the script.
    ///
    /// # Errors
    ///
    /// If the file cannot be read.
    fn open(&self, module: &str, path: &str) -> Result<Vec<u8>, String>;
    /// Has the client write a file.
    ///
    /// # Errors
    ///
    /// If the file cannot get there.
    fn save(&self, _path: String, _content: Vec<u8>) -> Result<(), String> {
        Err("no file can be written here".to_owned())
    }
    /// A module has required another one by a computed name, which the bundle lacks.
    fn lacks_module(&self, _module: &str, _wanted: &str) {}
    /// The value of a secret.
    fn secret(&self, name: &str) -> Option<String>;
    /// The options of the test, as JSON.
    fn options(&self) -> String;
    /// The script ends the test.
    fn abort(&self, why: &str);
    /// The script marks the test as failed.
    fn fail(&self, why: &str);
}

/// Kind of a metric, in the order in which `js/host.d.ts` numbers them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A sum.
    Counter,
    /// The last value.
    Gauge,
    /// The share of true values.
    Rate,
    /// A distribution.
    Trend,
}

/// Severity of a log message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// Diagnostic details.
    Debug,
    /// Normal output.
    Info,
    /// A possible problem.
    Warn,
    /// A failure.
    Error,
}

/// The number and current iteration of a VU.
#[derive(Debug, Clone, Copy, Default)]
pub struct Place {
    /// Its number in the test, from 1; 0 while the script is read for the first time.
    pub vu: u64,
    /// The number of its iteration, from 0.
    pub iteration: u64,
    /// The number of the iteration among all of the scenario.
    pub iteration_in_test: u64,
}

/// The scenario properties that a script can read.
#[derive(Debug, Clone, Default)]
pub struct ScenarioInfo {
    /// The scenario's key in the options.
    pub name: String,
    /// The name of its executor.
    pub executor: String,
    /// When it started, in milliseconds since the Unix epoch.
    pub started: f64,
    /// Progress, from 0 to 1.
    pub progress: f64,
}

/// The load counters that a script can read.
#[derive(Debug, Clone, Copy, Default)]
pub struct InstanceInfo {
    /// Completed iterations.
    pub completed: u64,
    /// Interrupted iterations.
    pub interrupted: u64,
    /// VUs in an iteration.
    pub active: u64,
    /// All VUs.
    pub initialized: u64,
    /// Milliseconds since the start of the test.
    pub milliseconds: f64,
}

/// The tags of a sample: its group, the VU's tags, and its own.
#[derive(Debug)]
pub struct Tags<'a> {
    /// The group, such as `::login`.
    pub group: &'a str,
    /// Tags of the VU.
    pub vu: &'a [(String, String)],
    /// Tags passed with the sample.
    pub own: &'a [(String, String)],
}

impl Tags<'_> {
    /// The value of a tag.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.given(name).or_else(|| (name == "group").then_some(self.group))
    }

    /// The value of a tag that the script or its options have set.
    #[must_use]
    pub fn given(&self, name: &str) -> Option<&str> {
        let known = self.own.iter().chain(self.vu).find(|(known, _)| known == name);
        known.map(|(_, value)| value.as_str())
    }
}

/// The group and the tags of a VU as they were at a call.
#[derive(Debug)]
pub struct CallTags {
    pub(crate) group: String,
    pub(crate) vu: Vec<(String, String)>,
}

impl CallTags {
    /// The tags of a sample that the call records.
    #[must_use]
    pub fn with<'a>(&'a self, own: &'a [(String, String)]) -> Tags<'a> {
        Tags { group: &self.group, vu: &self.vu, own }
    }
}

/// Bytes that a VU can hold without triggering a garbage collection.
const COLLECT_BYTES_MIN: usize = 8 << 20;

/// The state of a VU outside of QuickJS.
pub(crate) struct State {
    pub(crate) host: Rc<dyn Host>,
    pub(crate) group: RefCell<String>,
    pub(crate) tags: RefCell<Vec<(String, String)>>,
    shared: Arc<SharedArrays>,
    /// Its lock on building shared arrays, held once for each nested call.
    building: RefCell<Vec<Arc<()>>>,
    arrays: RefCell<Vec<Arc<SharedArray>>>,
    /// Unhandled promise rejections: the address of the promise, and the reason.
    pub(crate) rejected: RefCell<Vec<(usize, String)>>,
    pub(crate) behavior: Rc<Behavior>,
    /// False in the init context, true once an exported function has been called.
    pub(crate) runs: Cell<bool>,
    /// The statuses that the script expects, as [`HttpOptions`](crate::HttpOptions) has them.
    pub(crate) expected: RefCell<Option<Vec<(u16, u16)>>>,
    /// Whether the script has set a timer, or has begun something that ends later.
    pub(crate) has_more: Cell<bool>,
    /// Bytes of responses, documents, and cookies that the script still holds; at most `held_max`.
    held: Rc<Cell<usize>>,
    pub(crate) held_max: usize,
    /// Set when the running call reaches that limit.
    pub(crate) was_full: Cell<bool>,
    /// Holding more than this triggers a garbage collection.
    collect_at: Cell<usize>,
    zero: Instant,
    /// The exports of the entry module.
    pub(crate) exports: RefCell<Option<PersistentValue<Object<'static>>>>,
    /// The last call's argument and its parsed value, reused if the next call passes the same one.
    pub(crate) argument: RefCell<Option<(Arc<str>, PersistentValue<Object<'static>>)>>,
}

/// Memory outside of QuickJS that counts against a VU until this is dropped.
pub(crate) struct Held {
    pub(crate) bytes: usize,
    total: Rc<Cell<usize>>,
}

impl Drop for Held {
    fn drop(&mut self) {
        self.total.set(self.total.get() - self.bytes);
    }
}

impl State {
    pub(crate) fn new(
        host: Rc<dyn Host>,
        shared: Arc<SharedArrays>,
        zero: Instant,
        held_max: usize,
        behavior: Rc<Behavior>,
    ) -> Self {
        Self {
            behavior,
            tags: RefCell::new(host.tags()),
            host,
            group: RefCell::default(),
            shared,
            building: RefCell::default(),
            arrays: RefCell::default(),
            rejected: RefCell::default(),
            runs: Cell::new(false),
            expected: RefCell::default(),
            has_more: Cell::new(false),
            held: Rc::default(),
            held_max,
            was_full: Cell::new(false),
            collect_at: Cell::new(COLLECT_BYTES_MIN),
            zero,
            exports: RefCell::default(),
            argument: RefCell::default(),
        }
    }

    pub(crate) fn hold(&self, ctx: &Ctx<'_>, bytes: usize) -> rquickjs::Result<Held> {
        // QuickJS does not see this memory, and would leave it in unreachable cycles for long.
        if self.held.get() > self.collect_at.get() || self.held.get() + bytes > self.held_max {
            ctx.run_gc();
            self.collect_at.set(COLLECT_BYTES_MIN.max(2 * self.held.get()));
        }
        let total = self.held.get() + bytes;
        if total > self.held_max {
            self.was_full.set(true);
            let most = self.held_max >> 20;
            let why = format!(
                "out of memory: the script holds more than {most} MiB of responses, documents, and cookies"
            );
            return Err(Exception::throw_range(ctx, &why));
        }
        self.held.set(total);
        Ok(Held { bytes, total: Rc::clone(&self.held) })
    }

    /// Must be called only if a call meets the difference. Returns whether to do as k6 does.
    pub(crate) fn meets(&self, ctx: &Ctx<'_>, difference: Difference) -> bool {
        if self.behavior.is_news(difference) {
            self.host.warn(&(caller(ctx) + &difference.warning()));
        }
        self.behavior.is_k6
    }

    /// False in `setup()` and `teardown()`.
    pub(crate) fn is_in_scenario(&self) -> bool {
        self.host.place().vu > 0
    }

    /// The value of `group` or `scenario`, if the VU has that tag.
    pub(crate) fn system_tag(&self, name: &str) -> Option<String> {
        match name {
            _ if !self.host.has_system_tag(name) => None,
            "group" => Some(self.group.borrow().clone()),
            "scenario" => self.is_in_scenario().then(|| self.host.scenario().name),
            _ => None,
        }
    }

    /// Monotonic time since the program was created.
    pub(crate) fn milliseconds(&self) -> f64 {
        self.zero.elapsed().as_secs_f64() * 1e3
    }

    pub(crate) fn with_tags<R>(
        &self,
        own: &[(String, String)],
        work: impl FnOnce(&Tags<'_>) -> R,
    ) -> R {
        let (group, vu) = (self.group.borrow(), self.tags.borrow());
        work(&Tags { group: &group, vu: &vu, own })
    }

    /// The handle by which the script reads a shared array, if it exists.
    pub(crate) fn shared(&self, name: &str) -> Option<usize> {
        self.shared.get(name).map(|array| self.number(array))
    }

    /// Takes the lock on building shared arrays; false if another VU holds it.
    pub(crate) fn begin_building(&self) -> bool {
        let mut own = self.building.borrow_mut();
        let right = own.last().cloned().or_else(|| self.shared.right_to_build());
        own.extend(right);
        if own.len() == 1 {
            self.host.on_building(true);
        }
        !own.is_empty()
    }

    pub(crate) fn end_building(&self) {
        let mut own = self.building.borrow_mut();
        if own.pop().is_some() && own.is_empty() {
            self.host.on_building(false);
        }
    }

    pub(crate) fn share(&self, name: String, elements: Vec<String>) -> Result<usize, String> {
        self.shared.add(name, SharedArray::of_elements(elements)).map(|array| self.number(array))
    }

    fn number(&self, array: Arc<SharedArray>) -> usize {
        let mut arrays = self.arrays.borrow_mut();
        arrays.push(array);
        arrays.len() - 1
    }

    pub(crate) fn array(&self, number: usize) -> Option<Arc<SharedArray>> {
        self.arrays.borrow().get(number).cloned()
    }
}

/// The place in the script that has called, as `file:line:column: `; empty if there is none.
pub(crate) fn caller(ctx: &Ctx<'_>) -> String {
    let stack = Exception::from_message(ctx.clone(), "").ok().and_then(|it| it.stack());
    let place = stack.as_deref().and_then(|it| it.lines().nth(1)?.split_once(" ("));
    place.map_or_else(String::new, |(_, place)| format!("{}: ", place.trim_end_matches(')')))
}
