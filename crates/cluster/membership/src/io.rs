//! The inputs and outputs of the state machine.

use core::net::SocketAddr;
use std::collections::BTreeSet;
use std::time::Duration;

use hyperscale_model::{Incarnation, NodeId, Time};

use crate::metadata::{Metadata, Versioned};

/// Input of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Input {
    /// The address at which others reach this node has changed.
    Moved(SocketAddr),
    /// The complete set of peer addresses, configured or resolved. It replaces the previous set.
    Peers(BTreeSet<SocketAddr>),
    /// A datagram arrived and was decrypted.
    Datagram {
        /// The authenticated sender.
        from: NodeId,
        /// The decrypted payload.
        bytes: Vec<u8>,
    },
    /// The link to a node closed. This triggers an immediate probe, but does not prove a failure.
    LinkClosed {
        /// The node at the other end of the link.
        node: NodeId,
    },
    /// Publish new metadata of this node.
    SetMetadata(Metadata),
    /// Announce that this node is leaving. It may stop after [`Event::LeaveAnnounced`].
    Leave,
    /// The time of [`crate::Membership::next_deadline`] has passed.
    Tick,
}

/// State of a member in this node's view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum MemberState {
    /// Known from gossip, without any direct message yet.
    Unconfirmed,
    /// Has sent a direct message, and responds to probes.
    Alive,
    /// Failed a probe, and has until the suspicion timeout to refute that.
    Suspect,
    /// Did not refute a suspicion in time. This incarnation never returns.
    Dead,
    /// Announced that it is leaving.
    Left,
}

/// One member as this node sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberView {
    /// ID of the member.
    pub node: NodeId,
    /// Its newest known incarnation.
    pub incarnation: Incarnation,
    /// Address at which it receives datagrams.
    pub address: SocketAddr,
    /// State of that incarnation.
    pub state: MemberState,
}

/// Output of a member, carried out by its driver in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// Write this node's incarnation to disk before doing anything that follows.
    StoreIncarnation(Incarnation),
    /// Seal and send a datagram. It may be lost.
    Datagram {
        /// Destination address.
        to: SocketAddr,
        /// Payload of at most [`PAYLOAD_BYTES_MAX`](crate::PAYLOAD_BYTES_MAX) bytes.
        bytes: Vec<u8>,
    },
    /// A member's state changed. Emitted once for each node, incarnation, and state.
    Member {
        /// ID of the member.
        node: NodeId,
        /// The incarnation that the state applies to.
        incarnation: Incarnation,
        /// The new state.
        state: MemberState,
    },
    /// A node's metadata changed.
    Metadata {
        /// The node that published it.
        node: NodeId,
        /// The new metadata, with its version.
        update: Versioned,
    },
    /// Drop all state about a node, because it was reaped or never responded. If it returns, it is
    /// a new member.
    Forgotten {
        /// ID of the removed member.
        node: NodeId,
    },
    /// Log an event and count it.
    Event(Event),
}

/// Event that is logged and counted.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A peer has not responded for [`crate::Config::warn_after`]. Emitted once per peer.
    Silent {
        /// The address that was contacted.
        address: SocketAddr,
        /// Its ID, if known from gossip.
        node: Option<NodeId>,
    },
    /// This node was declared suspect or dead, and raised its incarnation.
    Refuted {
        /// The new incarnation.
        incarnation: Incarnation,
    },
    /// This node has reached the rate limit for refutations.
    RefutationDelayed {
        /// Time of the next refutation.
        until: Time,
    },
    /// A datagram from a node, or a record about it, was refused.
    Refused {
        /// The sender of the datagram, or the subject of the record.
        node: NodeId,
        /// The check that failed.
        reason: Refusal,
    },
    /// Some configured peers were refused; the others are used.
    PeersRefused {
        /// Number of refused addresses.
        count: usize,
        /// The check that they failed.
        reason: Refusal,
    },
    /// This node was paused, so its timers fired late.
    Late {
        /// Time since the missed deadline.
        by: Duration,
    },
    /// This node has finished announcing that it is leaving, and may stop.
    LeaveAnnounced,
}

/// Reason for refusing a datagram, a record, or a peer address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Refusal {
    /// The datagram is invalid, or its sender differs from the authenticated one.
    Unreadable,
    /// Another node uses this node's ID.
    OwnId,
    /// The incarnation is dead or has left.
    DeadIncarnation,
    /// An incarnation that a higher one has replaced.
    OldIncarnation,
    /// The incarnation is implausibly high.
    Jump,
    /// The address is unusable, or differs from the known one of the same incarnation.
    Address,
    /// More than five address changes in 300 s.
    TooManyMoves,
    /// The limit on the number of members or peers is reached.
    TooMany,
}
