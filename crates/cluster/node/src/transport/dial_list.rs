//! The addresses that a role is dialing or is linked to.
//!
//! A node can be known through a list, a host name, and other nodes. A second link to it would
//! replace the first and lose the messages in flight, so only one task dials an address at a time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;

/// The claimed addresses, each with whether a connection was established.
#[derive(Debug, Clone, Default)]
pub(crate) struct DialList(Rc<RefCell<BTreeMap<SocketAddr, bool>>>);

/// The exclusive right to dial some addresses, until it is dropped.
#[derive(Debug)]
pub(crate) struct DialClaim {
    list: DialList,
    pub(crate) addresses: Vec<SocketAddr>,
}

impl DialList {
    /// Claims the addresses of one node, unless another task holds one of them.
    pub(crate) fn try_claim(&self, addresses: Vec<SocketAddr>) -> Option<DialClaim> {
        let mut taken = self.0.borrow_mut();
        if addresses.iter().any(|address| taken.contains_key(address)) {
            return None;
        }

        taken.extend(addresses.iter().map(|&address| (address, false)));
        Some(DialClaim { list: self.clone(), addresses })
    }

    pub(crate) fn is_connected(&self, address: SocketAddr) -> bool {
        self.0.borrow().get(&address) == Some(&true)
    }
}

impl DialClaim {
    pub(crate) fn mark_connected(&self) {
        self.list.0.borrow_mut().extend(self.addresses.iter().map(|&address| (address, true)));
    }
}

impl Drop for DialClaim {
    fn drop(&mut self) {
        self.list.0.borrow_mut().retain(|address, _| !self.addresses.contains(address));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_has_one_claim_at_a_time() {
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let list = DialList::default();
        let first = list.try_claim(vec![at(1), at(2)]).unwrap();

        assert!(list.try_claim(vec![at(2), at(3)]).is_none());
        assert!(!list.is_connected(at(1)));
        first.mark_connected();
        assert!(list.is_connected(at(1)));
        drop(first);
        assert!(!list.is_connected(at(1)));
        assert!(list.try_claim(vec![at(2), at(3)]).is_some());
    }
}
