//! Moves shared iterations and unique rows to the attempts that have a free VU.
//!
//! An attempt that asks gets free numbers. If none are free, the leader recalls unused ones from
//! other attempts, and its report makes the job's owner fetch some from other datacenters. Every
//! move is committed first, so no number is ever in two places.

use std::time::Duration;

use hyperscale_model::{AttemptId, PartId, Time, WorkflowIndex};
use hyperscale_plan::Supply;
use hyperscale_wire::{
    AttemptReport, DrawOrder, DrawReport, ManagerToWorker, StockOrder, StockReport, Want,
};

use super::Leading;
use crate::state::{Attempt, Entry, Part};
use crate::{Leadership, Manager};

/// Time after which a recall that brought nothing back is repeated.
const RECALL_AGAIN: Duration = Duration::from_millis(250);

/// What a leader knows of the draws of an attempt, beyond the ledger.
#[derive(Debug, Default)]
pub(crate) struct DrawState {
    reported: Option<AttemptReport>,
    /// As last sent.
    supply: Option<Supply>,
    /// Time and value of the last recall.
    recalled: Option<(Time, u64)>,
}

/// What a leader knows of the work pools of a part, beyond the ledger.
#[derive(Debug, Default)]
pub(crate) struct SupplyState {
    /// The owner's last orders, with the time of their arrival.
    orders: Option<(Time, Vec<StockOrder>)>,
    /// The result of the last review.
    stocks: Vec<WorkPoolFacts>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct WorkPoolFacts {
    is_free: bool,
    is_held: bool,
    want: Want,
    supply: Supply,
}

/// An open attempt that draws from work pools.
struct Holder<'a> {
    id: AttemptId,
    attempt: &'a Attempt,
    /// Draws that it has skipped, and that are not committed as free yet.
    gave_back: Option<(u64, u64)>,
    next: u64,
    /// Number of draws that it asks for.
    lacks: u64,
    want: Want,
}

impl<'a> Holder<'a> {
    fn new(id: AttemptId, attempt: &'a Attempt, leading: &Leading) -> Option<Self> {
        let (held, live) = (attempt.held.as_ref()?, leading.live_attempts.get(&id));
        let reported = live.and_then(|live| live.draws.reported);
        let unheard = DrawReport { next: attempt.rows.0, ..DrawReport::default() };
        let draws = reported.and_then(|it| it.draws).unwrap_or(unheard);
        let asking = reported.filter(|_| live.is_some_and(|live| live.ended.is_none()));
        let lacks = asking.map_or(0, |it| it.rows_wanted.saturating_sub(attempt.rows.1));
        let is_waiting = draws.is_waiting && draws.next >= attempt.rows.1;
        Some(Self {
            id,
            attempt,
            gave_back: draws.gave_back.filter(|(from, _)| *from >= held.returned_until),
            next: draws.next,
            lacks,
            want: match (lacks, is_waiting) {
                (0, _) => Want::Nothing,
                (_, false) => Want::Soon,
                (_, true) => Want::Now,
            },
        })
    }

    const fn workflow(&self) -> WorkflowIndex {
        self.id.shard.workflow
    }

    const fn has_unused(&self) -> bool {
        self.next < self.attempt.rows.1 || self.gave_back.is_some()
    }
}

impl DrawState {
    pub(super) const fn note(&mut self, reported: AttemptReport) {
        self.reported = Some(reported);
    }
}

impl Manager {
    pub(crate) fn on_supply_part(&mut self, now: Time, part: PartId, orders: Vec<StockOrder>) {
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        leading.supplies.entry(part).or_default().orders = Some((now, orders));
        // A part that has ended reports only with its end.
        leading.end_sends.remove(&part);
    }

    /// What is left for a workflow as of the last review; `Ample` if it has no work pools.
    pub(crate) fn supply_of(&self, id: PartId, workflow: WorkflowIndex) -> Supply {
        let known = || {
            let Leadership::Leading(leading) = &self.leadership else { return None };
            let (part, facts) = (self.state.parts.get(&id)?, &leading.supplies.get(&id)?.stocks);
            part.work_pools_of(workflow).filter_map(|(at, _)| Some(facts.get(at)?.supply)).min()
        };
        known().unwrap_or_default()
    }

    pub(crate) fn last_supply(&self, attempt: AttemptId) -> Option<Supply> {
        let Leadership::Leading(leading) = &self.leadership else { return None };
        leading.live_attempts.get(&attempt)?.draws.supply
    }

    pub(super) fn work_pool_reports(&self, now: Time, id: PartId) -> Vec<StockReport> {
        let Leadership::Leading(leading) = &self.leadership else { return Vec::new() };
        let Some(part) = self.state.parts.get(&id) else { return Vec::new() };
        let facts = self.work_pool_facts(now, id, part, &self.holders(leading, id));
        let reports = part.stocks.iter().zip(facts).map(|(work_pool, facts)| StockReport {
            free: work_pool.free.count(),
            is_held: facts.is_held,
            want: facts.want,
            transfers: work_pool.transfers.clone(),
        });
        reports.collect()
    }

    /// Sends an attempt its committed batches.
    pub(crate) fn send_supply(&mut self, id: AttemptId, recall: Option<u64>) {
        let supply = self.supply_of(id.shard.part_id(), id.shard.workflow);
        let Some(attempt) = self.state.attempt(id) else { return };
        let (Some(held), worker) = (&attempt.held, attempt.worker) else { return };
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        leading.live_attempts.entry(id).and_modify(|live| live.draws.supply = Some(supply));
        let (fence, order) =
            (leading.fence, DrawOrder { batches: held.batches.clone(), supply, recall });
        if self.workers.get(&worker).is_some_and(|view| view.is_connected) {
            self.send(worker, ManagerToWorker::SupplyAttempt { attempt: id, fence, order });
        }
    }

    pub(super) fn review_supply(&mut self, now: Time, id: PartId) {
        let Leadership::Leading(leading) = &self.leadership else { return };
        let Some(part) = self.state.parts.get(&id).filter(|it| !it.stocks.is_empty()) else {
            return;
        };
        let (holders, orders) = (self.holders(leading, id), self.orders(now, id));
        let facts = self.work_pool_facts(now, id, part, &holders);
        let is_awaited = |(at, work_pool): (usize, &crate::state::WorkPool)| {
            let waits = |it: &Holder<'_>| {
                it.want == Want::Now && work_pool.readers.contains(&it.workflow())
            };
            let cession = orders.get(at).and_then(|order| order.cede);
            holders.iter().any(waits) || cession.is_some_and(|it| it.want == Want::Now)
        };
        let awaited: Vec<bool> = part.stocks.iter().enumerate().map(is_awaited).collect();
        let mut entries = transfers(id, part, orders);
        entries.extend(leases(part, &holders, &awaited));
        let is_recalled = |holder: &Holder<'_>| {
            let mut own = part.work_pools_of(holder.workflow());
            holder.has_unused()
                && holder.gave_back.is_none()
                && own.any(|(at, _)| awaited[at] && !facts[at].is_free)
        };
        let attempts = holders.iter().map(|holder| {
            let after = holder.attempt.held.as_ref().map(|held| held.returned_until);
            (holder.id, after.filter(|_| is_recalled(holder)))
        });
        let attempts: Vec<(AttemptId, Option<u64>)> = attempts.collect();
        let is_shared = part.stocks.iter().any(|work_pool| work_pool.is_shared);

        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let known = &mut leading.supplies.entry(id).or_default().stocks;
        if std::mem::replace(known, facts) != *known && is_shared {
            self.report_work_pools(now, id);
        }
        entries.into_iter().for_each(|entry| self.propose(entry));
        attempts.into_iter().for_each(|(attempt, recall)| self.instruct(now, attempt, recall));
    }

    pub(super) fn report_work_pools(&mut self, now: Time, part: PartId) {
        self.report_soon(now);
        if let Leadership::Leading(leading) = &mut self.leadership {
            leading.end_sends.remove(&part);
        }
    }

    /// Sends an attempt a changed supply, or a recall unless that was sent just now.
    fn instruct(&mut self, now: Time, id: AttemptId, recall: Option<u64>) {
        let supply = self.supply_of(id.shard.part_id(), id.shard.workflow);
        let Leadership::Leading(leading) = &mut self.leadership else { return };
        let Some(live) = leading.live_attempts.get_mut(&id).filter(|live| live.is_accepted) else {
            return;
        };
        let recall = recall.filter(|after| {
            live.draws.recalled.is_none_or(|(at, last)| last != *after || now >= at + RECALL_AGAIN)
        });
        live.draws.recalled = recall.map(|after| (now, after)).or(live.draws.recalled);
        if recall.is_some() || live.draws.supply != Some(supply) {
            self.send_supply(id, recall);
        }
    }

    fn holders<'a>(&'a self, leading: &Leading, part: PartId) -> Vec<Holder<'a>> {
        let open = self.state.open_attempts_of(part);
        open.filter_map(|(id, attempt)| Holder::new(id, attempt, leading)).collect()
    }

    /// The owner's orders, unless they are stale.
    fn orders(&self, now: Time, part: PartId) -> &[StockOrder] {
        let Leadership::Leading(leading) = &self.leadership else { return &[] };
        let last = leading.supplies.get(&part).and_then(|known| known.orders.as_ref());
        last.filter(|(at, _)| now < *at + self.config.stale_after).map_or(&[], |(_, all)| all)
    }

    fn work_pool_facts(
        &self,
        now: Time,
        id: PartId,
        part: &Part,
        holders: &[Holder<'_>],
    ) -> Vec<WorkPoolFacts> {
        let orders = self.orders(now, id);
        let facts = part.stocks.iter().enumerate().map(|(at, work_pool)| {
            let readers = || holders.iter().filter(|it| work_pool.readers.contains(&it.workflow()));
            let unmet = readers().filter(|it| part.free_draws(it.workflow()) == Some(0));
            let (is_free, is_held) =
                (work_pool.free.count() > 0, readers().any(Holder::has_unused));
            let here = match (is_free, is_held) {
                (true, _) => Supply::Ample,
                (false, true) => Supply::Scarce,
                (false, false) => Supply::UsedUp,
            };
            let elsewhere = orders.get(at).map_or(Supply::Ample, |order| order.elsewhere);
            WorkPoolFacts {
                is_free,
                is_held,
                want: unmet.map(|it| it.want).max().unwrap_or_default(),
                supply: if work_pool.is_shared { here.max(elsewhere) } else { here },
            }
        });
        facts.collect()
    }
}

/// The entries that take draws back, and lease more. While a VU waits for a work pool (`awaited`), no
/// attempt gets numbers of it ahead of time.
fn leases(part: &Part, holders: &[Holder<'_>], awaited: &[bool]) -> Vec<Entry> {
    let rivals = holders.iter().filter(|it| it.want == Want::Now).count().max(1) as u64;
    let entries = holders.iter().filter_map(|holder| {
        if let Some(draws) = holder.gave_back {
            return Some(Entry::TakenBack { attempt: holder.id, draws });
        }
        let free = part.free_draws(holder.workflow())?;
        let count = holder.lacks.min(match holder.want {
            Want::Now => free.div_ceil(rivals),
            Want::Soon if !part.work_pools_of(holder.workflow()).any(|(at, _)| awaited[at]) => free,
            Want::Soon | Want::Nothing => 0,
        });
        (count > 0).then_some(Entry::Drawn { attempt: holder.id, used: holder.next, count })
    });
    entries.collect()
}

/// The entries that receive numbers from other datacenters, and pass some on: half of the free
/// ones, or all if no workflow here can use them any more.
fn transfers(id: PartId, part: &Part, orders: &[StockOrder]) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (at, (work_pool, order)) in part.stocks.iter().zip(orders).enumerate() {
        let mut new = order.arriving.iter().filter(|transfer| !work_pool.has_received(transfer));
        let received = |it| Entry::Received { part: id, work_pool: at, transfer: Clone::clone(it) };
        entries.extend(new.next().map(received));
        let is_open = |index: &WorkflowIndex| {
            part.workflows.get(usize::from(index.0)).is_some_and(|it| it.ended.is_none())
        };
        let free = work_pool.free.count();
        let count = if work_pool.readers.iter().any(is_open) { free.div_ceil(2) } else { free };
        let cession =
            order.cede.filter(|it| it.number == work_pool.next_transfer(id.part) && free > 0);
        entries.extend(cession.map(|it| Entry::Ceded {
            part: id,
            work_pool: at,
            to: it.to,
            number: it.number,
            count,
        }));
    }
    entries
}
