//! Leases of unique rows.
//!
//! Rows are drawn from the part's work pools (`leader/supply.rs`), or else each shard has a fixed share
//! of them. The rows of a shard are leased to its attempts, one after the other. Each lease is committed
//! before the worker receives it, so every leader knows which rows were leased. The next attempt
//! starts after the last row that the lost worker has reported as used or, without a report, after
//! everything that was leased. A fixed number of iterations is leased in the same way, so that it
//! is never exceeded.

use std::collections::BTreeMap;
use std::time::Duration;

use hyperscale_model::{AttemptId, PartId, WorkflowIndex};
use hyperscale_plan::{DataIndex, Load, LoadKind, Plan, Slice, UniqueRows};
use hyperscale_wire::{AttemptReport, ManagerToWorker, RowsUsed};

use crate::Manager;
use crate::leader::Leading;
use crate::state::{Attempt, Entry, Part, shard_id};

/// Under an arrival rate, the first lease covers this much load: an iteration without a row does
/// not start, and measuring the consumption takes a few windows.
const STARTS_AHEAD: Duration = Duration::from_secs(8);
/// Rows per VU in the first lease of other loads. VUs that run out request more.
const ROWS_EACH: u64 = 4;
const ROWS_FIRST_MAX: u64 = 1_000;
const ITERATIONS_SPARE: u64 = 8;

impl Manager {
    /// Size of the first lease of an attempt that begins at `load_time`. `from` is the number of
    /// rows that its shard has used.
    pub(crate) fn first_lease_size(
        &self,
        (part, plan): (&Part, &Plan),
        (workflow, slice): (WorkflowIndex, &Slice),
        from: u64,
        load_time: Duration,
    ) -> u64 {
        let Some(load) = plan.workflow(workflow).map(|it| &it.load) else { return 0 };
        if let Some(free) = part.free_draws(workflow) {
            return first_draws(load, (slice, &part.slice), free, load_time);
        }
        let (unique, draws) = (UniqueRows::of(plan, workflow), slice.within(&part.rows));
        first_of_share(
            &unique,
            load,
            (slice, &draws),
            from,
            (load_time, self.config.leases_in_pieces),
        )
    }
}

/// Size of a first lease from work pools with `free` draws. `whole` is the slice of the part.
fn first_draws(load: &Load, (slice, whole): (&Slice, &Slice), free: u64, at: Duration) -> u64 {
    if load.kind() == LoadKind::Arrivals {
        // Exactly the planned starts: a source may have no row to spare.
        return load.due_between(slice, at, at + STARTS_AHEAD).max(1);
    }
    let vus = slice.count(u64::from(load.vus_max()));
    let wanted = match load.iterations_of(slice) {
        Some(_) if matches!(load, Load::SharedIterations { .. }) => vus + ITERATIONS_SPARE,
        Some(count) => count.min(vus + ITERATIONS_SPARE),
        None => (vus * ROWS_EACH).min(ROWS_FIRST_MAX),
    };
    // The other shards must get theirs too.
    let all = whole.count(u64::from(load.vus_max())).max(1);
    wanted.min(free.saturating_mul(vus).div_ceil(all))
}

/// Size of a first lease within a fixed share. `in_pieces` is `ManagerConfig::leases_in_pieces`.
fn first_of_share(
    unique: &UniqueRows,
    load: &Load,
    (slice, draws): (&Slice, &Slice),
    from: u64,
    (load_time, in_pieces): (Duration, bool),
) -> u64 {
    if unique.is_empty() {
        let count = load.iterations_of(slice).filter(|_| !matches!(load, Load::Once { .. }));
        let left = count.map_or(0, |count| count.saturating_sub(from));
        // One for each VU, and a few for those that end first.
        let piece = slice.count(u64::from(load.vus_max())) + ITERATIONS_SPARE;
        return if in_pieces { left.min(piece) } else { left };
    }
    let wanted = match load.arrivals() {
        Some(arrivals) => {
            let due = |at| slice.count(arrivals.due_before(at));
            let due = due(load_time + STARTS_AHEAD).saturating_sub(due(load_time));
            due + due / 4 + 16 // Random arrivals may exceed the mean.
        }
        None => (slice.count(u64::from(load.vus_max())) * ROWS_EACH).min(ROWS_FIRST_MAX),
    };
    wanted.min(unique.draws(draws).saturating_sub(from))
}

/// Rows of a part that were sent or possibly sent, as far as this leader knows.
pub(crate) fn rows_used(
    leading: &Leading,
    (id, part): (PartId, &Part),
    plan: &Plan,
) -> Vec<RowsUsed> {
    let mut used: BTreeMap<DataIndex, (u64, u64)> = BTreeMap::new();
    for (workflow, index) in part.workflows.iter().zip(0..) {
        let index = WorkflowIndex(index);
        let unique = UniqueRows::of(plan, index);
        let mut counts = (0, 0);
        for (shard_index, shard) in workflow.shards() {
            for (attempt, number) in shard.attempts.iter().zip(1..) {
                let number = hyperscale_model::AttemptNumber(number);
                let attempt_id = AttemptId { shard: shard_id(id, index, shard_index), number };
                let live = leading.live_attempts.get(&attempt_id);
                let iterations = live.map_or(0, |live| live.relay.iterations);
                let (sent, possibly) = attempt.rows_sent(iterations);
                counts = (counts.0 + sent, counts.1 + possibly);
            }
        }
        for (source, _) in unique.ending(&Slice::whole()) {
            let (sent, possibly) = used.entry(source).or_default();
            (*sent, *possibly) = (*sent + counts.0, *possibly + counts.1);
        }
    }
    let used = used.into_iter();
    used.map(|(source, (sent, possibly_sent))| RowsUsed { source, sent, possibly_sent }).collect()
}

impl Manager {
    /// Leases the rows that a worker requests for an attempt, and resends a lease that the worker
    /// has missed.
    pub(crate) fn on_rows_reported(&mut self, reported: &AttemptReport) {
        let id = reported.attempt;
        let Some(known) = self.state.attempt(id) else { return };
        if let Some(draws) = reported.draws {
            if reported.rows_until < known.rows.1 || self.last_supply(id) != Some(draws.supply) {
                self.send_supply(id, None);
            }
            return;
        }
        let (leased, is_handing_over) = (known.rows.1, known.relieved_at.is_some());
        if reported.rows_until < leased {
            self.send_row_lease(id, known.worker, leased);
        }
        if reported.rows_wanted <= leased || is_handing_over {
            return;
        }
        let Some(part) = self.state.parts.get(&id.shard.part_id()) else { return };
        let (Some(shard), Some(plan)) = (self.state.shard(id.shard), self.plans.get(&part.plan))
        else {
            return;
        };
        let draws = shard.slice.within(&part.rows);
        let until = UniqueRows::of(plan, id.shard.workflow).draws(&draws).min(reported.rows_wanted);
        if until > leased {
            self.propose(Entry::RowsLeased { attempt: id, until });
        }
    }

    /// Sends a committed row lease to the worker.
    pub(crate) fn send_row_lease(
        &mut self,
        attempt: AttemptId,
        worker: hyperscale_model::NodeId,
        until: u64,
    ) {
        let Some(fence) = self.leading() else { return };
        if self.workers.get(&worker).is_some_and(|view| view.is_connected) {
            self.send(worker, ManagerToWorker::LeaseRows { attempt, fence, until });
        }
    }
}

impl Attempt {
    /// The number of rows that it has used, and the number that it may have used in addition.
    /// `iterations` is the number in its counted deltas.
    pub(crate) fn rows_sent(&self, iterations: u64) -> (u64, u64) {
        let leased = self.draws_kept();
        let iterations = self.closed.as_ref().map_or(iterations, |closed| closed.iterations);
        match self.draws_made() {
            Some(_) if self.held.is_some() && self.closed.is_some() => (leased, 0),
            Some(made) => (made, 0),
            None => (iterations.min(leased), leased - iterations.min(leased)),
        }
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
            relieved_at: None,
            held: None,
            worker: NodeId(1),
            incarnation: Incarnation(1),
            cores: 1,
            seat: AttemptId { shard, number: hyperscale_model::AttemptNumber(1) },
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

            let (sent, possibly) = attempt.rows_sent(0);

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
