//! Tracks the leader's proposals until the ledger commits or refuses them.
//!
//! Reviews see only committed state. Without this record, each review would repeat the proposals of
//! the previous one, and could assign the same cores twice.

use hyperscale_model::{AttemptId, PartId, WorkflowIndex};
use hyperscale_wire::StopMode;

use crate::state::{Entry, Placement};

/// The subject of an entry. Two pending proposals with the same subject would race each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ProposalSubject {
    Leadership,
    Acceptance(PartId),
    PartStart(PartId),
    PartStop(PartId, StopMode),
    PartSteering(PartId),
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
    pub(super) const fn new(entry: &Entry) -> Self {
        match entry {
            Entry::LeaderStarted { .. } => Self::Leadership,
            Entry::PartAccepted { part, .. } => Self::Acceptance(*part),
            Entry::PartStarted { part, .. } => Self::PartStart(*part),
            Entry::StopAsked { part, mode, .. } => Self::PartStop(*part, *mode),
            Entry::PartSteered { part, .. } => Self::PartSteering(*part),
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
            Entry::RowsLeased { attempt, .. }
            | Entry::Drawn { attempt, .. }
            | Entry::TakenBack { attempt, .. } => Self::Rows(*attempt),
            Entry::Ceded { part, work_pool, .. } | Entry::Received { part, work_pool, .. } => {
                Self::WorkPool(*part, *work_pool)
            }
            Entry::ShardSplit { after, .. } => Self::Split(*after),
            Entry::DeadlineExtended { part, .. } | Entry::DeadlineAligned { part, .. } => {
                Self::Extension(*part)
            }
        }
    }
}

/// The attempts that an entry places.
pub(super) fn placed_by(entry: &Entry) -> &[Placement] {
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
        | Entry::PartResumed { .. }
        | Entry::WorkflowEnded { .. }
        | Entry::WorkflowSettled { .. }
        | Entry::PartEnded { .. }
        | Entry::PartForgotten { .. } => &[],
    }
}
