//! The consensus library's network. Each call becomes a numbered request among the ledger's
//! outputs, and waits for the response with that number.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::NodeId;
use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{
    AnyError, AsyncRuntime, EmptyNode, OptionalSend, RaftNetworkFactory, RaftNetworkV2, Snapshot,
};

use super::{Node, RoleState};
use crate::Output;
use crate::messages::Rpc;
use crate::records::encode;
use crate::runtime::{VirtualRuntime, now};
use crate::types::Types;

impl Node {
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
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);

        let build_request = |number| Rpc::Append { number, request: request.into() };
        match self.node.request_adaptive(self.to, option.hard_ttl(), build_request).await {
            Some(Rpc::Appended { response, .. }) => {
                response.into_result(previous, last).ok_or_else(|| no_response().into())
            }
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
