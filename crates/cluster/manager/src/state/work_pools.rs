//! The committed work pools of a part: which numbers are free, and which each attempt holds.
//!
//! A work pool numbers the shared iterations of a workflow, or the unique rows of a data source. A
//! *draw* takes one number from each pool that the workflow reads. The lease of an attempt is a
//! range of draws, and its batches map those to numbers: a batch with the draws `10..13` and the
//! first number 500 gives draw 11 the number 501.
//!
//! ```text
//!              receive              draw                 used, or lost with the worker
//! another    ───────────►  free  ───────────►  held by   ───────────►  spent
//! datacenter ◄───────────        ◄───────────  an attempt
//!               cede              take back
//! ```
//!
//! The functions that apply an entry return `None` if it no longer fits.

use std::ops::Range;

use hyperscale_model::{AttemptId, PartId, PartIndex, WorkflowIndex};
use hyperscale_plan::{Batch, RangeSet, WorkPoolShare};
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
    pub free: RangeSet,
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

impl From<&WorkPoolShare> for WorkPool {
    fn from(share: &WorkPoolShare) -> Self {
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
        let ceded = self.transfers.iter().filter(|transfer| transfer.from == own);
        u32::try_from(ceded.count()).unwrap_or(u32::MAX)
    }

    pub(crate) fn has_received(&self, transfer: &Transfer) -> bool {
        self.transfers
            .iter()
            .any(|known| known.from == transfer.from && known.number == transfer.number)
    }

    /// Passes up to `count` free numbers to another datacenter. Transfers are numbered, so that a
    /// duplicate entry has no effect.
    pub(super) fn cede(
        &mut self,
        own: PartIndex,
        to: PartIndex,
        transfer_number: u32,
        count: u64,
    ) -> Option<()> {
        if self.next_transfer(own) != transfer_number || count == 0 || self.free.count() == 0 {
            return None;
        }

        let numbers = self.free.take_last(count);
        self.transfers.push(Transfer { from: own, number: transfer_number, to, numbers });
        Some(())
    }

    /// Adds the numbers of a transfer from another datacenter, exactly once.
    pub(super) fn receive(&mut self, own: PartIndex, transfer: &Transfer) -> Option<()> {
        if transfer.to != own || self.has_received(transfer) {
            return None;
        }

        self.free.extend(&transfer.numbers);
        self.transfers.push(transfer.clone());
        Some(())
    }
}

impl Part {
    /// The work pools that a workflow draws from, with their indexes.
    pub fn work_pools_of(
        &self,
        workflow: WorkflowIndex,
    ) -> impl Iterator<Item = (usize, &WorkPool)> {
        self.work_pools.iter().enumerate().filter(move |(_, pool)| pool.readers.contains(&workflow))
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
        let leased = self.lease_end() - self.lease_start();
        leased - self.held.as_ref().map_or(0, |held| held.returned)
    }
}

impl State {
    /// An attempt, and the free numbers of each pool that it draws from; `None` if it has no pools.
    fn attempt_with_pools(&mut self, id: AttemptId) -> Option<(&mut Attempt, Vec<&mut RangeSet>)> {
        let part = self.parts.get_mut(&id.shard.part_id())?;
        let pools =
            part.work_pools.iter_mut().filter(|pool| pool.readers.contains(&id.shard.workflow));
        let free: Vec<&mut RangeSet> = pools.map(|pool| &mut pool.free).collect();
        if free.is_empty() {
            return None;
        }

        let workflow = part.workflows.get_mut(usize::from(id.shard.workflow.0))?;
        let shard = workflow.shards.get_mut(usize::from(id.shard.shard.0))?;
        let index = usize::try_from(id.number.0.checked_sub(1)?).ok()?;
        Some((shard.attempts.get_mut(index)?, free))
    }

    /// Backs the first lease of a new attempt with numbers, or shortens it to those that are free.
    pub(super) fn lease_first_draws(&mut self, id: AttemptId) {
        let Some((attempt, mut free)) = self.attempt_with_pools(id) else { return };

        let wanted = attempt.lease_end() - attempt.lease_start();
        attempt.set_lease_end(attempt.lease_start());
        attempt.held = Some(HeldDraws::default());
        extend_lease(attempt, &mut free, wanted);
    }

    /// Leases up to `count` more draws to an open attempt that has made all before `used`.
    pub(super) fn draw(&mut self, id: AttemptId, used: u64, count: u64) -> Option<()> {
        let (attempt, mut free) = self.attempt_with_pools(id)?;
        if attempt.closed.is_some() {
            return None;
        }

        let leased = extend_lease(attempt, &mut free, count);
        if leased == 0 {
            return None;
        }
        attempt.held.as_mut()?.batches.retain(|batch| batch.draws.end > used);
        Some(())
    }

    /// Frees the numbers of draws that an open attempt has skipped.
    pub(super) fn take_back(&mut self, id: AttemptId, draws: Range<u64>) -> Option<()> {
        let (attempt, mut free) = self.attempt_with_pools(id)?;
        let held = attempt.held.as_mut()?;
        if attempt.closed.is_some() || draws.start < held.returned_until {
            return None;
        }

        give_back(held, &mut free, draws);
        Some(())
    }

    /// Frees the numbers that a closed attempt has certainly not used. The others are spent.
    pub(super) fn free_unused_draws(&mut self, id: AttemptId) {
        let Some((attempt, mut free)) = self.attempt_with_pools(id) else { return };
        let unused = attempt.rows_end()..attempt.lease_end();
        let Some(closed) = &attempt.closed else { return };
        let Some(held) = &mut attempt.held else { return };

        // If the attempt never started, `unused` covers its whole lease already.
        if attempt.started.is_some()
            && let Some((from, to)) = closed.gave_back
        {
            give_back(held, &mut free, from..to);
        }
        give_back(held, &mut free, unused);
        held.batches.clear();
    }

    /// A work pool, even of a part that has ended: other datacenters can still use its numbers.
    pub(super) fn work_pool_mut(&mut self, part: PartId, index: usize) -> Option<&mut WorkPool> {
        self.parts.get_mut(&part)?.work_pools.get_mut(index)
    }
}

/// Moves up to `count` numbers of each work pool to an attempt. Returns how many.
fn extend_lease(attempt: &mut Attempt, free: &mut [&mut RangeSet], count: u64) -> u64 {
    let start = attempt.lease_end();
    let Some(held) = &mut attempt.held else { return 0 };

    let mut leased = 0;
    while leased < count {
        let ranges: Option<Vec<_>> = free.iter().map(|numbers| numbers.first_range()).collect();
        let Some(ranges) = ranges else {
            break; // One of the pools is empty.
        };

        // A batch has consecutive numbers in every pool, so the shortest range limits it.
        let length =
            ranges.iter().map(|range| range.end - range.start).fold(count - leased, u64::min);
        for numbers in free.iter_mut() {
            numbers.remove_first(length);
        }

        let first_draw = start + leased;
        held.batches.push(Batch {
            draws: first_draw..first_draw + length,
            firsts: ranges.iter().map(|range| range.start).collect(),
        });
        leased += length;
    }

    attempt.set_lease_end(start + leased);
    leased
}

/// Returns the numbers of `draws` to their pools. Draws come back in ascending order, and those
/// before `returned_until` are skipped, so that no number is freed twice.
fn give_back(held: &mut HeldDraws, free: &mut [&mut RangeSet], draws: Range<u64>) {
    for batch in &held.batches {
        let from = draws.start.max(batch.draws.start).max(held.returned_until);
        let to = draws.end.min(batch.draws.end);
        if from >= to {
            continue;
        }

        held.returned += to - from;
        let offsets = from - batch.draws.start..to - batch.draws.start;
        for (numbers, first) in free.iter_mut().zip(&batch.firsts) {
            numbers.insert(first + offsets.start..first + offsets.end);
        }
    }

    held.returned_until = held.returned_until.max(draws.end);
}
