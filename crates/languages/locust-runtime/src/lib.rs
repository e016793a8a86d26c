//! Locustfiles as a runtime of the engine.
//!
//! Each user class is a workflow, and each task an iteration. The classes of a job share one Python
//! process per core. A VU grants its user each task, and the engine sends and times the user's HTTP
//! requests. `docs/internals/python.md` has the design.
//!
//! - [`PythonRuntime`] loads a workflow. `launch` starts its process, and `supervisor` watches it.
//! - A `PythonHost` represents that process, and handles the `frames` that it sends.
//! - A `UserVu` is the engine's side of one Locust user, and a `UserClass` records the metrics.
//! - `Requests` sends each HTTP request, and counts it once Python has reported its result.

mod class;
mod error;
mod frames;
mod host;
mod launch;
mod link;
mod pulse;
mod requests;
mod runtime;
mod supervisor;
mod user;
mod vu;

pub use crate::runtime::PythonRuntime;
