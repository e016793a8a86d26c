//! The names of the nodes that datacenters have reported, for events and results.

use std::collections::BTreeMap;

use hyperscale_model::NodeId;
use hyperscale_wire::DatacenterStatus;

/// Maximum number of cached node names.
const NAMES_MAX: usize = 10_000;

#[derive(Debug, Clone, Default)]
pub(crate) struct NodeNames(BTreeMap<NodeId, String>);

impl NodeNames {
    /// The name of a node, or else its ID.
    pub(crate) fn of(&self, node: NodeId) -> String {
        self.0.get(&node).cloned().unwrap_or_else(|| node.to_string())
    }

    pub(crate) const fn all(&self) -> &BTreeMap<NodeId, String> {
        &self.0
    }

    pub(super) fn learn(&mut self, status: &DatacenterStatus) {
        for node in status.nodes.iter().filter(|node| !node.name.is_empty()) {
            if self.0.len() >= NAMES_MAX && !self.0.contains_key(&node.node) {
                self.0.pop_first();
            }
            self.0.entry(node.node).or_default().clone_from(&node.name);
        }
    }
}
