//! Adapters for the consensus library: log, state machine, and network.
//!
//! The log is mirrored in memory, and written to the node's [`Store`] before it is acknowledged.
//! The state machine is the role: committed entries leave the ledger as outputs, in order. Network
//! messages are numbered, so that responses cannot be mixed up.

mod log;
mod network;
mod state_machine;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use hyperscale_model::{NodeId, Time};
use hyperscale_resilience::AdaptiveTimeout;
use openraft::EntryPayload;
use openraft::alias::{LogIdOf, SnapshotMetaOf, StoredMembershipOf, VoteOf};

pub(crate) use self::log::Log;
pub(crate) use self::network::Network;
pub(crate) use self::state_machine::StateMachine;
use crate::Output;
use crate::messages::Rpc;
use crate::records::{self, Stamp, decode, encode};
use crate::store::{Recovered, Store, Write};
use crate::types::Types;

pub(crate) type Entry = openraft::alias::EntryOf<Types>;

/// The state of a role, as the library passes it around.
#[derive(Debug, Clone)]
pub(crate) struct RoleState {
    pub(crate) bytes: Vec<u8>,
    pub(crate) stamp: Option<Stamp>,
}

/// The last entries or heartbeat that a follower has received from its leader.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaderContact {
    pub(crate) at: Time,
    /// Index of the leader's last committed entry.
    pub(crate) commit_index: u64,
}

/// Shared by the adapters of one node, on one thread. No borrow is held across an `await`.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    /// Differs for each start, so that proposals from before a restart are not mistaken for new
    /// ones.
    pub(crate) boot_id: u64,
    pub(crate) outputs: RefCell<VecDeque<Output>>,
    store: RefCell<Box<dyn Store>>,
    /// The store failed, or an entry has a newer format: nothing may be acknowledged any more.
    pub(crate) failure: RefCell<Option<String>>,

    log: RefCell<BTreeMap<u64, Entry>>,
    vote: RefCell<Option<VoteOf<Types>>>,
    committed: RefCell<Option<LogIdOf<Types>>>,
    /// The last entry that a snapshot has replaced.
    purged: RefCell<Option<LogIdOf<Types>>>,
    applied: RefCell<Option<LogIdOf<Types>>>,
    membership: RefCell<StoredMembershipOf<Types>>,
    snapshot: RefCell<Option<(SnapshotMetaOf<Types>, RoleState)>>,
    /// Delivers the role's snapshot to the waiting builder.
    pub(crate) snapshot_waiter: RefCell<Option<tokio::sync::oneshot::Sender<Vec<u8>>>>,

    pub(crate) leader_contact: Cell<Option<LeaderContact>>,
    last_request_number: Cell<u64>,
    /// The tasks that wait for a response, by request number.
    pending: RefCell<BTreeMap<u64, tokio::sync::oneshot::Sender<Rpc>>>,
    /// The response timeout for each other node.
    timeouts: RefCell<BTreeMap<u64, AdaptiveTimeout>>,
    /// Upper limit of those timeouts.
    timeout_max: Duration,
}

/// Decodes one of our records into the library's type.
fn decode_as<Record: serde::de::DeserializeOwned + Into<T>, T>(bytes: Vec<u8>) -> io::Result<T> {
    decode::<Record>(&bytes).map(Into::into)
}

impl Node {
    /// Recovers a node from its store. The first output restores the snapshot, if there is one.
    pub(crate) fn recover(
        id: NodeId,
        boot_id: u64,
        timeout_max: Duration,
        mut store: Box<dyn Store>,
    ) -> io::Result<Self> {
        let Recovered { vote, committed, purged, snapshot, entries } = store.recover()?;
        let mut log = BTreeMap::new();
        for (index, bytes) in entries {
            log.insert(index, decode_as::<records::Entry, _>(bytes)?);
        }
        let snapshot = snapshot.map(|bytes| decode(&bytes)).transpose()?;
        let snapshot = snapshot.map(|records::Snapshot { meta, state, stamp }| {
            (SnapshotMetaOf::<Types>::from(meta), RoleState { bytes: state, stamp })
        });

        // The role resumes from the snapshot. The library then applies the later entries again.
        let mut outputs = VecDeque::new();
        let mut applied = None;
        let mut membership = StoredMembershipOf::<Types>::default();
        if let Some((meta, state)) = &snapshot {
            // The stamp names the format and release of the snapshot. A newer format is refused.
            records::check_format(state.stamp.as_ref()).map_err(io::Error::other)?;
            applied = meta.last_log_id;
            membership = meta.last_membership.clone();
            outputs.push_back(Output::Restored { snapshot: state.bytes.clone() });
        }

        Ok(Self {
            id,
            boot_id,
            outputs: RefCell::new(outputs),
            store: RefCell::new(store),
            failure: RefCell::default(),
            log: RefCell::new(log),
            vote: RefCell::new(vote.map(decode_as::<records::Vote, _>).transpose()?),
            committed: RefCell::new(committed.map(decode_as::<records::LogId, _>).transpose()?),
            purged: RefCell::new(purged.map(decode_as::<records::LogId, _>).transpose()?),
            applied: RefCell::new(applied),
            membership: RefCell::new(membership),
            snapshot: RefCell::new(snapshot),
            snapshot_waiter: RefCell::default(),
            leader_contact: Cell::default(),
            // Responses to requests from before a restart must not match new requests.
            last_request_number: Cell::new(boot_id),
            pending: RefCell::default(),
            timeouts: RefCell::default(),
            timeout_max,
        })
    }

    /// Writes durably. After one failure, all later writes fail too.
    fn write(&self, batch: &[Write]) -> io::Result<()> {
        if let Some(failure) = &*self.failure.borrow() {
            return Err(io::Error::other(failure.clone()));
        }
        self.store.borrow_mut().write(batch).inspect_err(|error| {
            self.failure.replace(Some(error.to_string()));
        })
    }

    /// Stops the node at an entry or snapshot of a newer format.
    fn check_format(&self, stamp: Option<&Stamp>) -> io::Result<()> {
        records::check_format(stamp).map_err(|error| {
            self.failure.replace(Some(error.to_string()));
            io::Error::other(error)
        })
    }

    fn put_snapshot(&self, meta: &SnapshotMetaOf<Types>, state: &RoleState) -> io::Result<()> {
        let RoleState { bytes, stamp } = state.clone();
        let record = records::Snapshot { meta: meta.into(), state: bytes, stamp };
        self.write(&[Write::Snapshot(encode(&record)?)])?;
        self.snapshot.replace(Some((meta.clone(), state.clone())));
        Ok(())
    }

    /// The release that wrote an entry or, without an index, the snapshot.
    pub(crate) fn written_by(&self, index: Option<u64>) -> Option<String> {
        let stamp = match index {
            Some(index) => match &self.log.borrow().get(&index)?.payload {
                EntryPayload::Normal(payload) => payload.stamp.clone(),
                EntryPayload::Blank | EntryPayload::Membership(_) => None,
            },
            None => self.snapshot.borrow().as_ref().and_then(|(_, state)| state.stamp.clone()),
        };
        stamp.map(|stamp| stamp.written_by)
    }

    pub(crate) fn output(&self, output: Output) {
        self.outputs.borrow_mut().push_back(output);
    }

    pub(crate) fn log_len(&self) -> usize {
        self.log.borrow().len()
    }

    /// Index of the last stored entry, even if a snapshot has replaced it; 0 without any entry.
    pub(crate) fn last_index(&self) -> u64 {
        let in_snapshot = self.snapshot.borrow().as_ref().and_then(|(meta, _)| meta.last_log_id);
        let replaced = in_snapshot.max(*self.purged.borrow()).map(|last| last.index);
        self.log.borrow().keys().next_back().copied().max(replaced).unwrap_or(0)
    }

    /// Whether this node has ever stored an entry or a snapshot.
    pub(crate) fn has_log(&self) -> bool {
        !self.log.borrow().is_empty()
            || self.purged.borrow().is_some()
            || self.snapshot.borrow().is_some()
    }
}
