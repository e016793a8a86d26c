//! The events in the world's queue.

use std::time::Duration;

use hyperscale_gate::{Reply, RequestId};
use hyperscale_model::NodeId;

use crate::disk::Results;
use crate::host::Stimulus;
use crate::network::{Edge, Frame};

/// Something that happens at a scheduled time. An event with a `boot` number is dropped if its node
/// has restarted since the event was scheduled.
#[derive(Debug)]
pub(crate) enum Event {
    /// A node tries to connect to another one.
    Dial { dialer: NodeId, acceptor: NodeId },
    /// One end notices that a connection is open.
    Opened { node: NodeId, boot: u64, peer: NodeId, connection: u64 },
    /// One end notices that a connection is closed.
    Closed { node: NodeId, peer: NodeId, connection: u64 },
    /// A frame reaches its receiver.
    Arrive(Frame),
    /// A node starts or restarts.
    Start { node: NodeId },
    /// The periodic checks run, and the client and the operator act.
    ClientStep,
    /// A request, or the notice that it was abandoned, reaches a gate.
    AtGate { gate: NodeId, boot: u64, stimulus: Box<Stimulus> },
    /// A gate's response reaches the client.
    AtClient { id: RequestId, reply: Box<Reply> },
    /// A gate has received the job history of another gate.
    Fetched { gate: NodeId, boot: u64, from: NodeId, results: Results },
    /// The next random fault occurs.
    Fault,
    /// A leading manager or a job's owner crashes.
    CrashLeader,
    /// A datacenter loses its ledger permanently.
    LoseLedger,
    /// A datacenter without a ledger gets new managers.
    ReplaceLedger { dc_index: usize },
    /// A frozen node continues.
    Resume { node: NodeId },
    /// Frames pass again in these directions.
    Heal { edges: Vec<Edge> },
    /// A link that has slowed down is cut for `period`.
    CutFadedLink { edge: Edge, period: Duration },
    /// A slow link gets its normal delay back.
    RestoreSpeed { edge: Edge },
    /// A connection breaks, which its ends notice later.
    Break { edge: Edge, connection: u64 },
    /// All faults end.
    Calm,
}

impl Event {
    /// The node that handles the event. While that node is frozen, the event waits.
    pub(crate) fn receiver(&self) -> Option<NodeId> {
        match self {
            Self::Opened { node, .. } | Self::Closed { node, .. } => Some(*node),
            Self::Arrive(frame) => Some(frame.to),
            Self::AtGate { gate, .. } | Self::Fetched { gate, .. } => Some(*gate),
            _ => None,
        }
    }
}
