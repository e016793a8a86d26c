//! Unix sessions, by which a program can be ended with all that it has started. Unlike a process
//! group, a session also includes the children that have groups of their own.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::process::Command;

#[cfg(unix)]
use self::unix as platform;
#[cfg(windows)]
use self::windows as platform;

/// Makes the command start a session, whose ID is that of its process. The session has no terminal,
/// so it can neither prompt the user nor receive Ctrl-C.
///
/// # Errors
///
/// On Windows.
pub fn start_new(command: &mut Command) -> io::Result<()> {
    platform::start_new(command)
}

/// Kills all processes of a session, even if its first process has ended.
///
/// # Errors
///
/// If the processes cannot be listed, or one of them belongs to another user, and on Windows.
pub fn kill_all(session: u32) -> io::Result<()> {
    platform::kill_all(session)
}
