//! Standard streams as asynchronous pipes, which need a Tokio runtime. Windows cannot poll these
//! streams, so there every function fails.

#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

use std::io;
use std::process::Child;

pub use self::platform::{Receiver, Sender};
#[cfg(unix)]
use self::unix as platform;
#[cfg(windows)]
use self::windows as platform;

/// This process's ends of the standard streams of a child.
#[derive(Debug)]
pub struct ChildPipes {
    /// Dropping this ends the child's input.
    pub stdin: Sender,
    /// The child's standard output.
    pub stdout: Receiver,
    /// The child's standard error.
    pub stderr: Receiver,
}

impl ChildPipes {
    /// Takes all three streams from a child.
    ///
    /// # Errors
    ///
    /// If a stream is not piped, or the runtime cannot poll it.
    pub fn take_from(child: &mut Child) -> io::Result<Self> {
        platform::take_pipes(child)
    }
}

/// Returns the standard input and output of this process, and makes both nonblocking.
///
/// # Errors
///
/// If the runtime cannot poll them. It can poll pipes and sockets.
pub fn standard_streams() -> io::Result<(Receiver, Sender)> {
    platform::standard_streams()
}
