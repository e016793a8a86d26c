//! The history of interrupted shards, as the ledger has it. Gates derive the gaps from it.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_metrics::WorkerLabel;
use hyperscale_model::{NodeId, PartId, ShardIndex};
use hyperscale_plan::{Load, LoadKind, Plan};
use hyperscale_wire::{
    AttemptHistory, EarlyEnd, LoadCause, ShardHistory, ShardOrigin, WorkflowHistory,
};

use crate::state::{Attempt, CloseReason, Part, Shard, State, Workflow, shard_id};

/// The history of a part at the job time `elapsed`. A stop has `stop_limit` to end all load.
pub(crate) fn interrupted_workflows(
    id: PartId,
    part: &Part,
    plan: &Plan,
    elapsed: Duration,
    stop_limit: Duration,
) -> Vec<WorkflowHistory> {
    let mut histories = Vec::new();
    for ((index, workflow), planned) in part.indexed_workflows().zip(&plan.workflows) {
        let Some(started) = workflow.started else { continue };

        let mut shards = Vec::new();
        for (shard_index, shard) in workflow.shards().filter(|(_, shard)| is_interrupted(shard)) {
            shards.push(ShardHistory {
                id: shard_id(id, index, shard_index),
                slice: shard.slice.clone(),
                origin: origin_of(workflow, shard_index, shard),
                split_at: shard.split_at,
                attempts: attempts_of(shard, &planned.load),
            });
        }
        if shards.is_empty() {
            continue;
        }

        // A cleanup workflow still runs while its part stops.
        let part_deadline = part.ends_by.filter(|_| !planned.is_cleanup());
        let deadline = part_deadline.into_iter().chain(workflow.ends_by).min();
        histories.push(WorkflowHistory {
            started,
            stopped: deadline.map(|deadline| deadline.saturating_sub(stop_limit)),
            known_until: workflow.ended_at().unwrap_or(elapsed),
            pauses: part.pauses.clone(),
            shards,
        });
    }
    histories
}

/// For each worker that lost load, the longest time until another worker resumed it; `None` while
/// some of it has not resumed.
pub(crate) fn longest_gaps(state: &State) -> BTreeMap<NodeId, Option<Duration>> {
    let mut by_worker = BTreeMap::new();
    let workflows = state.parts.values().flat_map(|part| &part.workflows);

    for shard in workflows.flat_map(|workflow| &workflow.shards) {
        for (index, attempt) in shard.attempts.iter().enumerate() {
            let Some(closed) = &attempt.closed else { continue };
            let Some(started) = attempt.started else { continue };
            if !matches!(closed.why, CloseReason::Lost(_)) {
                continue;
            }

            let resumed = shard.attempts[index + 1..].iter().find_map(|next| next.started);
            let gap = resumed.map(|resumed| resumed.saturating_sub(closed.until.max(started)));
            let longest = by_worker.entry(attempt.worker).or_insert(gap);
            *longest = longest.zip(gap).map(|(longest, gap)| gap.max(longest));
        }
    }
    by_worker
}

fn is_interrupted(shard: &Shard) -> bool {
    shard.origin.is_some() || shard.attempts.iter().any(|attempt| early_cause(attempt).is_some())
}

/// The reason why an attempt has left load to others, if it has.
fn early_cause(attempt: &Attempt) -> Option<LoadCause> {
    match &attempt.closed.as_ref()?.why {
        CloseReason::Refused(_) => Some(LoadCause::NotPlaced),
        why @ (CloseReason::Ended(_) | CloseReason::Lost(_)) => why.gap_cause(),
    }
}

fn origin_of(workflow: &Workflow, index: ShardIndex, shard: &Shard) -> Option<ShardOrigin> {
    let at = shard.origin?.at;
    if workflow.resumes_at == Some(at) {
        return Some(ShardOrigin { at, left: None });
    }

    // Several shards can be split at the same load time, so the parent is the latest earlier one
    // that had this shard's load.
    let first_number = shard.slice.global(0);
    let parent = workflow.shards[..usize::from(index.0)].iter().rfind(|earlier| {
        earlier.split_at == Some(at)
            && first_number.is_some_and(|number| earlier.slice.contains(number))
    });
    let left = parent.map_or(shard.attempts.first(), |parent| parent.attempts.last());
    Some(ShardOrigin { at, left: left.map(worker_of) })
}

fn attempts_of(shard: &Shard, load: &Load) -> Vec<AttemptHistory> {
    let used_by_first = |count| Shard::iterations_used_by(&shard.attempts[..count], load);

    let mut histories = Vec::new();
    for (index, (number, attempt)) in shard.numbered_attempts().enumerate() {
        let closed = early_cause(attempt).zip(attempt.closed.as_ref());
        let early_end = closed.map(|(cause, closed)| EarlyEnd {
            cause,
            reported_until: closed.until,
            used: (load.kind() == LoadKind::Iterations)
                .then(|| used_by_first(index)..used_by_first(index + 1)),
            is_pooled: attempt.held.is_some() && matches!(load, Load::SharedIterations { .. }),
        });

        histories.push(AttemptHistory {
            number,
            worker: worker_of(attempt),
            started: attempt.started,
            load_sent: attempt.load_sent(),
            early_end,
        });
    }
    histories
}

fn worker_of(attempt: &Attempt) -> WorkerLabel {
    WorkerLabel { id: attempt.worker, name: attempt.worker_name.clone() }
}
