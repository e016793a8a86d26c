//! Plain machines as a [`Platform`], through the system's `ssh`.
//!
//! The caller runs the gate and the managers on its loopback. Each host has one SSH session, whose
//! standard input and output carry everything else:
//!
//! ```text
//!          this process                    │           each host
//! manager ◀── session ◀── tunnel ◀── ssh ══╪══ sshd ◀── supervisor ◀── worker
//!                                          │                └── watchdog
//! ```
//!
//! A `session` begins with a shell script (`bootstrap`), which finds or receives the binary, and
//! replaces itself with the `supervisor`. From then on, the session is a `tunnel` with several
//! streams. When the tunnel ends or falls silent, the supervisor removes the worker and its files.
//! If the supervisor is killed, the `watchdog` does that.

mod bootstrap;
mod command;
mod failure;
mod hosts;
mod lines;
mod messages;
mod process;
mod protocol;
mod session;
mod supervisor;
mod suspension;
mod tunnel;
mod watchdog;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyperscale_client::Api;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use self::command::SshClient;
pub use self::hosts::{Datacenter, Host, HostsError, parse_hosts, read_hosts};
use self::protocol::WorkerSettings;
use self::session::{HostState, RunContext, SessionHandle};
pub use self::supervisor::{SupervisorError, WorkerSupport, supervise};
pub use self::tunnel::{FrameHeader, SILENCE_LIMIT};
pub use self::watchdog::clean_up_after_supervisor;
use crate::transcript::{self, Reader};
use crate::{Binaries, Cause, Error, Keys, NodeKind, Platform, UploadProgress, Wait};

/// By default, an SSH server starts to refuse connections once 10 are logging in (`MaxStartups`).
/// All hosts may be behind one such server.
const LOGINS_MAX: usize = 8;
/// A wait describes this many hosts, and only counts the others.
const HOSTS_DESCRIBED_MAX: usize = 10;
/// Maximum time for the workers to flush their outputs and exit.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// The SSH settings of a run.
#[derive(Debug)]
pub struct Settings {
    /// The hosts, by datacenter.
    pub datacenters: Vec<Datacenter>,
    /// The file for `ssh -F`.
    pub config: Option<PathBuf>,
    /// The executables to copy.
    pub binaries: Binaries,
    /// Number of cores of each worker. Defaults to all cores of its host.
    pub cores: Option<u32>,
    /// Whether a host without Python is unusable.
    pub needs_python: bool,
    /// The Python interpreter on the hosts. Defaults to that of each host's environment.
    pub python: Option<String>,
}

/// The nodes that the caller runs.
pub struct ControlPlane {
    /// A client for the gate.
    pub gate: Api,
    /// The address of each datacenter's manager, in the order of the settings.
    pub managers: Vec<SocketAddr>,
}

/// The workers of one run.
pub struct Ssh {
    gate: Api,
    sessions: Vec<SessionHandle>,
    context: Arc<RunContext>,
    /// The sessions have their own thread, so that the caller cannot delay the workers' leases.
    /// This is `None` only during the drop.
    runtime: Option<Runtime>,
}

impl Ssh {
    /// Starts to connect to all hosts. `reader` receives the test's log, and `report` receives the
    /// warnings and failures of workers.
    pub fn start(
        settings: Settings,
        keys: &Keys,
        control: ControlPlane,
        reader: Option<Reader>,
        report: fn(&str),
    ) -> Result<Self, Error> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("ssh-sessions")
            .enable_all()
            .build()
            .map_err(|error| Error::Platform(format!("cannot start a thread for ssh: {error}")))?;
        let context = Arc::new(RunContext {
            client: SshClient::detect(settings.config),
            binaries: settings.binaries,
            uploads: UploadProgress::default(),
            logins: Semaphore::new(LOGINS_MAX),
            is_closing: watch::Sender::new(false),
            reader,
            report,
        });
        runtime.spawn(suspension::report_suspensions(report));

        let mut sessions = Vec::new();
        for (index, datacenter) in settings.datacenters.into_iter().enumerate() {
            let manager = control.managers[index];
            for host in datacenter.hosts {
                let worker = WorkerSettings {
                    name: host.to_string(),
                    datacenter: datacenter.name.clone(),
                    cores: settings.cores,
                    needs_python: settings.needs_python,
                    python: settings.python.clone(),
                    certificates: keys.files_without_gossip(index, NodeKind::Worker),
                    transcript_key: transcript::key_of(keys),
                };
                sessions.push(SessionHandle::spawn(&runtime, &context, host, worker, manager));
            }
        }
        Ok(Self { gate: control.gate, sessions, context, runtime: Some(runtime) })
    }
}

impl Platform for Ssh {
    async fn advance(&mut self) -> Result<Vec<Wait>, Error> {
        let mut groups: BTreeMap<(&str, Cause), Vec<String>> = BTreeMap::new();
        for session in &self.sessions {
            let host = &session.name;
            let (cause, description) = match session.state() {
                HostState::Running | HostState::Stopped => continue,
                HostState::Connecting => (Cause::Connecting, host.clone()),
                HostState::Starting => (Cause::Starting, host.clone()),
                HostState::Copying => (Cause::Copying, host.clone()),
                HostState::Lost(reason) => (Cause::Unreachable, format!("{host}: {reason}")),
                HostState::Unusable(reason) => (Cause::Host, format!("{host}: {reason}")),
            };
            groups.entry((session.datacenter.as_str(), cause)).or_default().push(description);
        }

        let waits = groups
            .into_iter()
            .map(|((datacenter, cause), hosts)| wait_for_hosts(datacenter, cause, hosts));
        Ok(waits.collect())
    }

    fn gate(&self) -> Option<Api> {
        Some(self.gate.clone())
    }

    fn upload_progress(&self) -> UploadProgress {
        self.context.uploads.clone()
    }

    async fn execute(
        &self,
        datacenter: &str,
        command: &str,
        input: Vec<u8>,
    ) -> Result<(i32, String), Error> {
        let session = self
            .sessions
            .iter()
            .find(|session| session.datacenter == datacenter && session.is_running())
            .ok_or_else(|| Error::Platform(format!("no host in {datacenter} is connected")))?;
        session.execute(command, &input).await
    }

    async fn remove_workers(&mut self) -> Result<(), Error> {
        let stop_all = async {
            for session in self.sessions.iter().filter(|session| session.is_running()) {
                session.request_stop().await;
            }
            for session in &self.sessions {
                session.until_not_running().await;
            }
        };
        let stopped = timeout(STOP_TIMEOUT, stop_all).await;

        self.remove().await?;
        stopped.map_err(|_late| {
            Error::Platform("a worker did not stop in time, so its log may be incomplete".into())
        })
    }

    async fn remove(&mut self) -> Result<(), Error> {
        self.context.is_closing.send_replace(true);
        for session in &self.sessions {
            session.until_closed().await;
        }
        Ok(())
    }
}

impl Drop for Ssh {
    fn drop(&mut self) {
        // A plain drop would block, which the caller's runtime forbids.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// Combines the descriptions of hosts whose workers are not running for the same cause.
fn wait_for_hosts(datacenter: &str, cause: Cause, mut descriptions: Vec<String>) -> Wait {
    let count = descriptions.len();
    if count > HOSTS_DESCRIBED_MAX {
        descriptions.truncate(HOSTS_DESCRIBED_MAX);
        descriptions.push(format!("and {} more", count - HOSTS_DESCRIBED_MAX));
    }

    Wait {
        datacenter: datacenter.to_owned(),
        kind: NodeKind::Worker,
        count: u32::try_from(count).unwrap_or(u32::MAX),
        cause,
        detail: descriptions.join(if cause.is_startup_step() { ", " } else { "\n    " }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_for_logins_says_that_ssh_has_not_connected() {
        let wait = wait_for_hosts("eu", Cause::Connecting, vec!["a".to_owned(), "b".to_owned()]);

        assert_eq!(wait.to_string(), "2 workers in eu: SSH has not connected: a, b");
    }
}
