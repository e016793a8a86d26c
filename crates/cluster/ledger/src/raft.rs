//! Adapters for the consensus library: log, state machine, and network.
//!
//! The log is mirrored in memory, and written to the node's [`Store`] before it is acknowledged.
//! The state machine is the role: committed entries leave the ledger as outputs, in order. Network
//! messages are numbered, so that responses cannot be mixed up.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::rc::Rc;
use std::time::Duration;
use std::{fmt, io};

use futures_util::{Stream, StreamExt};
use hyperscale_model::{NodeId, ProposalId, Time};
use hyperscale_resilience::AdaptiveTimeout;
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    AnyError, AsyncRuntime, EmptyNode, EntryPayload, LogState, OptionalSend, RaftLogReader,
    RaftNetworkFactory, RaftNetworkV2, RaftSnapshotBuilder, Snapshot,
};

use crate::Output;
use crate::messages::Rpc;
use crate::records::{self, Stamp, decode, encode};
use crate::runtime::{VirtualRuntime, now};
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

    pub(crate) fn send(&self, to: u64, rpc: &Rpc) {
        // The library treats a message that cannot be encoded like a lost one.
        if let Ok(message) = encode(rpc) {
            self.output(Output::Send { to: NodeId(to), message });
        }
    }

    /// Passes a response to the task that waits for it.
    pub(crate) fn on_response(&self, number: u64, rpc: Rpc) {
        if let Some(waiting) = self.pending.borrow_mut().remove(&number) {
            drop(waiting.send(rpc)); // The caller may have timed out.
        }
    }

    /// Like `request`, but the timeout grows from `at_least` when responses are slow. Otherwise a
    /// large request on a slow link would time out on every retry.
    async fn request_adaptive(
        &self,
        to: u64,
        at_least: Duration,
        build_request: impl FnOnce(u64) -> Rpc,
    ) -> Option<Rpc> {
        let timeout = self.timeouts.borrow().get(&to).copied().unwrap_or_default();

        let sent_at = now();
        let response =
            self.request(to, timeout.limit(at_least, self.timeout_max), build_request).await;
        let received_at = now();

        let mut timeouts = self.timeouts.borrow_mut();
        let timeout = timeouts.entry(to).or_default();
        match response {
            Some(_) => timeout.on_response(received_at, received_at.since(sent_at)),
            None => timeout.on_timeout(),
        }
        response
    }

    /// Sends a request and waits for its response; `None` on timeout.
    async fn request(
        &self,
        to: u64,
        within: Duration,
        build_request: impl FnOnce(u64) -> Rpc,
    ) -> Option<Rpc> {
        let number = self.last_request_number.get().wrapping_add(1);
        self.last_request_number.set(number);
        let (sender, receiver) = tokio::sync::oneshot::channel();
        self.pending.borrow_mut().insert(number, sender);

        self.send(to, &build_request(number));
        let _guard = PendingGuard { node: self, number };
        VirtualRuntime::timeout(within, receiver).await.ok()?.ok()
    }
}

/// Removes a pending request when its future completes or is dropped.
struct PendingGuard<'a> {
    node: &'a Node,
    number: u64,
}

impl Drop for PendingGuard<'_> {
    fn drop(&mut self) {
        self.node.pending.borrow_mut().remove(&self.number);
    }
}

/// The library's log. It reads from memory, and writes to the store before it changes the memory.
#[derive(Clone)]
pub(crate) struct Log(pub(crate) Rc<Node>);

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + fmt::Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let bounds: (Bound<u64>, Bound<u64>) =
            (range.start_bound().cloned(), range.end_bound().cloned());
        Ok(self.0.log.borrow().range(bounds).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>, io::Error> {
        Ok(*self.0.vote.borrow())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let last_purged_log_id = *self.0.purged.borrow();
        let last = self.0.log.borrow().values().next_back().map(RaftEntry::log_id);
        Ok(LogState { last_purged_log_id, last_log_id: last.or(last_purged_log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<(), io::Error> {
        self.0.write(&[Write::Vote(encode(&records::Vote::from(*vote))?)])?;
        self.0.vote.replace(Some(*vote));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<Types>>) -> Result<(), io::Error> {
        // Only a hint for a faster start: it goes to disk with the next entry.
        self.0.committed.replace(committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogIdOf<Types>>, io::Error> {
        Ok(*self.0.committed.borrow())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        let mut batch = Vec::with_capacity(entries.len() + 1);
        for entry in &entries {
            batch.push(Write::Append(entry.index(), encode(&records::Entry::from(entry.clone()))?));
        }
        if let Some(committed) = &*self.0.committed.borrow() {
            batch.push(Write::Committed(encode(&records::LogId::from(*committed))?));
        }

        // Return errors directly: with the callback, the library would first apply missing entries.
        self.0.write(&batch)?;
        self.0.log.borrow_mut().extend(entries.into_iter().map(|entry| (entry.index(), entry)));
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> Result<(), io::Error> {
        let from = last.map_or(0, |last| last.index + 1);
        self.0.write(&[Write::TruncateFrom(from)])?;
        self.0.log.borrow_mut().split_off(&from);
        Ok(())
    }

    async fn purge(&mut self, through: LogIdOf<Types>) -> Result<(), io::Error> {
        self.0.write(&[Write::PurgeThrough(
            through.index,
            encode(&records::LogId::from(through))?,
        )])?;

        let mut log = self.0.log.borrow_mut();
        let kept = log.split_off(&(through.index + 1));
        *log = kept;
        self.0.purged.replace(Some(through));
        Ok(())
    }
}

/// The library's state machine, which forwards to the role through outputs.
#[derive(Clone)]
pub(crate) struct StateMachine(pub(crate) Rc<Node>);

impl RaftSnapshotBuilder<Types> for StateMachine {
    type SnapshotData = RoleState;

    /// Asks the role for its state, waits for the response, and stores it.
    async fn build_snapshot(&mut self) -> Result<SnapshotOf<Types, RoleState>, io::Error> {
        let node = &self.0;
        let last_log_id = *node.applied.borrow();
        let last_membership = node.membership.borrow().clone();
        let index = last_log_id.map_or(0, |last| last.index);

        let (sender, receiver) = tokio::sync::oneshot::channel();
        node.snapshot_waiter.replace(Some(sender));
        // This follows all entries up to `index` in the role's queue.
        node.output(Output::TakeSnapshot { index });
        let bytes = receiver.await.map_err(io::Error::other)?;

        let state = RoleState { bytes, stamp: Some(Stamp::current()) };
        let meta = SnapshotMetaOf::<Types> { last_log_id, last_membership };
        node.put_snapshot(&meta, &state)?;
        Ok(Snapshot { meta, snapshot: state })
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = RoleState;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>), io::Error> {
        Ok((*self.0.applied.borrow(), self.0.membership.borrow().clone()))
    }

    /// Outputs committed entries for the role. Raft's own entries stay inside the ledger.
    async fn apply<S>(&mut self, mut entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (entry, responder) = next?;
            let log_id = entry.log_id();

            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(payload) => {
                    self.0.check_format(payload.stamp.as_ref())?;
                    let is_ours = payload.proposer == (self.0.id.0, self.0.boot_id);
                    self.0.output(Output::Committed {
                        index: log_id.index,
                        proposal: is_ours.then_some(ProposalId(payload.proposal)),
                        entry: payload.bytes,
                    });
                }
                EntryPayload::Membership(membership) => {
                    let stored = StoredMembershipOf::<Types>::new(Some(log_id), membership);
                    self.0.membership.replace(stored);
                }
            }

            self.0.applied.replace(Some(log_id));
            // On the leader, this completes the call that proposed the entry.
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        snapshot: RoleState,
    ) -> Result<(), io::Error> {
        self.0.check_format(snapshot.stamp.as_ref())?;
        self.0.put_snapshot(meta, &snapshot)?;
        self.0.applied.replace(meta.last_log_id);
        self.0.membership.replace(meta.last_membership.clone());
        self.0.output(Output::Restored { snapshot: snapshot.bytes });
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<SnapshotOf<Types, RoleState>>, io::Error> {
        let snapshot = self.0.snapshot.borrow().clone();
        Ok(snapshot.map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

/// The library's network, which sends through outputs.
pub(crate) struct Network(pub(crate) Rc<Node>);

/// The library's client for one other node.
pub(crate) struct Peer {
    node: Rc<Node>,
    to: u64,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Peer {
        Peer { node: Rc::clone(&self.0), to: target }
    }
}

fn no_response() -> Unreachable<Types> {
    Unreachable::new(&AnyError::error("no response"))
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = RoleState;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RPCError<Types>> {
        let build_request = |number| Rpc::Append { number, request: request.into() };
        match self.node.request_adaptive(self.to, option.hard_ttl(), build_request).await {
            Some(Rpc::Appended { response, .. }) => Ok(response.into()),
            Some(_) | None => Err(no_response().into()),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let build_request =
            |number| Rpc::Vote { number, request: request.into(), is_pre_vote: false };
        match self.node.request(self.to, option.hard_ttl(), build_request).await {
            Some(Rpc::Voted { response, .. }) => Ok(response.into()),
            Some(_) | None => Err(no_response().into()),
        }
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let build_request =
            |number| Rpc::Vote { number, request: request.into(), is_pre_vote: true };
        match self.node.request(self.to, option.hard_ttl(), build_request).await {
            Some(Rpc::Voted { response, .. }) => Ok(response.into()),
            Some(_) | None => Err(no_response().into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let build_request = |number| Rpc::HandOver { number, request: request.into() };
        match self.node.request(self.to, option.hard_ttl(), build_request).await {
            Some(Rpc::HandedOver { response, .. }) => Ok(response.map_err(Into::into)),
            Some(_) | None => Err(no_response().into()),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        snapshot: SnapshotOf<Types, RoleState>,
        _: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let Snapshot { meta, snapshot: RoleState { bytes: state, stamp } } = snapshot;
        let vote = vote.into();
        let meta = (&meta).into();
        let build_request = |number| Rpc::Snapshot { number, vote, meta, state, stamp };

        match self.node.request(self.to, option.hard_ttl(), build_request).await {
            Some(Rpc::Snapshotted { response, .. }) => {
                Ok(SnapshotResponse { vote: response.vote.into() })
            }
            Some(_) | None => Err(no_response().into()),
        }
    }
}
