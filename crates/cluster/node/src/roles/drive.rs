//! The loop that passes inputs to a role and carries out its outputs.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use hyperscale_certs::CertError;
use hyperscale_history::HistoryError;
use hyperscale_ledger::{OpenError, StoreError};
use hyperscale_model::{JobId, NewerFormat, NodeId, Role, Time, TraceId};
use tokio::sync::mpsc;

use crate::telemetry::observe::Observer;
use crate::telemetry::readiness::{HealthReport, REPORT_EVERY};
use crate::transport::link::LinkEvent;

/// Maximum number of link events that are handled before outputs are flushed.
const BATCH: usize = 256;
/// Maximum number of log lines about a role's unfinished work.
const ACTIVE_MAX: usize = 50;

/// A fatal error of a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The data directory cannot be used.
    #[error("{path}: {what}")]
    Disk {
        /// The file or directory.
        path: String,
        /// Description of the failed operation.
        what: &'static str,
        /// The I/O error.
        source: io::Error,
    },
    /// The ledger is missing, or belongs to another node.
    #[error(
        "{}: {node} has voted in this ledger and cannot start without it; restore the file, or \
         remove the whole directory {} to join as a new node",
        path.display(),
        root.display()
    )]
    LedgerLost {
        /// The ledger's file.
        path: PathBuf,
        /// The node that it should belong to.
        node: NodeId,
        /// The data directory.
        root: PathBuf,
        /// The defect of the file.
        source: StoreError,
    },
    /// The history of runs cannot be written.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The ledger cannot start.
    #[error("cannot open the ledger")]
    Ledger(#[from] OpenError),
    /// The ledger has failed. No acknowledged entry is lost, but nothing more can be committed.
    #[error("cannot continue the ledger: {0}")]
    LedgerFailed(String),
    /// A later release wrote a file.
    #[error("cannot open {}", path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format, and the release that it needs.
        source: NewerFormat,
    },
    /// The role cannot decode what its ledger has committed.
    #[error(
        "cannot read {what} of the ledger ({error}); without it, this node would disagree with the \
         others, so it stops; use {needed}"
    )]
    Unreadable {
        /// An entry or the snapshot.
        what: String,
        /// The decoder's message.
        error: String,
        /// The release that can read it.
        needed: String,
    },
    /// The address is in use, or binding it is not permitted.
    #[error("cannot listen on {address} for connections from other nodes")]
    Listen {
        /// The configured address.
        address: SocketAddr,
        /// The error of `bind`.
        source: io::Error,
    },
    /// A thread, socket, or other system resource is unavailable.
    #[error("{what}")]
    Io {
        /// Description of the failed operation.
        what: String,
        /// The I/O error.
        source: io::Error,
    },
    /// The engine's threads do not start.
    #[error("cannot start the load engine")]
    Engine(#[from] hyperscale_engine::CoreError),
    /// The node has stopped.
    #[error("the node has stopped")]
    Stopped,
    /// The node is no longer a member of its cluster.
    #[error(
        "this node was removed from its cluster; to add this machine again, start it as a new node \
         with an empty data directory"
    )]
    Removed,
    /// A peer knows that this node has had entries which its log lacks.
    #[error(
        "the data directory is an old copy: it lacks entries that this node has confirmed to others, \
         so it could vote twice; start the node with an empty data directory, and run `hyperscale \
         cluster remove {node}`"
    )]
    Outdated {
        /// This node.
        node: NodeId,
    },
    /// An older process runs as the same node.
    #[error(
        "the data directory is a copy: the {role} {node} is already running in another process; \
         start this {role} with an empty data directory, or stop the other process first"
    )]
    Cloned {
        /// The role that runs twice.
        role: Role,
        /// Its ID.
        node: NodeId,
    },
    /// Settings contradict each other.
    #[error("{0}")]
    Config(String),
}

impl From<CertError> for NodeError {
    fn from(error: CertError) -> Self {
        match error {
            CertError::Disk { path, what, source } => Self::Disk { path, what, source },
            CertError::Invalid(message) => Self::Config(message),
            CertError::Random(source) => Self::Io { what: NO_RANDOM_NUMBERS.to_owned(), source },
        }
    }
}

pub(crate) const NO_RANDOM_NUMBERS: &str = "cannot get random numbers from the operating system";

/// The driver of a role: its state machine, together with its links and storage.
pub(crate) trait Host {
    /// Input that does not arrive through a link.
    type Command;
    const ROLE: Role;
    fn on_link(&mut self, now: Time, event: LinkEvent);
    fn on_command(&mut self, now: Time, command: Self::Command);
    fn tick(&mut self, now: Time);
    fn next_deadline(&self) -> Option<Time>;
    /// Executes the role's pending outputs.
    fn flush(&mut self, now: Time) -> Result<Progress, NodeError>;
    fn report(&mut self, now: Time) -> HealthReport;
    /// Called when the role's report or the overload state of the process has changed.
    fn on_health(&mut self, now: Time, health: hyperscale_model::OwnHealth);
    /// Descriptions of the unfinished work, each with its job.
    fn active(&self) -> Vec<(JobId, String)>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Progress {
    Running,
    /// The role has left.
    Left,
}

/// Runs a role until it leaves or fails.
pub(crate) async fn drive<H: Host>(
    host: &mut H,
    observer: &Observer,
    links: mpsc::Receiver<LinkEvent>,
    commands: mpsc::Receiver<H::Command>,
) -> Result<(), NodeError> {
    let result = run_loop(host, observer, links, commands).await;
    observer.reports().note_left(H::ROLE);
    log_unfinished(&host.active());
    result
}

fn log_unfinished(active: &[(JobId, String)]) {
    for (job, what) in active.iter().take(ACTIVE_MAX) {
        tracing::warn!(%job, trace_id = %TraceId::from(*job), what, "still active when the role \
                                                                     ended");
    }
    if active.len() > ACTIVE_MAX {
        let more = active.len() - ACTIVE_MAX;
        tracing::warn!(more, "more was still active when the role ended");
    }
}

async fn run_loop<H: Host>(
    host: &mut H,
    observer: &Observer,
    mut links: mpsc::Receiver<LinkEvent>,
    mut commands: mpsc::Receiver<H::Command>,
) -> Result<(), NodeError> {
    let clock = observer.clock();
    let mut known = None;
    loop {
        if host.flush(clock.now())? == Progress::Left {
            return Ok(());
        }
        let now = clock.now();
        let report = host.report(now);
        observer.reports().note(H::ROLE, report, Some(now));
        let overload = observer.overload();
        if known.replace((report, overload)) != Some((report, overload)) {
            host.on_health(now, report.health(overload));
            continue;
        }
        // A deadline that has passed already must not starve links and timers.
        let (soon, latest) = (now + std::time::Duration::from_micros(500), now + REPORT_EVERY);
        let deadline = host.next_deadline().map_or(latest, |at| at.clamp(soon, latest));
        tokio::select! {
            Some(event) = links.recv() => {
                host.on_link(clock.now(), event);
                for _ in 0..BATCH {
                    let Ok(event) = links.try_recv() else { break };
                    host.on_link(clock.now(), event);
                }
            }
            Some(command) = commands.recv() => host.on_command(clock.now(), command),
            () = clock.sleep_until(Some(deadline)) => host.tick(clock.now()),
        }
    }
}

/// Sends a message to a role, unless the role has ended.
pub(crate) async fn deliver<T>(commands: &mpsc::Sender<T>, command: T) {
    if commands.send(command).await.is_err() {
        tracing::debug!("role already ended");
    }
}
