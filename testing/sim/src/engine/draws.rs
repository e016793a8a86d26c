//! The draws of a modeled attempt.
//!
//! A *draw* takes what one iteration needs: a row of each unique source, and the number of a shared
//! iteration. The leader leases draws to an attempt, either from the attempt's fixed share or from
//! work pools that all attempts use.

use hyperscale_plan::{DataIndex, LeasedWork, RowLease, Slice, Supply, UniqueRows};
use hyperscale_worker::Preparation;

/// What one draw has taken.
#[derive(Debug, Clone)]
pub(crate) struct Draw {
    /// The number of a shared iteration, if these are drawn.
    pub(crate) iteration: Option<u64>,
    /// The row of each source with `on_end: stop`; `None` if the draw finds none.
    pub(crate) rows: Vec<(DataIndex, Option<u64>)>,
}

/// An attempt's position in its lease.
#[derive(Debug)]
pub(crate) struct Draws {
    pub(crate) lease: RowLease,
    unique: UniqueRows,
    /// Present if it draws from work pools.
    pub(crate) pool_work: Option<LeasedWork>,
    /// The next draw, numbered within the slice. `end` is the first draw beyond a fixed share.
    pub(crate) next: u64,
    end: u64,
}

impl Draws {
    /// Returns `None` if the attempt's iterations need no draws.
    pub(crate) fn of(Preparation { assignment, plan, .. }: &Preparation) -> Option<Self> {
        let workflow = assignment.attempt.shard.workflow;
        let lease = assignment.rows.clone();
        let unique = UniqueRows::of(plan, workflow);
        let count = plan.workflow(workflow)?.load.iterations_of(&assignment.slice);
        let is_leased = count.is_some_and(|count| (1..count).contains(&lease.until));
        let pool_work = lease
            .batches
            .clone()
            .map(|all| LeasedWork::new(plan, workflow, lease.slice.clone(), all));

        let end = match count {
            _ if pool_work.is_some() => u64::MAX,
            Some(count) if unique.is_empty() => count,
            Some(_) | None => unique.draws(&lease.slice),
        };
        let needs_draws = pool_work.is_some() || !unique.is_empty() || is_leased;
        needs_draws.then_some(Self { next: lease.from, end, lease, unique, pool_work })
    }

    /// Makes up to `count` draws, as far as the lease allows.
    pub(crate) fn make(&mut self, count: u64) -> Vec<Draw> {
        let last = self.next.saturating_add(count).min(self.lease.until.min(self.end));
        let row = |source, local| match &self.pool_work {
            Some(pool_work) => pool_work.row(source, local),
            None => self.unique.row(source, self.lease.slice.global(local)?),
        };

        let whole = Slice::whole();
        let made = (self.next..last).map(|local| Draw {
            iteration: self.pool_work.as_ref().and_then(|pool_work| pool_work.iteration(local)),
            rows: self
                .unique
                .finite_sources(&whole)
                .map(|(source, _)| (source, row(source, local)))
                .collect(),
        });
        let made = made.collect();
        self.next = self.next.max(last);
        made
    }

    pub(crate) const fn unused(&self) -> u64 {
        self.lease.until.saturating_sub(self.next)
    }

    /// Gives up half of the unused draws, but keeps at least `keep`. Returns their start and end.
    pub(crate) fn take_back(&mut self, keep: u64) -> (u64, u64) {
        let count = self.unused().div_ceil(2).min(self.unused().saturating_sub(keep));
        self.next += count;
        (self.next - count, self.next)
    }

    pub(crate) fn has_iterations(&self) -> bool {
        self.pool_work.as_ref().is_some_and(LeasedWork::has_iterations)
    }

    pub(crate) fn are_used_up(&self) -> bool {
        self.next >= self.end || (self.lease.supply == Supply::UsedUp && self.unused() == 0)
    }

    /// Whether the lease is spent, but more draws may come.
    pub(crate) fn waits(&self) -> bool {
        self.unused() == 0 && !self.are_used_up()
    }
}
