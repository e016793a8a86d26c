//! Restores the terminal if Python was killed while it was reading keys or a password.

use std::io::stdin;

use rustix::process::getpgrp;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};

/// The modes of the terminal on standard input. Dropping this restores them.
#[derive(Debug)]
pub(crate) struct TerminalModes(Termios);

impl TerminalModes {
    /// Returns `None` without a terminal, and in the background, where the modes are the shell's.
    pub(crate) fn save() -> Option<Self> {
        tcgetattr(stdin()).ok().filter(|_| is_in_foreground()).map(Self)
    }
}

impl Drop for TerminalModes {
    fn drop(&mut self) {
        if is_in_foreground()
            && let Err(error) = tcsetattr(stdin(), OptionalActions::Now, &self.0)
        {
            tracing::debug!(%error, "terminal modes not restored");
        }
    }
}

fn is_in_foreground() -> bool {
    // In a container, a group may have no ID. `tcgetpgrp` then fails, but `getpgrp` cannot.
    tcgetpgrp(stdin()).is_ok_and(|foreground| foreground == getpgrp())
}
