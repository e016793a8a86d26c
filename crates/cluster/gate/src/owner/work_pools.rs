//! Moves shared iterations and unique rows between the datacenters of a job.
//!
//! The owner stores nothing for this. A datacenter commits a transfer with its receiver before it
//! reports it, and the receiver commits it once, so any owner can relay it any number of times.

use std::collections::BTreeMap;

use hyperscale_model::PartIndex;
use hyperscale_plan::{DataIndex, Stock, Supply};
use hyperscale_wire::{Cession, RowsUsed, StockOrder, StockReport, Transfer, Want};

use crate::owner::OwnedJob;
use crate::state::Job;

/// A work pool in one part that has not been given up.
#[derive(Debug, Clone, Copy)]
struct Holder<'a> {
    part: PartIndex,
    report: Option<&'a StockReport>,
    is_silent: bool,
}

impl OwnedJob {
    fn pool_report(&self, part: PartIndex, stock: usize) -> Option<&StockReport> {
        self.report(usize::from(part.0))?.stocks.get(stock)
    }

    /// The orders for a part, one for each work pool; none unless it shares some.
    pub(super) fn pool_orders(
        &self,
        job: &Job,
        part: PartIndex,
        is_silent: impl Fn(PartIndex) -> bool,
    ) -> Vec<StockOrder> {
        let Some((target, _)) = job.parts.get(usize::from(part.0)) else { return Vec::new() };
        if !target.stocks.iter().any(|share| share.is_shared) {
            return Vec::new();
        }
        let is_there = |part: &PartIndex| {
            job.parts[usize::from(part.0)].1.as_ref().is_none_or(|end| !end.is_missing)
        };
        let orders = target.stocks.iter().enumerate().map(|(stock, share)| {
            let holders = job.current_parts().filter(is_there).map(|part| Holder {
                part,
                report: self.pool_report(part, stock),
                is_silent: is_silent(part),
            });
            let order = || order_for(part, &holders.collect::<Vec<_>>());
            share.is_shared.then(order).unwrap_or_default()
        });
        orders.collect()
    }

    /// The rows of a part that is given up. All that it has not reported as sent may have been.
    pub(super) fn rows_of_lost(&self, job: &Job, part: PartIndex) -> Vec<RowsUsed> {
        let Some((target, _)) = job.parts.get(usize::from(part.0)) else { return Vec::new() };
        let reported = self.report(usize::from(part.0)).map_or(&[][..], |report| &report.rows);
        let sent = |source: DataIndex| reported.iter().find(|it| it.source == source);
        let stocks = Stock::of(&self.plan).into_iter().zip(&target.stocks).enumerate();
        let all = stocks.flat_map(|(index, (stock, share))| {
            let reports = job.current_parts().filter_map(|part| self.pool_report(part, index));
            let transfers = reports.flat_map(|report| &report.transfers);
            let transfers: BTreeMap<_, _> =
                transfers.map(|it| ((it.from, it.number), it)).collect();
            let sum = |is: &dyn Fn(&Transfer) -> bool| {
                transfers.values().filter(|it| is(it)).map(|it| it.numbers.count()).sum::<u64>()
            };
            let had = share.numbers.end - share.numbers.start + sum(&|it| it.to == part);
            let kept = had.saturating_sub(sum(&|it| it.from == part));
            stock.sources.into_iter().map(move |(source, _)| {
                let sent = sent(source).map_or(0, |used| used.sent);
                RowsUsed { source, sent, possibly_sent: kept.saturating_sub(sent) }
            })
        });
        all.collect()
    }
}

fn order_for(part: PartIndex, holders: &[Holder<'_>]) -> StockOrder {
    let reports = || holders.iter().filter_map(|it| Some((it, it.report?)));
    let is_on_its_way = |transfer: &&Transfer| {
        let receiver = holders.iter().find(|it| it.part == transfer.to);
        receiver.is_some_and(|it| it.report.is_none_or(|it| !it.transfers.contains(transfer)))
    };
    let sent = reports().flat_map(|(it, report)| {
        report.transfers.iter().filter(move |transfer| transfer.from == it.part)
    });
    let on_their_way: Vec<&Transfer> = sent.filter(is_on_its_way).collect();
    let has_free = |it: &Holder<'_>| it.report.is_none_or(|report| report.free > 0);
    // Used up only if this part has nothing either: it could pass numbers on, and need them back.
    let elsewhere =
        if holders.iter().any(|it| it.part != part && has_free(it)) || !on_their_way.is_empty() {
            Supply::Ample
        } else if reports().any(|(_, it)| it.free > 0 || it.is_held)
            || reports().count() < holders.len()
        {
            Supply::Scarce
        } else {
            Supply::UsedUp
        };
    let wanting = reports().filter(|(it, report)| {
        let is_served = on_their_way.iter().any(|transfer| transfer.to == it.part);
        report.want > Want::Nothing && report.free == 0 && !it.is_silent && !is_served
    });
    let cessions = wanting.filter_map(|(to, &StockReport { want, .. })| {
        let able = reports().filter(|(it, report)| {
            // Two parts that each lack one work pool of a workflow must not keep swapping them.
            let may_give = report.want == Want::Nothing || (report.free > 0 && to.part < it.part);
            let has_some = report.free > 0 || (report.is_held && want == Want::Now);
            it.part != to.part && !it.is_silent && (may_give || want > report.want) && has_some
        });
        let able: Vec<_> = able.collect();
        let richest = able.iter().max_by_key(|(_, report)| report.free)?;
        // If none has free numbers, each looks for unused ones among its attempts.
        let asked = |it: &Holder<'_>| richest.1.free == 0 || it.part == richest.0.part;
        let (_, own) = able.iter().find(|(it, _)| it.part == part && asked(it))?;
        let number = own.transfers.iter().filter(|it| it.from == part).count();
        Some(Cession { to: to.part, number: u32::try_from(number).ok()?, want })
    });
    StockOrder {
        elsewhere,
        cede: cessions.max_by_key(|it| it.want),
        arriving: on_their_way.iter().filter(|it| it.to == part).copied().cloned().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTS: [PartIndex; 3] = [PartIndex(0), PartIndex(1), PartIndex(2)];

    fn stock(free: u64, is_held: bool, want: Want) -> StockReport {
        StockReport { free, is_held, want, transfers: Vec::new() }
    }

    fn orders(reports: &[StockReport]) -> Vec<StockOrder> {
        let holder = |(part, report)| Holder { part, report: Some(report), is_silent: false };
        let holders: Vec<_> = PARTS.into_iter().zip(reports).map(holder).collect();
        holders.iter().map(|it| order_for(it.part, &holders)).collect()
    }

    fn receivers(reports: &[StockReport]) -> Vec<Option<u16>> {
        orders(reports).iter().map(|it| Some(it.cede?.to.0)).collect()
    }

    #[test]
    fn the_richest_datacenter_gives_and_held_numbers_move_only_to_a_waiting_vu() {
        let (idle, soon, now) = (Want::Nothing, Want::Soon, Want::Now);
        let rich = [stock(0, true, soon), stock(5, true, idle), stock(9, true, idle)];
        let held = |want| [stock(0, false, want), stock(0, true, idle), stock(0, false, idle)];

        assert_eq!(receivers(&rich), [None, None, Some(0)]);
        assert_eq!(receivers(&held(soon)), [None, None, None]);
        assert_eq!(receivers(&held(now)), [None, Some(0), None]);
    }

    #[test]
    fn of_two_datacenters_that_each_lack_a_stock_only_one_gives() {
        let (has, lacks) = (stock(1, false, Want::Now), stock(0, false, Want::Now));

        assert_eq!(receivers(&[lacks.clone(), has.clone()]), [None, Some(0)]);
        assert_eq!(receivers(&[has, lacks]), [None, None]);
    }

    #[test]
    fn a_stock_is_not_used_up_while_numbers_are_on_their_way() {
        let transfer = Transfer { from: PARTS[0], number: 0, to: PARTS[1], numbers: (3..5).into() };
        let empty = stock(0, false, Want::Nothing);
        let knowing = StockReport { transfers: vec![transfer.clone()], ..empty.clone() };

        let before = orders(&[knowing.clone(), empty]);
        let after = orders(&[knowing.clone(), knowing]);

        assert_eq!((before[1].elsewhere, &before[1].arriving), (Supply::Ample, &vec![transfer]));
        assert!(after.iter().all(|it| it.elsewhere == Supply::UsedUp && it.arriving.is_empty()));
    }
}
