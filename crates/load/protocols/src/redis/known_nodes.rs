//! The cluster nodes that the workflows of this process have seen. A workflow that starts after
//! the death of its seed, the node that its steps name, has no other way to find the cluster.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::{Mutex, PoisonError};

use hyperscale_net::Origin;

use crate::redis::slots::Slots;

/// Entries outlive their workflows, so the oldest are dropped beyond this number.
const CLUSTERS_MAX: usize = 256;

static CLUSTERS: Mutex<VecDeque<Cluster>> = Mutex::new(VecDeque::new());

struct Cluster {
    /// Jobs share nothing, because one job must not decide where another sends its password.
    run: u64,
    seed: Origin,
    nodes: Vec<Origin>,
}

pub(super) fn remember(run: u64, seed: &Origin, nodes: &[Origin]) {
    let mut clusters = CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner);
    clusters.retain(|known| known.run != run || known.seed != *seed);
    clusters.truncate(CLUSTERS_MAX - 1);
    clusters.push_front(Cluster { run, seed: seed.clone(), nodes: nodes.to_vec() });
}

fn recall(run: u64, seed: &Origin) -> Option<Vec<Origin>> {
    let clusters = CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner);
    clusters
        .iter()
        .find(|known| known.run == run && known.seed == *seed)
        .map(|known| known.nodes.clone())
}

/// Adds the known nodes to `slots` if asking the seed ends without a result. It acts when it is
/// dropped, because a step can time out while it waits for a frozen seed.
pub(super) struct DiscoveryGuard {
    pub(super) run: u64,
    pub(super) seed: Origin,
    pub(super) slots: Rc<RefCell<Slots>>,
}

impl Drop for DiscoveryGuard {
    fn drop(&mut self) {
        let mut slots = self.slots.borrow_mut();
        if slots.is_cluster() || slots.is_standalone {
            return;
        }

        for node in recall(self.run, &self.seed).unwrap_or_default() {
            slots.add_peer(&node);
        }
    }
}
