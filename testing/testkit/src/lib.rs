//! Test helpers that several crates share. Use this crate only as a dev-dependency.

mod plans;
#[cfg(feature = "processes")]
mod processes;

pub use plans::{SCRIPT_BUNDLE, plan, script_plan, workflow};
#[cfg(feature = "processes")]
pub use processes::*;
