//! The time intervals in which load was missing.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::LoadCause;

/// With more intervals than this, their resolution is reduced.
const INTERVALS_MAX: usize = 1_024;

/// Load that was due in an interval and is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortfall {
    /// Start of the interval, in job time.
    pub from: Duration,
    /// End of the interval.
    pub to: Duration,
    /// The reason that the load is missing.
    pub cause: LoadCause,
    /// In the unit of [`crate::LoadCounts`].
    pub amount: u64,
}

/// The missing load that the attempts of a workflow have reported, in bounded memory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Shortfalls {
    /// Intervals begin and end at multiples of this, unless it is zero.
    grid: Duration,
    /// The missing load by start, end, and cause.
    amounts: BTreeMap<(Duration, Duration, LoadCause), u64>,
}

impl Shortfalls {
    /// Adds a shortfall, and coarsens the intervals if there are too many.
    pub fn add(&mut self, shortfall: Shortfall) {
        self.insert(shortfall);
        while self.amounts.len() > INTERVALS_MAX {
            self.coarsen_grid();
        }
    }

    /// Doubles the spacing of the grid, so that neighboring intervals merge.
    fn coarsen_grid(&mut self) {
        let shortfalls: Vec<Shortfall> = self.iter().collect();
        self.grid = self.grid.saturating_mul(2).max(Duration::from_secs(1));

        self.amounts.clear();
        for shortfall in shortfalls {
            self.insert(shortfall);
        }
    }

    /// Widens the interval to the grid, and adds the amount to it.
    fn insert(&mut self, Shortfall { mut from, mut to, cause, amount }: Shortfall) {
        if self.grid.as_secs() > 0 {
            let grid = self.grid.as_secs();
            let end_rounded_up = to.as_secs().saturating_add(u64::from(to.subsec_nanos() > 0));
            from = Duration::from_secs(from.as_secs() / grid * grid);
            to = Duration::from_secs(end_rounded_up.div_ceil(grid).saturating_mul(grid));
        }

        *self.amounts.entry((from, to, cause)).or_default() += amount;
    }

    /// All shortfalls, sorted by start.
    pub fn iter(&self) -> impl Iterator<Item = Shortfall> + '_ {
        self.amounts.iter().map(|(&(from, to, cause), &amount)| Shortfall {
            from,
            to,
            cause,
            amount,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_missing_load_keeps_its_sum_and_its_times_in_bounded_memory() {
        let (mut all, second) = (Shortfalls::default(), Duration::from_secs(1));
        let at = |from: u32, cause| Shortfall {
            from: second * from,
            to: second * (from + 1),
            cause,
            amount: 2,
        };

        all.add(at(500, LoadCause::GeneratorLate));
        (0..86_400).for_each(|from| all.add(at(from, LoadCause::NoFreeVu)));

        assert!(all.iter().count() <= INTERVALS_MAX);
        assert_eq!(all.iter().map(|it| it.amount).sum::<u64>(), 2 * 86_401);
        let late = all.iter().find(|it| it.cause == LoadCause::GeneratorLate).unwrap();
        assert_eq!((late.from, late.to), (second * 384, second * 512));
    }
}
