//! The state that the VUs of one CPU core share.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_net::Origin;
use hyperscale_protocol::Shared;

use crate::broker::counter::DeliveryCounter;
use crate::broker::ledger::Ledger;
use crate::broker::servers::ServerPool;

/// The number of clusters whose addresses a core remembers.
const POOLS_MAX: usize = 256;

pub(super) type SharedCounter = Rc<RefCell<DeliveryCounter>>;

pub(crate) struct CoreState {
    pub(super) shared: Shared,
    pub(super) ledger: Arc<Ledger>,
    /// The counters of consumer groups. A key is a topic, a line break, and a subscription name.
    group_counters: RefCell<BTreeMap<String, SharedCounter>>,
    pools: RefCell<Vec<Rc<ServerPool>>>,
}

impl CoreState {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            shared: shared.clone(),
            ledger: Ledger::for_run(shared.run),
            group_counters: RefCell::default(),
            pools: RefCell::default(),
        }
    }

    /// Returns the pool of the steps that name these servers.
    pub(super) fn server_pool(&self, first: &Origin, others: &[Origin]) -> Rc<ServerPool> {
        let mut pools = self.pools.borrow_mut();
        let known = pools.iter().find(|pool| pool.given.split_first() == Some((first, others)));
        if let Some(pool) = known {
            return Rc::clone(pool);
        }

        if pools.len() == POOLS_MAX {
            pools.remove(0);
        }
        let pool = Rc::new(ServerPool::new(first, others));
        pools.push(Rc::clone(&pool));
        pool
    }

    /// Returns a new counter for a consumer that gets its own copy of each message.
    pub(super) fn private_counter(&self) -> SharedCounter {
        Rc::new(RefCell::new(DeliveryCounter::new(&self.ledger, None)))
    }

    /// Returns the counter of the consumers that divide a subscription's messages. They share it,
    /// because a message that reaches two of them is a duplicate.
    pub(super) fn group_counter(&self, topic: &str, subscription_name: &str) -> SharedCounter {
        let group = format!("{topic}\n{subscription_name}");
        let mut counters = self.group_counters.borrow_mut();
        let counter = counters.entry(group.clone()).or_insert_with(|| {
            Rc::new(RefCell::new(DeliveryCounter::new(&self.ledger, Some(group))))
        });
        Rc::clone(counter)
    }
}
