//! Audit trail entries for the decisions of a datacenter.
//!
//! A *part* is the share of a job that runs in this datacenter. Its workflows are divided into
//! *shards*, and an *attempt* is one execution of a shard on a worker.

use hyperscale_model::Decision;

use crate::state::{CloseReason, Entry};

/// The audit record for the entry at `index` in the ledger; `None` for routine entries, such as
/// leases, starts of attempts, and the end of an attempt that was not lost.
pub(crate) fn audit_record(index: u64, entry: &Entry) -> Option<Decision> {
    let record = |what: &str| Decision::new(index, what);

    Some(match entry {
        Entry::LeaderStarted { node, .. } => {
            Decision { node: Some(*node), ..record("leader_started") }
        }
        Entry::PartAccepted { part, gate, .. } => {
            Decision { job: Some(part.job), node: Some(*gate), ..record("part_accepted") }
        }
        Entry::PartStarted { part, .. } => {
            Decision { job: Some(part.job), ..record("part_started") }
        }
        Entry::AttemptOpened { attempt, placement, .. } => {
            let job = Some(attempt.shard.job);
            let node = Some(placement.worker);
            Decision { job, node, detail: attempt.to_string(), ..record("attempt_opened") }
        }
        Entry::AttemptClosed { attempt, closed } => {
            let CloseReason::Lost(cause) = &closed.why else { return None };
            let detail = format!("{attempt}: {cause:?}");
            Decision { job: Some(attempt.shard.job), detail, ..record("attempt_lost") }
        }

        Entry::StopAsked { part, reason, .. } => {
            let detail = format!("{reason:?}");
            Decision { job: Some(part.job), detail, ..record("stop_asked") }
        }
        Entry::PartEnded { part, status } => {
            let detail = status.as_str().to_owned();
            Decision { job: Some(part.job), detail, ..record("part_ended") }
        }
        Entry::ShardSplit { after, into, .. } => {
            let detail = format!("after {after}, into {} shards", into.len());
            Decision { job: Some(after.shard.job), detail, ..record("shard_split") }
        }
        Entry::DeadlineExtended { part, grant, .. } => {
            let detail = format!("{:?} of workflow {}", grant.work, grant.workflow);
            Decision { job: Some(part.job), detail, ..record("deadline_extended") }
        }

        Entry::WorkflowPlaced { .. }
        | Entry::WorkflowStarted { .. }
        | Entry::AttemptStarted { .. }
        | Entry::RowsLeased { .. }
        | Entry::Drawn { .. }
        | Entry::TakenBack { .. }
        | Entry::Ceded { .. }
        | Entry::Received { .. }
        | Entry::DeadlineAligned { .. }
        | Entry::WorkflowStopAsked { .. }
        | Entry::PartSteered { .. }
        | Entry::PauseReceived { .. }
        | Entry::PartResumed { .. }
        | Entry::WorkflowEnded { .. }
        | Entry::WorkflowSettled { .. }
        | Entry::PartForgotten { .. } => return None,
    })
}
