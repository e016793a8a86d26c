//! Hides the differences between Linux and macOS. Other crates use only what both systems have.
//!
//! - [`CpuQuota`], [`memory`], and [`usage`] measure what this process may use and does use. Workers
//!   need them to tell an overloaded load generator from a slow target.
//! - [`limits`] and [`take_next_free_port`] set resource limits, and allow many connections.
//! - [`Timer`] is the most precise timer of the system.
//! - [`LivenessLock`] lets a process prove that another one on the same machine has ended.
//! - [`BlockCache`] makes small allocations cheaper. For that, this crate sets the global allocator.
//! - [`session`] ends a child process together with all that it has started.
//!
//! Most measurements come from `/proc` and `/sys`. Where these are missing, as on macOS and in some
//! sandboxes, a value is `None`, never 0, so that a report can say what was not measured. This crate
//! knows nothing about tests or clusters.

mod block_cache;
mod cpu_quota;
mod interfaces;
pub mod limits;
mod liveness_lock;
pub mod memory;
mod ports;
pub mod session;
mod signals;
mod thread_alarm;
mod timer;
pub mod usage;

use std::io;
use std::path::PathBuf;

pub use crate::block_cache::BlockCache;
pub use crate::cpu_quota::{CpuQuota, Throttling};
pub use crate::interfaces::interface_addresses;
pub use crate::liveness_lock::LivenessLock;
pub use crate::ports::{ephemeral_ports, take_next_free_port};
pub use crate::signals::is_signal_ignored;
pub use crate::thread_alarm::ThreadAlarm;
pub use crate::timer::Timer;

/// The program that opens an address in the user's browser.
pub const OPENER: &str = if cfg!(target_os = "macos") { "open" } else { "xdg-open" };

/// The running program. On Linux, the path is valid even after an upgrade has replaced its file.
///
/// # Errors
///
/// If the system does not report the path.
pub fn own_program() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") { Ok("/proc/self/exe".into()) } else { std::env::current_exe() }
}

/// The random ID of the running kernel, or `None` if the system does not provide one.
#[must_use]
pub fn boot_id() -> Option<String> {
    let id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned())
}
