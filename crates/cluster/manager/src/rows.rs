//! Leases of unique rows.
//!
//! Rows are drawn from the part's work pools (`leader/supply.rs`), or else each shard has a fixed
//! share of them. The rows of a shard are leased to its attempts, one after the other. Each lease
//! is committed before the worker receives it, so every leader knows which rows were leased.
//!
//! The next attempt starts after the last row that the lost worker has reported as used or, without
//! a report, after everything that was leased. Leases are therefore kept small. A fixed number of
//! iterations is leased in the same way, so that it is never exceeded.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, NodeId, PartId, WorkflowIndex};
use hyperscale_plan::{DataIndex, Load, LoadKind, Plan, Slice, UniqueRows};
use hyperscale_wire::{AttemptReport, ManagerToWorker, RowsUsed};

use crate::Manager;
use crate::leader::Leading;
use crate::state::{Attempt, Entry, Part, shard_id};

/// Under an arrival rate, the first lease covers this much load: an iteration without a row does
/// not start, and measuring the consumption takes a few windows.
const STARTS_AHEAD: Duration = Duration::from_secs(8);
/// Rows per VU in the first lease of other loads. VUs that run out request more.
const ROWS_PER_VU: u64 = 4;
/// Upper limit for a first lease that is sized by [`ROWS_PER_VU`].
const ROWS_FIRST_MAX: u64 = 1_000;
/// The first lease of iterations has one for each VU, and these for the VUs that finish first.
const ITERATIONS_SPARE: u64 = 8;

/// The rows that one or more attempts have consumed.
#[derive(Debug, Clone, Copy, Default)]
struct RowCounts {
    sent: u64,
    /// Further rows that were leased, and whose use no worker has reported.
    possibly_sent: u64,
}

impl RowCounts {
    const fn add(&mut self, other: Self) {
        self.sent += other.sent;
        self.possibly_sent += other.possibly_sent;
    }
}

impl Manager {
    /// The size of the first lease of an attempt that runs `slice` of a workflow from `load_time`
    /// on. Earlier attempts have used the rows of the slice before `rows_from`.
    pub(crate) fn first_lease_size(
        &self,
        part: &Part,
        plan: &Plan,
        workflow: WorkflowIndex,
        slice: &Slice,
        rows_from: u64,
        load_time: Duration,
    ) -> u64 {
        let Some(planned) = plan.workflow(workflow) else { return 0 };
        let load = &planned.load;
        if let Some(free) = part.free_draws(workflow) {
            return first_lease_from_pools(load, slice, &part.slice, free, load_time);
        }

        let unique_rows = UniqueRows::of(plan, workflow);
        if unique_rows.is_empty() {
            return self.first_lease_of_iterations(load, slice, rows_from);
        }

        let rows_left = unique_rows.draws(&slice.within(&part.rows)).saturating_sub(rows_from);
        rows_wanted_at_start(load, slice, load_time).min(rows_left)
    }

    /// The first lease of a load without unique rows; 0 unless it has a fixed number of iterations.
    fn first_lease_of_iterations(&self, load: &Load, slice: &Slice, used: u64) -> u64 {
        if matches!(load, Load::Once { .. }) {
            return 0;
        }

        let left = load.iterations_of(slice).map_or(0, |count| count.saturating_sub(used));
        if self.config.leases_in_pieces {
            left.min(vus_in(load, slice) + ITERATIONS_SPARE)
        } else {
            left
        }
    }

    /// Leases the rows that a worker requests for an attempt, and resends a lease that the worker
    /// has missed.
    pub(crate) fn on_rows_reported(&mut self, reported: &AttemptReport) {
        let id = reported.attempt;
        let Some(attempt) = self.state.attempt(id) else { return };
        let lease_end = attempt.lease_end();
        // `rows_until` is the end of the lease as the worker knows it, and `rows_wanted` is the end
        // that it asks for.
        let has_missed_lease = reported.rows_until < lease_end;

        // For an attempt that draws from work pools, `review_supply` decides on new leases.
        if let Some(draws) = reported.draws {
            // The supply tells the worker whether the pools have work left. Repeat it together with
            // the lease if either is outdated there. `None` recalls no rows.
            if has_missed_lease || self.last_supply(id) != Some(draws.supply) {
                self.send_supply(id, None);
            }
            return;
        }

        // After a handover, the following rows belong to the next attempt.
        let needs_more = reported.rows_wanted > lease_end && attempt.handed_over_at.is_none();
        if has_missed_lease {
            self.send_row_lease(id, attempt.worker, lease_end);
        }
        if needs_more && let Some(available) = self.rows_in_fixed_share(id) {
            let until = available.min(reported.rows_wanted);
            if until > lease_end {
                // The worker gets the lease after the commit. While an earlier lease of the attempt
                // is pending, `propose` drops this one, and a later report asks again.
                self.propose(Entry::RowsLeased { attempt: id, until });
            }
        }
    }

    /// The number of unique rows that belong to the shard of an attempt.
    fn rows_in_fixed_share(&self, id: AttemptId) -> Option<u64> {
        let part = self.state.part_of(id)?;
        let plan = self.plans.get(&part.plan)?;
        let row_slice = self.state.shard(id.shard)?.slice.within(&part.rows);
        Some(UniqueRows::of(plan, id.shard.workflow).draws(&row_slice))
    }

    /// Sends a committed row lease to the worker.
    pub(crate) fn send_row_lease(&mut self, attempt: AttemptId, worker: NodeId, until: u64) {
        let Some(fence) = self.leading() else { return };
        if self.is_worker_connected(worker) {
            self.send(worker, ManagerToWorker::LeaseRows { attempt, fence, until });
        }
    }
}

/// The size of a first lease from work pools that have `free` draws.
fn first_lease_from_pools(
    load: &Load,
    slice: &Slice,
    part_slice: &Slice,
    free: u64,
    load_time: Duration,
) -> u64 {
    if load.kind() == LoadKind::Arrivals {
        // Lease exactly the planned starts, because a source may have no row to spare.
        return load.due_between(slice, load_time, load_time + STARTS_AHEAD).max(1);
    }

    let vus = vus_in(load, slice);
    let wanted = match load.iterations_of(slice) {
        Some(_) if matches!(load, Load::SharedIterations { .. }) => vus + ITERATIONS_SPARE,
        Some(count) => count.min(vus + ITERATIONS_SPARE),
        None => (vus * ROWS_PER_VU).min(ROWS_FIRST_MAX),
    };

    // The other shards of the part must get their first leases too.
    let fair_share = free.saturating_mul(vus).div_ceil(vus_in(load, part_slice).max(1));
    wanted.min(fair_share)
}

/// The rows of a fixed share that last an attempt until it can request more.
fn rows_wanted_at_start(load: &Load, slice: &Slice, load_time: Duration) -> u64 {
    let Some(arrivals) = load.arrivals() else {
        return (vus_in(load, slice) * ROWS_PER_VU).min(ROWS_FIRST_MAX);
    };

    let due_before = |at| slice.count(arrivals.due_before(at));
    let due = due_before(load_time + STARTS_AHEAD).saturating_sub(due_before(load_time));
    let margin = due / 4 + 16; // Random arrivals may exceed the mean.
    due + margin
}

fn vus_in(load: &Load, slice: &Slice) -> u64 {
    slice.count(u64::from(load.vus_max()))
}

/// Rows of a part that were sent or possibly sent, as far as this leader knows.
pub(crate) fn rows_used(leading: &Leading, id: PartId, part: &Part, plan: &Plan) -> Vec<RowsUsed> {
    let mut by_source: BTreeMap<DataIndex, RowCounts> = BTreeMap::new();
    for (index, workflow) in part.indexed_workflows() {
        let mut counts = RowCounts::default();
        for (shard_index, shard) in workflow.shards() {
            for (number, attempt) in shard.numbered_attempts() {
                let attempt_id = AttemptId { shard: shard_id(id, index, shard_index), number };
                // The relay forwards the attempt's metrics (deltas), and sums their iterations.
                let live = leading.live_attempts.get(&attempt_id);
                counts.add(attempt.rows_sent(live.map_or(0, |live| live.relay.iterations)));
            }
        }

        // Each draw takes one row from every source of the workflow that can run out.
        let unique_rows = UniqueRows::of(plan, index);
        for (source, _) in unique_rows.finite_sources(&Slice::whole()) {
            by_source.entry(source).or_default().add(counts);
        }
    }

    by_source
        .into_iter()
        .map(|(source, counts)| RowsUsed {
            source,
            sent: counts.sent,
            possibly_sent: counts.possibly_sent,
        })
        .collect()
}

impl Attempt {
    /// The rows that the attempt has consumed. `live_iterations` is the number of iterations in its
    /// deltas so far, and applies only while it is open.
    fn rows_sent(&self, live_iterations: u64) -> RowCounts {
        let kept = self.draws_kept();

        if let Some(made) = self.draws_made() {
            // Closing returns all unused draws to the work pools, so the attempt has made the rest.
            let has_returned_unused = self.held.is_some() && self.closed.is_some();
            let sent = if has_returned_unused { kept } else { made };
            return RowCounts { sent, possibly_sent: 0 };
        }

        let iterations = self.closed.as_ref().map_or(live_iterations, |closed| closed.iterations);
        let sent = iterations.min(kept);
        RowCounts { sent, possibly_sent: kept - sent }
    }

    /// The first row that it has certainly not used and never will.
    pub(crate) fn rows_end(&self) -> u64 {
        let (from, until) = self.rows;
        self.draws_made().map_or(until, |made| from + made)
    }

    /// The number of rows that it has used, if known.
    fn draws_made(&self) -> Option<u64> {
        let (from, until) = self.rows;
        if self.started.is_none() {
            return Some(0); // Its worker never received a start command.
        }
        let made = self.closed.as_ref()?.draws_made?;
        Some(made.min(until - from))
    }
}

#[cfg(test)]
mod tests {
    use hyperscale_model::{DeltaSeq, Incarnation, NodeId};
    use hyperscale_wire::LoadCause;
    use proptest::prelude::*;

    use super::*;
    use crate::state::{CloseReason, Closed};

    fn attempt(rows: (u64, u64), started: bool, iterations: u64, made: Option<u64>) -> Attempt {
        let shard = shard_id(
            PartId { job: hyperscale_model::JobId::from_parts(1, 1), part: Default::default() },
            WorkflowIndex(0),
            Default::default(),
        );
        Attempt {
            worker_name: String::new(),
            handed_over_at: None,
            held: None,
            worker: NodeId(1),
            incarnation: Incarnation(1),
            cores: 1,
            allocation: AttemptId { shard, number: hyperscale_model::AttemptNumber(1) },
            rows,
            started: started.then_some(Duration::ZERO),
            closed: Some(Closed {
                why: CloseReason::Lost(LoadCause::WorkerLost),
                last_delta: DeltaSeq(1),
                until: Duration::ZERO,
                iterations,
                load_sent: Duration::ZERO,
                draws_made: made,
                published: BTreeMap::new(),
                gave_back: None,
                vanished: Vec::new(),
            }),
            portion: None,
        }
    }

    proptest! {
        #[test]
        fn dat_01_the_next_lease_starts_after_all_rows_that_an_attempt_may_have_used(
            from in 0u64..1_000,
            leased in 0u64..1_000,
            iterations in 0u64..1_200,
            started in any::<bool>(),
            made in proptest::option::of(0u64..1_200),
        ) {
            let attempt = attempt((from, from + leased), started, iterations, made);

            let RowCounts { sent, possibly_sent: possibly } = attempt.rows_sent(0);

            prop_assert_eq!(attempt.rows_end(), from + sent + possibly, "no row is lost or doubled");
            prop_assert!(attempt.rows_end() <= from + leased);
            if started && made.is_none() {
                prop_assert_eq!(attempt.rows_end(), from + leased, "the used rows are unknown");
                prop_assert_eq!(sent, iterations.min(leased));
            }
            if !started {
                prop_assert_eq!((sent, possibly), (0, 0), "it was never started");
            }
        }
    }
}
