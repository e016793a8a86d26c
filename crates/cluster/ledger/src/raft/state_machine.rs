//! The consensus library's state machine. The real state belongs to the role (a gate or a manager),
//! so entries and snapshots are passed to it as outputs.

use std::io;
use std::rc::Rc;

use futures_util::{Stream, StreamExt};
use hyperscale_model::ProposalId;
use openraft::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, Snapshot};

use super::{Node, RoleState};
use crate::Output;
use crate::records::Stamp;
use crate::types::Types;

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
                // A new leader appends a blank entry at the start of its term.
                EntryPayload::Blank => {}
                EntryPayload::Normal(payload) => {
                    // The stamp names the entry's format. A newer format stops this node.
                    self.0.check_format(payload.stamp.as_ref())?;
                    // A proposal ID only has a meaning in the process that chose it. The boot ID
                    // excludes the proposals that this node made before a restart.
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
