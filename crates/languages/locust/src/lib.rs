//! Locustfiles: from a file to a plan, and the Python processes that run it.
//!
//! The real `locust` package reads the flags, imports the file, and runs its users. The modules in
//! `python/` connect it to the engine. The [`FirstProcess`] describes the test, and then
//! either runs all users or coordinates those on workers. `docs/internals/python.md` has the
//! design.
//!
//! [`FirstProcess::open`] starts that process. For each run, [`Locustfile::next_run`] gets a
//! [`Description`] of the user classes and their load. [`compile`] turns the description into a
//! plan. On workers, `hyperscale-locust-runtime` reads the plan's [`Launch`] settings to get a
//! [`Process`].
//!
//! The Python modules need Unix sockets, signals, and `fork`, so they do not run on Windows.

mod description;
mod first_process;
mod fork_server;
mod interpreter;
mod launch;
mod load;
mod locustfile;
mod plan;
mod process;
mod shape_end;
mod statistics_gap;

use hyperscale_system::{UnixOnly, require_unix};

pub use crate::description::{Description, LiveControl, Pace, RunSettings};
pub use crate::first_process::{FirstProcess, Invocation, LoadError, Mode, Options};
pub use crate::fork_server::ForkServer;
pub use crate::interpreter::{InterpreterError, check_interpreter, has_interpreter};
pub use crate::launch::{
    Launch, PRIVATE_SETTINGS, Place, offered_fork_server, sole_locust_requirement, take_offered,
};
pub use crate::locustfile::{Direction, Locustfile};
pub use crate::plan::{NAME_TAG, PlanError, PlanOptions, compile};
pub use crate::process::{Process, Spawn, SpawnError};
pub use crate::shape_end::ShapeEnd;
pub use crate::statistics_gap::StatisticsGap;

/// The file that `hyperscale new locustfile.py` writes.
pub const TEMPLATE: &str = include_str!("../../../../examples/locust/locustfile.py");

/// Checks that this operating system can run locustfiles. Call this before you start Python.
///
/// # Errors
///
/// On Windows.
pub fn check_system() -> Result<(), UnixOnly> {
    require_unix("locustfiles")
}

/// Whether an argument names a locustfile.
#[must_use]
pub fn is_locustfile(source: &str) -> bool {
    source.ends_with(".py") && !source.contains("://")
}
