//! Finds programs, prepares their processes, signals them, and explains how they have ended.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::env::consts::EXE_SUFFIX;
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};

#[cfg(unix)]
use self::unix as platform;
#[cfg(windows)]
use self::windows as platform;
use crate::files::is_executable;

/// A Unix signal. Windows has counterparts for a few, which each function lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Signal {
    /// `SIGHUP`: the terminal has closed.
    Hangup,
    /// `SIGINT`: Ctrl-C.
    Interrupt,
    /// `SIGQUIT`.
    Quit,
    /// `SIGABRT`.
    Abort,
    /// `SIGKILL`, which a process cannot handle.
    Kill,
    /// `SIGUSR1`.
    User1,
    /// `SIGUSR2`.
    User2,
    /// `SIGTERM`: a request to exit.
    Terminate,
    /// `SIGCONT`, which resumes a suspended process.
    Continue,
    /// `SIGSTOP`, which suspends a process.
    Stop,
}

impl Signal {
    /// The signal's number on this system. Windows gets the numbers of Linux.
    #[must_use]
    pub const fn number(self) -> i32 {
        platform::signal_number(self)
    }
}

/// A resource for lack of which the system ends a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExhaustedResource {
    /// The CPU time that [`crate::limits::confine`] allows.
    CpuTime,
    /// The heap or the stack.
    Memory,
}

/// Sends a signal to one process. Windows has only [`Signal::Kill`].
///
/// # Errors
///
/// If the process is gone or belongs to another user, or the system lacks the signal.
pub fn send_signal(id: u32, signal: Signal) -> io::Result<()> {
    platform::send_signal(id, signal)
}

/// Sends a signal to a process that was started with [`start_own_group`], and to its descendants.
///
/// # Errors
///
/// If the group is gone or belongs to another user, and on Windows.
pub fn signal_group(id: u32, signal: Signal) -> io::Result<()> {
    platform::signal_group(id, signal)
}

/// Makes the command start a process group, which the user's Ctrl-C does not reach.
pub fn start_own_group(command: &mut Command) {
    platform::start_own_group(command);
}

/// Whether a process exists that this user may signal. On Unix, a child exists until its parent has
/// waited for it.
#[must_use]
pub fn is_alive(id: u32) -> bool {
    platform::is_alive(id)
}

/// The number of the signal that has ended a process. On Windows, there never is one.
#[must_use]
pub fn ending_signal(status: ExitStatus) -> Option<i32> {
    platform::ending_signal(status)
}

/// The resource whose exhaustion ends a process with this status. Other crashes look the same as a
/// lack of memory, and on Unix so does being killed.
#[must_use]
pub fn exhausted_resource(status: ExitStatus) -> Option<ExhaustedResource> {
    platform::exhausted_resource(status)
}

/// Gives the command no environment variables, except for those that the system itself needs.
pub fn clear_environment(command: &mut Command) {
    command.env_clear();

    // Windows finds its providers of sockets and cryptography through this variable.
    if cfg!(windows)
        && let Some(root) = std::env::var_os("SystemRoot")
    {
        command.env("SystemRoot", root);
    }
}

/// Turns a file into a program that only its owner can read and run.
///
/// # Errors
///
/// If the permissions cannot be changed, and on Windows, where the extension decides that.
pub fn make_executable(path: &Path) -> io::Result<()> {
    platform::make_executable(path)
}

/// Searches `PATH` for a program. On Windows, the name may omit `.exe` or `.cmd`.
#[must_use]
pub fn find_program(name: &str) -> Option<PathBuf> {
    find_program_in(&std::env::var_os("PATH").unwrap_or_default(), name)
}

fn find_program_in(search_path: &OsStr, name: &str) -> Option<PathBuf> {
    // The bare name comes last, because npm installs a Unix shell script beside each `.cmd` file.
    let suffixes: &[&str] = if cfg!(windows) { &[EXE_SUFFIX, ".cmd", ""] } else { &[""] };

    for directory in std::env::split_paths(search_path) {
        for suffix in suffixes {
            let candidate = directory.join(format!("{name}{suffix}"));
            if candidate.is_file() && is_executable(&candidate) {
                return Some(candidate);
            }
        }
    }
    None
}

#[cfg(test)]
pub(crate) mod tests;
