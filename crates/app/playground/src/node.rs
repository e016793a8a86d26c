//! One node of a playground: its process, its log, and its status.

use std::fs::{File, OpenOptions};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use hyperscale_model::NodeId;
use hyperscale_system::process::{Signal, send_signal, start_own_group};
use serde::Deserialize;

use crate::control::ControlError;
use crate::layout::NodeSpec;
use crate::state::{NodeState, NodeStatus};
use crate::{Error, ErrorKind, OWNED_VARIABLE, path_error};

/// Number of log lines that are shown for a failed node.
const LOG_LINES: usize = 5;

/// A node, which keeps its addresses and files across restarts.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) spec: NodeSpec,
    pub(crate) listen: SocketAddr,
    /// The address of a gate's API.
    pub(crate) api: Option<SocketAddr>,
    log: PathBuf,
    /// The file in which the node stores its ID.
    identity_file: PathBuf,
    process: Option<Process>,
}

impl Node {
    /// Creates a node that is not running yet. `directory` is that of the playground.
    pub(crate) fn new(
        spec: NodeSpec,
        listen: SocketAddr,
        api: Option<SocketAddr>,
        directory: &Path,
    ) -> Self {
        let log = directory.join(format!("{}.log", spec.name));
        let data = directory.join("data").join(&spec.name);
        let identity_file = data.join(format!("{}.json", spec.role.as_str()));
        Self { spec, listen, api, log, identity_file, process: None }
    }

    /// Starts the node's process. If one is running, it is killed first, which frees its ports.
    pub(crate) fn start(&mut self, binary: &Path, arguments: Vec<String>) -> Result<(), Error> {
        self.process = None;

        let mut command = Command::new(binary);
        for (variable, _) in std::env::vars_os() {
            // Only the command line configures a node, but it has no flag for the interpreter.
            let name = variable.to_string_lossy();
            if name.starts_with("HYPERSCALE_") && name != "HYPERSCALE_PYTHON" {
                command.env_remove(&variable);
            }
        }
        // A node exits when its standard input closes, which happens when this process ends. It has
        // its own process group, so that Ctrl-C reaches only the playground.
        command.args(arguments).env(OWNED_VARIABLE, "1");
        start_own_group(&mut command);
        command.stdin(Stdio::piped()).stdout(self.open_log()?).stderr(self.open_log()?);

        let child = command.spawn().map_err(|error| {
            Error::caused(ErrorKind::Io, &format!("cannot start {}", self.spec.name), error)
        })?;
        self.process = Some(Process { child, is_frozen: false });
        Ok(())
    }

    pub(crate) fn kill(&mut self) -> Result<(), ControlError> {
        self.running_process()?;
        self.process = None;
        Ok(())
    }

    /// Suspends or resumes the node's process.
    pub(crate) fn set_frozen(&mut self, is_frozen: bool) -> Result<(), ControlError> {
        let process = self.running_process()?;
        let signal = if is_frozen { Signal::Stop } else { Signal::Continue };
        send_signal(process.child.id(), signal).map_err(ControlError::Signal)?;
        process.is_frozen = is_frozen;
        Ok(())
    }

    /// Returns the exit status if the process has exited since the last call.
    pub(crate) fn reap(&mut self) -> Option<ExitStatus> {
        let status = self.process.as_mut()?.child.try_wait().ok().flatten()?;
        self.process = None;
        Some(status)
    }

    /// The last lines of the log, each on a new, indented line with the node's name.
    pub(crate) fn log_tail(&self) -> String {
        let text = std::fs::read_to_string(&self.log).unwrap_or_else(|error| error.to_string());
        let lines: Vec<&str> = text.lines().collect();
        let tail = &lines[lines.len().saturating_sub(LOG_LINES)..];
        tail.iter().map(|line| format!("\n  {}: {line}", self.spec.name)).collect()
    }

    pub(crate) fn status(&self) -> NodeStatus {
        NodeStatus {
            name: self.spec.name.clone(),
            node: self.read_id(),
            role: self.spec.role,
            datacenter: self.spec.datacenter.clone(),
            state: match &self.process {
                Some(process) if process.is_frozen => NodeState::Frozen,
                Some(_) => NodeState::Running,
                None => NodeState::Gone,
            },
            pid: self.process.as_ref().map(|process| process.child.id()),
            listen: self.listen,
            api: self.api,
            log: self.log.clone(),
        }
    }

    fn running_process(&mut self) -> Result<&mut Process, ControlError> {
        self.process
            .as_mut()
            .ok_or_else(|| ControlError::NotRunning { name: self.spec.name.clone() })
    }

    fn open_log(&self) -> Result<File, Error> {
        let file = OpenOptions::new().create(true).append(true).open(&self.log);
        file.map_err(|error| path_error(&self.log, error))
    }

    /// Returns the node's ID, or `None` if the node has not stored it yet.
    fn read_id(&self) -> Option<NodeId> {
        #[derive(Deserialize)]
        struct Identity {
            node: NodeId,
        }

        let json = std::fs::read(&self.identity_file).ok()?;
        let identity: Identity = serde_json::from_slice(&json).ok()?;
        Some(identity.node)
    }
}

/// A child process that is killed on drop.
#[derive(Debug)]
struct Process {
    child: Child,
    is_frozen: bool,
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        if self.child.kill().and_then(|()| self.child.wait()).is_err() {
            tracing::debug!("a node had ended already");
        }
    }
}
