//! Computes gaps, the interruptions of shards, from the state of the ledger.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptNumber, NodeId, PartId, WorkflowIndex};
use hyperscale_plan::{Amount, Load, LoadKind, Plan};
use hyperscale_wire::{Gap, GapRange, LoadCause};

use crate::state::{Attempt, CloseReason, Part, Shard, State, shard_id};

/// The gaps of a part up to the job time `elapsed`: one for each attempt that was closed early,
/// even if no load is missing because of it.
#[expect(clippy::cast_precision_loss, reason = "VU-seconds are shown with one decimal")]
pub(crate) fn gaps(id: PartId, part: &Part, plan: &Plan, elapsed: Duration) -> Vec<Gap> {
    let mut gaps = Vec::new();
    for ((workflow, planned), index) in part.workflows.iter().zip(&plan.workflows).zip(0..) {
        let Some(started) = workflow.started else { continue };
        let (load, pauses) = (&planned.load, &part.pauses);
        let load_end = pauses.job_time(started, load.duration()).unwrap_or(elapsed);
        let end = workflow.ended.as_ref().map_or(elapsed, |(_, at)| *at).min(load_end);
        let amount = part.steering.amounts.get(&WorkflowIndex(index)).copied();
        for (shard_index, shard) in workflow.shards() {
            let id = shard_id(id, WorkflowIndex(index), shard_index);
            let job_time = |at| pauses.job_time(started, at).unwrap_or(end).min(end);
            let begins = shard.origin.map_or(Duration::ZERO, |origin| origin.at);
            let mut begins_at = load.due_before(&shard.slice, begins);
            let mut push =
                |(from, to), (until, missing): (u64, u64), (number, cause), at: &Attempt| {
                    let stretch = (pauses.load_time(started, from), pauses.load_time(started, to));
                    let scale = scale(load, stretch, amount);
                    let missing = missing as f64 * scale;
                    let is_time = load.kind() == LoadKind::Looping;
                    gaps.push(Gap {
                        shard: id,
                        from,
                        to,
                        starts: if is_time { 0 } else { whole(missing) },
                        vu_seconds: if is_time { missing / 1e6 } else { 0.0 },
                        cause,
                        worker: at.worker,
                        worker_name: at.worker_name.clone(),
                        stretch: Some(GapRange {
                            attempt: AttemptNumber(number),
                            begins_at,
                            until,
                            scale,
                            vus: (load.kind() == LoadKind::Iterations)
                                .then(|| load.cores_max(&shard.slice)),
                        }),
                    });
                    begins_at = until;
                };
            // The next attempt of the shard, or the shards that it was split into.
            let resumed = |after: usize| {
                let next = shard.attempts[after..].iter().find_map(|next| next.started);
                match (next, shard.split_at) {
                    (None, Some(at)) => {
                        Some((job_time(at), at.min(pauses.load_time(started, end))))
                    }
                    (next, _) => next.map(|at| (at.min(end), pauses.load_time(started, at))),
                }
            };
            let at_end = (end, pauses.load_time(started, end));
            if let (Some(_), Some(first)) = (shard.origin, shard.attempts.first()) {
                // The gap before the first attempt of a split shard has attempt number 0.
                let (from, (to, resumes)) = (job_time(begins), resumed(0).unwrap_or(at_end));
                let amounts = (
                    load.due_before(&shard.slice, resumes.max(begins)),
                    load.due_between(&shard.slice, begins, resumes),
                );
                let is_inherited = workflow.resumes_at == Some(begins);
                let cause = if is_inherited { LoadCause::DatacenterLost } else { LoadCause::Moved };
                push((from, to.max(from)), amounts, (0, cause), first);
            }
            for ((at, attempt), number) in shard.attempts.iter().enumerate().zip(1..) {
                let Some(closed) = &attempt.closed else { continue };
                // A refusal costs nothing if another attempt starts together with the workflow.
                let is_unplaced = matches!(closed.why, CloseReason::Refused(_))
                    && shard.attempts[at + 1..].iter().all(|next| next.started != Some(started));
                let unplaced = is_unplaced.then_some(LoadCause::NotPlaced);
                let Some(cause) = closed.why.gap_cause().or(unplaced) else { continue };
                // An attempt that never started only prolongs the previous gap, if there is one.
                let is_first = at == 0 && shard.origin.is_none();
                let Some(began) = attempt.started.or(is_first.then_some(started)) else { continue };
                let from = closed.until.max(began).min(end);
                let next = resumed(at + 1);
                let (to, resumes) = next.unwrap_or(at_end);
                let stretch = (pauses.load_time(started, from).max(begins), resumes.max(begins));
                let is_final = next.is_none() && end == load_end;
                let amounts = missing(load, shard, at, stretch, is_final);
                push((from, to.max(from)), amounts, (number, cause), attempt);
            }
        }
    }
    gaps
}

/// For each worker that lost load, the longest time until another worker resumed it; `None` while
/// some of it has not resumed.
pub(crate) fn longest_gaps(state: &State) -> BTreeMap<NodeId, Option<Duration>> {
    let mut longest = BTreeMap::new();
    let workflows = state.parts.values().flat_map(|part| &part.workflows);
    for shard in workflows.flat_map(|workflow| &workflow.shards) {
        for (at, attempt) in shard.attempts.iter().enumerate() {
            let (Some(closed), Some(began)) = (&attempt.closed, attempt.started) else { continue };
            if matches!(closed.why, CloseReason::Lost(_)) {
                let resumed = shard.attempts[at + 1..].iter().find_map(|next| next.started);
                let gap = resumed.map(|resumed| resumed.saturating_sub(closed.until.max(began)));
                let known = longest.entry(attempt.worker).or_insert(gap);
                *known = known.zip(gap).map(|(known, gap)| gap.max(known));
            }
        }
    }
    longest
}

/// The planned load of a shard before the end of the gap after its attempt at index `at`, and an
/// estimate of the load within the gap. `is_final` is set if the load's duration ended in the gap.
fn missing(
    load: &Load,
    shard: &Shard,
    at: usize,
    (from, to): (Duration, Duration),
    is_final: bool,
) -> (u64, u64) {
    let (slice, attempts) = (&shard.slice, &shard.attempts[..=at]);
    let Some(all) = load.iterations_of(slice) else {
        // The next attempt leaves out what this one may have sent.
        let is_followed = load.kind() == LoadKind::Arrivals && at + 1 < shard.attempts.len();
        let to = if is_followed { to.max(Shard::load_sent_by(attempts)) } else { to };
        return (load.due_before(slice, to), load.due_between(slice, from, to));
    };
    // Drawn iterations have no share: only those that the attempt has kept are lost with it.
    let is_drawn = attempts[at].held.is_some() && matches!(load, Load::SharedIterations { .. });
    let all = if is_drawn { u64::MAX } else { all };
    let used = |attempts| Shard::iterations_used_by(attempts, load).min(all);
    let until = if is_final && !is_drawn { all } else { used(attempts) };
    let counted = attempts[at].closed.as_ref().map_or(0, |closed| closed.iterations);
    (until, until.saturating_sub(used(&attempts[..at]) + counted))
}

/// The ratio of scaled to planned load between two load times.
fn scale(load: &Load, (from, to): (Duration, Duration), amount: Option<Amount>) -> f64 {
    let Some(amount) = amount else { return 1.0 };
    let middle = from + to.saturating_sub(from) / 2;
    let vus = |amount| load.scaled_vus_at(middle, amount).unwrap_or(0);
    match vus(None) {
        0 => amount.share(),
        planned => f64::from(vus(Some(amount))) / f64::from(planned),
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a share of a count")]
fn whole(count: f64) -> u64 {
    count.round() as u64
}
