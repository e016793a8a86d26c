//! Moves shared iterations and unique rows between the datacenters of a job.
//!
//! The units of such work are *numbers* in a work pool. In a datacenter, a number is either free or
//! held by an attempt. When a datacenter runs out, the owner asks another one to *cede* some.
//!
//! The owner stores nothing for this. A datacenter commits a transfer with its receiver before it
//! reports it, and the receiver commits it once, so any owner can relay it any number of times.

use std::collections::BTreeMap;

use hyperscale_model::PartIndex;
use hyperscale_plan::{Supply, WorkPool, WorkPoolShare};
use hyperscale_wire::{
    RowsUsed, Transfer, TransferRequest, Urgency, WorkPoolOrder, WorkPoolReport,
};

use crate::owner::OwnedJob;
use crate::state::Job;

/// A work pool in one part that has not been given up.
#[derive(Debug, Clone, Copy)]
struct Holder<'a> {
    part: PartIndex,
    report: Option<&'a WorkPoolReport>,
    is_silent: bool,
}

impl OwnedJob {
    pub(super) fn pool_report(&self, part: PartIndex, pool: usize) -> Option<&WorkPoolReport> {
        self.report(usize::from(part.0))?.work_pools.get(pool)
    }

    /// The orders for a part, one for each work pool; none unless it shares some.
    pub(super) fn pool_orders(
        &self,
        job: &Job,
        part: PartIndex,
        is_silent: impl Fn(PartIndex) -> bool,
    ) -> Vec<WorkPoolOrder> {
        let Some((target, _)) = job.parts.get(usize::from(part.0)) else { return Vec::new() };
        if !target.work_pools.iter().any(|share| share.is_shared) {
            return Vec::new();
        }

        let orders = target.work_pools.iter().enumerate().map(|(pool, share)| {
            if !share.is_shared {
                return WorkPoolOrder::default();
            }
            let holders = job.current_parts().filter(|part| !job.is_given_up(*part)).map(|part| {
                Holder { part, report: self.pool_report(part, pool), is_silent: is_silent(part) }
            });
            order_for(part, &holders.collect::<Vec<_>>())
        });
        orders.collect()
    }

    /// The rows of a part that is given up. All that it has not reported as sent may have been.
    pub(super) fn rows_of_lost(&self, job: &Job, part: PartIndex) -> Vec<RowsUsed> {
        let Some((target, _)) = job.parts.get(usize::from(part.0)) else { return Vec::new() };
        let reported = self.report(usize::from(part.0)).map_or(&[][..], |report| &report.rows);

        let mut rows = Vec::new();
        for (index, (pool, share)) in
            WorkPool::of(&self.plan).into_iter().zip(&target.work_pools).enumerate()
        {
            let held = self.share_after_transfers(job, part, index, share);
            for (source, _) in pool.sources {
                let sent =
                    reported.iter().find(|used| used.source == source).map_or(0, |used| used.sent);
                rows.push(RowsUsed { source, sent, possibly_sent: held.saturating_sub(sent) });
            }
        }
        rows
    }

    /// The size of a part's initial share of a pool, plus what it was sent, minus what it has
    /// ceded.
    fn share_after_transfers(
        &self,
        job: &Job,
        part: PartIndex,
        pool: usize,
        initial: &WorkPoolShare,
    ) -> u64 {
        // Both the sender and the receiver report a transfer, but it must count once.
        let transfers: BTreeMap<_, _> = job
            .current_parts()
            .filter_map(|part| self.pool_report(part, pool))
            .flat_map(|report| &report.transfers)
            .map(|transfer| ((transfer.from, transfer.number), transfer))
            .collect();

        let mut received = initial.numbers.end - initial.numbers.start;
        let mut ceded = 0;
        for transfer in transfers.values() {
            if transfer.to == part {
                received += transfer.numbers.count();
            }
            if transfer.from == part {
                ceded += transfer.numbers.count();
            }
        }
        received.saturating_sub(ceded)
    }
}

/// The order for one pool in `part`: what the others have left, whom to cede to, and what arrives.
fn order_for(part: PartIndex, holders: &[Holder<'_>]) -> WorkPoolOrder {
    let in_transit = transfers_in_transit(holders);

    let receivers = with_reports(holders).filter(|(holder, report)| {
        let is_served = in_transit.iter().any(|transfer| transfer.to == holder.part);
        report.urgency > Urgency::Nothing && report.free == 0 && !holder.is_silent && !is_served
    });
    let cessions = receivers
        .filter_map(|(receiver, report)| cession(part, receiver.part, report.urgency, holders));

    WorkPoolOrder {
        elsewhere: supply_elsewhere(part, holders, &in_transit),
        transfer_request: cessions.max_by_key(|cession| cession.urgency),
        arriving: in_transit.into_iter().filter(|transfer| transfer.to == part).cloned().collect(),
    }
}

/// The holders that have reported, each with its report.
fn with_reports<'a>(
    holders: &[Holder<'a>],
) -> impl Iterator<Item = (Holder<'a>, &'a WorkPoolReport)> {
    holders.iter().filter_map(|holder| Some((*holder, holder.report?)))
}

/// The transfers that their sender has reported, and their receiver has not.
fn transfers_in_transit<'a>(holders: &[Holder<'a>]) -> Vec<&'a Transfer> {
    let mut in_transit = Vec::new();
    for (sender, report) in with_reports(holders) {
        for transfer in report.transfers.iter().filter(|transfer| transfer.from == sender.part) {
            if let Some(receiver) = holders.iter().find(|holder| holder.part == transfer.to)
                && receiver.report.is_none_or(|report| !report.transfers.contains(transfer))
            {
                in_transit.push(transfer);
            }
        }
    }
    in_transit
}

/// How much work `part` can still expect from the others. A holder that has not reported is assumed
/// to have some.
fn supply_elsewhere(part: PartIndex, holders: &[Holder<'_>], in_transit: &[&Transfer]) -> Supply {
    let is_free_elsewhere = holders
        .iter()
        .any(|holder| holder.part != part && holder.report.is_none_or(|report| report.free > 0));
    if is_free_elsewhere || !in_transit.is_empty() {
        return Supply::Ample;
    }

    // The part's own numbers count too: it could pass them on, and need them back.
    let is_any_left = holders
        .iter()
        .any(|holder| holder.report.is_none_or(|report| report.free > 0 || report.is_held));
    if is_any_left { Supply::Scarce } else { Supply::UsedUp }
}

/// The request that `from` cede numbers to `to`, if `from` is the right part to ask.
fn cession(
    from: PartIndex,
    to: PartIndex,
    want: Urgency,
    holders: &[Holder<'_>],
) -> Option<TransferRequest> {
    // Urgency rises from `Nothing` via `Soon` (a worker will run out) to `Now` (a VU is waiting).
    // `want` is the urgency of the receiver.
    let donors = with_reports(holders).filter(|(holder, report)| {
        // Two parts that each lack one pool of a workflow must not keep swapping them, so at equal
        // urgency, numbers only move to the lower index.
        let may_give = report.urgency == Urgency::Nothing
            || (report.free > 0 && to < holder.part)
            || want > report.urgency;
        // Numbers are only taken away from attempts for a VU that is already waiting.
        let has_some = report.free > 0 || (report.is_held && want == Urgency::Now);
        holder.part != to && !holder.is_silent && may_give && has_some
    });
    let donors: Vec<_> = donors.collect();

    // The richest donor gives. If none has free numbers, each looks for unused ones among its
    // attempts.
    let (richest, richest_report) = donors.iter().max_by_key(|(_, report)| report.free)?;
    if richest_report.free > 0 && richest.part != from {
        return None;
    }

    let (_, report) = donors.iter().find(|(holder, _)| holder.part == from)?;
    // The request has the donor's next sequence number, so repeating it transfers nothing more.
    let earlier_transfers =
        report.transfers.iter().filter(|transfer| transfer.from == from).count();
    Some(TransferRequest { to, number: u32::try_from(earlier_transfers).ok()?, urgency: want })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: [PartIndex; 3] = [PartIndex(0), PartIndex(1), PartIndex(2)];

    fn stock(free: u64, is_held: bool, want: Urgency) -> WorkPoolReport {
        WorkPoolReport { free, is_held, urgency: want, transfers: Vec::new() }
    }

    fn orders(reports: &[WorkPoolReport]) -> Vec<WorkPoolOrder> {
        let holder = |(part, report)| Holder { part, report: Some(report), is_silent: false };
        let holders: Vec<_> = PARTS.into_iter().zip(reports).map(holder).collect();
        holders.iter().map(|it| order_for(it.part, &holders)).collect()
    }

    fn receivers(reports: &[WorkPoolReport]) -> Vec<Option<u16>> {
        orders(reports).iter().map(|it| Some(it.transfer_request?.to.0)).collect()
    }

    #[test]
    fn the_richest_datacenter_gives_and_held_numbers_move_only_to_a_waiting_vu() {
        let (idle, soon, now) = (Urgency::Nothing, Urgency::Soon, Urgency::Now);
        let rich = [stock(0, true, soon), stock(5, true, idle), stock(9, true, idle)];
        let held = |want| [stock(0, false, want), stock(0, true, idle), stock(0, false, idle)];

        assert_eq!(receivers(&rich), [None, None, Some(0)]);
        assert_eq!(receivers(&held(soon)), [None, None, None]);
        assert_eq!(receivers(&held(now)), [None, Some(0), None]);
    }

    #[test]
    fn of_two_datacenters_that_each_lack_a_stock_only_one_gives() {
        let (has, lacks) = (stock(1, false, Urgency::Now), stock(0, false, Urgency::Now));

        assert_eq!(receivers(&[lacks.clone(), has.clone()]), [None, Some(0)]);
        assert_eq!(receivers(&[has, lacks]), [None, None]);
    }

    #[test]
    fn a_stock_is_not_used_up_while_numbers_are_on_their_way() {
        let transfer = Transfer { from: PARTS[0], number: 0, to: PARTS[1], numbers: (3..5).into() };
        let empty = stock(0, false, Urgency::Nothing);
        let knowing = WorkPoolReport { transfers: vec![transfer.clone()], ..empty.clone() };

        let before = orders(&[knowing.clone(), empty]);
        let after = orders(&[knowing.clone(), knowing]);

        assert_eq!((before[1].elsewhere, &before[1].arriving), (Supply::Ample, &vec![transfer]));
        assert!(after.iter().all(|it| it.elsewhere == Supply::UsedUp && it.arriving.is_empty()));
    }
}
