//! Restores the terminal after a child process was killed while it was reading keys or a password.

use std::io;

#[cfg(unix)]
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};

/// The modes of the terminal on standard input.
#[derive(Debug)]
pub struct TerminalModes {
    #[cfg(unix)]
    modes: Termios,
    #[cfg(windows)]
    modes: std::convert::Infallible,
}

impl TerminalModes {
    /// Returns `None` without a Unix terminal, and in the background, where the modes are the shell's.
    #[must_use]
    pub fn save() -> Option<Self> {
        #[cfg(unix)]
        let modes = tcgetattr(io::stdin()).ok().filter(|_| is_in_foreground());
        #[cfg(windows)]
        let modes = None;

        modes.map(|modes| Self { modes })
    }

    /// Sets the modes again, unless this process has moved to the background.
    ///
    /// # Errors
    ///
    /// If the terminal is gone.
    pub fn restore(&self) -> io::Result<()> {
        #[cfg(unix)]
        {
            if is_in_foreground() {
                tcsetattr(io::stdin(), OptionalActions::Now, &self.modes)?;
            }
            Ok(())
        }
        #[cfg(windows)]
        match self.modes {}
    }
}

#[cfg(unix)]
fn is_in_foreground() -> bool {
    // In a container, a group may have no ID. `tcgetpgrp` then fails, but `getpgrp` cannot.
    tcgetpgrp(io::stdin()).is_ok_and(|foreground| foreground == rustix::process::getpgrp())
}
