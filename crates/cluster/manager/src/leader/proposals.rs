//! Tracks the leader's proposals until the ledger commits or refuses them.
//!
//! Reviews see only committed state. Without this record, each review would repeat the proposals of
//! the previous one, and could assign the same cores twice.

use std::collections::{BTreeMap, BTreeSet};

use hyperscale_model::{AttemptId, NodeId, PartId, ProposalId, WorkflowIndex};
use hyperscale_wire::StopMode;

use crate::state::{Entry, Placement};

/// The proposals whose outcome the leader does not know yet.
#[derive(Debug, Default)]
pub(crate) struct PendingProposals {
    by_id: BTreeMap<ProposalId, PendingProposal>,
    /// The subjects of all proposals in `by_id`.
    subjects: BTreeSet<ProposalSubject>,
    /// The sum of their reservations for each worker.
    reserved: BTreeMap<NodeId, u32>,
}

#[derive(Debug)]
struct PendingProposal {
    subject: ProposalSubject,
    /// One for each attempt that the entry places.
    reservations: Vec<Reservation>,
}

#[derive(Debug)]
struct Reservation {
    worker: NodeId,
    /// Zero if the attempt shares cores that are already allocated.
    cores: u32,
}

impl PendingProposals {
    /// Records a proposal. Returns false if one with the same subject is pending.
    pub(crate) fn register(&mut self, proposal: ProposalId, entry: &Entry) -> bool {
        let subject = ProposalSubject::new(entry);
        if !self.subjects.insert(subject) {
            return false;
        }

        let mut reservations = Vec::new();
        for placement in placed_by(entry) {
            let cores = if placement.shared_allocation.is_none() { placement.cores } else { 0 };
            *self.reserved.entry(placement.worker).or_default() += cores;
            reservations.push(Reservation { worker: placement.worker, cores });
        }
        self.by_id.insert(proposal, PendingProposal { subject, reservations });
        true
    }

    /// Forgets a proposal that was committed or refused.
    pub(crate) fn remove(&mut self, proposal: ProposalId) {
        let Some(pending) = self.by_id.remove(&proposal) else { return };

        self.subjects.remove(&pending.subject);
        for Reservation { worker, cores } in pending.reservations {
            self.reserved.entry(worker).and_modify(|reserved| *reserved -= cores);
        }
    }

    /// Whether an entry that closes the attempt, and fixes which of its metrics count, is pending.
    pub(super) fn is_closing(&self, attempt: AttemptId) -> bool {
        self.subjects.contains(&ProposalSubject::AttemptClose(attempt))
    }

    /// Whether an entry that places the workflow is pending.
    pub(super) fn is_placing(&self, part: PartId, workflow: WorkflowIndex) -> bool {
        self.subjects.contains(&ProposalSubject::Placement(part, workflow))
    }

    /// Whether any pending entry places an attempt.
    pub(super) fn has_placements(&self) -> bool {
        self.by_id.values().any(|pending| !pending.reservations.is_empty())
    }

    /// Cores of a worker that pending proposals assign.
    pub(crate) fn reserved_cores(&self, worker: NodeId) -> u32 {
        self.reserved.get(&worker).copied().unwrap_or(0)
    }

    /// Drops the sums of all workers, so that former workers do not accumulate. No placement may be
    /// pending.
    pub(super) fn clear_reservations(&mut self) {
        self.reserved.clear();
    }
}

/// The subject of an entry. Two pending proposals with the same subject would race each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ProposalSubject {
    Leadership,
    Acceptance(PartId),
    PartStart(PartId),
    /// Includes the mode, so that a stricter stop need not wait for a pending one.
    PartStop(PartId, StopMode),
    PartSteering(PartId),
    PauseReceipt(PartId),
    PartResumption(PartId),
    PartEnd(PartId),
    PartRemoval(PartId),
    Placement(PartId, WorkflowIndex),
    WorkflowStart(PartId, WorkflowIndex),
    WorkflowStop(PartId, WorkflowIndex),
    WorkflowEnd(PartId, WorkflowIndex),
    WorkflowSettlement(PartId, WorkflowIndex),
    AttemptOpening(AttemptId),
    AttemptStart(AttemptId),
    AttemptClose(AttemptId),
    Rows(AttemptId),
    Split(AttemptId),
    Extension(PartId),
    WorkPool(PartId, usize),
}

impl ProposalSubject {
    const fn new(entry: &Entry) -> Self {
        match entry {
            Entry::LeaderStarted { .. } => Self::Leadership,

            Entry::PartAccepted { part, .. } => Self::Acceptance(*part),
            Entry::PartStarted { part, .. } => Self::PartStart(*part),
            Entry::StopAsked { part, mode, .. } => Self::PartStop(*part, *mode),
            Entry::PartSteered { part, .. } => Self::PartSteering(*part),
            Entry::PauseReceived { part, .. } => Self::PauseReceipt(*part),
            Entry::PartResumed { part, .. } => Self::PartResumption(*part),
            Entry::PartEnded { part, .. } => Self::PartEnd(*part),
            Entry::PartForgotten { part } => Self::PartRemoval(*part),

            Entry::WorkflowPlaced { part, workflow, .. } => Self::Placement(*part, *workflow),
            Entry::WorkflowStarted { part, workflow, .. } => Self::WorkflowStart(*part, *workflow),
            Entry::WorkflowStopAsked { part, workflow, .. } => Self::WorkflowStop(*part, *workflow),
            Entry::WorkflowEnded { part, workflow, .. } => Self::WorkflowEnd(*part, *workflow),
            Entry::WorkflowSettled { part, workflow, .. } => {
                Self::WorkflowSettlement(*part, *workflow)
            }

            Entry::AttemptOpened { attempt, .. } => Self::AttemptOpening(*attempt),
            Entry::AttemptStarted { attempt, .. } => Self::AttemptStart(*attempt),
            Entry::AttemptClosed { attempt, .. } => Self::AttemptClose(*attempt),
            // These all change the attempt's lease of unique rows or iterations.
            Entry::RowsLeased { attempt, .. }
            | Entry::Drawn { attempt, .. }
            | Entry::TakenBack { attempt, .. } => Self::Rows(*attempt),
            // These move work of one pool to or from another datacenter.
            Entry::Ceded { part, work_pool, .. } | Entry::Received { part, work_pool, .. } => {
                Self::WorkPool(*part, *work_pool)
            }
            Entry::ShardSplit { after, .. } => Self::Split(*after),
            // An alignment adopts the extension that another datacenter has granted.
            Entry::DeadlineExtended { part, .. } | Entry::DeadlineAligned { part, .. } => {
                Self::Extension(*part)
            }
        }
    }
}

/// The worker and cores of each attempt that an entry opens; empty if it opens none.
fn placed_by(entry: &Entry) -> &[Placement] {
    match entry {
        Entry::WorkflowPlaced { shards, .. } | Entry::ShardSplit { into: shards, .. } => shards,
        Entry::AttemptOpened { placement, .. } => std::slice::from_ref(placement),

        Entry::LeaderStarted { .. }
        | Entry::DeadlineExtended { .. }
        | Entry::PartAccepted { .. }
        | Entry::PartStarted { .. }
        | Entry::WorkflowStarted { .. }
        | Entry::AttemptStarted { .. }
        | Entry::RowsLeased { .. }
        | Entry::Drawn { .. }
        | Entry::TakenBack { .. }
        | Entry::Ceded { .. }
        | Entry::Received { .. }
        | Entry::DeadlineAligned { .. }
        | Entry::AttemptClosed { .. }
        | Entry::StopAsked { .. }
        | Entry::WorkflowStopAsked { .. }
        | Entry::PartSteered { .. }
        | Entry::PauseReceived { .. }
        | Entry::PartResumed { .. }
        | Entry::WorkflowEnded { .. }
        | Entry::WorkflowSettled { .. }
        | Entry::PartEnded { .. }
        | Entry::PartForgotten { .. } => &[],
    }
}
