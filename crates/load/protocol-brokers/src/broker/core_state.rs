//! The state that the VUs of one CPU core share.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use hyperscale_protocol::Shared;

use crate::broker::counter::DeliveryCounter;
use crate::broker::ledger::Ledger;

pub(super) type SharedCounter = Rc<RefCell<DeliveryCounter>>;

pub(crate) struct CoreState {
    pub(super) shared: Shared,
    pub(super) ledger: Arc<Ledger>,
    /// The counters of consumer groups. A key is a topic, a line break, and a subscription name.
    group_counters: RefCell<BTreeMap<String, SharedCounter>>,
}

impl CoreState {
    pub(super) fn new(shared: &Shared) -> Self {
        Self {
            shared: shared.clone(),
            ledger: Ledger::for_run(shared.run),
            group_counters: RefCell::default(),
        }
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
