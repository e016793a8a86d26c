//! Moves shared iterations and unique rows to the attempts that have a free VU.
//!
//! Such work is numbered in *work pools*. A *draw* takes one number from each pool that a workflow
//! reads, and attempts lease their draws ahead of time.
//!
//! An attempt that asks gets free numbers. If none are free, the leader recalls unused ones from
//! other attempts, and its report makes the job's owner fetch some from other datacenters. Every
//! move is committed first, so no number is ever in two places.
//!
//! The *owner* is the gate that coordinates the job. It sends one *order* for each pool, with the
//! transfers to make and the supply in other datacenters. A request has `Urgency::Now` if a VU is
//! waiting, and `Urgency::Soon` if the attempt asks ahead of time.

use std::time::Duration;

use hyperscale_model::{AttemptId, PartId, Time, WorkflowIndex};
use hyperscale_plan::Supply;
use hyperscale_wire::{
    AttemptReport, DrawOrder, DrawReport, ManagerToWorker, Urgency, WorkPoolOrder, WorkPoolReport,
};

use super::Leading;
use crate::state::{Attempt, Entry, Part, WorkPool};
use crate::{Leadership, Manager};

/// Time after which a recall that brought nothing back is repeated.
const RECALL_AGAIN: Duration = Duration::from_millis(250);

/// What a leader knows of the draws of an attempt, beyond the ledger.
#[derive(Debug, Default)]
pub(crate) struct DrawState {
    reported: Option<AttemptReport>,
    /// The supply that its worker was last sent.
    supply: Option<Supply>,
    last_recall: Option<Recall>,
}

/// A request to a worker to give some unused draws back.
#[derive(Debug, Clone, Copy)]
struct Recall {
    sent_at: Time,
    /// The end of the draws that had come back by then. It changes once the recall succeeds.
    returned_until: u64,
}

/// What a leader knows of the work pools of a part, beyond the ledger.
#[derive(Debug, Default)]
pub(crate) struct SupplyState {
    /// The owner's last orders, with the time of their arrival.
    orders: Option<(Time, Vec<WorkPoolOrder>)>,
    /// The result of the last review.
    pools: Vec<WorkPoolFacts>,
}

/// The supply and demand of a work pool. The job's owner is notified when they change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct WorkPoolFacts {
    has_free_numbers: bool,
    /// Set if attempts hold numbers that they have not used yet.
    is_held: bool,
    /// The most urgent request for which this datacenter has no free draws.
    want: Urgency,
    /// What is left in all datacenters that share the pool.
    supply: Supply,
}

/// An open attempt that draws from work pools.
struct Consumer<'a> {
    id: AttemptId,
    attempt: &'a Attempt,
    /// Draws that it has skipped, and that are not committed as free yet.
    gave_back: Option<(u64, u64)>,
    /// All draws before this one are spent or given back.
    next_draw: u64,
    /// Number of draws that it asks for.
    requested: u64,
    want: Urgency,
}

impl<'a> Consumer<'a> {
    /// Combines an attempt's lease with its last report; `None` if it has no work pools.
    fn new(id: AttemptId, attempt: &'a Attempt, leading: &Leading) -> Option<Self> {
        let held = attempt.held.as_ref()?;
        let live = leading.live_attempts.get(&id);
        let report = live.and_then(|live| live.draws.reported);
        let nothing_drawn = DrawReport { next: attempt.lease_start(), ..DrawReport::default() };
        let draws = report.and_then(|report| report.draws).unwrap_or(nothing_drawn);

        // The report may predate the latest entries, so it is compared with the committed lease.
        let has_ended = live.is_some_and(|live| live.ended.is_some());
        let requested = match report {
            Some(report) if !has_ended => report.rows_wanted.saturating_sub(attempt.lease_end()),
            Some(_) | None => 0,
        };
        let want = if requested == 0 {
            Urgency::Nothing
        } else if draws.is_waiting && draws.next >= attempt.lease_end() {
            Urgency::Now
        } else {
            Urgency::Soon
        };
        let gave_back = draws.gave_back.filter(|(from, _)| *from >= held.returned_until);

        Some(Self { id, attempt, gave_back, next_draw: draws.next, requested, want })
    }

    fn reads(&self, pool: &WorkPool) -> bool {
        pool.readers.contains(&self.workflow())
    }

    /// Recalls unused draws if a VU waits for one of the attempt's pools, and that pool is empty.
    /// Returns the end of the draws that have come back so far, which identifies the recall.
    fn recall(&self, part: &Part, awaited: &[bool]) -> Option<u64> {
        if !self.has_unused() || self.gave_back.is_some() {
            return None;
        }

        let mut pools = part.work_pools_of(self.workflow());
        let is_needed = pools.any(|(index, pool)| awaited[index] && pool.free.count() == 0);
        is_needed.then_some(self.attempt.held.as_ref()?.returned_until)
    }

    const fn workflow(&self) -> WorkflowIndex {
        self.id.shard.workflow
    }

    const fn has_unused(&self) -> bool {
        self.next_draw < self.attempt.lease_end() || self.gave_back.is_some()
    }
}

impl DrawState {
    pub(super) const fn note(&mut self, reported: AttemptReport) {
        self.reported = Some(reported);
    }
}

impl Manager {
    /// Stores the owner's orders, one for each work pool, for the next review.
    pub(crate) fn on_supply_part(&mut self, now: Time, part: PartId, orders: Vec<WorkPoolOrder>) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        leading.supplies.entry(part).or_default().orders = Some((now, orders));

        // A part that has ended can respond only in its `PartEnded` message, so make that due.
        leading.end_sends.remove(&part);
    }

    /// What is left for a workflow as of the last review; `Ample` if it has no work pools.
    pub(crate) fn supply_of(&self, id: PartId, workflow: WorkflowIndex) -> Supply {
        let Leadership::Leading(leading) = &self.leadership else { return Supply::Ample };
        let Some(part) = self.state.parts.get(&id) else { return Supply::Ample };
        let Some(reviewed) = leading.supplies.get(&id) else { return Supply::Ample };

        // A draw needs a number of every pool, so the scarcest one decides.
        let pools = part.work_pools_of(workflow).filter_map(|(index, _)| reviewed.pools.get(index));
        pools.map(|facts| facts.supply).min().unwrap_or(Supply::Ample)
    }

    pub(crate) fn last_supply(&self, attempt: AttemptId) -> Option<Supply> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        leading.live_attempts.get(&attempt)?.draws.supply
    }

    pub(super) fn work_pool_reports(&self, now: Time, id: PartId) -> Vec<WorkPoolReport> {
        let Leadership::Leading(leading) = &self.leadership else { return Vec::new() };
        let Some(part) = self.state.parts.get(&id) else { return Vec::new() };
        let facts = work_pool_facts(part, &self.consumers(leading, id), self.orders(now, id));

        let reports = part.work_pools.iter().zip(facts).map(|(work_pool, facts)| WorkPoolReport {
            free: work_pool.free.count(),
            is_held: facts.is_held,
            urgency: facts.want,
            transfers: work_pool.transfers.clone(),
        });
        reports.collect()
    }

    /// Sends an attempt its committed batches and the current supply, and optionally a recall.
    pub(crate) fn send_supply(&mut self, id: AttemptId, recall: Option<u64>) {
        let supply = self.supply_of(id.shard.part_id(), id.shard.workflow);
        let Some(attempt) = self.state.attempt(id) else { return };
        let Some(held) = &attempt.held else { return };
        let Leadership::Leading(leading) = &mut self.leadership else { return };

        if let Some(live) = leading.live_attempts.get_mut(&id) {
            live.draws.supply = Some(supply);
        }

        let fence = leading.fence;
        if self.is_worker_connected(attempt.worker) {
            let order = DrawOrder { batches: held.batches.clone(), supply, recall };
            self.send(attempt.worker, ManagerToWorker::SupplyAttempt { attempt: id, fence, order });
        }
    }

    /// Proposes the transfers and leases that are due for a part, and recalls unused draws.
    pub(super) fn review_supply(&mut self, now: Time, id: PartId) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let Some(part) = self.state.parts.get(&id).filter(|part| !part.work_pools.is_empty())
        else {
            return;
        };
        let consumers = self.consumers(leading, id);
        let orders = self.orders(now, id);
        let facts = work_pool_facts(part, &consumers, orders);
        let awaited = awaited_pools(part, &consumers, orders);

        let mut entries = transfer_entries(id, part, orders);
        entries.extend(lease_entries(part, &consumers, &awaited));
        let recalls: Vec<(AttemptId, Option<u64>)> = consumers
            .iter()
            .map(|consumer| (consumer.id, consumer.recall(part, &awaited)))
            .collect();

        // The owner moves numbers between datacenters, so it must learn of a change quickly.
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let reviewed = leading.supplies.entry(id).or_default();
        let has_changed = reviewed.pools != facts;
        reviewed.pools = facts;
        if has_changed && part.work_pools.iter().any(|pool| pool.is_shared) {
            self.report_work_pools(now, id);
        }

        // `propose_all` skips entries whose subject already has a pending proposal, so each review
        // can produce them again.
        self.propose_all(entries);
        for (attempt, recall) in recalls {
            self.send_supply_if_changed(now, attempt, recall);
        }
    }

    /// Makes the next review report a part's work pools, even if the part has ended.
    pub(super) fn report_work_pools(&mut self, now: Time, part: PartId) {
        self.report_soon(now);
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.end_sends.remove(&part);
        }
    }

    /// Sends an attempt a changed supply, or a recall unless that was sent just now.
    fn send_supply_if_changed(&mut self, now: Time, id: AttemptId, recall: Option<u64>) {
        let supply = self.supply_of(id.shard.part_id(), id.shard.workflow);
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let Some(live) = leading.live_attempts.get_mut(&id).filter(|live| live.is_accepted) else {
            return;
        };

        let was_just_sent = live.draws.last_recall.is_some_and(|last| {
            recall == Some(last.returned_until) && now < last.sent_at + RECALL_AGAIN
        });
        if !was_just_sent && let Some(returned_until) = recall {
            live.draws.last_recall = Some(Recall { sent_at: now, returned_until });
            self.send_supply(id, recall);
        } else if live.draws.supply != Some(supply) {
            self.send_supply(id, None);
        }
    }

    fn consumers<'a>(&'a self, leading: &Leading, part: PartId) -> Vec<Consumer<'a>> {
        let open = self.state.open_attempts_of(part);
        open.filter_map(|(id, attempt)| Consumer::new(id, attempt, leading)).collect()
    }

    /// The owner's orders, unless they are stale.
    fn orders(&self, now: Time, part: PartId) -> &[WorkPoolOrder] {
        let Leadership::Leading(leading) = &self.leadership else { return &[] };
        match leading.supplies.get(&part).and_then(|supply| supply.orders.as_ref()) {
            Some((received_at, orders)) if now < *received_at + self.config.stale_after => orders,
            Some(_) | None => &[],
        }
    }
}

/// The supply and demand of each work pool of a part.
fn work_pool_facts(
    part: &Part,
    consumers: &[Consumer<'_>],
    orders: &[WorkPoolOrder],
) -> Vec<WorkPoolFacts> {
    let mut facts = Vec::new();
    for (index, pool) in part.work_pools.iter().enumerate() {
        let readers = consumers.iter().filter(|consumer| consumer.reads(pool));
        let has_free_numbers = pool.free.count() > 0;
        let is_held = readers.clone().any(Consumer::has_unused);
        // A reader has no free draws as soon as any one of its pools is empty.
        let unserved = readers.filter(|reader| part.free_draws(reader.workflow()) == Some(0));
        let want = unserved.map(|reader| reader.want).max().unwrap_or_default();

        let here = if has_free_numbers {
            Supply::Ample
        } else if is_held {
            Supply::Scarce
        } else {
            Supply::UsedUp
        };
        // Without recent orders, other datacenters may have numbers left, so VUs must not end yet.
        let elsewhere = orders.get(index).map_or(Supply::Ample, |order| order.elsewhere);
        // A shared pool spans datacenters, so the better supply counts: `UsedUp < Scarce < Ample`.
        let supply = if pool.is_shared { here.max(elsewhere) } else { here };

        facts.push(WorkPoolFacts { has_free_numbers, is_held, want, supply });
    }
    facts
}

/// For each work pool of a part, whether a VU in any datacenter is waiting for its numbers.
fn awaited_pools(part: &Part, consumers: &[Consumer<'_>], orders: &[WorkPoolOrder]) -> Vec<bool> {
    let awaited = part.work_pools.iter().enumerate().map(|(index, pool)| {
        let waits_here =
            consumers.iter().any(|consumer| consumer.want == Urgency::Now && consumer.reads(pool));
        let transfer_request = orders.get(index).and_then(|order| order.transfer_request);
        waits_here || transfer_request.is_some_and(|request| request.urgency == Urgency::Now)
    });
    awaited.collect()
}

/// The entries that take draws back or lease more, at most one for each attempt.
fn lease_entries(part: &Part, consumers: &[Consumer<'_>], awaited: &[bool]) -> Vec<Entry> {
    let waiting = consumers.iter().filter(|consumer| consumer.want == Urgency::Now).count() as u64;

    let mut entries = Vec::new();
    for consumer in consumers {
        if let Some(draws) = consumer.gave_back {
            entries.push(Entry::TakenBack { attempt: consumer.id, draws });
            continue;
        }

        // Attempts with a waiting VU divide the free draws. While a VU waits for a pool, no attempt
        // gets numbers of that pool ahead of time.
        let Some(free) = part.free_draws(consumer.workflow()) else { continue };
        let is_contended = part.work_pools_of(consumer.workflow()).any(|(index, _)| awaited[index]);
        let available = match consumer.want {
            Urgency::Now => free.div_ceil(waiting),
            Urgency::Soon if !is_contended => free,
            Urgency::Soon | Urgency::Nothing => 0,
        };

        // The counts may add up to more than is free. Applying an entry leases only what is left.
        let count = consumer.requested.min(available);
        if count > 0 {
            entries.push(Entry::Drawn { attempt: consumer.id, used: consumer.next_draw, count });
        }
    }
    entries
}

/// The entries that receive numbers from other datacenters, and pass some on: half of the free
/// ones, or all if no workflow here can use them any more.
fn transfer_entries(id: PartId, part: &Part, orders: &[WorkPoolOrder]) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (index, (pool, order)) in part.work_pools.iter().zip(orders).enumerate() {
        if let Some(transfer) = order.arriving.iter().find(|transfer| !pool.has_received(transfer))
        {
            entries.push(Entry::Received {
                part: id,
                work_pool: index,
                transfer: transfer.clone(),
            });
        }

        // The owner repeats its orders. The transfer's number shows whether this one is new.
        let free = pool.free.count();
        if let Some(request) = order.transfer_request
            && request.number == pool.next_transfer(id.part)
            && free > 0
        {
            let mut readers = pool.readers.iter().filter_map(|&reader| part.workflow(reader));
            let is_needed_here = readers.any(|workflow| workflow.ended.is_none());
            let count = if is_needed_here { free.div_ceil(2) } else { free };
            entries.push(Entry::Ceded {
                part: id,
                work_pool: index,
                to: request.to,
                number: request.number,
                count,
            });
        }
    }
    entries
}
