//! Spreads the iterations of an arrival rate over several connections.
//!
//! A fast server needs only one or two VUs for a high rate. But a load balancer, or a server with
//! several processes, distributes connections and not requests. More VUs would need more logins and
//! data rows, so the iterations take turns on sets of connections that belong to no VU.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;

use crate::http::connection_set::ConnectionSet;

/// The sets of connections of an arrival rate on one core.
#[derive(Debug)]
pub(crate) struct Turns {
    pub(crate) count: usize,
    free: RefCell<FreeSets>,
}

/// The sets that no iteration has now.
#[derive(Debug)]
struct FreeSets {
    /// The number of sets that have not had their first turn, and so do not exist yet.
    unused: usize,
    /// The set that has waited longest comes first.
    waiting: VecDeque<Rc<ConnectionSet>>,
    /// The further sets that a burst of iterations has needed. They get no turns, so that a burst
    /// does not keep its connections busy for the rest of the test.
    reserve: Vec<Rc<ConnectionSet>>,
}

/// The use of a set by one iteration. The turn ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Turn {
    pub(crate) connections: Rc<ConnectionSet>,
    /// `None` in the copy of a parallel branch, which does not end the turn.
    returns_to: Option<Rc<Turns>>,
}

impl Turns {
    /// Lets `count` sets take turns.
    pub(crate) fn new(count: usize) -> Rc<Self> {
        let free = FreeSets { unused: count, waiting: VecDeque::new(), reserve: Vec::new() };
        Rc::new(Self { count, free: free.into() })
    }

    /// Begins the turn of the next set. If all of them are in use, there is one more.
    pub(crate) fn next(self: &Rc<Self>) -> Turn {
        let mut free = self.free.borrow_mut();
        let connections = if free.unused > 0 {
            free.unused -= 1;
            Rc::default()
        } else {
            free.waiting.pop_front().or_else(|| free.reserve.pop()).unwrap_or_default()
        };
        Turn { connections, returns_to: Some(Rc::clone(self)) }
    }

    /// Closes the connections of the sets that are not in use.
    pub(crate) fn close(&self) {
        let free = self.free.borrow();
        free.waiting.iter().chain(&free.reserve).for_each(|connections| connections.close());
    }
}

impl Turn {
    /// The same turn, for a parallel branch of its iteration.
    pub(crate) fn for_branch(&self) -> Self {
        Self { connections: Rc::clone(&self.connections), returns_to: None }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(turns) = &self.returns_to else { return };
        let FreeSets { waiting, reserve, .. } = &mut *turns.free.borrow_mut();

        waiting.push_back(Rc::clone(&self.connections));
        if waiting.len() > turns.count {
            reserve.extend(waiting.pop_front());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    /// Runs iterations one after another, and returns how many of them each set has carried.
    fn iterations_per_set(turns: &Rc<Turns>, iterations: usize) -> Vec<usize> {
        let mut counts = BTreeMap::new();
        for _ in 0..iterations {
            *counts.entry(Rc::as_ptr(&turns.next().connections)).or_default() += 1;
        }
        counts.into_values().collect()
    }

    /// Runs ten iterations at once, and returns their sets.
    fn burst(turns: &Rc<Turns>) -> BTreeSet<*const ConnectionSet> {
        let running: Vec<Turn> = (0..10).map(|_| turns.next()).collect();
        running.iter().map(|turn| Rc::as_ptr(&turn.connections)).collect()
    }

    #[test]
    fn each_set_carries_the_same_load() {
        assert_eq!(iterations_per_set(&Turns::new(4), 20), [5; 4]);
    }

    #[test]
    fn the_further_sets_of_a_burst_serve_only_the_next_burst() {
        let turns = Turns::new(4);
        let first_burst = burst(&turns);

        let after_burst = iterations_per_set(&turns, 20);

        assert_eq!(after_burst, [5; 4]);
        assert_eq!((first_burst.len(), burst(&turns)), (10, first_burst));
    }
}
