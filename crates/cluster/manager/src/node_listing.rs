//! Decides when a datacenter's status includes its list of nodes.
//!
//! Each gate must decode the list, so sending it with every status would make the work of gates grow
//! with the number of workers. A change that gates act on is sent at once. Measurements, such as
//! the utilization of cores, are refreshed at an interval that grows with the list.

use std::time::Duration;

use hyperscale_model::{NodeId, Time};
use hyperscale_wire::{NodeState, NodeStatus};

/// The interval grows by a second for this many nodes. A shorter list is in every status.
const NODES_PER_SECOND: usize = 200;

/// The list that the gates received last.
#[derive(Debug, Default)]
pub(crate) struct NodeListing {
    outline: Vec<Outline>,
    refresh_at: Time,
}

/// The part of a node's status that gates act on.
#[derive(Debug, PartialEq, Eq)]
struct Outline {
    node: NodeId,
    state: NodeState,
    is_lost: bool,
    free_cores: u32,
}

impl NodeListing {
    /// Whether the gates need this list.
    pub(crate) fn is_due(&self, now: Time, nodes: &[NodeStatus]) -> bool {
        now >= self.refresh_at || outline(nodes) != self.outline
    }

    /// Notes that all gates get this list.
    pub(crate) fn on_sent(&mut self, now: Time, nodes: &[NodeStatus]) {
        self.outline = outline(nodes);
        self.refresh_at = now + Duration::from_secs((nodes.len() / NODES_PER_SECOND) as u64);
    }
}

fn outline(nodes: &[NodeStatus]) -> Vec<Outline> {
    let outlines = nodes.iter().map(|status| Outline {
        node: status.node,
        state: status.state,
        is_lost: status.load.lost,
        free_cores: status.free_cores,
    });
    outlines.collect()
}
