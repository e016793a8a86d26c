//! What the virtual cluster needs of each role.

use std::sync::Arc;
use std::task::{Context, Poll};

use hyperscale_gate::{Reply, Request, RequestId};
use hyperscale_model::{Incarnation, NodeId, Time, WallTime};
use hyperscale_results::JobResult;
use hyperscale_wire::Message;

use super::disk::Disk;
use crate::case::{Cluster, Role};

/// The wall time at which every virtual run starts.
pub(super) const WALL_AT_ZERO: WallTime = WallTime(1_800_000_000_000);

/// The identity of a node, and what it keeps across restarts.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) id: NodeId,
    pub(super) name: String,
    pub(super) role: Role,
    pub(super) datacenter: String,
    pub(super) incarnation: Incarnation,
    pub(super) disk: Disk,
}

impl Machine {
    pub(super) fn voters(&self, cluster: &Cluster) -> usize {
        cluster.voters(self.role, &self.datacenter)
    }

    /// Identifies the current or last process of the machine.
    pub(super) const fn token(&self) -> u64 {
        self.id.0 * 1_000 + self.incarnation.0
    }
}

/// A running role with its ledger or its engine.
pub(super) trait Process {
    /// Handles an input, and everything that it causes inside the node.
    fn handle(&mut self, now: Time, stimulus: Stimulus) -> Vec<Effect>;

    fn next_deadline(&self) -> Option<Time>;

    /// Whether it can take part in a job.
    fn is_ready(&self, now: Time) -> bool;

    /// Whether it leads its datacenter, or owns a job.
    fn is_in_charge(&self) -> bool {
        false
    }

    /// Is ready when the next [`Stimulus::Tick`] has work that no deadline announces.
    fn poll_work(&mut self, _context: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }
}

pub(super) enum Stimulus {
    Connected { peer: NodeId, role: Role, incarnation: Incarnation },
    Disconnected(NodeId),
    Message(NodeId, Message),
    LedgerMessage(NodeId, Vec<u8>),
    Request(RequestId, Request),
    Drain,
    Tick,
}

pub(super) enum Effect {
    Send(NodeId, Message),
    SendToLedger(NodeId, Vec<u8>),
    Reply(RequestId, Reply),
    Result(Arc<JobResult>),
    /// The node checks for `asked_by` whether the process with this token has ended.
    ConfirmExit {
        token: u64,
        asked_by: NodeId,
    },
    Drained,
    /// Something has happened that no case causes.
    Failure(String),
}
