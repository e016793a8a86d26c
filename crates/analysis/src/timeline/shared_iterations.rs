//! Accounts for iterations that datacenters draw from a work pool.
//!
//! The plan does not say how many of these iterations each datacenter runs. A part's planned load
//! is therefore set afterward: it is what the part has drawn, plus its share of the undrawn
//! iterations.

use hyperscale_metrics::{Account, AccountInputs, Leftover, LoadCause, SeriesKey};
use hyperscale_model::WorkflowIndex;
use hyperscale_plan::{WorkPool, WorkPoolShare};
use hyperscale_record::PartRecord;

use super::facts::Facts;

/// Shared iterations that no attempt has drawn.
#[derive(Debug, Clone)]
pub(super) struct DroppedIterations {
    pub(super) count: u64,
    /// The counters that these iterations raise.
    pub(super) counters: Vec<SeriesKey>,
}

/// If a workflow's iterations came from a work pool, sets the planned load in each part's
/// `evidence`. Returns the iterations that count as dropped in each part.
pub(super) fn assign_shared_iterations(
    facts: &Facts<'_>,
    parts: &[&PartRecord<'_>],
    workflow: WorkflowIndex,
    evidence: &mut [AccountInputs<'_>],
) -> Vec<Option<DroppedIterations>> {
    let Some((pool, share)) = iteration_pool(facts, parts, workflow) else {
        return vec![None; parts.len()];
    };

    // Either all parts draw from one pool, or each part has a pool of its own.
    let group_size = if share.is_shared { parts.len() } else { 1 };
    let mut dropped = Vec::new();
    for (group, evidence) in parts.chunks(group_size).zip(evidence.chunks_mut(group_size)) {
        dropped.extend(assign_pool(facts, group, workflow, pool, evidence));
    }
    dropped
}

/// The index of the pool from which a workflow drew its iterations, and the first part's share
/// of it.
fn iteration_pool<'a>(
    facts: &Facts<'_>,
    parts: &[&'a PartRecord<'a>],
    workflow: WorkflowIndex,
) -> Option<(usize, &'a WorkPoolShare)> {
    let pool = WorkPool::of(facts.plan)
        .iter()
        .position(|pool| pool.is_of_iterations() && pool.readers == [workflow])?;
    let first = parts.first()?;
    Some((pool, first.work_pools.get(pool)?))
}

/// Divides the iterations of one pool among the parts that have drawn from it.
fn assign_pool(
    facts: &Facts<'_>,
    parts: &[&PartRecord<'_>],
    workflow: WorkflowIndex,
    pool: usize,
    evidence: &mut [AccountInputs<'_>],
) -> Vec<Option<DroppedIterations>> {
    // The planned shares add up to the size of the pool. A part has drawn as many iterations as
    // its workers' reports and its interruptions explain.
    let mut undrawn: u64 = evidence.iter().map(|part| part.planned).sum();
    for part in evidence.iter_mut() {
        part.planned = Account::explained(part);
        undrawn = undrawn.saturating_sub(part.planned);
    }
    // The leftover says why iterations remained, and which metrics count them as dropped.
    let leftover =
        reported_leftover(evidence).or_else(|| leftover_without_rows(facts, parts, workflow));

    let mut dropped = vec![None; parts.len()];
    for (index, limit) in undrawn_limits(parts, pool, evidence) {
        let part = &mut evidence[index];
        let assigned = limit.min(undrawn);
        part.planned += assigned;
        undrawn -= assigned;

        // A part that ended early keeps that as the cause. A completed part can come up twice,
        // and then already has the cause of the leftover. `Unexplained` and `TooFewVus` are the
        // causes that a completed part starts with.
        let is_completed =
            matches!(part.remainder_cause, LoadCause::Unexplained | LoadCause::TooFewVus)
                || dropped[index].is_some();
        if is_completed && let Some(Leftover { cause, counters }) = &leftover {
            part.remainder_cause = *cause;
            let iterations = dropped[index]
                .get_or_insert_with(|| DroppedIterations { count: 0, counters: counters.clone() });
            iterations.count += assigned;
        }
    }
    dropped
}

/// The order in which parts take undrawn iterations: each position in `parts` with its limit.
///
/// A part with complete reports takes what it has reported as free. The remainder goes to the
/// first part with incomplete reports, or else to the first part.
fn undrawn_limits(
    parts: &[&PartRecord<'_>],
    pool: usize,
    evidence: &[AccountInputs<'_>],
) -> Vec<(usize, u64)> {
    let mut limits = Vec::new();
    let mut first_incomplete = None;
    for (index, (part, evidence)) in parts.iter().zip(evidence).enumerate() {
        if part.is_given_up() || evidence.remainder_cause == LoadCause::MetricsLost {
            first_incomplete.get_or_insert(index);
        } else {
            let free = free_work(part, pool).unwrap_or(0);
            limits.push((index, free));
        }
    }
    limits.push((first_incomplete.unwrap_or(0), u64::MAX));
    limits
}

/// Blames a pool of rows that is empty in all parts. If another workflow took all rows, no
/// attempt of this workflow has started, so none could report the cause.
fn leftover_without_rows(
    facts: &Facts<'_>,
    parts: &[&PartRecord<'_>],
    workflow: WorkflowIndex,
) -> Option<Leftover> {
    for (index, pool) in WorkPool::of(facts.plan).iter().enumerate() {
        if pool.is_of_iterations() || !pool.readers.contains(&workflow) {
            continue;
        }
        let is_empty = parts.iter().all(|part| free_work(part, index) == Some(0));
        if is_empty {
            return Some(Leftover { cause: LoadCause::RowsUsedUp, counters: Vec::new() });
        }
    }
    None
}

/// The work in a pool that a part has last reported as free.
fn free_work(part: &PartRecord<'_>, pool: usize) -> Option<u64> {
    part.report.as_ref()?.undrawn.get(pool).copied()
}

/// Why shared iterations are left although their workflow has completed everywhere. If time ran out
/// after a loss, the loss is the cause.
fn reported_leftover(parts: &[AccountInputs<'_>]) -> Option<Leftover> {
    let reported = parts
        .iter()
        .flat_map(|part| part.attempts.values())
        .filter_map(|attempt| attempt.leftover())
        .max_by_key(|leftover| precedence(leftover.cause));

    let gap_causes = || parts.iter().flat_map(|part| &part.interruptions).map(|gap| gap.cause);
    let is_handover =
        |cause: &LoadCause| matches!(cause, LoadCause::Moved | LoadCause::WorkerDrained);
    let lost_part =
        parts.iter().map(|part| part.remainder_cause).find(|cause| cause.hides_requests());
    let loss = gap_causes().find(|cause| !is_handover(cause)).or(lost_part);

    let cause = match reported.map(|leftover| leftover.cause) {
        Some(LoadCause::MaxDuration) => loss.unwrap_or(LoadCause::MaxDuration),
        Some(cause) => cause,
        None => loss.or_else(|| gap_causes().next())?,
    };
    let counters = reported.map(|leftover| leftover.counters.clone()).unwrap_or_default();
    Some(Leftover { cause, counters })
}

/// Ranks the causes for which attempts have stopped drawing. The highest one is reported.
fn precedence(cause: LoadCause) -> usize {
    const WEAKEST_FIRST: [LoadCause; 3] =
        [LoadCause::VuStopped, LoadCause::VuFailed, LoadCause::MaxDuration];

    if cause == LoadCause::RowsUsedUp {
        return usize::MAX;
    }
    WEAKEST_FIRST.iter().position(|weak| *weak == cause).unwrap_or(WEAKEST_FIRST.len())
}
