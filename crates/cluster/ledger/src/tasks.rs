//! The tasks that call the consensus library: proposals, early elections, heartbeats, and the
//! requests of peers. They run on the ledger's deterministic executor.

use std::rc::Rc;
use std::time::Duration;

use hyperscale_model::ProposalId;
use openraft::alias::SnapshotOf;
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use openraft::{AsyncRuntime as _, ServerState, Snapshot};

use crate::Consensus;
use crate::io::Output;
use crate::messages::{Installed, Rpc};
use crate::raft::{LeaderContact, Node, RoleState};
use crate::records::{Payload, Stamp};
use crate::runtime::{self, VirtualRuntime, spawn};
use crate::types::Types;

/// Appends an entry, and reports a failure. Success is reported when the entry is applied.
pub(super) async fn propose(node: Rc<Node>, raft: Consensus, proposal: ProposalId, entry: Vec<u8>) {
    let payload = Payload {
        proposer: (node.id.0, node.boot_id),
        proposal: proposal.0,
        bytes: entry,
        stamp: Some(Stamp::current()),
    };
    if raft.client_write(payload).await.is_err() {
        node.output(Output::Refused { proposal });
    }
}

/// Asks for votes once the leader has been silent for `wait`. Voters refuse them for one election
/// timeout after its last message, and a refusal changes nothing, so a false alarm is harmless.
pub(super) async fn elect_if_silent(node: Rc<Node>, raft: Consensus, wait: Duration) {
    let Some(last_contact) = node.leader_contact.get() else { return };
    VirtualRuntime::sleep((last_contact.at + wait).since(runtime::now())).await;

    if node.leader_contact.get().is_some_and(|contact| contact.at == last_contact.at) {
        drop(raft.trigger().elect(true).await); // It fails only after a shutdown.
    }
}

/// Sends heartbeats while this node is the leader.
pub(super) async fn send_heartbeats(raft: Consensus, every: Duration) {
    loop {
        VirtualRuntime::sleep(every).await;
        let leads = raft.metrics().borrow_watched().state == ServerState::Leader;
        if leads && raft.trigger().heartbeat().await.is_err() {
            return; // The library has shut down, which is reported elsewhere.
        }
    }
}

/// Handles a message from a peer. Each request runs as a task, which sends the response. If the
/// library has shut down, no response is sent, and the peer's request times out.
///
/// A response repeats the `number` of its request, by which `on_response` finds the waiting task.
pub(super) fn receive(node: Rc<Node>, raft: Consensus, from: u64, rpc: Rpc) {
    match rpc {
        Rpc::Append { number, request } => spawn(async move {
            if let Some(response) = append_entries(&node, &raft, request.into()).await {
                node.send(from, &Rpc::Appended { number, response: response.into() });
            }
        }),
        Rpc::Vote { number, request, is_pre_vote } => spawn(async move {
            let request = request.into();
            // A pre-vote asks whether the candidate could win, without starting a new term.
            let response =
                if is_pre_vote { raft.pre_vote(request).await } else { raft.vote(request).await };
            if let Ok(response) = response {
                node.send(from, &Rpc::Voted { number, response: response.into() });
            }
        }),

        // `vote` identifies the leader and its term, and `stamp` the format of the role's state.
        Rpc::Snapshot { number, vote, meta, state, stamp } => spawn(async move {
            let snapshot: SnapshotOf<Types, RoleState> =
                Snapshot { meta: meta.into(), snapshot: RoleState { bytes: state, stamp } };
            if let Ok(response) = raft.install_full_snapshot(vote.into(), snapshot).await {
                let response = Installed { vote: response.vote.into() };
                node.send(from, &Rpc::Snapshotted { number, response });
            }
        }),
        Rpc::HandOver { number, request } => spawn(async move {
            if let Ok(response) = raft.handle_transfer_leader(request.into()).await {
                let response = response.map_err(Into::into);
                node.send(from, &Rpc::HandedOver { number, response });
            }
        }),

        Rpc::Appended { number, .. }
        | Rpc::HandedOver { number, .. }
        | Rpc::Voted { number, .. }
        | Rpc::Snapshotted { number, .. } => {
            node.on_response(number, rpc);
        }
    }
}

/// Passes a leader's entries or heartbeat to the library, and records the contact with that leader.
async fn append_entries(
    node: &Node,
    raft: &Consensus,
    request: AppendEntriesRequest<Types>,
) -> Option<AppendResult<Types>> {
    // Until the leader has committed something, this node cannot know that it is current.
    let commit_index = request.leader_commit.as_ref().map_or(u64::MAX, |last| last.index);
    let response = raft.append_entries(request).await.ok()?;

    let is_from_deposed_leader = matches!(response, Err(AppendError::HigherVote(_)));
    if !is_from_deposed_leader {
        node.leader_contact.set(Some(LeaderContact { at: runtime::now(), commit_index }));
    }
    Some(response)
}
