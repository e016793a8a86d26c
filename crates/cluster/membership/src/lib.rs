//! Cluster membership: SWIM without sockets and clocks.
//!
//! A [`Membership`] is one node's view of its cluster: the gates, or the managers and workers of
//! one datacenter. It is driven like a role: inputs in, outputs out, time passed in, randomness
//! from a seed. A [`Sealer`] encrypts and decrypts the datagrams between it and the socket.
//!
//! ```text
//! Unconfirmed ─► Alive ⇄ Suspect ─► Dead | Left ─► forgotten
//! ```
//!
//! - A peer that is configured or known only from gossip is *unconfirmed*: it is contacted, but
//!   never suspected, until a datagram or a frame of its own arrives.
//! - A member is always suspect before it is dead. A live suspect refutes the suspicion with a
//!   higher incarnation, which it stores before using it.
//! - Each state of a (node, incarnation) is reported once, whether observed or learned by gossip.
//! - Messages of a dead incarnation are refused; the node must raise it, and then counts as new.
//!
//! The crate knows nothing of roles, links, ledgers, or the consequences of a death. Addresses come
//! from `core::net`, which has no sockets: they are parsed, sent, and compared, but never opened.
//!
//! The algorithm is that of Das, Gupta, Motivala ("SWIM", 2002) with suspicion, and with Lifeguard
//! (2017) for the timeouts. Its anti-entropy differs: each probe and acknowledgment carries a few
//! records in rotation, so the traffic of a node does not grow with its cluster.
//!
//! ```
//! use hyperscale_membership::{Config, Input, MemberState, Membership, Output};
//! use hyperscale_model::{Incarnation, NodeId, Time};
//!
//! let address = |last| core::net::SocketAddr::from(([10, 0, 0, last], 7400));
//! let member = |n: u8| {
//!     let config = Config::new(NodeId(n.into()), address(n), Incarnation::NONE);
//!     Membership::new(config, Time::ZERO, n.into())
//! };
//! let (mut one, mut two) = (member(1), member(2));
//! one.handle(Time::ZERO, Input::Peers([address(2)].into()));
//! let now = one.next_deadline().unwrap();
//! one.handle(now, Input::Tick);
//! for output in one.drain() {
//!     if let Output::Datagram { bytes, .. } = output {
//!         two.handle(now, Input::Datagram { from: NodeId(1), bytes });
//!     }
//! }
//! assert_eq!(two.member(NodeId(1)).unwrap().state, MemberState::Alive);
//! ```

#![cfg_attr(not(test), warn(clippy::indexing_slicing))]

mod broadcasts;
mod config;
mod datagram;
mod health;
mod io;
mod limit;
mod membership;
mod metadata;
mod seal;
mod suspicion;

pub use crate::config::Config;
pub use crate::io::{Event, Input, MemberState, MemberView, Output, Refusal};
pub use crate::membership::Membership;
pub use crate::metadata::{METADATA_BYTES_MAX, Metadata, MetadataError, Versioned};
pub use crate::seal::{
    ClusterKey, DATAGRAM_BYTES_MAX, KeyId, KeySlot, Keys, OpenError, Opened, PAYLOAD_BYTES_MAX,
    SealError, Sealer,
};
