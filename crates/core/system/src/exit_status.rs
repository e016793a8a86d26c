//! The exit status of a process for which another process has waited.

#[cfg(unix)]
use std::os::unix::process::ExitStatusExt as _;
#[cfg(windows)]
use std::os::windows::process::ExitStatusExt as _;
use std::process::ExitStatus;

/// Wraps the number that the system gives a parent: the status of `waitpid` on Unix, and the exit
/// code on Windows.
#[must_use]
pub fn exit_status_from_raw(status: i32) -> ExitStatus {
    #[cfg(windows)]
    let status = status.cast_unsigned();
    ExitStatus::from_raw(status)
}
