//! Locustfiles as a runtime of the engine.
//!
//! Each user class is a workflow, and each task an iteration. The classes of a job share one Python
//! process per core. A VU grants its user each task, and the engine sends and times the user's HTTP
//! requests. `docs/internals/python.md` has the design.

mod class;
mod frames;
mod host;
mod link;
mod pulse;
mod requests;
mod runtime;
mod supervisor;
mod user;
mod vu;

pub use crate::runtime::PythonRuntime;
