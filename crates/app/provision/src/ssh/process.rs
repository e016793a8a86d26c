//! Child processes that leave nothing behind.

use std::io;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use hyperscale_system::pipe::ChildPipes;
use hyperscale_system::session;

const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A child process in a Unix session of its own, which the terminal and its Ctrl-C do not reach.
/// Dropping it kills the whole session.
pub(super) struct Process(Child);

impl Process {
    pub(super) fn spawn(mut command: Command) -> io::Result<(Self, ChildPipes)> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        session::start_new(&mut command)?;

        let mut process = Self(command.spawn()?);
        let pipes = ChildPipes::take_from(&mut process.0)?;
        Ok((process, pipes))
    }

    /// The ID of the process, and of its session.
    pub(super) fn id(&self) -> u32 {
        self.0.id()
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
