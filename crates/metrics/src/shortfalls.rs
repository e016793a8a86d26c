//! When load was missing.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::LoadCause;

/// With more stretches than this, they get coarser.
const STRETCHES_MAX: usize = 1_024;

/// Load that was due in a stretch of time, and is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortfall {
    /// The beginning of the stretch.
    pub from: Duration,
    /// Its end.
    pub to: Duration,
    /// Why it is missing.
    pub cause: LoadCause,
    /// In the unit of the account of load.
    pub amount: u64,
}

/// The missing load that the attempts of a workflow have reported, in bounded memory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Shortfalls {
    /// Stretches begin and end at multiples of this, unless it is zero.
    grid: Duration,
    amounts: BTreeMap<(Duration, Duration, LoadCause), u64>,
}

impl Shortfalls {
    /// Adds one.
    pub fn add(&mut self, shortfall: Shortfall) {
        self.insert(shortfall);
        while self.amounts.len() > STRETCHES_MAX {
            let all: Vec<Shortfall> = self.iter().collect();
            self.grid = self.grid.saturating_mul(2).max(Duration::from_secs(1));
            self.amounts.clear();
            all.into_iter().for_each(|shortfall| self.insert(shortfall));
        }
    }

    fn insert(&mut self, Shortfall { mut from, mut to, cause, amount }: Shortfall) {
        if let grid @ 1.. = self.grid.as_secs() {
            let end = to.as_secs().saturating_add(u64::from(to.subsec_nanos() > 0));
            from = Duration::from_secs(from.as_secs() / grid * grid);
            to = Duration::from_secs(end.div_ceil(grid).saturating_mul(grid));
        }
        *self.amounts.entry((from, to, cause)).or_default() += amount;
    }

    /// All of them, by their beginnings.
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

        assert!(all.iter().count() <= STRETCHES_MAX);
        assert_eq!(all.iter().map(|it| it.amount).sum::<u64>(), 2 * 86_401);
        let late = all.iter().find(|it| it.cause == LoadCause::GeneratorLate).unwrap();
        assert_eq!((late.from, late.to), (second * 384, second * 512));
    }
}
