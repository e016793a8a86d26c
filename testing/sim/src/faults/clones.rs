//! The fault of a worker that starts from a copy of a running worker's data directory.

use std::time::Duration;

use hyperscale_model::{NodeId, Role};
use hyperscale_worker::{LockId, may_keep_node_id};

use crate::mutation::Mutation;
use crate::world::World;

/// Clones stay, so their number needs a limit.
const WORKERS_MAX: usize = 6;

impl World {
    /// Starts a clone of a worker: from a VM image, or from a copy on the same machine.
    pub(crate) fn clone_worker(&mut self, original: NodeId) {
        let Some(host) = self.hosts.get(&original).filter(|host| !host.is_leaving) else { return };
        let cores = host.cores;
        let dc_index = host.dc_index;

        let stored_lock = LockId::new("original machine", 1, 1);
        let held_lock = if self.random.chance(0.5) {
            LockId::new("cloned machine", 1, 1)
        } else {
            LockId::new("original machine", 1, 2)
        };

        self.excuse_delays(Duration::ZERO);
        if may_keep_node_id(Some(&stored_lock), Some(&held_lock))
            || self.tampering.is(Mutation::TrustCopiedIdentity)
        {
            self.start_with_same_id(original);
        } else if self.peers_at(Role::Worker, dc_index).len() < WORKERS_MAX {
            self.add_worker(Duration::ZERO, cores, dc_index);
        }
    }

    /// The clone's links replace those of the original, which runs on until its lease ends. Hosts
    /// are stored by ID, so the original moves to an ID that has no links.
    fn start_with_same_id(&mut self, node: NodeId) {
        let unused_id = self.unused_id();
        let Some(mut original) = self.hosts.remove(&node) else { return };

        self.add_host(node, Role::Worker, original.dc_index, original.cores);
        if let Some(clone) = self.hosts.get_mut(&node) {
            clone.boot = original.boot;
            clone.disk.content_mut().incarnation = original.incarnation().0;
        }

        original.id = unused_id;
        original.connections.clear();
        self.hosts.insert(unused_id, original);

        for edge in self.edges_of(node) {
            self.network.links.entry(edge).and_modify(|link| link.connection = None);
        }
        self.start(node);
    }
}
