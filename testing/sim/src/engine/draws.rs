//! The draws of a modeled attempt.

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
    /// Present if it draws from stocks.
    pub(crate) holding: Option<LeasedWork>,
    /// The next draw, numbered within the slice. `end` is the first draw beyond a fixed share.
    pub(crate) next: u64,
    end: u64,
}

impl Draws {
    pub(crate) fn of(Preparation { assignment, plan, .. }: &Preparation) -> Option<Self> {
        let (workflow, lease) = (assignment.attempt.shard.workflow, assignment.rows.clone());
        let unique = UniqueRows::of(plan, workflow);
        let count = plan.workflow(workflow)?.load.iterations_of(&assignment.slice);
        let is_leased = count.is_some_and(|count| (1..count).contains(&lease.until));
        let holding = lease
            .batches
            .clone()
            .map(|all| LeasedWork::new(plan, workflow, lease.slice.clone(), all));
        let end = match count.filter(|_| unique.is_empty()) {
            _ if holding.is_some() => u64::MAX,
            Some(count) => count,
            None => unique.draws(&lease.slice),
        };
        let draws = holding.is_some() || !unique.is_empty() || is_leased;
        draws.then_some(Self { next: lease.from, end, lease, unique, holding })
    }

    pub(crate) fn make(&mut self, count: u64) -> Vec<Draw> {
        let last = self.next.saturating_add(count).min(self.lease.until.min(self.end));
        let row = |source, local| match &self.holding {
            Some(holding) => holding.row(source, local),
            None => self.unique.row(source, self.lease.slice.global(local)?),
        };
        let whole = Slice::whole();
        let made = (self.next..last).map(|local| Draw {
            iteration: self.holding.as_ref().and_then(|holding| holding.iteration(local)),
            rows: self.unique.finite_sources(&whole).map(|(it, _)| (it, row(it, local))).collect(),
        });
        let made = made.collect();
        self.next = self.next.max(last);
        made
    }

    pub(crate) const fn unused(&self) -> u64 {
        self.lease.until.saturating_sub(self.next)
    }

    pub(crate) fn take_back(&mut self, keep: u64) -> (u64, u64) {
        let count = self.unused().div_ceil(2).min(self.unused().saturating_sub(keep));
        self.next += count;
        (self.next - count, self.next)
    }

    pub(crate) fn has_iterations(&self) -> bool {
        self.holding.as_ref().is_some_and(LeasedWork::has_iterations)
    }

    pub(crate) fn are_used_up(&self) -> bool {
        self.next >= self.end || (self.lease.supply == Supply::UsedUp && self.unused() == 0)
    }

    pub(crate) fn waits(&self) -> bool {
        self.unused() == 0 && !self.are_used_up()
    }
}
