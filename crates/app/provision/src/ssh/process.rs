//! Child processes that leave nothing behind.

use std::io;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use hyperscale_system::session;
use rustix::process::Pid;
use tokio::net::unix::pipe::{Receiver, Sender};

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A child process in a Unix session of its own, which the terminal and its Ctrl-C do not reach.
/// Dropping it kills the whole session.
pub(super) struct Process(Child);

pub(super) struct Pipes {
    pub(super) stdin: Sender,
    pub(super) stdout: Receiver,
    pub(super) stderr: Receiver,
}

impl Process {
    pub(super) fn spawn(mut command: Command) -> io::Result<(Self, Pipes)> {
        let (their_stdin, stdin) = io::pipe()?;
        let (stdout, their_stdout) = io::pipe()?;
        let (stderr, their_stderr) = io::pipe()?;
        let pipes = Pipes {
            stdin: Sender::from_owned_fd(stdin.into())?,
            stdout: Receiver::from_owned_fd(stdout.into())?,
            stderr: Receiver::from_owned_fd(stderr.into())?,
        };

        command.stdin(their_stdin).stdout(their_stdout).stderr(their_stderr);
        session::start_new(&mut command);
        Ok((Self(command.spawn()?), pipes))
    }

    /// The ID of the process, and of its session.
    pub(super) fn id(&self) -> Pid {
        Pid::from_child(&self.0)
    }

    /// Waits for the exit. The end of the output does not show it, because children share the pipes.
    pub(super) async fn wait(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.0.try_wait()? {
                return Ok(status);
            }
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let killed = session::kill_all(self.id());
        // The child itself must end even if the others could not be listed.
        let reaped = self.0.kill().and_then(|()| self.0.wait());
        if let Err(error) = killed.and(reaped) {
            tracing::warn!(%error, "cannot end a child process");
        }
    }
}
