//! The unique rows and shared iterations of an attempt, as one core draws them.
//!
//! A *draw* takes the rows for one iteration. The attempt may draw only as far as its row lease
//! reaches. When that is exhausted, the core has a shortage:
//!
//! | Shortage | Event | Next state |
//! |---|---|---|
//! | none | A draw finds no leased row. | `Unreported` |
//! | `Unreported` | The core has asked the worker for more rows. | `Reported` |
//! | any | The worker updates the lease, so VUs try again. | none |

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::Instant;

use hyperscale_metrics::LoadCause;
use hyperscale_net::clock;
use hyperscale_plan::{Batch, DataIndex, LeasedWork, Supply};

use super::lease_waits::LeaseWaits;
use super::waiting_vus::WaitingVus;
use crate::schedule::draws::{Draws, NoRows};
use crate::work::Work;

/// Draws unique rows, and tracks whether more must be leased.
#[derive(Debug, Default)]
pub struct RowDraws {
    draws: Option<Arc<Draws>>,
    /// Present if the workflow draws from work pools.
    holding: Option<RefCell<LeasedWork>>,
    supply: Cell<Supply>,
    shortage: Cell<Option<Shortage>>,
    /// An update without a batch from a work pool does not end a wait.
    waits: RefCell<LeaseWaits>,
    /// VUs that wait for a lease.
    pub(crate) waiting: RefCell<WaitingVus>,
    /// More rows were leased since VUs were last woken.
    pub(crate) has_new: Cell<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Shortage {
    Unreported,
    Reported,
}

impl RowDraws {
    pub(crate) fn new(draws: Option<Arc<Draws>>, work: &Work) -> Self {
        let holding = work.rows.batches.clone().map(|batches| {
            RefCell::new(LeasedWork::new(
                &work.plan,
                work.workflow(),
                work.rows.slice.clone(),
                batches,
            ))
        });
        Self { draws, holding, supply: Cell::new(work.rows.supply), ..Self::default() }
    }

    /// The index of the row that a draw selects in a data source.
    pub fn row(&self, source: DataIndex, draw: u64) -> Option<u64> {
        match &self.holding {
            Some(holding) => holding.borrow().row(source, draw),
            None => self.draws.as_ref()?.row(source, draw),
        }
    }

    /// Returns whether shared iterations are drawn, instead of being a fixed share of the attempt.
    pub(crate) fn has_iterations(&self) -> bool {
        self.holding.as_ref().is_some_and(|holding| holding.borrow().has_iterations())
    }

    /// The number of a drawn iteration within the whole load.
    pub(crate) fn iteration(&self, draw: u64) -> Option<u64> {
        self.holding.as_ref()?.borrow().iteration(draw)
    }

    /// The cause of load that is missing for lack of a lease.
    pub(crate) fn cause_of_shortage(&self) -> LoadCause {
        match self.supply.get() {
            Supply::Ample => LoadCause::RowsLate,
            Supply::Scarce | Supply::UsedUp => LoadCause::RowsUsedUp,
        }
    }

    /// The VUs that have waited for long or often, with the cause.
    pub(crate) fn starved(&self, now: Instant) -> Option<(LoadCause, u64)> {
        let is_long = self.waits.borrow().is_long(now);
        is_long.then(|| (self.cause_of_shortage(), self.waiting.borrow().count()))
    }

    /// Returns the VU-microseconds since the last call in which VUs waited for a late lease.
    pub(crate) fn take_late_vu_time(&self, now: Instant) -> u64 {
        let vu_time = self.waiting.borrow_mut().take_vu_time(now);

        // Once the lease has arrived, VUs only wait for their turn on the core.
        let is_late = self.are_awaited() && self.cause_of_shortage() == LoadCause::RowsLate;
        if is_late { vu_time } else { 0 }
    }

    /// Returns whether iterations read unique rows.
    pub(crate) fn are_needed(&self) -> bool {
        self.draws.as_ref().is_some_and(|draws| draws.has_rows())
    }

    pub(crate) fn are_used_up(&self) -> bool {
        self.supply.get() == Supply::UsedUp
            || self.draws.as_ref().is_some_and(|draws| draws.are_used_up())
    }

    /// Returns whether draws are waiting for more rows to be leased.
    pub(crate) fn are_awaited(&self) -> bool {
        self.shortage.get().is_some()
    }

    /// The number of the next draw, if iterations need one. `on_shortage` runs when a wait begins.
    pub(crate) fn draw(&self, on_shortage: impl FnOnce()) -> Result<Option<u64>, NoRows> {
        let Some(draws) = &self.draws else { return Ok(None) };
        let drawn = match &self.holding {
            None => draws.draw(),
            Some(holding) => match draws.draw_below(holding.borrow().until()) {
                Ok(draw) => Ok(draw),
                Err(_) if self.supply.get() == Supply::UsedUp => Err(NoRows::UsedUp),
                Err(_) => Err(NoRows::NotLeased),
            },
        };

        if drawn == Err(NoRows::NotLeased) && !self.are_awaited() {
            self.shortage.set(Some(Shortage::Unreported));
            self.waits.borrow_mut().begin(clock::now());
            on_shortage();
        }
        drawn.map(Some)
    }

    /// Reports a new shortage. If `send` fails, the next call tries again.
    pub(crate) fn report(&self, send: impl FnOnce() -> bool) {
        if self.shortage.get() == Some(Shortage::Unreported) && send() {
            self.shortage.set(Some(Shortage::Reported));
        }
    }

    pub(crate) fn on_lease(&self, batches: &[Batch], supply: Supply) {
        if let Some(holding) = &self.holding {
            holding.borrow_mut().add(batches);
        }
        if self.holding.is_none() || !batches.is_empty() {
            self.waits.borrow_mut().end(clock::now());
        }

        self.supply.set(supply);
        self.shortage.set(None);
        self.has_new.set(true);
    }
}
