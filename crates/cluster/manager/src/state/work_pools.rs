//! The committed work pools of a part: which numbers are free, and which each attempt holds.

use std::ops::Range;

use hyperscale_model::{AttemptId, PartId, PartIndex, WorkflowIndex};
use hyperscale_plan::{Batch, Numbers, StockShare};
use hyperscale_wire::Transfer;
use serde::{Deserialize, Serialize};

use super::{Attempt, Part, State};

/// A datacenter's numbers of one work pool.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct WorkPool {
    /// The workflows that draw from it.
    pub readers: Vec<WorkflowIndex>,
    /// Set if other datacenters have numbers of it too.
    pub is_shared: bool,
    /// The numbers that no attempt holds or has spent.
    pub free: Numbers,
    /// Transfers from and to this datacenter.
    pub transfers: Vec<Transfer>,
}

/// The numbers that an attempt has got.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct HeldDraws {
    /// Batches that may have unused draws.
    pub batches: Vec<Batch>,
    /// Number of draws that have come back.
    pub returned: u64,
    /// End of the last draws that came back.
    pub returned_until: u64,
}

impl From<&StockShare> for WorkPool {
    fn from(share: &StockShare) -> Self {
        Self {
            readers: share.readers.clone(),
            is_shared: share.is_shared,
            free: share.numbers.clone().into(),
            transfers: Vec::new(),
        }
    }
}

impl WorkPool {
    /// The number of the next transfer from this datacenter.
    pub(crate) fn next_transfer(&self, own: PartIndex) -> u32 {
        let ceded = self.transfers.iter().filter(|it| it.from == own);
        u32::try_from(ceded.count()).unwrap_or(u32::MAX)
    }

    pub(crate) fn has_received(&self, transfer: &Transfer) -> bool {
        self.transfers.iter().any(|it| (it.from, it.number) == (transfer.from, transfer.number))
    }
}

impl Part {
    /// The work pools that a workflow draws from, with their indexes.
    pub fn work_pools_of(
        &self,
        workflow: WorkflowIndex,
    ) -> impl Iterator<Item = (usize, &WorkPool)> {
        self.stocks.iter().enumerate().filter(move |(_, it)| it.readers.contains(&workflow))
    }

    /// The number of draws that a workflow could get now; `None` if it has no work pools.
    #[must_use]
    pub fn free_draws(&self, workflow: WorkflowIndex) -> Option<u64> {
        self.work_pools_of(workflow).map(|(_, work_pool)| work_pool.free.count()).min()
    }
}

impl Attempt {
    /// The draws that it has not given back. It has made them, or may have.
    #[must_use]
    pub fn draws_kept(&self) -> u64 {
        self.rows.1 - self.rows.0 - self.held.as_ref().map_or(0, |held| held.returned)
    }
}

impl State {
    /// An attempt, and the work pools of its workflow if it has any.
    fn holder(&mut self, id: AttemptId) -> Option<(&mut Attempt, Vec<&mut Numbers>)> {
        let Part { workflows, stocks, .. } = self.parts.get_mut(&id.shard.part_id())?;
        let own = stocks.iter_mut().filter(|it| it.readers.contains(&id.shard.workflow));
        let free: Vec<&mut Numbers> = own.map(|work_pool| &mut work_pool.free).collect();
        let shards = &mut workflows.get_mut(usize::from(id.shard.workflow.0))?.shards;
        let attempts = &mut shards.get_mut(usize::from(id.shard.shard.0))?.attempts;
        let attempt = attempts.get_mut(usize::try_from(id.number.0.checked_sub(1)?).ok()?)?;
        (!free.is_empty()).then_some((attempt, free))
    }

    /// Backs the first lease of a new attempt with numbers, or shortens it to those that are free.
    pub(super) fn lease_first_draws(&mut self, id: AttemptId) {
        if let Some((attempt, mut free)) = self.holder(id) {
            let wanted = std::mem::replace(&mut attempt.rows.1, attempt.rows.0) - attempt.rows.0;
            attempt.held = Some(HeldDraws::default());
            take(attempt, &mut free, wanted);
        }
    }

    /// Leases up to `count` more draws to an open attempt that has made all before `used`.
    pub(super) fn draw(&mut self, id: AttemptId, used: u64, count: u64) -> Option<()> {
        let (attempt, mut free) = self.holder(id)?;
        (attempt.closed.is_none() && take(attempt, &mut free, count) > 0).then_some(())?;
        attempt.held.as_mut()?.batches.retain(|batch| batch.draws.end > used);
        Some(())
    }

    /// Frees the numbers of draws that an open attempt has skipped.
    pub(super) fn take_back(&mut self, id: AttemptId, (from, to): (u64, u64)) -> Option<()> {
        let (attempt, mut free) = self.holder(id)?;
        let held = attempt.held.as_mut().filter(|_| attempt.closed.is_none())?;
        (from >= held.returned_until).then(|| give_back(held, &mut free, from..to))
    }

    /// Frees the numbers that a closed attempt has certainly not used. The others are spent.
    pub(super) fn free_unused_draws(&mut self, id: AttemptId) -> Option<()> {
        let (attempt, mut free) = self.holder(id)?;
        let unused = attempt.rows_end()..attempt.rows.1;
        let gave_back = attempt.closed.as_ref()?.gave_back.filter(|_| attempt.started.is_some());
        let held = attempt.held.as_mut()?;
        gave_back.into_iter().for_each(|(from, to)| give_back(held, &mut free, from..to));
        give_back(held, &mut free, unused);
        held.batches.clear();
        Some(())
    }

    /// Passes free numbers to another datacenter. This also works after the part has ended.
    pub(super) fn cede(
        &mut self,
        (part, work_pool): (PartId, usize),
        (to, number): (PartIndex, u32),
        count: u64,
    ) -> Option<()> {
        let work_pool = self.parts.get_mut(&part)?.stocks.get_mut(work_pool)?;
        let is_next = work_pool.next_transfer(part.part) == number;
        (is_next && count > 0 && work_pool.free.count() > 0).then_some(())?;
        let numbers = work_pool.free.take_last(count);
        work_pool.transfers.push(Transfer { from: part.part, number, to, numbers });
        Some(())
    }

    pub(super) fn receive(&mut self, part: PartId, work_pool: usize, it: &Transfer) -> Option<()> {
        let work_pool = self.parts.get_mut(&part)?.stocks.get_mut(work_pool)?;
        (it.to == part.part && !work_pool.has_received(it)).then_some(())?;
        work_pool.free.extend(&it.numbers);
        work_pool.transfers.push(it.clone());
        Some(())
    }
}

/// Moves up to `count` numbers of each work pool to an attempt. Returns how many.
fn take(attempt: &mut Attempt, free: &mut [&mut Numbers], count: u64) -> u64 {
    let mut taken = 0;
    while taken < count
        && let Some(held) = &mut attempt.held
        && let Some(ranges) = free.iter().map(|it| it.first_range()).collect::<Option<Vec<_>>>()
    {
        let length = ranges.iter().map(|it| it.end - it.start).fold(count - taken, u64::min);
        free.iter_mut().for_each(|numbers| numbers.remove_first(length));
        let draws = attempt.rows.1..attempt.rows.1 + length;
        (attempt.rows.1, taken) = (draws.end, taken + length);
        held.batches.push(Batch { draws, firsts: ranges.iter().map(|it| it.start).collect() });
    }
    taken
}

fn give_back(held: &mut HeldDraws, free: &mut [&mut Numbers], draws: Range<u64>) {
    for Batch { draws: own, firsts } in &held.batches {
        let from = draws.start.max(own.start).max(held.returned_until);
        let to = draws.end.min(own.end);
        if from < to {
            held.returned += to - from;
            for (numbers, first) in free.iter_mut().zip(firsts) {
                numbers.insert(first + (from - own.start)..first + (to - own.start));
            }
        }
    }
    held.returned_until = held.returned_until.max(draws.end);
}
