//! Platform-independent reasons why nodes are not running.

use std::fmt;
use std::time::Duration;

use hyperscale_results::pluralize;

/// The processes of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NodeKind {
    /// The gate, with the manager of the first datacenter.
    Gate,
    /// The manager of another datacenter.
    Manager,
    /// A worker.
    Worker,
}

impl NodeKind {
    /// The kind of node that leads the datacenter with this index.
    pub(crate) const fn control(index: usize) -> Self {
        if index == 0 { Self::Gate } else { Self::Manager }
    }
}

/// The reason why a node is not running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// The login to its SSH host has not finished.
    Connecting,
    /// The node is starting normally.
    Starting,
    /// The node is receiving the binary.
    Copying,
    /// Its machine cannot store or run the binary.
    Binary,
    /// Its SSH host refuses the login, or cannot run it.
    Host,
    /// The node is running, but the gate does not know it yet.
    Joining,
    /// The node is running, but unreachable.
    Unreachable,
    /// No machine has room for the node. An autoscaler may add one.
    NoMachine,
    /// Its volumes, network or settings cannot be set up.
    Setup,
    /// Its image cannot be pulled at the moment.
    Pull,
    /// Its image does not exist, or access is denied.
    Image,
    /// A quota is used up.
    Quota,
    /// A policy refuses it.
    Admission,
    /// It was killed for exceeding its memory limit.
    OutOfMemory,
    /// Its process has failed.
    Crashed,
    /// The platform has deleted or evicted it.
    Removed,
}

impl Cause {
    /// Maximum time to wait for this cause to go away. `None` means until the start timeout.
    pub(crate) const fn grace_period(self) -> Option<Duration> {
        match self {
            Self::Connecting
            | Self::Starting
            | Self::Copying
            | Self::Joining
            | Self::Unreachable
            | Self::NoMachine
            | Self::Setup => None,
            // A pull is retried after 10 s, and the previous run may still be releasing its quota.
            Self::Pull | Self::Quota => Some(Duration::from_secs(30)),
            Self::Binary
            | Self::Host
            | Self::Image
            | Self::Admission
            | Self::OutOfMemory
            | Self::Crashed
            | Self::Removed => Some(Duration::ZERO),
        }
    }

    /// Whether this is a step of every start.
    pub(crate) const fn is_startup_step(self) -> bool {
        matches!(self, Self::Connecting | Self::Starting | Self::Copying | Self::Joining)
    }

    /// Whether a process that ran is gone.
    pub(crate) const fn is_termination(self) -> bool {
        matches!(self, Self::OutOfMemory | Self::Crashed | Self::Removed)
    }

    const fn as_str(self) -> &'static str {
        match self {
            Self::Connecting => "SSH has not connected",
            Self::Starting => "starting",
            Self::Copying => "receiving the binary",
            Self::Binary => "cannot install the binary",
            Self::Host => "cannot start",
            Self::Joining => "joining",
            Self::Unreachable => "cannot be reached",
            Self::NoMachine => "no node fits",
            Self::Setup => "cannot be set up",
            Self::Pull | Self::Image => "cannot pull the image",
            Self::Quota => "the quota does not allow it",
            Self::Admission => "refused by the cluster",
            Self::OutOfMemory => "out of memory",
            Self::Crashed => "crashed",
            Self::Removed => "removed by the cluster",
        }
    }
}

/// Nodes of one datacenter that are not running, for the same cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Wait {
    /// Name of the datacenter.
    pub datacenter: String,
    /// Gate, manager, or worker.
    pub kind: NodeKind,
    /// Number of nodes; 0 for a node that is running again, or has a replacement.
    pub count: u32,
    /// The classified reason.
    pub cause: Cause,
    /// The platform's own message for one of the nodes.
    pub detail: String,
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = match (self.kind, self.count) {
            (NodeKind::Gate, _) => "the gate".to_owned(),
            (NodeKind::Manager, _) => "the manager".to_owned(),
            (NodeKind::Worker, 0) => "a worker".to_owned(),
            (NodeKind::Worker, count) => pluralize(count.into(), "worker"),
        };
        write!(f, "{nodes} in {}: {}", self.datacenter, self.cause.as_str())?;
        if self.detail.is_empty() { Ok(()) } else { write!(f, ": {}", self.detail) }
    }
}
