//! Hides the differences between Linux, macOS, and Windows. Other crates use only what all three have.
//!
//! - [`CpuQuota`], [`memory`], and [`usage`] measure what this process may use and does use. Workers
//!   need them to tell an overloaded load generator from a slow target.
//! - [`limits`] and [`take_next_free_port`] set resource limits, and allow many connections.
//! - [`Timer`] is the most precise timer of the system, and [`clock`] reads a thread's CPU time.
//! - [`socket`] gives TCP and UDP the same behavior and errors everywhere.
//! - [`files`] creates private files, and replaces files durably. [`paths`] finds the user's
//!   directories, and checks file names.
//! - [`process`], [`session`], [`pipe`], and [`local_socket`] start and control other programs.
//!   [`signals`] receives requests to stop.
//! - [`run_main`] and [`console`] give a program the same stack and terminal on all systems.
//! - [`LivenessLock`] lets a process prove that another one on the same machine has ended.
//! - [`BlockCache`] makes small allocations cheaper. For that, this crate sets the global allocator.
//! - [`require_unix`] refuses a feature that Hyperscale lacks on Windows.
//!
//! If a system does not provide a measurement, the value is `None`, never 0, so that a report can say
//! what was not measured. This crate knows nothing about tests or clusters.

mod block_cache;
pub mod clock;
pub mod console;
mod cpu_quota;
pub mod devtools;
mod exit_status;
pub mod files;
mod host;
mod interfaces;
pub mod limits;
mod liveness_lock;
pub mod local_socket;
pub mod memory;
pub mod paths;
pub mod pipe;
mod ports;
mod proc_file;
pub mod process;
pub mod psql;
mod public_roots;
pub mod session;
pub mod shell;
pub mod signals;
pub mod socket;
mod startup;
mod terminal_modes;
mod thread_alarm;
mod timer;
mod unix_only;
pub mod usage;
#[cfg(windows)]
mod win32;

use std::io;
use std::path::PathBuf;

pub use crate::block_cache::BlockCache;
pub use crate::cpu_quota::{CpuQuota, Throttling};
pub use crate::exit_status::exit_status_from_raw;
pub use crate::host::{host_name, is_root, url_opener};
pub use crate::interfaces::interface_addresses;
pub use crate::liveness_lock::LivenessLock;
pub use crate::ports::{ephemeral_ports, take_next_free_port};
pub use crate::public_roots::additional_roots;
pub use crate::signals::is_signal_ignored;
pub use crate::startup::{C_STACK_FACTOR, run_main};
pub use crate::terminal_modes::TerminalModes;
pub use crate::thread_alarm::ThreadAlarm;
pub use crate::timer::Timer;
pub use crate::unix_only::{UnixOnly, require_unix};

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
    let id = proc_file::read("/proc/sys/kernel/random/boot_id")?;
    Some(id.trim().to_owned())
}
