//! The connection to `fork_server.py`, which forks local workers after a single import of the file.
//!
//! A request is one byte with the descriptors for the new process. The first descriptor is its
//! *status socket*, from which the server reads a line with the settings. The server responds there
//! with the process ID, and later with the exit status, because only a parent can wait for that.

use std::io::{self, Read as _, Write as _};
use std::process::ExitStatus;
use std::time::Duration;

use hyperscale_system::exit_status_from_raw;
use hyperscale_system::local_socket::{Descriptor, LocalStream, send_descriptors};
use hyperscale_system::process::{Signal, signal_group};
use serde_json::Value;

/// A fork takes milliseconds. This limit keeps a frozen server from blocking a core forever.
const REPLY_TIMEOUT: Duration = Duration::from_secs(20);

/// A copy of the first process from just after the import. It serves any number of cores and jobs.
#[derive(Debug)]
pub struct ForkServer {
    requests: LocalStream,
}

impl ForkServer {
    pub(crate) const fn new(requests: LocalStream) -> Self {
        Self { requests }
    }

    /// Forks a process that leads a new process group, and has copies of the descriptors.
    pub(crate) fn fork(
        &self,
        settings: &Value,
        descriptors: &[Descriptor<'_>],
    ) -> io::Result<ForkedChild> {
        let (mut status_socket, servers_end) = LocalStream::pair()?;
        status_socket.set_read_timeout(Some(REPLY_TIMEOUT))?;
        status_socket.set_write_timeout(Some(REPLY_TIMEOUT))?;

        // Our copy of the server's end stays open until the reply, because macOS may discard a
        // socket that exists only within a message.
        let mut all_descriptors = vec![Descriptor::Socket(&servers_end)];
        all_descriptors.extend_from_slice(descriptors);
        send_descriptors(&self.requests, &all_descriptors)?;
        status_socket.write_all(format!("{settings}\n").as_bytes())?;

        let reply = read_reply(&status_socket)?;
        let id =
            u32::try_from(reply).ok().filter(|id| *id > 0).ok_or(io::ErrorKind::InvalidData)?;
        status_socket.set_nonblocking(true)?;
        Ok(ForkedChild { id, status_socket, status: None })
    }
}

/// A child of the fork server.
#[derive(Debug)]
pub(crate) struct ForkedChild {
    pub(crate) id: u32,
    status_socket: LocalStream,
    status: Option<ExitStatus>,
}

impl ForkedChild {
    /// Returns the exit status, once the process has ended.
    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        if self.status.is_some() {
            return self.status;
        }

        let raw_status = match read_reply(&self.status_socket) {
            Ok(raw_status) => raw_status,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
            Err(error) => {
                // Without the server, a crash of the process would go unnoticed.
                tracing::debug!(%error, "Python's fork server has ended before its child");
                let _ended = signal_group(self.id, Signal::Kill);
                Signal::Kill.number()
            }
        };
        self.status = Some(exit_status_from_raw(raw_status));
        self.status
    }

    /// Waits for a process that has been killed.
    pub(crate) fn wait(&mut self) -> io::Result<ExitStatus> {
        self.status_socket.set_nonblocking(false)?;
        let status = self.status();
        self.status_socket.set_nonblocking(true)?;
        status.ok_or_else(|| io::ErrorKind::TimedOut.into())
    }
}

/// The server writes each number at once, so a read never gets only a part of it.
fn read_reply(mut socket: &LocalStream) -> io::Result<i32> {
    let mut bytes = [0; 4];
    socket.read_exact(&mut bytes)?;
    Ok(i32::from_le_bytes(bytes))
}
